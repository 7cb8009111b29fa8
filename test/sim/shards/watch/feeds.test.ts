/** What pushed watches cost, and how they bear failures. All times are virtual. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Prng } from "../../../../src/base/prng.ts";
import { utf8 } from "../../../../src/base/testing/bytes.ts";
import { FULL_TIER } from "../../../../src/base/testing/tier.ts";
import * as pb from "../../../../src/proto/gen/etcdserverpb.ts";
import type { Request } from "../../../../src/proto/gen/shardpb.ts";
import type { MemberConfig } from "../../../../src/replica/config.ts";
import { Watcher, type WatchOwner } from "../../../../src/state/mvcc/watch/watcher.ts";
import { type ClusterWorld, type Machine, putBytes } from "../../cluster/world.ts";
import { groupsOf, shardedWorld, shardingOf, splitAll } from "../world.ts";
import { encoded } from "./shared-streams.ts";

const LIMIT_MS = 30_000;
/** Less than a heartbeat, so no timer has helped. */
const PROMPT_MS = 50;
const SMALL_MEMORY = { memoryLimitBytes: 100 * 1024 * 1024 };
const KEYS = Array.from({ length: 20 }, (_, at) => `k${at}`);

/** Three members with one group each. */
function started(config: Partial<MemberConfig> = {}): [ClusterWorld, Machine] {
  const diskMs = { min: 0.2, max: 0.5 };
  const world = shardedWorld(1, {
    members: 3,
    diskMs,
    config: { shards: 3, shardReplicas: 1, ...config },
  });
  world.start();
  const leader = world.newLeader();
  for (const key of KEYS) assert.ok(world.put(leader, key, "v").ok);
  return [world, leader];
}

/** A stream that records the revisions of its events and of its progress notifications. */
function openStream({ member }: Machine) {
  const events: number[] = [];
  const reports: number[] = [];
  const callId = member!.open("Watch/Watch", (bytes) => {
    const response = pb.decodeWatchResponse(bytes, 0, bytes.length);
    const { revision } = response.header!;
    assert.equal(response.canceled, false);
    for (const { kv } of response.events) {
      assert.ok(kv!.modRevision > (reports.at(-1) ?? 0));
      events.push(kv!.modRevision);
    }
    if (response.watchId !== -1n) return;
    assert.ok(events.every((each) => each <= revision));
    reports.push(revision);
  });
  const watch = (key: string, end = ""): void => {
    const value = { ...pb.createWatchCreateRequest(), key: utf8(key), rangeEnd: utf8(end) };
    member!.send(callId, encoded({ case: "createRequest", value }));
  };
  const askProgress = () => member!.send(callId, encoded({ case: "progressRequest", value: {} }));
  return { events, reports, watch, askProgress, close: () => member!.cancel(callId) };
}

/** Records the requests of a member's feeds. A replica only ever answers a poll, once. */
function feedRequests(t: TestContext, { member }: Machine, isLost = () => false): Request[] {
  const { link } = shardingOf(member!.host).node;
  const ask = link.ask.bind(link);
  const requests: Request[] = [];
  t.mock.method(link, "ask", (...[to, request, onAnswer]: Parameters<typeof ask>) => {
    if (!["poll", "flush", "scan"].includes(request.kind!.case)) return ask(to, request, onAnswer);
    requests.push(request);
    if (!isLost())
      ask(to, request, (answer) => {
        if (!isLost()) onAnswer!(answer);
      });
  });
  return requests;
}

/** Makes `count` puts, `inFlight` at a time, through all members. */
function load(world: ClusterWorld, inFlight: number, count: number, onPut = (_done: number) => {}) {
  let begun = 0;
  let done = 0;
  const put = (member: number): void => {
    if (begun++ >= count) return;
    world.machines[member]!.member!.call("Put", putBytes(KEYS[begun % 20]!, "v"), ({ ok }) => {
      assert.ok(ok);
      world.clock.defer(() => {
        onPut(++done);
        put(member);
      });
    });
  };
  for (let at = 0; at < inFlight; at += 1) put(at % 3);
  assert.ok(world.clock.runUntil(() => done === count, LIMIT_MS));
}

const revisionOf = ({ member }: Machine): number => member!.replica.store.currentRevision;
const usedBytes = ({ member }: Machine, name: "watchers" | "replicaAnswers"): number =>
  member!.platform.memory.account(name).usedBytes;

for (const [inFlight, puts] of [
  [3 * 512, 8000],
  [1, 30],
] as const) {
  test(
    `a watch that matches nothing causes no message, with ${inFlight} puts in flight`,
    FULL_TIER,
    (t) => {
      // Quiet feeds are checked twice per election timeout, with or without puts.
      const [world, machine] = started({ electionTimeoutMs: 4000 });
      const stream = openStream(machine);
      // One range that covered these would match every put.
      for (const [key, end] of [
        ["a", "b"],
        ["x", "y"],
        ["k1x", ""],
      ])
        stream.watch(key!, end);
      world.clock.runFor(PROMPT_MS);
      const requests = feedRequests(t, machine);
      load(world, inFlight, puts);
      world.clock.runFor(200);
      assert.equal(requests.length, 0);

      stream.askProgress();
      world.clock.runFor(PROMPT_MS);
      assert.deepEqual(stream.reports, [revisionOf(machine)]);
      load(world, 1, 10);
      assert.ok(world.put(machine, "a1", "v").ok);
      world.clock.runFor(PROMPT_MS);
      assert.deepEqual(stream.events, [revisionOf(machine)]);
    },
  );
}

test("under load, a group sends its events once per cut", FULL_TIER, (t) => {
  const [world, machine] = started();
  const stream = openStream(machine);
  stream.watch("k", "l");
  world.clock.runFor(PROMPT_MS);
  const requests = feedRequests(t, machine);
  const cuts = t.mock.method(shardingOf(machine.member!.host).ledger, "apply");
  load(world, 3 * 512, 5000);
  world.clock.runFor(PROMPT_MS);
  assert.deepEqual(
    stream.events,
    Array.from({ length: 5000 }, (_, at) => 22 + at),
  );
  const polls = requests.filter(({ kind }) => kind!.case === "poll");
  assert.ok(polls.length <= 3 * cuts.mock.callCount() && requests.length < 100);
});

test(
  "under load, a stream with watchers in all lanes gets every progress notification",
  FULL_TIER,
  () => {
    const [world, machine] = started();
    const stream = openStream(machine);
    for (const key of KEYS) stream.watch(key);
    stream.watch("k", "l");
    world.clock.runFor(PROMPT_MS);
    load(world, 10, 600, (done) => {
      if (done % 100 !== 0) return;
      assert.equal(stream.reports.length, done / 100 - 1);
      stream.askProgress();
    });
  },
);

test(
  "a dead group delays neither the events nor the progress of watchers of other groups",
  FULL_TIER,
  () => {
    const [world, up] = started();
    const down = world.machines.find((each) => each !== up)!;
    const { routing } = shardingOf(up.member!.host).ledger;
    const isLost = (key: string): boolean => groupsOf(down.member!).has(routing.groupOf(utf8(key)));
    const lost = KEYS.find(isLost)!;
    const kept = KEYS.find((key) => !isLost(key))!;
    const ofOne = openStream(up);
    const ofBoth = openStream(up);
    ofOne.watch(kept);
    ofBoth.watch(kept);
    ofBoth.watch(kept, `${kept}!`);
    world.clock.runFor(PROMPT_MS);
    assert.ok(world.put(up, lost, "v").ok);
    world.kill(down, "power");
    ofBoth.askProgress();
    assert.ok(world.put(up, kept, "v").ok);
    ofOne.askProgress();
    world.clock.runFor(PROMPT_MS);
    assert.deepEqual(ofOne.events, [23]);
    assert.deepEqual(ofOne.reports, [23]);
    world.clock.runFor(5000);
    assert.deepEqual(ofBoth.events, [23]);
    assert.deepEqual(ofBoth.reports, []);
    assert.equal(up.member!.replica.service.watch.hub.slowWatchers, 1);
    world.start([down]);
    assert.ok(world.clock.runUntil(() => ofBoth.events.length === 2, LIMIT_MS));
  },
);

for (const [name, config] of [
  ["enough", {}],
  ["too little", SMALL_MEMORY],
] as const) {
  test(
    `each range is registered once, and freed, where replicas have ${name} memory`,
    FULL_TIER,
    (t) => {
      const [world, machine] = started(config);
      const requests = feedRequests(t, machine);
      const stream = openStream(machine);
      const count = 4500;
      for (let at = 0; at < count; at += 1) stream.watch(`r${at}/`, `r${at}0`);
      assert.ok(world.put(machine, `r${count - 1}/a`, "v").ok);
      world.clock.runFor(1000);
      stream.watch("k1");
      stream.watch("k2", "k3");
      world.clock.runFor(PROMPT_MS);
      load(world, 1, 20);
      world.clock.runFor(PROMPT_MS);
      assert.deepEqual(stream.events, [22, 23, 24]);
      const added = requests.flatMap(({ kind }) =>
        kind!.case === "poll" ? kind!.value.added : [],
      );
      assert.equal(added.length, 3 * (count + 1) + 1);
      const other = world.machines.find((each) => each !== machine)!;
      assert.equal(usedBytes(other, "watchers") > count * 100, name === "enough");
      stream.close();
      const isFree = (each: Machine) =>
        usedBytes(each, "watchers") + usedBytes(each, "replicaAnswers") === 0;
      assert.ok(world.clock.runUntil(() => world.machines.every(isFree), 2 * LIMIT_MS));
    },
  );
}

test("a quiet watcher outlives a compaction and the splits right after it", () => {
  const [world, machine] = started({ shards: 6 });
  const stream = openStream(machine);
  stream.watch("a");
  stream.watch("a", "b");
  load(world, 10, 20);
  const compaction = { revision: revisionOf(machine), physical: false };
  assert.ok(world.call(machine, "Compact", pb.encodeCompactionRequestToBytes(compaction)).ok);
  splitAll(world);
  assert.ok(world.put(machine, "a", "v").ok);
  world.clock.runFor(1000);
  assert.deepEqual(stream.events, [42, 42]);
});

test("slow readers get each event once, although pages are small and messages are lost", (t) => {
  const [world, machine] = started({ ...SMALL_MEMORY, shardReplicas: 2 });
  const { hub } = machine.member!.replica.service.watch;
  const prng = new Prng(1);
  feedRequests(t, machine, () => prng.chance(0.05));
  const nextOf = new Map<Watcher, number>();
  const owner: WatchOwner = {
    liveWatchers: 0,
    compacted: () => assert.fail("nothing is compacted"),
    deliver: (watcher, { body }) => {
      assert.ok(usedBytes(machine, "replicaAnswers") < 1024 * 1024);
      if (prng.chance(0.2)) {
        world.clock.startTimer(prng.below(20), () => hub.resumeAll([watcher].values()));
        return false;
      }
      for (const { kv } of pb.decodeWatchResponse(body!, 0, body!.length).events) {
        assert.equal(kv!.modRevision, nextOf.get(watcher));
        nextOf.set(watcher, kv!.modRevision + 1);
      }
      return true;
    },
  };
  load(world, 200, 6000, (done) => {
    if (done % 600 !== 1) return;
    const watcher = new Watcher(owner, { key: utf8("k"), end: utf8(`l${done}`), flags: 0 });
    nextOf.set(watcher, prng.chance(0.3) ? 2 : revisionOf(machine) + 1);
    hub.add(watcher, nextOf.get(watcher)!);
  });
  const isDone = () =>
    owner.liveWatchers === 10 && [...nextOf.values()].every((next) => next === 6022);
  assert.ok(world.clock.runUntil(isDone, LIMIT_MS));
});

test("a new watcher gets the events that a replica passed before it knew the range", (t) => {
  const [world, machine] = started();
  const stream = openStream(machine);
  stream.watch("a", "b");
  world.clock.runFor(PROMPT_MS);
  const { link } = shardingOf(machine.member!.host).node;
  const ask = link.ask.bind(link);
  t.mock.method(link, "ask", (...args: Parameters<typeof ask>) => {
    if (args[1].kind!.case === "flush") world.clock.startTimer(PROMPT_MS, () => ask(...args));
    else ask(...args);
  });
  stream.watch("k", "l");
  world.clock.runFor(10);
  load(world, 3, 3);
  world.clock.runFor(4 * PROMPT_MS);
  assert.deepEqual(stream.events, [22, 23, 24]);
});

test(
  "a revision that does not fit in memory cancels only the watch that needs all of it",
  FULL_TIER,
  () => {
    const [world, machine] = started(SMALL_MEMORY);
    const member = machine.member!;
    const keys = 40;
    for (let at = 0; at < keys; at += 1)
      assert.ok(world.put(machine, `x${at}`, "v".repeat(1e6)).ok);
    const range = { key: utf8("x"), rangeEnd: utf8("y") };
    const light = openStream(machine);
    light.watch("x", "y");
    let reason = "";
    const heavy = member.open("Watch/Watch", (bytes) => {
      reason = pb.decodeWatchResponse(bytes, 0, bytes.length).cancelReason;
    });
    const value = { ...pb.createWatchCreateRequest(), ...range, prevKv: true };
    member.send(heavy, encoded({ case: "createRequest", value }));
    world.clock.runFor(PROMPT_MS);
    const deletion = pb.encodeDeleteRangeRequestToBytes({ ...range, prevKv: false });
    member.call("DeleteRange", deletion, ({ ok }) => assert.ok(ok));
    assert.ok(world.clock.runUntil(() => light.events.length > 0, LIMIT_MS));
    world.clock.runFor(PROMPT_MS);
    assert.match(reason, /do not fit in this member's memory/u);
    assert.equal(light.events.length, keys);
    assert.equal(usedBytes(machine, "replicaAnswers"), 0);
  },
);
