/** A user that may write one prefix sends each kind of write without pause. Others are served. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { GroupState } from "../../../src/shards/protocol/group-state.ts";
import { AuthWorld, type Exchange, range, rangeBytes, type User } from "../auth/world.ts";
import { isAt, putOp, rangeOp } from "./requests.ts";
import { groupsOf, shardingOf } from "./world.ts";

const IN_FLIGHT = 150;
/** Longer than the timeout of a request, so that the flood's calls begin to fail. */
const FLOOD_MS = 9000;
/** The flood's calls in flight take several times as long. */
const SERVED_MS = 2500;
const DISK_MS = 5;

const put = (key: string, lease = 0n): pb.RequestOp => putOp({ key, value: "v", lease });
const puts = (prefix: string): pb.RequestOp[] =>
  Array.from({ length: 6 }, (_, at) => put(`${prefix}${at}`));
const txn = (success: pb.RequestOp[], compare: pb.Compare[] = []): Uint8Array =>
  pb.encodeTxnRequestToBytes({ compare, success, failure: [] });
const deletion = (key: string, end: string): pb.RequestOp => ({
  request: { case: "requestDeleteRange", value: { ...range(key, end), prevKv: true } },
});

/** No key has revision 1. */
const ALWAYS = { ...isAt("a", 1), result: pb.CompareCompareResult.NOT_EQUAL };
const FLOODS: Readonly<Record<string, (at: number) => Uint8Array>> = {
  "puts to two groups": (at) => txn([put(`a${at % 7}`), put(`ax${at % 11}`)]),
  "deletions of ranges": () => txn([put("a"), deletion("a0", "a9")]),
  "compares of ranges": () => txn([put("a")], [{ ...isAt("a0", 0), ...range("a0", "a9") }]),
  "locks of etcd's client": (at) => txn([put(`a${at}`), rangeOp("ax", "ay")], [isAt(`a${at}`, 0)]),
  "compares of one key": () => txn([put("a")], [ALWAYS]),
};

function started(): { world: AuthWorld; ann: User } {
  const world = new AuthWorld(1, 3, { shards: 3, shardReplicas: 1 });
  const ann = world.newUser("ann");
  world.root = world.login("root");
  for (const { diskMs } of world.machines) Object.assign(diskMs, { min: DISK_MS, max: DISK_MS });
  return { world, ann };
}

/** Keeps IN_FLIGHT calls open on each member. The returned list gets the status of each. */
function flood(world: AuthWorld, user: User, requestOf: (at: number) => Uint8Array): string[] {
  const statuses: string[] = [];
  const calls: Exchange[] = [];
  let sent = 0;
  const refill = (): void => {
    for (let at = 0; at < IN_FLIGHT * world.machines.length; at += 1) {
      const status = calls[at]?.status;
      if (status === "open") continue;
      if (status !== undefined) statuses.push(status);
      const machine = world.machines[at % world.machines.length]!;
      calls[at] = user.at(machine).start("Txn", requestOf(sent++));
    }
    world.clock.startTimer(50, refill);
  };
  refill();
  return statuses;
}

for (const [name, requestOf] of Object.entries(FLOODS)) {
  test(`during a flood of ${name}, another user writes and a lease expires`, (t) => {
    const { world, ann } = started();
    const { root, clock } = world;
    root.must("LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id: 1n, ttl: 4 }));
    root.must("Txn", txn([put("lock", 1n)]));
    const statuses = flood(world, ann, requestOf);
    const requests = puts("b").flatMap((op) => [txn([op]), txn(puts("b"))]);
    const endMs = clock.monotonicMs() + FLOOD_MS;
    let longestMs = 0;
    for (let at = 0; clock.monotonicMs() < endMs; at += 1) {
      clock.runFor(300);
      const startMs = clock.monotonicMs();
      root.must("Txn", requests[at % requests.length]);
      longestMs = Math.max(longestMs, clock.monotonicMs() - startMs);
    }
    t.diagnostic(`${longestMs} ms, ${statuses.filter((it) => it === "ok").length} writes`);
    assert.ok(longestMs < SERVED_MS, `${longestMs} ms`);
    const found = root.must("Range", rangeBytes("lock"));
    assert.equal(pb.decodeRangeResponse(found, 0, found.length).count, 0);
    // A queue that served only calls without time left would do no useful work.
    statuses.length = 0;
    clock.runFor(3000);
    assert.ok(statuses.filter((status) => status === "ok").length >= 10);
  });
}

test("a transaction that is cancelled or refused before its turn has no effect", () => {
  const { world, ann } = started();
  const member = world.first.member!;
  const calls = Array.from({ length: 400 }, () => ann.start("Txn", txn(puts("a"))));
  world.clock.runFor(300);
  for (const { id } of calls.splice(20, 100)) member.cancel(id);
  assert.ok(world.clock.runUntil(() => calls.every(({ status }) => status !== "open"), 20_000));
  world.clock.runFor(1000);
  const byStatus = Map.groupBy(calls, ({ status }) => status);
  assert.deepEqual([...byStatus.keys()], ["ok", "etcdserver: too many requests"]);
  assert.equal(shardingOf(member.host).ledger.revision, 1 + byStatus.get("ok")!.length);
});

test("a transaction whose group fails in the middle gives up its turn", () => {
  const { world, ann } = started();
  const { clock, follower, root } = world;
  const { ledger } = shardingOf(world.first.member!.host);
  const [[group, state]] = [...groupsOf(follower.member!)] as [[number, GroupState]];
  const stuck = ann.start("Txn", txn([put("a"), deletion("a0", "a9")]));
  assert.ok(clock.runUntil(() => ledger.revision === 2, SERVED_MS) && state.frozenSlot > 0);
  world.stall(follower);
  const keys = Array.from({ length: 20 }, (_, at) => `b${at}`);
  const healthy = keys.filter((key) => ledger.routing.groupOf(Buffer.from(key)) !== group);
  root.must("Txn", txn(healthy.map((key) => put(key))));
  assert.equal(stuck.status, "open");
});

test("writes that wait for one key do not fill the way to its group", () => {
  const { world, ann } = started();
  const large = putOp({ key: "a", value: "v".repeat(4000), lease: 0n });
  for (let at = 0; at < 2500; at += 1) ann.start("Txn", txn([large], [ALWAYS]));
  const startMs = world.clock.monotonicMs();
  for (const op of puts("b")) world.root.must("Txn", txn([op]));
  const elapsedMs = world.clock.monotonicMs() - startMs;
  assert.ok(elapsedMs < SERVED_MS, `${elapsedMs} ms`);
});
