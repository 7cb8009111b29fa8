// An applier on a database of which nothing is cached.
import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { AuthStore } from "../auth/auth-store.ts";
import { Authorizer } from "../kv/authorizer.ts";
import { Lessor } from "../lease/lessor.ts";
import { Alarms } from "../membership/alarms.ts";
import { Membership } from "../membership/membership.ts";
import { openStore } from "../mvcc/store/kv-store.ts";
import { Applier } from "./applier.ts";
import { Committer } from "./committer.ts";
import { NO_EVENTS, NO_RESULTS } from "./offline-state.ts";
import { Quota } from "./quota.ts";
import { NO_HOOK } from "./results.ts";
import { AHEAD_ENTRIES, FETCH_BYTES_MAX, FETCH_KEYS_MAX, WAITS_MAX } from "./value-fetcher.ts";

type Op = NonNullable<pb.RequestOp["request"]>;
const { MOD, VALUE, LEASE } = pb.CompareCompareTarget;

/** "a" is one key, and "a-c" a range. */
function keysOf(text: string) {
  const [key, rangeEnd = ""] = text.split("-");
  return { key: utf8(key!), rangeEnd: utf8(rangeEnd) };
}
const put = (key: string, fields: Partial<pb.PutRequest> = {}): Op => ({
  case: "requestPut",
  value: { ...pb.createPutRequest(), key: utf8(key), ...fields },
});
const del = (keys: string, prevKv: boolean): Op => ({
  case: "requestDeleteRange",
  value: { ...keysOf(keys), prevKv },
});
const get = (keys: string, fields: Partial<pb.RangeRequest> = {}): Op => ({
  case: "requestRange",
  value: { ...pb.createRangeRequest(), ...keysOf(keys), ...fields },
});
/** Compares with 0, or with the empty value. */
function txn(keys: string, target: number, result: "=" | "!=", success: Op, failure: Op): Op {
  const compare = [
    { ...pb.createCompare(), ...keysOf(keys), target, result: result === "=" ? 0 : 3 },
  ];
  const value = { compare, success: [{ request: success }], failure: [{ request: failure }] };
  return { case: "requestTxn", value };
}
const inTxn = (op: Op): Op => txn("a", MOD, "!=", op, get("d"));

function entryOf(op: Op, at = 0): Entry {
  const request = pb.createInternalRaftRequest();
  request.header = { ...pb.createRequestHeader(), id: 9n };
  if (op.case === "requestPut") request.request = { case: "put", value: op.value };
  if (op.case === "requestTxn") request.request = { case: "txn", value: op.value };
  if (op.case === "requestDeleteRange") request.request = { case: "deleteRange", value: op.value };
  const data = pb.encodeInternalRaftRequestToBytes(request);
  return { type: EntryType.normal, term: 1, index: at + 1, data };
}

/** Each key has a revision, from 2 on, and a block of the disk to itself. Only "b" has a lease. */
function coldMachine(isWanted: boolean, keys = ["a", "b", "c", "d"], valueBytes = 1) {
  const clock = new VirtualClock();
  const { reads, cache } = new VirtualDisk({ clock, seed: 1 });
  const backend = openMemoryBackend();
  const store = openStore({ backend, hashSeed: 1 });
  for (const key of keys) {
    store.begin();
    store.put(newSpan(utf8(key)), newSpan(new Uint8Array(valueBytes)), key === "b" ? 7n : 0n);
    store.end();
  }
  cache.drop();
  const isCached = (at: number): boolean => cache.isCached(1, at * cache.blockBytes, 1);
  const blocked = new Set<string>();
  const read = (main: number): void => {
    reads.admit(1, (main - 2) * cache.blockBytes, 1);
    if (!isCached(main - 2)) blocked.add(keys[main - 2]!);
  };
  const getOne = backend.getChange.bind(backend);
  const getMany = backend.getChanges.bind(backend);
  backend.getChange = (main, sub, out) => {
    read(main);
    return getOne(main, sub, out);
  };
  backend.getChanges = (batch) => {
    for (const main of batch.mains.subarray(0, batch.count)) read(main);
    return getMany(batch);
  };
  const lessor = new Lessor({ hashSeed: 1, ttlMinSeconds: 2, hasCheckpoints: false });
  const authStore = new AuthStore(backend);
  const applier = new Applier({
    hook: () => NO_HOOK,
    memberId: 0n,
    clock,
    store,
    reads,
    backend,
    committer: new Committer(backend),
    membership: new Membership(),
    alarms: new Alarms(),
    authStore,
    authorizer: new Authorizer(authStore, lessor, store),
    lessor,
    results: { ...NO_RESULTS, wants: (id) => isWanted && id === 9 },
    events: NO_EVENTS,
    quota: new Quota(backend, -1, { freeBytes: Infinity, isShort: false }),
    learnersMax: 1,
    applyConfChange: () => assert.fail(),
  });
  /** Returns the number of pauses. */
  const run = (ops: readonly Op[], afterWait = (): void => {}): number => {
    const entries = ops.map(entryOf);
    for (let at = 0, waits = 0; ; waits += 1) {
      at += applier.apply(entries, at);
      if (at === entries.length) return waits;
      assert.ok(applier.wait !== null && store.readRevision === store.currentRevision);
      clock.runUntilIdle();
      afterWait();
    }
  };
  const fetched = (): string[] => keys.filter((_, at) => isCached(at));
  return { applier, clock, cache, blocked, run, fetched };
}

/** An operation, the keys that the called member fetches, and those that the others fetch. */
const ROWS: readonly [Op, string, string][] = [
  [put("a"), "", ""],
  [put("a", { prevKv: true }), "a", ""],
  [put("z", { prevKv: true }), "", ""],
  [put("a", { ignoreValue: true }), "a", "a"],
  [put("b", { ignoreLease: true }), "b", "b"],
  [del("a-c", false), "", ""],
  [del("a-c", true), "ab", ""],
  [txn("b", MOD, "!=", put("b"), get("b")), "", ""],
  [txn("b", MOD, "=", get("a"), get("b")), "b", ""],
  [txn("a", VALUE, "=", get("b"), get("c")), "abc", "a"],
  [txn("a-c", VALUE, "!=", put("a"), put("a")), "ab", "ab"],
  [txn("a-c", MOD, "=", get("c"), get("d")), "cd", ""],
  [txn("a-d", LEASE, "=", put("a"), put("a")), "b", "b"],
  [inTxn(txn("c", VALUE, "=", put("a"), put("a"))), "c", "c"],
  [txn("a", MOD, "=", put("a"), txn("c", VALUE, "=", put("a"), put("a"))), "c", "c"],
  [inTxn(put("c", { ignoreValue: true })), "c", "c"],
  [inTxn(del("c", true)), "c", ""],
  [inTxn(del("c", false)), "", ""],
  [inTxn(get("a-z", { limit: 2 })), "ab", ""],
  [inTxn(get("a-z", { revision: 4 })), "abc", ""],
  [inTxn(get("a-z", { revision: 99 })), "", ""],
  [inTxn(get("a-z", { countOnly: true })), "", ""],
  [inTxn(get("a-z", { keysOnly: true })), "b", ""],
  [inTxn(get("a-z", { keysOnly: true, limit: 1, sortOrder: 2 })), "abcd", ""],
];

test("an entry pauses once for the values that this member reads, and blocks on none", () => {
  for (const [row, [op, ...expected]] of ROWS.entries()) {
    for (const [at, keys] of expected.entries()) {
      const { run, fetched, blocked } = coldMachine(at === 0);
      const found = [run([op]), fetched().join(""), [...blocked]];
      assert.deepEqual(found, [keys === "" ? 0 : 1, keys, []], `row ${row}, member ${at}`);
    }
  }
});

test("while an entry waits, the values of the next one are fetched", () => {
  for (const [row, [op, ...expected]] of ROWS.entries()) {
    for (const [at, keys] of expected.entries()) {
      const { run, fetched } = coldMachine(at === 0, ["a", "b", "c", "d", "0"]);
      const found = [run([put("0", { ignoreValue: true }), op]), fetched().join("")];
      assert.deepEqual(found, [1, `${keys}0`], `row ${row}, member ${at}`);
    }
  }
});

test("the keys, the bytes, the later entries and the waits of one fetch are bounded", () => {
  const keys = Array.from({ length: FETCH_KEYS_MAX + 1 }, (_, at) => `k${at}`);
  for (const { run, blocked } of [
    coldMachine(true, keys),
    coldMachine(true, keys.slice(0, 3), FETCH_BYTES_MAX / 2),
  ]) {
    assert.equal(run([del("k-l", true)]), 1);
    assert.equal(blocked.size, 1);
  }
  const puts = keys.map((key) => put(key, { prevKv: true }));
  for (const waits of [1, 2]) {
    assert.equal(coldMachine(true, keys).run(puts.slice(0, AHEAD_ENTRIES + waits)), waits);
  }
  const large = put("z", { value: new Uint8Array(FETCH_BYTES_MAX) });
  assert.equal(coldMachine(true, keys).run([puts[0]!, large, puts[1]!]), 2);
  const { run, cache } = coldMachine(true);
  assert.equal(
    run([del("a", true)], () => cache.drop()),
    WAITS_MAX,
  );
});

test("a wait has an age until it ends, and skips later entries that it cannot decode", () => {
  const { applier, clock, cache } = coldMachine(true);
  const endStall = cache.stall();
  const first = entryOf(del("a", true));
  clock.runFor(100);
  assert.equal(applier.apply([first, { ...first, index: 2, data: Uint8Array.of(0xff) }], 0), 0);
  clock.runFor(700);
  assert.equal(applier.waitMs, 700);
  endStall();
  clock.runUntilIdle();
  assert.equal(applier.wait, null);
  assert.equal(applier.waitMs, 0);
});
