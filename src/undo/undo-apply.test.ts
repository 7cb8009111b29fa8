import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { MemoryStore, refusal } from "./testing/memory-store.ts";
import { applyUndo } from "./undo-apply.ts";
import { TXN_BYTES_MAX, type UndoPlan } from "./undo-plan.ts";

const PAST = { a: "1", b: "1@7", z: "1" };
const NONE = { changed: 0, leaseGone: 0, tooLarge: 0, collected: 0 };

/** An undo updates `a`, creates `b`, deletes `c` and leaves `z`. */
function afterMistake(opsMax = 128): MemoryStore {
  return Object.assign(new MemoryStore(PAST, { a: "2", b: null, c: "2" }), { opsMax });
}

async function apply(plan: UndoPlan, maySplit = true) {
  const told: string[] = [];
  const result = await applyUndo(plan, {
    onStart: (revision) => told.push(`from ${revision}`),
    onProgress: (written) => told.push(`wrote ${written}`),
    onSkip: (key, reason) => told.push(`${key} ${reason}`),
    async confirmSplit() {
      told.push("split?");
      return maySplit;
    },
  });
  return { ...result, told: told.join(", ") };
}

test("an undo restores the past in as few transactions as the server allows", async () => {
  for (const [opsMax, told] of [
    [3, "from 2, wrote 3"],
    [1, "from 2, wrote 1, wrote 2, wrote 3"],
  ] as const) {
    const store = afterMistake(opsMax);
    assert.deepEqual(await apply(await store.plan()), {
      written: 3,
      deleted: 1,
      uncertain: 0,
      revisions: opsMax === 3 ? [3] : [3, 4, 5],
      skipped: NONE,
      error: null,
      told,
    });
    assert.deepEqual(store.values, PAST);
    assert.doesNotMatch((await apply(await store.plan())).told, /wrote/);
  }
  const half = "x".repeat(TXN_BYTES_MAX / 2 - 67);
  const store = new MemoryStore({ a: half, b: half, c: half }, { a: "", b: "", c: "", d: "" });
  await apply(await store.plan());
  assert.deepEqual(store.commits, ["ab", "cd"]);
});

test("a change by another client after the preview is kept and reported", async () => {
  for (const isSeenByWatch of [true, false]) {
    for (const key of ["a", "b", "c", "new", "z"]) {
      const store = afterMistake();
      const plan = await store.plan();
      store.beforeTxn = () => {
        store.beforeTxn = () => {};
        store.write({ [key]: "theirs" });
      };
      if (isSeenByWatch) store.beforeTxn([]);
      const { skipped, error, told } = await apply(plan);
      assert.deepEqual(store.values, { ...PAST, [key]: "theirs" });
      assert.deepEqual(skipped, { ...NONE, changed: 1 });
      assert.equal(error, null);
      assert.ok(told.endsWith(`${key} changed`));
    }
  }
});

test("a key that was created and deleted again after the preview stays deleted", async () => {
  const store = afterMistake();
  const plan = await store.plan();
  for (const b of ["theirs", null]) store.write({ b });
  assert.equal((await apply(plan)).told, "from 4, wrote 2, b changed");
});

test("a key is skipped if its lease ends before or after the preview", async () => {
  for (const isBefore of [true, false]) {
    const store = new MemoryStore({ ...PAST, d: "1@8" }, { a: "2", b: "2", c: "2", d: null });
    if (isBefore) store.leases.delete("7");
    const plan = await store.plan();
    // The preview is binding, even if a lease with that id is granted again.
    store.leases[isBefore ? "add" : "delete"]("7");
    assert.equal((await apply(plan)).told, "from 2, b leaseGone, wrote 3");
    assert.deepEqual(store.values, { ...PAST, b: "2", d: "1@8" });
  }
});

test("an atomic plan is split only with consent, and an oversized key is skipped", async () => {
  for (const [isAtomic, maySplit, expected] of [
    [true, false, "from 2, split?"],
    [true, true, "from 2, split?, wrote 1, b tooLarge, wrote 2"],
    [false, false, "from 2, wrote 1, b tooLarge, wrote 2"],
  ] as const) {
    const store = afterMistake();
    store.beforeTxn = (writes) => {
      if (writes.some(({ key }) => key === "b"))
        throw refusal("etcdserver: request is too large", 3);
    };
    const { told, error } = await apply({ ...(await store.plan()), isAtomic }, maySplit);
    assert.equal(told, expected);
    assert.equal(error !== null, isAtomic && !maySplit);
  }
});

test("a value that only fits a plain put is restored, and replaces no other write", async () => {
  for (const when of ["never", "before the comparison", "before the put"]) {
    const store = Object.assign(new MemoryStore({ a: "full" }, { a: null }), { valueBytesMax: 4 });
    const plan = await store.plan({ goal: "undelete" });
    store.beforeTxn = () => {
      store.beforeTxn = () => {};
      if (when !== "never") store.write({ a: "mine@7" });
    };
    if (when === "before the comparison") store.beforeTxn([]);
    const { told } = await apply(plan);
    assert.equal(told.replace(/^from \d, /, ""), when === "never" ? "wrote 1" : "a changed");
    assert.deepEqual(store.values, { a: when === "never" ? "full" : "mine@7" });
  }
});

test("a plain put that cannot be checked afterwards is uncertain", async () => {
  const store = Object.assign(new MemoryStore({ a: "full" }, { a: null }), { valueBytesMax: 4 });
  const plan = await store.plan();
  store.beforeTxn = () => {
    store.scan = () => {
      throw refusal("etcdserver: permission denied", 7);
    };
  };
  const { uncertain, error } = await apply(plan);
  assert.equal(uncertain, 1);
  assert.match(error!.message, /revision 3 may have replaced/);
});

test("a preview names the keys that are too large, or that were created again", async () => {
  const past = { a: "1", b: "x".repeat(20_001), c: "x".repeat(20_000), d: "1" };
  const gone = { a: null, b: null, c: null, d: null };
  const store = new MemoryStore(past, gone, { a: "new", d: "1" });
  store.valueBytesMax = 20_000;
  const { notes, writes } = await store.plan({ goal: "undelete" });
  const reasons = notes.leftOut.map(({ kv, reason }) => `${kv.key}: ${reason}`);
  assert.match(reasons.join("\n"), /^a: it was created again.*\nb: its value is too large.*$/);
  assert.equal(writes, 1);
});

test("a server that does not answer a probe of its size limit gets the write", async () => {
  const store = new MemoryStore({ a: "x".repeat(20_000) }, { a: null });
  store.probe = () => Promise.reject(refusal("not implemented", 12));
  assert.equal((await apply(await store.plan())).written, 1);
});

test("a failed transaction is never repeated, and is uncertain unless it was refused", async () => {
  for (let status = 1; status <= 16; status += 1) {
    const store = afterMistake();
    const error = refusal(status === 5 ? "etcdserver: requested lease not found" : "no", status);
    let attempts = 0;
    store.beforeTxn = () => {
      attempts += 1;
      // The event of `a` may be the transaction's own.
      store.write({ a: "1", z: "theirs" });
      void store.syncWatch();
      throw error;
    };
    const result = await apply(await store.plan());
    const uncertain = [3, 5, 7, 9, 16].includes(status) ? 0 : 3;
    assert.partialDeepStrictEqual(result, {
      written: 0,
      uncertain,
      error,
      told: "from 2, z changed",
    });
    assert.equal(attempts, 1);
  }
});

test("a transaction that the prefix quota has refused is not uncertain", async () => {
  const store = afterMistake();
  const error = refusal("skein: prefix quota exceeded: one prefix holds too much", 8);
  store.beforeTxn = () => {
    throw error;
  };
  const result = await apply(await store.plan());
  assert.partialDeepStrictEqual(result, { written: 0, uncertain: 0, error });
});

test("nothing is written if the preview is unreliable, or after an interruption", async () => {
  const events: [(store: MemoryStore, stop: AbortController) => unknown, RegExp][] = [
    [(store) => store.states.pop(), /restored or replaced/],
    [(store) => store.endWatch(), /watch .* has ended/],
    [(store) => store.endWatch(new Error("compacted")), /compacted/],
    [(store) => store.write({ ["k".repeat(32 * 2 ** 20 - 99)]: "" }), /too many/],
    [(_, stop) => stop.abort(new Error("stop")), /stop/],
  ];
  for (const [happen, message] of events) {
    const store = afterMistake();
    const stop = new AbortController();
    const plan = await store.plan({ signal: stop.signal });
    happen(store, stop);
    assert.match((await apply(plan)).error!.message, message);
    assert.deepEqual(store.commits, []);
  }
});

test("an undo whose watch stays silent reports its writes, and that it is unsure", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const store = afterMistake();
  store.watch = () => new Promise(() => {});
  const applying = apply(await store.plan());
  await setImmediate();
  t.mock.timers.tick(20_000);
  const { written, error } = await applying;
  assert.match(`${written} ${error!.message}`, /^3 .*does not respond/);
});

test("changed keys count once, and every key is recorded until the limit is exceeded", async () => {
  const { concurrent } = await afterMistake().plan();
  const filling = "k".repeat(32 * 2 ** 20 - 100);
  for (const key of [filling, filling]) concurrent.add(key);
  concurrent.check();
  for (const key of ["a", "b"]) concurrent.add(key);
  assert.throws(() => concurrent.check(), /too many/);
  assert.equal(concurrent.keys.size, 2);
});

test("an undo does not wait for its watch if nothing has changed since the preview", async () => {
  const store = afterMistake();
  store.syncWatch = () => Promise.reject(new Error("waited"));
  assert.equal((await apply(await store.plan())).error, null);
});
