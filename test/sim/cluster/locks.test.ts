import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import {
  createPutRequest,
  decodePutResponse,
  encodeLeaseGrantRequestToBytes,
  encodePutRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import {
  decodeLeaderResponse,
  encodeCampaignRequestToBytes,
  encodeLeaderRequestToBytes,
} from "../../../src/proto/gen/v3electionpb.ts";
import {
  decodeLockResponse,
  encodeLockRequestToBytes,
  encodeUnlockRequestToBytes,
} from "../../../src/proto/gen/v3lockpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

interface Call {
  readonly callId: CallId;
  outcome: Outcome | null;
}

function lock(machine: Machine, lease: bigint, answered?: () => void): Call {
  const request = encodeLockRequestToBytes({ name: utf8("l"), lease });
  return begin(machine, "v3lockpb.Lock/Lock", request, answered);
}

function campaign(machine: Machine, lease: bigint, answered?: () => void): Call {
  const request = encodeCampaignRequestToBytes({ name: utf8("l"), lease, value: utf8("v") });
  return begin(machine, "v3electionpb.Election/Campaign", request, answered);
}

function begin(
  { member }: Machine,
  method: string,
  request: Uint8Array,
  answered: () => void = () => {},
): Call {
  const call: { callId: CallId; outcome: Outcome | null } = { callId: 0, outcome: null };
  call.callId = member!.call(method, request, (outcome) => {
    call.outcome = outcome;
    answered();
  });
  return call;
}

/** Starts three members and grants the leases 1 to 3. `other` is a follower. */
function worldOf(seed: number, config: Partial<MemberConfig> = {}) {
  const world = new ClusterWorld(seed, 3, { config });
  world.start();
  const leader = world.newLeader();
  for (const id of [1n, 2n, 3n]) {
    const grant = encodeLeaseGrantRequestToBytes({ id, ttl: 600 });
    assert.ok(world.call(leader, "Lease/LeaseGrant", grant).ok);
  }
  return { world, leader, other: world.machines.find((machine) => machine !== leader)! };
}

function cutOff({ machines, network }: ClusterWorld, machine: Machine): void {
  const others = machines.filter((other) => other !== machine);
  network.partition(
    [machine.name],
    others.map(({ name }) => name),
  );
}

test("a client asks again as the lock comes free, and ends its first call: it has it", () => {
  for (let waitMs = 0; waitMs < 3; waitMs += 0.25) {
    const { world, other } = worldOf(81);
    const holder = lock(other, 1n);
    assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
    const first = lock(other, 2n);
    world.clock.runFor(1000);
    const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
    other.member!.call("v3lockpb.Lock/Unlock", unlock, () => {});
    world.clock.runFor(waitMs);
    const second = lock(other, 2n, () => other.member!.cancel(first.callId));
    world.clock.runFor(2000);
    assert.ok(second.outcome?.ok, `asked again after ${waitMs} ms`);
    assert.equal(world.get(other, "l/2"), "", `asked again after ${waitMs} ms`);
  }
});

test("a call given up at a member that is cut off takes no lock that was won elsewhere", () => {
  for (const cutOffMs of [500, 3000, 30_000]) {
    const { world, leader, other } = worldOf(83);
    const holder = lock(leader, 1n);
    assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
    const first = lock(other, 2n);
    world.clock.runFor(1000);
    cutOff(world, other);
    const second = lock(leader, 2n);
    world.clock.runFor(100);
    const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
    assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
    assert.ok(world.clock.runUntil(() => second.outcome !== null, 5000));
    assert.ok(second.outcome?.ok);
    other.member!.cancel(first.callId);
    world.clock.runFor(cutOffMs);
    world.network.heal();
    world.clock.runFor(10_000);
    assert.equal(world.get(leader, "l/2"), "", `cut off for ${cutOffMs} ms`);
    assert.equal(other.member!.replica.service.locks.keys.size, 0);
  }
});

test("a campaign given up at a member that is cut off deposes no leader much later", () => {
  const { world, leader, other } = worldOf(83);
  const first = campaign(leader, 1n);
  assert.ok(world.clock.runUntil(() => first.outcome !== null, 5000));
  const second = campaign(other, 2n);
  world.clock.runFor(1000);
  cutOff(world, other);
  other.member!.cancel(second.callId);
  const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
  assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
  world.clock.runFor(30_000);
  world.network.heal();
  world.clock.runFor(10_000);
  assert.equal(world.get(leader, "l/2"), "v");
  assert.equal(other.member!.replica.service.locks.keys.size, 0);
});

test("a late deletion spares the key of a lock that a client may have adopted", () => {
  const { world, leader, other } = worldOf(83);
  const first = lock(leader, 1n);
  assert.ok(world.clock.runUntil(() => first.outcome !== null, 5000));
  const second = lock(other, 2n);
  world.clock.runFor(1000);
  cutOff(world, other);
  other.member!.cancel(second.callId);
  const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
  assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
  // etcd's `concurrency.Mutex` now finds the key of its lease to be the oldest, and puts nothing.
  world.clock.runFor(30_000);
  world.network.heal();
  world.clock.runFor(10_000);
  assert.equal(world.get(leader, "l/2"), "");
});

test("a call at a follower is given up as the lock comes free: others go on", () => {
  for (let waitMs = 0; waitMs < 3; waitMs += 0.25) {
    const { world, leader, other } = worldOf(84);
    const holder = lock(other, 1n);
    assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
    const first = lock(other, 2n);
    world.clock.runFor(1000);
    const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
    leader.member!.call("v3lockpb.Lock/Unlock", unlock, () => {});
    world.clock.runFor(waitMs);
    other.member!.cancel(first.callId);
    const isHeld = first.outcome !== null;
    world.clock.runFor(1000);
    assert.equal(world.get(leader, "l/2"), isHeld ? "" : undefined, `after ${waitMs} ms`);
  }
});

test("a client at a follower asks twice and gives both up: it leaves no key", () => {
  for (let waitMs = 0; waitMs < 3; waitMs += 0.25) {
    const { world, leader, other } = worldOf(85);
    const holder = lock(other, 1n);
    assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
    const first = lock(other, 2n);
    world.clock.runFor(1000);
    const second = lock(other, 2n);
    world.clock.runFor(waitMs);
    for (const { callId } of [first, second]) other.member!.cancel(callId);
    world.clock.runFor(1000);
    assert.equal(world.get(leader, "l/2"), undefined, `given up after ${waitMs} ms`);
  }
});

for (const [what, claim] of Object.entries({ lock, campaign })) {
  test(`${what}: of two members asked one answers, the other call is given up: it has it`, () => {
    for (const isCutOff of [false, true]) {
      const { world, leader, other } = worldOf(87);
      const holder = claim(leader, 1n);
      assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
      const giveUpSecond = (): void => other.member!.cancel(second.callId);
      const first = claim(leader, 2n, giveUpSecond);
      world.clock.runFor(100);
      const second = claim(other, 2n);
      world.clock.runFor(100);
      const next = claim(leader, 3n);
      world.clock.runFor(100);
      if (isCutOff) cutOff(world, other);
      const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
      assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
      world.clock.runFor(1000);
      world.network.heal();
      world.clock.runFor(10_000);
      assert.ok(first.outcome?.ok);
      assert.notEqual(world.get(leader, "l/2"), undefined);
      assert.equal(next.outcome, null);
    }
  });

  test(`${what}: another member is asked, the first call given up: it has it`, () => {
    for (let waitMs = 0; waitMs < 3; waitMs += 0.5) {
      const { world, leader, other } = worldOf(88);
      const holder = claim(leader, 1n);
      assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
      const first = claim(other, 2n);
      world.clock.runFor(100);
      const second = claim(leader, 2n);
      world.clock.runFor(waitMs);
      other.member!.cancel(first.callId);
      world.clock.runFor(100);
      const next = claim(leader, 3n);
      const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
      assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
      world.clock.runFor(5000);
      assert.ok(second.outcome?.ok, `given up after ${waitMs} ms`);
      assert.notEqual(world.get(leader, "l/2"), undefined, `given up after ${waitMs} ms`);
      assert.equal(next.outcome, null);
    }
  });
}

test("the revision of a lock does not precede the writes of the previous holder", () => {
  for (let waitMs = 0; waitMs < 4; waitMs += 0.25) {
    const { world, leader, other } = worldOf(91);
    const holder = lock(leader, 1n);
    assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
    // A member that has crashed leaves such a key.
    const left = encodePutRequestToBytes({ ...createPutRequest(), key: utf8("l/2"), lease: 2n });
    assert.ok(world.call(leader, "KV/Put", left).ok);
    const retry = lock(other, 2n);
    world.clock.runFor(waitMs);
    const write = begin(leader, "KV/Put", putBytes("counter", "1"));
    begin(leader, "v3lockpb.Lock/Unlock", encodeUnlockRequestToBytes({ key: utf8("l/1") }));
    world.clock.runFor(2000);
    assert.ok(retry.outcome?.ok && write.outcome?.ok);
    const granted = retry.outcome.message;
    const written = write.outcome.message;
    const { revision } = decodePutResponse(written, 0, written.length).header!;
    const { header } = decodeLockResponse(granted, 0, granted.length);
    assert.ok(header!.revision > revision, `unlocked after ${waitMs} ms`);
  }
});

test("a call that is given up leaves a key whose ownership its client may know of", () => {
  for (const [claim, isBesideEtcd, isKept] of [
    [lock, false, false],
    [lock, true, true],
    [campaign, false, true],
  ] as const) {
    const { world, leader, other } = worldOf(92);
    if (isBesideEtcd)
      other.member!.transport.setLeaderPriority(leader.member!.replica.start.memberId, null);
    const { store } = leader.member!.replica;
    const { currentRevision } = store;
    const first = claim(other, 1n);
    // From here on, an etcd member grants a retry, and every member names the new leader.
    assert.ok(world.clock.runUntil(() => store.currentRevision > currentRevision, 1000));
    other.member!.cancel(first.callId);
    world.clock.runFor(2000);
    assert.equal(world.get(leader, "l/1") !== undefined, isKept);
  }
});

test("a call that was not told in time that its key is there leaves none", () => {
  const { world, leader, other } = worldOf(90);
  const holder = lock(leader, 1n);
  assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
  const first = lock(leader, 2n);
  world.clock.runFor(100);
  const second = lock(other, 2n);
  // Its key existed already and is written again, but it will not hear of that.
  const { store } = leader.member!.replica;
  const { currentRevision } = store;
  assert.ok(world.clock.runUntil(() => store.currentRevision > currentRevision, 1000));
  cutOff(world, other);
  assert.ok(world.clock.runUntil(() => second.outcome !== null, 20_000));
  assert.ok(!second.outcome?.ok);
  world.network.heal();
  world.clock.runFor(5000);
  leader.member!.cancel(first.callId);
  world.clock.runFor(1000);
  assert.equal(world.get(leader, "l/2"), undefined);
});

test("a candidate whose key is gone does not lead", () => {
  const { world, leader, other } = worldOf(89);
  const holder = campaign(leader, 1n);
  assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
  const first = campaign(leader, 2n);
  world.clock.runFor(100);
  const second = campaign(other, 2n);
  world.clock.runFor(100);
  other.member!.cancel(second.callId);
  world.clock.runFor(100);
  const next = campaign(leader, 3n);
  world.clock.runFor(100);
  const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
  assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
  world.clock.runFor(1000);
  assert.deepEqual(first.outcome, { ok: false, code: 2, text: "election: not leader" });
  assert.ok(next.outcome?.ok);
});

test("a member that stops as a lock comes free answers once", () => {
  const { world, leader, other } = worldOf(86);
  const { service } = other.member!.replica;
  const holder = lock(leader, 1n);
  assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
  let answers = 0;
  lock(other, 2n, () => (answers += 1));
  world.clock.runFor(100);
  const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
  leader.member!.call("v3lockpb.Lock/Unlock", unlock, () => {});
  const reads = service.shared.keyReads;
  // The call now checks whether its key still exists.
  assert.ok(world.clock.runUntil(() => reads.size > 0, 1000));
  service.endStreams();
  world.clock.runFor(1000);
  assert.equal(answers, 1);
  assert.deepEqual(world.fatal, []);
});

const STOPPED = { ok: false, code: 14, text: "etcdserver: server stopped" };

for (const role of ["leader", "other"] as const) {
  test(`an orderly stop deletes the keys of waiters, also in flight; ${role}`, () => {
    for (const waitMs of [0, 0.5, 1, 2, 1000]) {
      const { world, [role]: stopping } = worldOf(90);
      const holder = lock(stopping, 1n);
      assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
      const waiters = [lock(stopping, 2n), campaign(stopping, 3n)];
      world.clock.runFor(waitMs);
      assert.ok(world.stop(stopping) < 1000, "the stop does not wait for its limit");
      for (const { outcome } of waiters) assert.deepEqual(outcome, STOPPED);
      const survivor = world.newLeader();
      assert.equal(world.get(survivor, "l/1"), "");
      assert.equal(world.get(survivor, "l/2"), undefined, `stopped after ${waitMs} ms`);
      assert.equal(world.get(survivor, "l/3"), undefined, `stopped after ${waitMs} ms`);
    }
  });
}

test("an orderly stop keeps the key of a holder that has asked again", () => {
  for (let waitMs = 0; waitMs < 6; waitMs += 0.5) {
    const { world, leader, other } = worldOf(91);
    const holder = lock(leader, 1n);
    assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
    lock(other, 1n);
    world.clock.runFor(waitMs);
    world.stop(other);
    assert.equal(world.get(leader, "l/1"), "", `stopped after ${waitMs} ms`);
  }
});

test("an orderly stop without a quorum is bounded, and takes no lock won elsewhere", () => {
  const { world, leader, other } = worldOf(92);
  const holder = lock(leader, 1n);
  assert.ok(world.clock.runUntil(() => holder.outcome !== null, 5000));
  const first = lock(other, 2n);
  world.clock.runFor(1000);
  cutOff(world, other);
  const second = lock(leader, 2n);
  const unlock = encodeUnlockRequestToBytes({ key: utf8("l/1") });
  assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", unlock).ok);
  assert.ok(world.clock.runUntil(() => second.outcome?.ok === true, 5000));
  assert.ok(world.stop(other) < 5000);
  assert.deepEqual(first.outcome, STOPPED);
  world.network.heal();
  world.start([other]);
  world.clock.runFor(5000);
  assert.equal(world.get(leader, "l/2"), "");
});

test("Observe on a lagging member reports no former leader", () => {
  const { world, leader, other } = worldOf(82);
  assert.ok(world.put(leader, "e/1", "old").ok);
  world.clock.runFor(1000);
  cutOff(world, other);
  assert.ok(world.put(leader, "e/1", "new").ok);
  const seen: string[] = [];
  const ends: Outcome[] = [];
  const observe = (): void => {
    const request = encodeLeaderRequestToBytes({ name: utf8("e") });
    const take = (bytes: Uint8Array): void => {
      const { kv } = decodeLeaderResponse(bytes, 0, bytes.length);
      seen.push(new TextDecoder().decode(kv!.value));
    };
    other.member!.call("v3electionpb.Election/Observe", request, (end) => ends.push(end), take);
  };
  observe();
  // etcd behaves in the same way, as it first asks the other members, too.
  assert.ok(world.clock.runUntil(() => ends.length > 0, 20_000));
  assert.deepEqual(ends, [{ ok: false, code: 2, text: "election: observe closed early" }]);
  observe();
  world.network.heal();
  world.clock.runFor(5000);
  assert.deepEqual(seen, ["new"]);
});

/** Lease 1 holds, and lease 2 waits at a follower, which misses `meanwhile` and falls behind. */
function waitThroughInstall(acquire: typeof lock, meanwhile: (unlock: Unlock) => void = () => {}) {
  const { world, leader, other } = worldOf(31, { snapshotCatchupEntries: 10 });
  const unlock: Unlock = (key) => {
    const request = encodeUnlockRequestToBytes({ key: utf8(key) });
    assert.ok(world.call(leader, "v3lockpb.Lock/Unlock", request).ok);
  };
  acquire(leader, 1n);
  world.clock.runFor(100);
  const waiting = acquire(other, 2n);
  world.clock.runFor(100);
  const last = acquire(leader, 3n);
  cutOff(world, other);
  for (let i = 0; i < 50; i += 1) assert.ok(world.put(leader, `k${i}`, "x".repeat(5000)).ok);
  meanwhile(unlock);
  const revision = leader.member!.replica.store.currentRevision;
  world.network.reset(leader.name, other.name);
  world.clock.runFor(10_000);
  world.network.heal();
  assert.ok(world.clock.runUntil(() => world.replaced > 0, 30_000));
  world.clock.runFor(5000);
  return { world, other, waiting, last, unlock, revision };
}
type Unlock = (key: string) => void;

for (const acquire of [lock, campaign]) {
  test(`a waiting ${acquire.name} keeps its place through the install of a Raft snapshot`, () => {
    const { world, waiting, last, unlock } = waitThroughInstall(acquire);
    assert.ok(waiting.outcome === null, "it waits for the holder");
    unlock("l/1");
    world.clock.runFor(1000);
    assert.equal((waiting as Call).outcome?.ok, true);
    assert.equal(last.outcome, null);
    assert.deepEqual(world.fatal, []);
  });
}

test("a lock that became free before an install is granted with a later revision", () => {
  const { waiting, last, revision } = waitThroughInstall(lock, (unlock) => unlock("l/1"));
  assert.ok(waiting.outcome?.ok === true);
  const { message } = waiting.outcome;
  assert.ok(decodeLockResponse(message, 0, message.length).header!.revision >= revision);
  assert.equal(last.outcome, null);
});

test("a waiter whose key was deleted before an install does not get the lock", () => {
  const { waiting, last } = waitThroughInstall(lock, (unlock) => ["l/2", "l/1"].forEach(unlock));
  assert.ok(waiting.outcome?.ok === false);
  assert.match(waiting.outcome.text, /session is expired/u);
  assert.equal(last.outcome?.ok, true);
});

test("a waiter that is cancelled after an install leaves no key", () => {
  const { world, other, waiting, last, unlock } = waitThroughInstall(lock);
  other.member!.cancel(waiting.callId);
  world.clock.runFor(1000);
  unlock("l/1");
  world.clock.runFor(1000);
  assert.equal(last.outcome?.ok, true);
});
