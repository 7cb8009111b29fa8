import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { joinLeaseId, newLeaseId, splitLeaseId } from "./lease-id.ts";
import { CHECKPOINT_INTERVAL_MS, type DueCheckpoint, Lessor, Renewal } from "./lessor.ts";
import { TTL_MAX_S, ttlMinSeconds } from "./limits.ts";

const ID_MAX = 2n ** 63n - 1n;
const ID_MIN = -(2n ** 63n);
const KEY = newSpan();

function open(hasCheckpoints = false): Lessor {
  const lessor = new Lessor({ hashSeed: 7, ttlMinSeconds: 2, hasCheckpoints });
  lessor.promote(0, 0);
  return lessor;
}

function renew(lessor: Lessor, id: bigint, nowMs: number): number {
  const halves = newLeaseId();
  splitLeaseId(id, halves);
  return lessor.renew(halves.high, halves.low, nowMs);
}

function expired(lessor: Lessor, nowMs: number, most = 10): bigint[] {
  const ids: bigint[] = [];
  lessor.takeExpired(nowMs, most, ids);
  return ids;
}

function attach(lessor: Lessor, keyId: number, lease: bigint): void {
  lessor.leaseChanged({ key: KEY, keyId, lease });
}

test("ids keep all their 64 bits in halves", () => {
  const ids = [
    1n,
    -1n,
    2n ** 31n,
    -(2n ** 31n),
    2n ** 32n,
    2n ** 53n,
    -(2n ** 53n),
    2n ** 53n + 1n,
  ];
  for (const id of [...ids, ID_MAX, ID_MIN, ID_MIN + 1n, 0x7fff_ffff_0000_0001n]) {
    const halves = newLeaseId();
    splitLeaseId(id, halves);
    assert.equal(halves.high, halves.high | 0);
    assert.equal(joinLeaseId(halves.high, halves.low), id);
  }
});

test("the least time to live is one and a half elections, in whole ticks", () => {
  assert.equal(ttlMinSeconds(1000, 100), 2);
  assert.equal(ttlMinSeconds(2000, 100), 3);
  assert.equal(ttlMinSeconds(1050, 100), 2);
  assert.equal(ttlMinSeconds(50_000, 100), 75);
  assert.equal(ttlMinSeconds(50, 10), 1);
});

test("grants: a short TTL is raised; a TTL above the maximum or a used id is refused", () => {
  const lessor = open();
  const ttlOf = (id: bigint, ttl: number): unknown => {
    const slot = lessor.grant(id, ttl, 0);
    return typeof slot === "string" ? slot : lessor.ttlOf(slot);
  };
  assert.equal(ttlOf(1n, 1), 2);
  assert.equal(ttlOf(2n, -(2 ** 53)), 2);
  assert.equal(ttlOf(3n, 0), 2);
  assert.equal(ttlOf(4n, 3), 3);
  assert.equal(ttlOf(ID_MIN, TTL_MAX_S), TTL_MAX_S);
  assert.equal(ttlOf(ID_MAX, TTL_MAX_S + 1), "leaseTtlTooLarge");
  assert.equal(ttlOf(1n, TTL_MAX_S + 1), "leaseTtlTooLarge");
  assert.equal(ttlOf(1n, 5), "leaseExists");
  assert.equal(ttlOf(0n, 5), "leaseNotFound");
  assert.equal(lessor.size, 5);
  assert.equal(lessor.granted, 5);
});

test("a lease expires when its time is over, not a moment earlier; renewal starts it anew", () => {
  const lessor = open();
  lessor.grant(1n, 5, 1000);
  lessor.grant(2n, 5, 1500);
  assert.equal(lessor.nextExpiryMs, 6000);
  assert.deepEqual(expired(lessor, 5999.9), []);
  assert.equal(renew(lessor, 1n, 5999.9), 5);
  assert.deepEqual(expired(lessor, 6000), []);
  assert.deepEqual(expired(lessor, 6500), [2n]);
  assert.deepEqual(expired(lessor, 6500), [], "told of once");
  assert.equal(renew(lessor, 2n, 6500), Renewal.ending);
  lessor.retry(2n, 7000);
  assert.deepEqual(expired(lessor, 6999), []);
  assert.deepEqual(expired(lessor, 7000), [2n]);
  lessor.beginRevoke(lessor.find(2n));
  lessor.endRevoke(lessor.find(2n));
  assert.equal(renew(lessor, 2n, 7000), Renewal.unknown);
  lessor.retry(2n, 7000);
  assert.deepEqual(expired(lessor, 11_000.9), [1n]);
});

test("a lease whose keys are being deleted is renewed no more", () => {
  const lessor = open();
  const slot = lessor.grant(1n, 5, 0) as number;
  lessor.beginRevoke(slot);
  assert.equal(renew(lessor, 1n, 1), Renewal.ending);
  lessor.endRevoke(slot);
  assert.equal(renew(lessor, 1n, 1), Renewal.unknown);
  assert.ok(typeof lessor.grant(1n, 5, 1) === "number", "an id may be granted again");
});

test("a key has the lease of its last put", () => {
  const lessor = open();
  const one = lessor.grant(1n, 5, 0) as number;
  const two = lessor.grant(2n, 5, 0) as number;
  for (const keyId of [10, 20, 30]) attach(lessor, keyId, 1n);
  attach(lessor, 20, 2n);
  attach(lessor, 30, 0n);
  attach(lessor, 10, 1n);
  assert.deepEqual([...lessor.keysOf(one)], [10]);
  assert.deepEqual([...lessor.keysOf(two)], [20]);
  attach(lessor, 20, 77n);
  assert.deepEqual([...lessor.keysOf(two)], [], "a lease that is not there counts as none");
  lessor.beginRevoke(one);
  lessor.endRevoke(one);
  assert.equal(lessor.leaseOf(10), 0);
  const again = lessor.grant(3n, 5, 0) as number;
  assert.deepEqual([...lessor.keysOf(again)], [], "a slot that is used again has no keys");
});

test("only the primary tracks expiry; promotion gives the full TTL plus an extension", () => {
  const lessor = open();
  lessor.grant(1n, 10, 0);
  lessor.demote();
  assert.equal(renew(lessor, 1n, 1), Renewal.notPrimary);
  assert.deepEqual(expired(lessor, 1e12), []);
  lessor.grant(2n, 10, 5);
  lessor.promote(1000, 20_000);
  assert.deepEqual(expired(lessor, 30_999), []);
  assert.deepEqual(new Set(expired(lessor, 31_000)), new Set([1n, 2n]));
});

test("a renewal after a promotion does not shorten the extension", () => {
  const lessor = open();
  lessor.grant(1n, 2, 0);
  lessor.promote(1000, 8435);
  assert.equal(renew(lessor, 1n, 8462), 2);
  assert.deepEqual(expired(lessor, 11_434), []);
  assert.deepEqual(expired(lessor, 11_435), [1n]);
});

test("a new primary starts timers in steps, but knows every expiry time at once", () => {
  const lessor = new Lessor({ hashSeed: 7, ttlMinSeconds: 2, hasCheckpoints: false });
  const count = 10_000;
  for (let id = 1; id <= count; id += 1) lessor.grant(BigInt(id), 10 + (id % 5), 0);
  lessor.promote(1000, 50_000);
  const endOf = (id: number): number => lessor.expiryMsOf(lessor.find(BigInt(id)));
  for (let id = 1; id <= count; id += 1) assert.equal(endOf(id), 61_000 + 1000 * (id % 5));
  assert.equal(renew(lessor, 9999n, 55_000), 14);
  const gone = lessor.find(9000n);
  lessor.beginRevoke(gone);
  lessor.endRevoke(gone);
  lessor.grant(20_000n, 30, 56_000);
  let steps = 0;
  while (lessor.startMore()) steps += 1;
  assert.ok(steps >= 3, `${steps} steps`);
  assert.equal(endOf(9999), 69_000, "renewed meanwhile");
  assert.equal(endOf(20_000), 86_000, "granted meanwhile");
  const ids: bigint[] = [];
  lessor.takeExpired(65_000, count, ids);
  assert.equal(ids.length, count - 2);
});

test("checkpoints: of long leases, what is left is kept, and cleared before a renewal", () => {
  const lessor = open(true);
  const due = (nowMs: number): DueCheckpoint[] => {
    const into: DueCheckpoint[] = [];
    lessor.takeCheckpoints(nowMs, 10, into);
    return into;
  };
  lessor.grant(1n, 1000, 0);
  lessor.grant(2n, 300, 0);
  assert.deepEqual(due(CHECKPOINT_INTERVAL_MS - 1), []);
  assert.deepEqual(due(CHECKPOINT_INTERVAL_MS + 200), [{ id: 1n, remaining: 700 }]);
  lessor.checkpoint(1n, 700, CHECKPOINT_INTERVAL_MS + 300);
  assert.equal(lessor.remainingOf(lessor.find(1n)), 700);
  assert.equal(renew(lessor, 1n, 400_000), Renewal.checkpointed);
  lessor.promote(1000, 500_000);
  assert.equal(lessor.expiryMsOf(lessor.find(1n)), 500_000 + 1000 + 700_000);
  lessor.checkpoint(1n, 0, 500_000);
  assert.equal(renew(lessor, 1n, 500_000), 1000);
  assert.equal(lessor.expiryMsOf(lessor.find(1n)), 1_500_000);
  assert.equal(lessor.checkpoint(99n, 5, 0), 0, "one that is gone");
});

test("a hundred thousand leases take few bytes", () => {
  const before = process.memoryUsage();
  const lessor = open();
  for (let id = 1; id <= 100_000; id += 1) lessor.grant(BigInt(id) << 20n, 60, id);
  const after = process.memoryUsage();
  const used = after.rss - before.rss;
  assert.ok(used < 60 * 2 ** 20, `${used} bytes`);
  assert.equal(lessor.size, 100_000);
});

test("a pending checkpoint blocks renewals, a dropped one does not", () => {
  const lessor = new Lessor({ hashSeed: 7, ttlMinSeconds: 2, hasCheckpoints: true });
  lessor.promote(0, 0);
  lessor.grant(5n, 1000, 0);
  const take = (nowMs: number): DueCheckpoint[] => {
    const due: DueCheckpoint[] = [];
    lessor.takeCheckpoints(nowMs, 10, due);
    assert.equal(due.length, 1);
    return due;
  };
  const [first] = take(CHECKPOINT_INTERVAL_MS);
  assert.equal(lessor.renew(0, 5, CHECKPOINT_INTERVAL_MS), Renewal.checkpointed);
  lessor.checkpoint(5n, 0, CHECKPOINT_INTERVAL_MS);
  assert.equal(lessor.renew(0, 5, CHECKPOINT_INTERVAL_MS), Renewal.checkpointed, "not applied yet");
  lessor.checkpoint(5n, first!.remaining, CHECKPOINT_INTERVAL_MS);
  lessor.checkpoint(5n, 0, CHECKPOINT_INTERVAL_MS);
  assert.equal(lessor.renew(0, 5, CHECKPOINT_INTERVAL_MS), 1000);
  lessor.dropCheckpoints(take(2 * CHECKPOINT_INTERVAL_MS));
  assert.equal(lessor.renew(0, 5, 2 * CHECKPOINT_INTERVAL_MS), 1000);
  take(3 * CHECKPOINT_INTERVAL_MS);
  lessor.promote(0, 3 * CHECKPOINT_INTERVAL_MS);
  assert.equal(lessor.renew(0, 5, 3 * CHECKPOINT_INTERVAL_MS), 1000, "a new term");
});

test("with a minimum, an overdue lease does not look like an unknown one", () => {
  const lessor = open();
  lessor.secondsLeftMin = 0;
  lessor.grant(1n, 5, 0);
  const left = [500, 4500, 6500].map((nowMs) => lessor.secondsLeft(lessor.find(1n), nowMs));
  assert.deepEqual(left, [4, 0, 0]);
});

/** A lease of 1000 s, granted at time 0 by a lessor that expects a tick every 100 ms. */
function tickingLessor(): Lessor {
  const lessor = new Lessor({ hashSeed: 7, ttlMinSeconds: 2, hasCheckpoints: true, tickMs: 100 });
  lessor.promote(0, 0);
  lessor.grant(1n, 1000, 0);
  return lessor;
}

test("a pause of the process is not counted, whichever call comes first after it", () => {
  const afterMs = 5_000_100;
  assert.equal(renew(tickingLessor(), 1n, afterMs), 1000);
  assert.deepEqual(expired(tickingLessor(), afterMs), []);
  const due: DueCheckpoint[] = [];
  tickingLessor().takeCheckpoints(CHECKPOINT_INTERVAL_MS, 10, due);
  assert.deepEqual(due, []);
  const lessor = tickingLessor();
  assert.equal(lessor.secondsLeft(lessor.find(1n), afterMs), 999);
  assert.equal(lessor.nextExpiryMs, 6e6);
  assert.equal(lessor.expiryMsOf(lessor.find(1n)), 6e6);
});

test("a pause does not lengthen what begins after it", () => {
  const lessor = tickingLessor();
  lessor.grant(2n, 2, 60_000);
  assert.equal(lessor.nextExpiryMs, 62_000);
  renew(lessor, 2n, 70_000);
  assert.equal(lessor.nextExpiryMs, 72_000);
  lessor.promote(0, 80_000);
  assert.equal(lessor.nextExpiryMs, 82_000);
  lessor.retry(2n, 83_000);
  assert.equal(lessor.nextExpiryMs, 83_000);
});

test("ticks that are only a little late are no pause", () => {
  const lessor = tickingLessor();
  for (let nowMs = 0; nowMs < 1_000_000; nowMs += 500) lessor.tick(nowMs);
  assert.deepEqual(expired(lessor, 999_999), []);
  assert.deepEqual(expired(lessor, 1_000_000), [1n]);
});

test("a high minimum TTL is kept for etcd's sake, but is not promised", () => {
  const lessor = new Lessor({ hashSeed: 7, ttlMinSeconds: 8, hasCheckpoints: false });
  lessor.promote(0, 0);
  lessor.grant(1n, 3, 0);
  assert.equal(lessor.nextExpiryMs, 8000);
  assert.equal(renew(lessor, 1n, 1000), 3);
  assert.equal(lessor.nextExpiryMs, 9000);
  lessor.restore({ id: 2n, ttl: 1, remaining: 0 });
  assert.equal(lessor.ttlOf(lessor.find(2n)), 2);
});
