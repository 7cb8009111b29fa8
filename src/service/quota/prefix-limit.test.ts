import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { LongTxn } from "../../state/kv/txn/long-txn.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { CHANGE_OVERHEAD_BYTES, PrefixAccounts } from "./prefix-accounts.ts";
import { type Demand, GRACE_GROWTH_BYTES, GRACE_UPDATES, PrefixLimit } from "./prefix-limit.ts";

const QUOTA_BYTES = 1_000_000;

const putOf = (key: string, valueBytes: number): pb.PutRequest => ({
  ...pb.createPutRequest(),
  key: utf8(key),
  value: new Uint8Array(valueBytes),
});
const opOf = (value: pb.PutRequest): pb.RequestOp => ({ request: { case: "requestPut", value } });
const verdictOf = ({ exceeded, needsGrace }: Demand): string =>
  exceeded === null ? (needsGrace ? "grace" : "ok") : `refused for ${exceeded.name}`;

/** A store whose size in use is that of its changes, and `otherBytes`. */
class Rig {
  readonly clock = new VirtualClock();
  readonly store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  readonly accounts = new PrefixAccounts(this.store, new Scheduler(this.clock), () => {});
  readonly limit = new PrefixLimit({
    percent: 80,
    quotaBytes: QUOTA_BYTES,
    maxRequestBytes: 20_000,
    backend: this,
    store: this.store,
    accounts: this.accounts,
  });
  otherBytes = 0;

  constructor() {
    this.clock.runUntilIdle();
  }

  get sizeInUseBytes(): number {
    return this.accounts.totalBytes + this.otherBytes;
  }

  write(key: string, valueBytes: number): void {
    this.store.begin();
    this.store.put(newSpan(utf8(key)), newSpan(new Uint8Array(valueBytes)), 0n);
    this.store.end();
  }

  /** Writes unless the limit refuses it. */
  put(key: string, valueBytes = 1000): string {
    const demand = this.limit.demandOfPut(putOf(key, valueBytes), true);
    if (demand.exceeded === null) this.write(key, valueBytes);
    return verdictOf(demand);
  }

  /** Creates keys until one is refused. Returns the free part of the quota, in percent. */
  flood(prefix: string): number {
    for (let at = 0; this.put(`${prefix}${at}`) === "ok";) at += 1;
    return Math.round(100 - (100 * this.sizeInUseBytes) / QUOTA_BYTES);
  }

  compact(): void {
    this.store.compact(this.store.currentRevision);
    while (this.store.compactStep(1000) !== "idle") continue;
    this.accounts.tick();
    this.clock.runUntilIdle();
  }
}

test("one flood leaves a fifth of the quota, and a second one a twenty-fifth", () => {
  const rig = new Rig();
  assert.equal(rig.flood("/registry/a.io/widgets/ns/"), 20);
  assert.equal(rig.flood("/registry/a.io/gadgets/ns/"), 4);
  assert.equal(rig.put("/registry/a.io/widgets/other/w"), "refused for /registry/a.io/widgets/");
  assert.equal(rig.put("/registry/leases/ns/l"), "ok");
});

test("a flood is refused, and a larger prefix that is at rest is not", () => {
  for (const percent of [50, 60, 70]) {
    const rig = new Rig();
    const secrets = "/registry/secrets/";
    for (let at = 0; rig.sizeInUseBytes < (QUOTA_BYTES * percent) / 100; at++) {
      rig.write(`${secrets}ns/${at}`, 1000);
    }
    for (let at = 0; rig.put(`/registry/events/ns/${at}`) === "ok"; at++) {
      rig.limit.tick();
      if (at % 20 === 0) assert.equal(rig.put(`${secrets}new/${at}`, 100), "ok", `${percent} %`);
    }
    assert.equal(rig.put("/registry/events/ns/new"), "refused for /registry/events/");
    assert.equal(rig.put(`${secrets}ns/new`), "ok");
    assert.ok(rig.flood(`${secrets}flood/`) >= 4, "it cannot take the rest");
  }
});

test("partly filled pages count for their prefix, but other data does not", () => {
  const slack = new Rig();
  slack.otherBytes = 150_000;
  assert.equal(slack.flood("/a/"), 20);
  const leases = new Rig();
  leases.write("/a/k", 1000);
  leases.otherBytes = 900_000;
  assert.equal(leases.put("/a/other"), "ok");
});

test("the tombstones of a flood leave the others the space that a second flood would", () => {
  const rig = new Rig();
  const prefix = `/a/${"long key ".repeat(100)}`;
  rig.flood(prefix);
  const neededBytes = rig.limit.neededBytes;
  rig.store.begin();
  rig.store.deleteRange({ key: newSpan(utf8("/a/")), end: newSpan(utf8("/a0")) }, Infinity);
  rig.store.end();
  assert.ok(rig.sizeInUseBytes > QUOTA_BYTES);
  assert.equal(rig.limit.neededBytes, neededBytes);
  assert.equal(rig.put("/a/new"), "refused for /a/");
  assert.equal(rig.put("/b/new"), "ok");
  rig.flood("/b/");
  assert.ok(rig.limit.neededBytes < 0.97 * QUOTA_BYTES);
});

test("above its limit, a prefix may update each key a few times between compactions", () => {
  const rig = new Rig();
  for (let at = 0; at < 20; at++) rig.write("/a/0", 1000);
  rig.flood("/a/");
  for (let round = 0; round < 2; round++) {
    for (let at = 0; at < GRACE_UPDATES; at++) assert.equal(rig.put("/a/0"), "grace");
    assert.equal(rig.put("/a/0"), "refused for /a/");
    rig.compact();
    rig.flood(`/a/round${round}-`);
  }
  assert.equal(rig.put("/a/1", 1100 + GRACE_GROWTH_BYTES), "refused for /a/");
  assert.equal(rig.put("/a/1", 1000 + GRACE_GROWTH_BYTES), "grace");
  for (let at = 0; rig.sizeInUseBytes < 0.9 * QUOTA_BYTES; at++) {
    assert.equal(rig.put(`/a/${at + 2}`), "grace");
  }
  assert.equal(rig.put("/a/700"), "refused for /a/", "with a tenth of the quota free");
});

test("Kubernetes' compaction key is never refused, unless its value is no revision", () => {
  const rig = new Rig();
  rig.flood("key");
  assert.equal(rig.put("compact_rev_key", 19), "ok");
  assert.equal(rig.put("compact_rev_key", 10_000), "refused for ");
  assert.equal(rig.put("compact_rev_key2", 19), "refused for ");
});

test("a put in any branch of a transaction refuses all of it", () => {
  const rig = new Rig();
  rig.flood("/a/");
  const inner = { ...pb.createTxnRequest(), failure: [opOf(putOf("/a/new", 1))] };
  const success = [opOf(putOf("/b/new", 1))];
  const txn: pb.TxnRequest = {
    compare: [],
    success,
    failure: [{ request: { case: "requestTxn", value: inner } }],
  };
  const bytes = pb.encodeTxnRequestToBytes(txn);
  const judge = (each: pb.TxnRequest) => verdictOf(inOneGo(rig.limit.demandOfTxn(each, true)));
  assert.equal(judge(txn), "refused for /a/");
  assert.equal(judge(new LongTxn(bytes, 0, bytes.length)), "refused for /a/");
  assert.equal(judge({ ...txn, failure: [] }), "ok");
});

test("a short transaction cannot jump over the limit by storing large values again", () => {
  const rig = new Rig();
  const keys = Array.from({ length: 30 }, (_, at) => `/a/${at}`);
  for (const key of keys) rig.write(key, 19_000);
  const judge = (count: number): string => {
    const success = keys
      .slice(0, count)
      .map((key) => opOf({ ...putOf(key, 0), ignoreValue: true }));
    return verdictOf(inOneGo(rig.limit.demandOfTxn({ compare: [], success, failure: [] }, false)));
  };
  assert.equal(judge(30), "refused for /a/");
  assert.equal(judge(10), "ok");
});

test("a count in many steps has each change of a long history once, and no later write", () => {
  const { store } = new Rig();
  const write = (key: string): void => {
    store.begin();
    store.put(newSpan(utf8(key)), newSpan(), 0n);
    store.end();
  };
  for (let at = 0; at < 70_000; at++) write(at % 25 === 0 ? `/b/${at}` : "/a/hot");
  const revision = store.currentRevision;
  let changes = 0;
  let bytes = 0;
  let steps = 0;
  for (const _ of store.visitKeySizes(revision, (size) => {
    changes += size.changes;
    bytes += size.bytes + size.changes * CHANGE_OVERHEAD_BYTES;
  })) {
    for (const key of ["/a/hot", "/a/first", `/b/${steps}`]) write(key);
    steps += 1;
  }
  const stored = store.newChangeCursor();
  stored.seek(0, 0);
  let storedBytes = 0;
  while (stored.next() && stored.main <= revision) {
    storedBytes += stored.value.end - stored.value.start + CHANGE_OVERHEAD_BYTES;
  }
  assert.ok(steps >= 4);
  assert.equal(changes, 70_000);
  assert.equal(bytes, storedBytes);
});

test("the accounts keep the changes that are applied while they are counted again", () => {
  const rig = new Rig();
  rig.write("/a/1", 1000);
  const oneKeyBytes = rig.accounts.totalBytes;
  rig.store.compact(rig.store.currentRevision);
  while (rig.store.compactStep(1000) !== "idle") continue;
  rig.accounts.tick();
  rig.write("/a/2", 1000);
  rig.clock.runUntilIdle();
  assert.equal(rig.accounts.accountOf(newSpan(utf8("/a/3"))).bytes, 2 * oneKeyBytes);
});
