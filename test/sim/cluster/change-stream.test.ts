import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { CHANGE_STREAMS_MAX } from "../../../src/service/changes/change-streams.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const SEEDS = Number(process.env["SEEDS"] ?? 2);
const LIMIT_MS = 30_000;

/** A client that follows the stream, on one member at a time. */
class Follower {
  readonly keys: string[] = [];
  position: pb.Position;
  completeMs = 0;
  failure: Extract<Outcome, { ok: false }> | null = null;
  #cancel = (): void => {};

  constructor(position: pb.Position) {
    this.position = position;
  }

  attach({ member }: Machine): this {
    this.#cancel();
    this.failure = null;
    let isCurrent = true;
    const callId = member!.call(
      "skeinpb.Changes/Stream",
      pb.encodeChangesRequestToBytes({ after: this.position, withoutEffects: false }),
      (outcome) => void (this.failure = outcome.ok ? null : outcome),
      (bytes) => isCurrent && this.#take(pb.decodeChangesResponse(bytes, 0, bytes.length)),
    );
    this.#cancel = () => {
      isCurrent = false;
      member!.cancel(callId);
    };
    return this;
  }

  /** Runs the world until the stream fails, or has everything that was committed before now. */
  settle({ clock }: ClusterWorld): Code {
    const nowMs = clock.wallMs();
    assert.ok(clock.runUntil(() => this.failure !== null || this.completeMs > nowMs, LIMIT_MS));
    return this.failure?.code ?? Code.ok;
  }

  #take({ entries, position, completeMs }: pb.ChangesResponse): void {
    let { index } = this.position;
    for (const { type, data, index: found } of entries) {
      assert.equal(found, ++index);
      if (type !== 0) continue;
      const { request } = etcd.decodeInternalRaftRequest(data, 0, data.length);
      if (request?.case === "put") this.keys.push(Buffer.from(request.value.key).toString());
    }
    assert.equal(position!.index, index);
    this.position = position!;
    this.completeMs = Math.max(this.completeMs, completeMs);
  }
}

function started(seed: number, size: number, config: ClusterWorld["config"] = {}): ClusterWorld {
  const world = new ClusterWorld(seed, size, { config });
  world.tuning = { walSegmentBytes: 8192 };
  world.start();
  world.put(world.newLeader(), "before", "");
  world.clock.runFor(500);
  return world;
}

function snapshotPosition(world: ClusterWorld, { member }: Machine): pb.Position {
  const messages: Uint8Array[] = [];
  let isDone = false;
  const done = (): void => void (isDone = true);
  member!.call("skeinpb.Changes/Snapshot", new Uint8Array(0), done, (m) => messages.push(m));
  assert.ok(world.clock.runUntil(() => isDone, LIMIT_MS));
  return pb.decodeSeedResponse(messages[0]!, 0, messages[0]!.length).position!;
}

/** The keys that begin with "k", in the order in which they were written. Each is written once. */
function history(world: ClusterWorld): string[] {
  const range = { ...etcd.createRangeRequest(), key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
  const outcome = world.call(world.newLeader(), "Range", etcd.encodeRangeRequestToBytes(range));
  assert.ok(outcome.ok);
  return etcd
    .decodeRangeResponse(outcome.message, 0, outcome.message.length)
    .kvs.sort((a, b) => a.modRevision - b.modRevision)
    .map(({ key }) => Buffer.from(key).toString());
}

function restart(world: ClusterWorld, machine: Machine, mode: "kill" | "power" = "kill"): void {
  world.kill(machine, mode);
  world.start([machine]);
}

function isolate(world: ClusterWorld, { name }: Machine): void {
  const others = world.machines.map((each) => each.name).filter((each) => each !== name);
  world.network.partition([name], others);
}

for (let seed = SEED; seed < SEED + SEEDS; seed += 1) {
  test(`a stream that moves between members has exactly the history (SEED=${seed})`, () => {
    // With odd seeds, members that fall behind get Raft snapshots, which leave holes in their logs.
    const snapshotCatchupEntries = seed % 2 === 0 ? 5000 : 3;
    const world = started(seed, 3, { snapshotCatchupEntries, maxWals: 0 });
    const prng = new Prng(seed);
    const pick = (): Machine => world.machines[prng.uint32() % 3]!;
    const first = snapshotPosition(world, pick());
    const live = new Follower(first);
    const positions: [pb.Position, number][] = [];
    for (let round = 0; round < 14; round += 1) {
      live.attach(pick());
      const fault = prng.uint32() % 5;
      // An isolated leader writes entries that are later overwritten.
      if (fault === 0) isolate(world, world.leader ?? pick());
      if (fault === 1) restart(world, pick(), "power");
      if (fault > 2) world.network.heal();
      for (let at = 0; at < 12; at += 1) {
        pick().member!.call("Put", putBytes(`k${round}.${at}`, "v".repeat(200)), () => {});
        world.clock.runFor(prng.uint32() % 300);
      }
      assert.notEqual(live.failure?.code, Code.failedPrecondition, live.failure?.text);
      positions.push([live.position, live.keys.length]);
    }
    world.network.heal();
    world.clock.runFor(10_000);
    for (const machine of world.machines) restart(world, machine);
    world.clock.runFor(10_000);
    const expected = history(world);
    assert.ok(expected.length > 10);
    assert.deepEqual(live.keys, expected.slice(0, live.keys.length));
    let completed = 0;
    for (const [position, count] of [[first, 0] as const, ...positions]) {
      const late = new Follower(position).attach(pick());
      const code = late.settle(world);
      if (code !== Code.ok) assert.ok(code === Code.outOfRange && world.replaced > 0);
      else completed += 1;
      const end = code === Code.ok ? undefined : count + late.keys.length;
      assert.deepEqual(late.keys, expected.slice(count, end));
    }
    assert.ok(completed > 0 || world.replaced > 0);
    assert.deepEqual(world.fatal, []);
  });
}

test("entries that a new leader overwrote are not sent from the WAL after a restart", () => {
  const world = started(SEED, 3);
  const old = world.newLeader();
  const first = snapshotPosition(world, old);
  isolate(world, old);
  // More than will replace them, so that the WAL has a lost entry at every later index.
  const put = () => old.member!.call("Put", putBytes("k-lost", ""), () => {});
  const calls = Array.from({ length: 10 }, put);
  world.clock.runFor(5000);
  // The member would propose the writes of living calls again.
  for (const callId of calls) old.member!.cancel(callId);
  for (const key of ["k1", "k2", "k3"]) assert.ok(world.put(world.newLeader(old), key, "").ok);
  world.network.heal();
  world.clock.runFor(10_000);
  world.config = { snapshotCatchupEntries: 1 };
  restart(world, old);
  const follower = new Follower(first).attach(old);
  assert.equal(follower.settle(world), Code.ok);
  assert.deepEqual(follower.keys, ["k1", "k2", "k3"]);
});

test("a purged log is reported, and a stream does not retain it", () => {
  const world = started(SEED, 1, { snapshotCount: 10, snapshotCatchupEntries: 2, maxWals: 2 });
  const machine = world.newLeader();
  const first = snapshotPosition(world, machine);
  const live = new Follower(first).attach(machine);
  for (let at = 0; at < 100; at += 1) {
    world.put(machine, `k${at}`, "v".repeat(1000));
    world.clock.runFor(50);
  }
  assert.equal(live.settle(world), Code.ok);
  assert.deepEqual(live.keys, history(world));
  const late = new Follower(first).attach(machine);
  assert.equal(late.settle(world), Code.outOfRange);
  assert.match(late.failure!.text, /start again from a snapshot/u);
});

test("a position of another history is refused, even with the same ids, index and term", () => {
  const world = started(SEED, 1);
  const twin = started(SEED + 1, 1);
  const machine = world.newLeader();
  const own = snapshotPosition(world, machine);
  const other = snapshotPosition(twin, twin.newLeader());
  assert.deepEqual({ ...other, checksum: own.checksum }, own);
  const codeAt = (position: pb.Position) => new Follower(position).attach(machine).settle(world);
  assert.equal(codeAt(own), Code.ok);
  assert.equal(codeAt(other), Code.failedPrecondition);
  for (const change of [{ clusterId: 1n }, { term: 99 }, { index: own.index + 1 }]) {
    assert.equal(codeAt({ ...own, ...change }), Code.failedPrecondition);
  }
  assert.equal(codeAt({ ...own, index: 0 }), Code.invalidArgument);
});

test("a member that is behind waits, and one that is cut off confirms nothing", () => {
  const world = started(SEED, 3);
  const leader = world.newLeader();
  const behind = world.machines.find((each) => each !== leader)!;
  const stale = new Follower(snapshotPosition(world, behind)).attach(behind);
  assert.equal(stale.settle(world), Code.ok);
  isolate(world, behind);
  world.put(leader, "k1", "");
  assert.equal(stale.settle(world), Code.unavailable);
  const ahead = new Follower(snapshotPosition(world, leader)).attach(behind);
  world.put(leader, "k2", "");
  world.network.heal();
  assert.equal(ahead.settle(world), Code.ok);
  assert.deepEqual(ahead.keys, ["k2"]);
});

test("the number of streams is limited", () => {
  const world = started(SEED, 1);
  const machine = world.newLeader();
  const position = snapshotPosition(world, machine);
  const open = (): Follower => new Follower(position).attach(machine);
  const [first] = Array.from({ length: CHANGE_STREAMS_MAX }, open);
  assert.equal(open().settle(world), Code.resourceExhausted);
  assert.equal(first!.attach(machine).settle(world), Code.ok);
});
