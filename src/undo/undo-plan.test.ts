import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryStore, refusal } from "./testing/memory-store.ts";
import { hasOtherHistory, TXN_BYTES_MAX, type UndoPlan } from "./undo-plan.ts";

async function changesOf(plan: UndoPlan): Promise<string[]> {
  const changes: string[] = [];
  for await (const { kind, key } of plan.changes()) changes.push(`${kind} ${key}`);
  return changes;
}

function manyKeys(count: number, value = "v") {
  return Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${at}`, value]));
}

test("a key is put back if its value or lease differs, unless its old lease is gone", async () => {
  // The leases 7 and 8 exist. The last columns: it leaves a lease; the kind in another history.
  for (const [past, current, kind, leased, foreign = kind] of [
    ["v", "v", null, 0],
    ["v@7", "v@7", null, 0],
    ["v", "w", "update", 0],
    ["", null, "create", 0],
    [null, "", "delete", 0],
    [null, "v@7", "delete", 1],
    ["v", "v@7", "update", 1],
    ["v@7", "w@7", "update", 0],
    ["v@7", "v", "update", 0, "leaseGone"],
    ["v@7", "v@8", "update", 1, "leaseGone"],
    ["v@7", null, "create", 0, "leaseGone"],
    ["v@9", null, "leaseGone", 0],
    ["v@9", "v@7", "leaseGone", 0],
  ] as const) {
    const store = new MemoryStore({ k: past }, { k: current });
    const kinds: string[] = [];
    const plan = await store.plan({ isForced: true }, (change) => kinds.push(change.kind));
    await store.plan({ isForced: true, isForeign: true }, (change) => kinds.push(change.kind));
    assert.deepEqual(kinds, kind === null ? [] : [kind, foreign], `${past} and ${current}`);
    assert.equal(plan.leased, leased);
    assert.equal(plan.writes, Number(kind !== null && kind !== "leaseGone"));
    assert.deepEqual(plan.counts, {
      create: 0,
      update: 0,
      delete: 0,
      leaseGone: 0,
      ...(kind && { [kind]: 1 }),
    });
    const unforced = await store.plan();
    assert.equal(unforced.notes.leftOut.length, leased, "only force takes a key from its lease");
    assert.equal(unforced.writes, plan.writes - leased);
  }
});

test("a plan has the changes of its range in order, and writes nothing", async (t) => {
  const store = new MemoryStore(
    { c: "1@7", d: "1@7", e: "1" },
    { a: "2", b: "2", c: null, d: "2", f: "2", g: "2" },
  );
  const hasLease = t.mock.method(store, "hasLease");
  const revision = t.mock.method(store, "revision");
  const txn = t.mock.method(store, "txn");
  const plan = await store.plan({ keys: { start: "b", end: "g" } });
  const changes = await changesOf(plan);
  assert.deepEqual(changes, ["delete b", "create c", "update d", "delete f"]);
  assert.equal(plan.revision, 2);
  assert.equal(plan.writes, 4);
  assert.deepEqual(store.commits, []);
  assert.equal(hasLease.mock.callCount(), 1);
  const read = [revision.mock.calls[0]!.arguments[0], txn.mock.calls[0]!.arguments[0][0]!.key];
  assert.deepEqual(read, ["b", "b"], "it needs no permission outside the range");
});

test("a plan is atomic if the server accepts its number of operations", async () => {
  for (const [count, opsMax, txnOps] of [
    [128, 128, 128],
    [129, 128, 128],
    [300, 300, 300],
    [300, 100, 64],
    [2, 1, 1],
    [4097, 9999, 4096],
  ] as const) {
    const store = new MemoryStore({}, manyKeys(count));
    store.opsMax = opsMax;
    const plan = await store.plan();
    assert.equal(plan.txnOps, txnOps);
    assert.equal(plan.isAtomic, txnOps === count);
  }
});

test("a plan is atomic if it fits into one request, or has one write", async () => {
  const fitting = 1.5 * 2 ** 20 - 4096 - 2 * (3 * 2 + 64);
  for (const [bytes, other, isAtomic] of [
    [fitting, "v", true],
    [fitting + 1, "v", false],
    [TXN_BYTES_MAX, null, true],
  ] as const) {
    const store = new MemoryStore(
      { aa: "x".repeat(bytes), zz: "v@9" },
      { aa: null, bb: other, zz: null },
    );
    assert.equal((await store.plan()).isAtomic, isAtomic);
  }
});

test("only a plan above 32 MiB is read again, at the same revisions", async (t) => {
  for (const count of [15, 16]) {
    const store = new MemoryStore(
      ...["x", "y"].map((each) => manyKeys(count, each.repeat(2 ** 20 - 100))),
    );
    const plan = await store.plan();
    store.write({ later: "v" });
    const scan = t.mock.method(store, "scan");
    assert.equal((await changesOf(plan)).length, count);
    assert.equal(scan.mock.callCount(), count === 15 ? 0 : 2);
  }
});

test("planning ends at an interruption, and at a refusal that is not about size", async () => {
  const store = new MemoryStore({}, manyKeys(2));
  await assert.rejects(store.plan({ signal: AbortSignal.abort(new Error("stop")) }), /stop/);
  store.txn = () => Promise.reject(refusal("etcdserver: permission denied", 7));
  await assert.rejects(store.plan(), /permission denied/);
});

test("a backup is of another history if the keys cannot have followed from it", async () => {
  // The backup has the key `k` from revision 1, with the value "b" from revision 2.
  const a = { k: "a" };
  const b = { k: "b" };
  const none = {};
  const backup = new MemoryStore(a, b);
  for (const [changes, isOther, isOtherIfCompacted] of [
    [[a, b], false, false],
    [[a, b, { k: "c", new: "v" }], false, false],
    [[a, b, { k: null }], false, false],
    [[a, b, { k: null }, a], false, false],
    [[a], true, true],
    [[a, a, none], true, true],
    [[b, none, none], true, true],
    [[none, b, a], true, true],
    [[a, { k: "b", more: "v" }, none], true, true],
    [[a, a, b], true, false],
    [[none, none, none], true, false],
  ] as const) {
    const keys = { start: "", end: "" };
    const undo = { store: new MemoryStore(...changes), keys, past: () => backup.scan(keys, 2) };
    const found = [Math.min(2, changes.length), changes.length].map((at) =>
      hasOtherHistory(undo, 2, at),
    );
    assert.deepEqual(
      await Promise.all(found),
      [isOther, isOtherIfCompacted],
      JSON.stringify(changes),
    );
  }
});

test("an undo that only creates ignores existing keys, and the writes to them", async () => {
  const store = new MemoryStore({ a: "1", b: "1" }, { a: null, b: "2", c: "2" });
  const plan = await store.plan({ onlyCreates: true });
  store.write({ b: "3" });
  await store.syncWatch();
  assert.equal(plan.writes, 1);
  assert.equal(plan.counts.create, 1);
  assert.equal(plan.concurrent.keys.size, 0);
});
