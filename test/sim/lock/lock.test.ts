import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../src/base/span.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { Transport } from "../../../src/consensus/transport/transport.ts";
import { newKeyState } from "../../../src/state/mvcc/types.ts";
import {
  decodeLeaderResponse,
  encodeLeaderRequestToBytes,
} from "../../../src/proto/gen/v3electionpb.ts";
import { encodeUnlockRequestToBytes } from "../../../src/proto/gen/v3lockpb.ts";
import { errorOf } from "../federation/calls.ts";
import type { Outcome } from "../sim-member.ts";
import { type Attempt, keyOf, leaderKeyOf, LockWorld, valueOf } from "./world.ts";

const SEED = 7;
const TTL = 60;

const unlockOf = (key: string): Uint8Array => encodeUnlockRequestToBytes({ key: utf8(key) });

/** A world with the leases 1 to `count`. */
function worldWith(count: number): LockWorld {
  const world = new LockWorld(SEED);
  for (let id = 1; id <= count; id += 1) assert.ok(world.grant(BigInt(id), TTL).ok);
  return world;
}

test("a lock goes from one holder to the next in the order in which they came", () => {
  const world = worldWith(3);
  const attempts = [3n, 1n, 2n].map((lease) => world.lock("l", lease));
  assert.equal(keyOf(world.settle(attempts[0]!)), "l/3");
  world.clock.runFor(1000);
  assert.equal(attempts[1]!.outcome, null);
  assert.ok(world.unlock("l/3").ok);
  assert.equal(keyOf(world.settle(attempts[1]!)), "l/1");
  assert.equal(attempts[2]!.outcome, null);
  assert.ok(world.unlock("l/1").ok);
  assert.equal(keyOf(world.settle(attempts[2]!)), "l/2");
  assert.equal(world.member.replica.service.locks.queues.size, 0);
});

test("beside etcd, a cancelled waiter's key goes only while an older key exists", (t) => {
  t.mock.method(Transport.prototype, "hasEtcdPeer", () => true);
  for (const [unlocked, left] of [
    [["l/1"], ["l/2"]],
    [["l/1", "l/2"], ["l/3"]],
  ] as const) {
    const world = worldWith(3);
    const attempts = [1n, 2n, 3n].map((lease) => world.lock("l", lease));
    world.settle(attempts[0]!);
    world.clock.runFor(100);
    // These are applied before the deletion. A retry at an etcd member may then own the lock.
    for (const key of unlocked) world.member.call("v3lockpb.Lock/Unlock", unlockOf(key), () => {});
    world.cancel(attempts[2]!);
    world.clock.runFor(100);
    assert.deepEqual([...world.keys().keys()], left);
  }
});

test("a cancelled waiter leaves no key, and those behind go on", () => {
  const world = worldWith(3);
  const [first, second, third] = [1n, 2n, 3n].map((lease) => world.lock("l", lease));
  world.settle(first!);
  world.clock.runFor(100);
  world.cancel(second!);
  world.clock.runFor(100);
  assert.deepEqual([...world.keys().keys()], ["l/1", "l/3"]);
  assert.ok(world.unlock("l/1").ok);
  assert.equal(keyOf(world.settle(third!)), "l/3");
});

test("a holder whose lease ends releases the lock", () => {
  const world = worldWith(2);
  const [first, second] = [1n, 2n].map((lease) => world.lock("l", lease));
  world.settle(first!);
  world.clock.runFor(30_000);
  world.keepAlive(2n);
  assert.equal(second!.outcome, null);
  world.clock.runFor(35_000);
  assert.equal(keyOf(world.settle(second!)), "l/2");
});

test("an election: leaders come one after the other, and observers see each", () => {
  const world = worldWith(2);
  const seen = world.observe("e");
  const [first, second] = [1n, 2n].map((lease) => world.campaign("e", lease, `by ${lease}`));
  const leader = leaderKeyOf(world.settle(first!));
  assert.ok(world.proclaim(leader, "again").ok);
  const found = world.leader("e");
  assert.ok(found.ok);
  assert.equal(valueOf(decodeLeaderResponse(found.message, 0, found.message.length)), "again");
  assert.equal(second!.outcome, null);
  assert.ok(world.resign(leader).ok);
  leaderKeyOf(world.settle(second!));
  assert.ok(!world.proclaim(leader, "too late").ok);
  world.clock.runFor(100);
  assert.deepEqual(seen, ["by 1", "again", "by 2"]);
});

test("a candidate whose lease ends while it waits is not told that it leads", () => {
  const world = worldWith(3);
  const [first, second, third] = [1n, 2n, 3n].map((lease) => world.campaign("e", lease, "v"));
  const leader = leaderKeyOf(world.settle(first!));
  world.clock.runFor(100);
  world.revoke(2n);
  assert.ok(world.resign(leader).ok);
  assert.equal(leaderKeyOf(world.settle(third!)).lease, 3n);
  assert.throws(() => leaderKeyOf(world.settle(second!)), /election: not leader/);
});

test("Unlock, Resign and Proclaim leave an ordinary key alone", () => {
  const world = worldWith(2);
  const ordinary = [
    ["config", 0n],
    ["users/1", 0n],
    ["services/web", 1n],
    ["ids/ffffffffffffffff", 1n],
  ] as const;
  for (const [key, lease] of ordinary) {
    assert.ok(world.put(key, lease).ok);
    const rev = world.member.replica.store.currentRevision;
    const leader = { name: utf8("e"), key: utf8(key), rev, lease: 2n };
    assert.match(errorOf(world.unlock(key)), /belongs to no lock/);
    assert.match(errorOf(world.resign(leader)), /belongs to no lock/);
    assert.match(errorOf(world.proclaim(leader, "v")), /not leader/);
    assert.equal(world.member.replica.store.currentRevision, rev, key);
  }
  assert.ok(world.put("workers/2", 1n).ok);
  assert.match(errorOf(world.unlock("workers/2")), /belongs to no lock/);
  assert.ok(world.unlock("absent").ok);
  assert.ok(world.unlock("absent/1").ok);
});

test("a leader that proclaims without naming its lease keeps that lease", () => {
  const world = worldWith(1);
  const leader = leaderKeyOf(world.settle(world.campaign("e", 1n, "v")));
  assert.ok(world.proclaim({ ...leader, lease: 0n }, "again").ok);
  assert.equal(world.keys().get("e/1"), 1n);
});

test("a leader that has moved its key to another lease can resign", () => {
  const world = worldWith(2);
  const leader = leaderKeyOf(world.settle(world.campaign("e", 1n, "v")));
  assert.ok(world.proclaim({ ...leader, lease: 2n }, "resumed").ok);
  assert.ok(world.resign(leader).ok);
  assert.equal(world.keys().size, 0);
});

test("who cannot say a new value, as there is no lease, resigns: the key goes", () => {
  const world = worldWith(0);
  assert.ok(world.put("e/4d", 0n).ok);
  assert.ok(!world.settle(world.campaign("e", 0x4dn, "new")).ok);
  assert.deepEqual([...world.keys().keys()], []);
});

test("two calls with one lease, one is given up as the lock comes free: one holder", () => {
  for (let waitMs = 0; waitMs < 12; waitMs += 1) {
    const world = worldWith(3);
    const attempts = [1n, 2n, 2n, 3n].map((lease) => world.lock("l", lease));
    world.settle(attempts[0]!);
    world.clock.runFor(100);
    const answers = attempts.slice(2);
    world.member.call("v3lockpb.Lock/Unlock", unlockOf("l/1"), () => {});
    world.clock.runFor(waitMs / 4);
    world.cancel(attempts[1]!);
    world.clock.runFor(1000);
    const holders = answers.filter(({ outcome }) => outcome?.ok === true);
    assert.equal(holders.length, 1, `given up after ${waitMs / 4} ms`);
  }
});

test("one of many calls with one lease is answered, and the others are given up: it holds", () => {
  const world = worldWith(3);
  world.settle(world.lock("l", 1n));
  const twins: Attempt[] = [];
  const giveUpOthers = (answered: Attempt): void => {
    for (const twin of twins) if (twin !== answered) world.cancel(twin);
  };
  for (let count = 0; count < 20; count += 1) twins.push(world.lock("l", 2n, giveUpOthers));
  const next = world.lock("l", 3n);
  world.clock.runFor(100);
  assert.ok(world.unlock("l/1").ok);
  world.clock.runFor(1000);
  assert.equal(twins.filter(({ outcome }) => outcome?.ok === true).length, 1);
  assert.equal(next.outcome, null);
  assert.deepEqual([...world.keys().keys()], ["l/2", "l/3"]);
});

test("a holder asks again among many waiters and gives that up at once: it holds on", () => {
  const world = worldWith(30);
  world.settle(world.lock("l", 29n));
  for (let lease = 1n; lease < 29n; lease += 1n) world.lock("l", lease);
  world.clock.runFor(1000);
  // More keys are in front of its own than the call looks at before it waits.
  for (let steps = 0; steps < 30; steps += 1) {
    const again = world.lock("l", 29n);
    for (let step = 0; step < steps; step += 1) world.clock.step(Number.MAX_SAFE_INTEGER);
    world.cancel(again);
    world.clock.runFor(10);
    assert.ok(world.keys().has("l/1d"), `given up after ${steps} steps`);
  }
});

test("calls with one lease among many waiters: the last that gives up takes the key along", () => {
  const world = worldWith(30);
  world.settle(world.lock("l", 1n));
  for (let lease = 2n; lease < 30n; lease += 1n) world.lock("l", lease);
  assert.ok(world.put("l/1e", 30n).ok);
  // The calls find the key, which another member may have put for an earlier call.
  const calls = [30n, 30n].map((lease) => world.lock("l", lease));
  world.clock.runFor(100);
  world.cancel(calls[0]!);
  world.clock.runFor(100);
  assert.ok(world.keys().has("l/1e"));
  world.cancel(calls[1]!);
  world.clock.runFor(100);
  assert.ok(!world.keys().has("l/1e"));
});

test("a call that is given up before its key is there leaves none", () => {
  const world = worldWith(2);
  for (let waitMs = 0; waitMs < 12; waitMs += 1) {
    const attempts = [1n, 2n].map((lease) => world.lock("l", lease));
    world.clock.runFor(waitMs / 4);
    const isHeld = attempts[0]!.outcome !== null;
    for (const attempt of attempts) world.cancel(attempt);
    world.clock.runFor(1000);
    assert.deepEqual([...world.keys().keys()], isHeld ? ["l/1"] : []);
    assert.ok(world.unlock("l/1").ok);
  }
});

test("a key that comes back while its call waits has its new place", () => {
  const world = worldWith(3);
  const [first, second, third] = [1n, 2n, 3n].map((lease) => world.lock("l", lease));
  world.settle(first!);
  world.clock.runFor(100);
  assert.ok(world.unlock("l/2").ok);
  assert.ok(world.put("l/2", 2n).ok);
  assert.ok(world.unlock("l/1").ok);
  assert.equal(keyOf(world.settle(third!)), "l/3");
  world.clock.runFor(1000);
  assert.equal(second!.outcome, null);
  assert.ok(world.unlock("l/3").ok);
  assert.equal(keyOf(world.settle(second!)), "l/2");
});

test("a key came back for a call that is given up as the lock comes free: one holder", () => {
  for (let steps = 0; steps < 12; steps += 1) {
    const world = worldWith(3);
    world.settle(world.lock("l", 1n));
    const first = world.lock("l", 2n);
    world.clock.runFor(100);
    assert.ok(world.unlock("l/2").ok);
    const second = world.lock("l", 2n);
    world.clock.runFor(100);
    const next = world.lock("l", 3n);
    world.clock.runFor(100);
    world.member.call("v3lockpb.Lock/Unlock", unlockOf("l/1"), () => {});
    for (let step = 0; step < steps; step += 1) world.clock.step(Number.MAX_SAFE_INTEGER);
    world.cancel(second);
    world.clock.runFor(1000);
    const holders = [first, next].filter(({ outcome }) => outcome?.ok === true);
    assert.equal(holders.length, 1, `given up after ${steps} steps`);
  }
});

test("a call is given up as the lock comes free, its key was put elsewhere: it may be held", () => {
  let hits = 0;
  for (let steps = 0; steps < 12; steps += 1) {
    const world = worldWith(2);
    world.settle(world.lock("l", 1n));
    const call = world.lock("l", 2n);
    world.clock.runFor(100);
    // Puts the key as another member would for its own call, which then wins the lock. The owner
    // before is removed next.
    assert.ok(world.put("l/2", 2n).ok);
    world.member.call("v3lockpb.Lock/Unlock", unlockOf("l/1"), () => {});
    for (let step = 0; step < steps; step += 1) world.clock.step(Number.MAX_SAFE_INTEGER);
    const { store } = world.member.replica;
    const isHeld = store.find(newSpan(utf8("l/1")), store.currentRevision, newKeyState());
    if (isHeld || call.outcome !== null) continue;
    hits += 1;
    world.cancel(call);
    world.clock.runFor(1000);
    assert.ok(world.keys().has("l/2"), `given up after ${steps} steps`);
  }
  assert.ok(hits > 0, "given up in time");
});

test("a call is given up while another holds the lock, its key was put elsewhere: it goes", () => {
  const world = worldWith(2);
  world.settle(world.lock("l", 1n));
  const call = world.lock("l", 2n);
  world.clock.runFor(100);
  assert.ok(world.put("l/2", 2n).ok);
  world.cancel(call);
  world.clock.runFor(1000);
  assert.deepEqual([...world.keys().keys()], ["l/1"]);
});

test("a member that stops answers whoever asks or comes", () => {
  const world = worldWith(2);
  world.settle(world.lock("l", 1n));
  const ends: Outcome[] = [];
  const ask = (method: string): void => {
    const request = encodeLeaderRequestToBytes({ name: utf8("l") });
    world.member.call(`v3electionpb.Election/${method}`, request, (end) => ends.push(end));
  };
  ask("Leader");
  world.member.replica.service.endStreams();
  for (const method of ["Leader", "Observe"]) ask(method);
  ends.push(world.settle(world.lock("l", 2n)));
  const stopped = { ok: false, code: 14, text: "etcdserver: server stopped" };
  assert.deepEqual(ends, [stopped, stopped, stopped, stopped]);
});

test("calls that wait are bounded, and told so", () => {
  const world = worldWith(1);
  const { memory } = world.member.replica.service.locks;
  const othersBytes = memory.capBytes - 10_000;
  assert.ok(memory.tryTake(othersBytes));
  const attempts = Array.from({ length: 20 }, () => world.lock("l", 77n));
  const refused = attempts.filter(({ outcome }) => outcome !== null);
  assert.ok(refused.length > 5 && refused.length < 15, `${refused.length} are refused`);
  assert.throws(() => keyOf(refused[0]!.outcome!), /too many calls wait for locks and elections/);
  world.clock.runFor(1000);
  assert.equal(memory.usedBytes, othersBytes);
  assert.equal(keyOf(world.settle(world.lock("l", 1n))), "l/1");
});
