import assert from "node:assert/strict";
import { utf8 } from "../../base/testing/bytes.ts";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { test } from "node:test";
import { AuthStore } from "../auth/auth-store.ts";
import { newSpan } from "../../base/span.ts";
import { varintSize, writeVarint } from "../../base/varint.ts";
import { Alarms } from "../membership/alarms.ts";
import { Membership } from "../membership/membership.ts";
import { Lessor } from "../lease/lessor.ts";
import type { LeaseChange } from "../mvcc/types.ts";
import { openStore } from "../mvcc/store/kv-store.ts";
import type { KvStore } from "../mvcc/store/store.ts";
import {
  createCompare,
  createDeleteRangeRequest,
  createInternalRaftRequest,
  createPutRequest,
  createRangeRequest,
  createRequestHeader,
  createTxnRequest,
  encodeInternalRaftRequestToBytes,
  type InternalRaftRequest,
  type RequestOp,
} from "../../proto/gen/etcdserverpb.ts";
import type { Clock } from "../../platform/clock.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { Applier } from "./applier.ts";
import { Committer } from "./committer.ts";
import { Quota } from "./quota.ts";
import { type ApplyEvents, type ApplyResults, NO_HOOK } from "./results.ts";
import { Authorizer } from "../kv/authorizer.ts";

const NO_QUOTA = -1;
const PLENTY = { freeBytes: Number.POSITIVE_INFINITY, isShort: false };

interface Machine {
  readonly applier: Applier;
  readonly committer: Committer;
  readonly store: KvStore;
  readonly membership: Membership;
  /** The reported results, one per line. */
  readonly said: string[];
}

function newMachine(quotaBytes = NO_QUOTA, clock: Clock = new VirtualClock()): Machine {
  const said: string[] = [];
  const backend = openMemoryBackend();
  const lessor = new Lessor({ hashSeed: 7, ttlMinSeconds: 2, hasCheckpoints: false });
  const onLeaseChange = (change: LeaseChange): void => lessor.leaseChanged(change);
  const store = openStore({ backend, hashSeed: 7, onLeaseChange });
  const results: ApplyResults = {
    wants: () => true,
    put: (id, revision) => said.push(`put ${id} at ${revision}`),
    deleted: (id, revision, { deleted }) => said.push(`deleted ${deleted} ${id} at ${revision}`),
    txn: (id, revision) => said.push(`txn ${id} at ${revision}`),
    compacted: (id, revision) => said.push(`compacted ${id} at ${revision}`),
    alarms: (id) => said.push(`alarms ${id}`),
    leaseGranted: (id, _, { ttl }) => said.push(`granted ${id} for ${ttl} s`),
    leaseRevoked: (id, revision) => said.push(`revoked ${id} at ${revision}`),
    auth: (id) => said.push(`done ${id}`),
    done: (id) => said.push(`done ${id}`),
    failed: (id, error) => said.push(`failed ${id}: ${String(error)}`),
  };
  const events: ApplyEvents = {
    onCompaction: () => {},
    onOverQuota: () => said.push("alarm wanted"),
    onClusterChange: () => {},
    onTermBegun: () => {},
    onLeaseGranted: () => {},
    onLeaseRevoked: () => {},
    storesCheckpoints: () => true,
  };
  const membership = new Membership();
  const committer = new Committer(backend);
  const authStore = new AuthStore(backend);
  const applier = new Applier({
    hook: () => NO_HOOK,
    memberId: 0n,
    clock,
    store,
    backend,
    committer,
    membership,
    alarms: new Alarms(),
    authStore,
    authorizer: new Authorizer(authStore, lessor, store),
    lessor,
    results,
    events,
    quota: new Quota(backend, quotaBytes, PLENTY),
    learnersMax: 1,
    applyConfChange: () => {
      throw new Error("no core here");
    },
  });
  return { applier, committer, store, membership, said };
}

function entry(index: number, request: InternalRaftRequest["request"]): Entry {
  const header = { ...createRequestHeader(), id: BigInt(index) };
  const data = encodeInternalRaftRequestToBytes({
    ...createInternalRaftRequest(),
    header,
    request,
  });
  return { type: EntryType.normal, term: 2, index, data };
}

const put = (index: number, key: string): Entry =>
  entry(index, { case: "put", value: { ...createPutRequest(), key: utf8(key) } });

function field(tag: number, body: Uint8Array): Buffer {
  const length = Buffer.alloc(varintSize(body.length));
  writeVarint(body.length, length, 0);
  return Buffer.concat([Buffer.of(tag), length, body]);
}

function applyAll({ applier }: Machine, entries: readonly Entry[]): void {
  for (let at = 0; at < entries.length;) at += applier.apply(entries, at);
}

/** An entry in which the name "??" consists of bytes that are not UTF-8, as etcd 3.5 logs it. */
function withInvalidName({ data, ...rest }: Entry): Entry {
  const bytes = Buffer.from(data);
  const at = bytes.indexOf("??");
  return { ...rest, data: bytes.fill(0xff, at, at + 2) };
}

test("a logged name that is not UTF-8 stops no member, and is nobody's name", () => {
  const machine = newMachine();
  const lookalike = { name: "\ufffd", password: "", hashedPassword: "", options: undefined };
  applyAll(machine, [
    entry(1, { case: "authUserAdd", value: lookalike }),
    withInvalidName(entry(2, { case: "authUserGet", value: { name: "??" } })),
    withInvalidName(entry(3, { case: "authUserDelete", value: { name: "??" } })),
    entry(4, { case: "authUserDelete", value: { name: lookalike.name } }),
  ]);
  const notFound = ["failed 2: userNotFound", "failed 3: userNotFound"];
  assert.deepEqual(machine.said, ["done 1", ...notFound, "done 4"]);
  const addition = withInvalidName(entry(5, { case: "authRoleAdd", value: { name: "??" } }));
  assert.throws(() => applyAll(machine, [addition]), /entry 5 .* not UTF-8.* etcd/u);
});

test("a logged put takes effect with any unknown field that etcd 3.5 accepts", () => {
  const oddFields = {
    "a number above 2^29": "a88080801005",
    "a varint above 2^64": `9806${"ff".repeat(9)}7f`,
    "a group with the end of another": "9b069406",
    "a group with the field 0": "9b0600019c06",
    "50,000 nested groups": "9b06".repeat(50_000) + "9c06".repeat(50_000),
  };
  for (const [name, hex] of Object.entries(oddFields)) {
    for (const valueBytes of [1, 10_000]) {
      const known = [field(0x0a, Buffer.from("key")), field(0x12, Buffer.alloc(valueBytes))];
      const request = Buffer.concat([...known, Buffer.from(hex, "hex")]);
      const inTxn = field(0x32, field(0x12, field(0x12, request)));
      const machine = newMachine();
      const entries = [field(0x22, request), inTxn].map((data, at) => ({
        ...put(at + 1, ""),
        data,
      }));
      applyAll(machine, entries);
      assert.equal(machine.store.currentRevision, 3, `${name}, beside ${valueBytes} bytes`);
    }
  }
});

test("an entry that was applied is not applied again, later entries are", () => {
  const machine = newMachine();
  const entries = [put(1, "a"), put(2, "b"), put(3, "c")];
  applyAll(machine, entries.slice(0, 2));
  applyAll(machine, entries);
  assert.deepEqual(machine.said, ["put 1 at 2", "put 2 at 3", "put 3 at 4"]);
  assert.equal(machine.store.currentRevision, 4);
});

test("a deletion of more keys than one step takes is one change", () => {
  const machine = newMachine();
  const keys = 2_500;
  for (let at = 0; at < keys; at += 1) applyAll(machine, [put(at + 1, `k${at}`)]);
  const all = { ...createDeleteRangeRequest(), key: utf8("k"), rangeEnd: utf8("l") };
  machine.said.length = 0;
  applyAll(machine, [entry(keys + 1, { case: "deleteRange", value: all })]);
  assert.deepEqual(machine.said, [`deleted ${keys} ${keys + 1} at ${keys + 2}`]);
});

test("entries without effect are skipped", () => {
  const machine = newMachine();
  const empty: Entry = { type: EntryType.normal, term: 2, index: 1, data: new Uint8Array(0) };
  applyAll(machine, [empty, entry(2, undefined), put(3, "a")]);
  assert.deepEqual(machine.said, ["put 3 at 2"]);
});

test("over the quota a write succeeds and asks for the alarm, unless it has no cost", () => {
  const machine = newMachine(1);
  const all = { ...createDeleteRangeRequest(), key: utf8("a") };
  const reads = { ...createTxnRequest() };
  const writes = { ...createTxnRequest() };
  writes.failure = [{ request: { case: "requestPut", value: createPutRequest() } }];
  applyAll(machine, [
    put(1, "a"),
    entry(2, { case: "txn", value: reads }),
    entry(3, { case: "txn", value: writes }),
    entry(4, { case: "deleteRange", value: all }),
    entry(5, { case: "compaction", value: { revision: 2, physical: false } }),
  ]);
  assert.deepEqual(machine.said, [
    "alarm wanted",
    "put 1 at 2",
    "txn 2 at 2",
    // The costlier branch counts, whichever is taken.
    "alarm wanted",
    "txn 3 at 2",
    "deleted 1 4 at 3",
    "compacted 5 at 3",
  ]);
});

test("the quota is checked against the size before a write, as in etcd", () => {
  const machine = newMachine(100_000);
  const large = { ...createPutRequest(), key: utf8("k"), value: new Uint8Array(60_000) };
  applyAll(machine, [
    entry(1, { case: "put", value: large }),
    entry(2, { case: "put", value: large }),
  ]);
  assert.deepEqual(machine.said, ["put 1 at 2", "alarm wanted", "put 2 at 3"]);
});

test("while NOSPACE is raised puts and grants are refused, while CORRUPT all that changes", () => {
  const machine = newMachine();
  const requests: InternalRaftRequest["request"][] = [
    { case: "put", value: createPutRequest() },
    { case: "txn", value: createTxnRequest() },
    { case: "leaseGrant", value: { ttl: 5, id: 7n } },
    { case: "deleteRange", value: createDeleteRangeRequest() },
    { case: "compaction", value: { revision: 1, physical: false } },
    { case: "leaseRevoke", value: { id: 7n } },
  ];
  const alarm = (index: number, kind: number): Entry =>
    entry(index, { case: "alarm", value: { action: 1, memberID: 9n, alarm: kind } });
  applyAll(machine, [alarm(1, 1), ...requests.slice(0, 5).map((each, at) => entry(2 + at, each))]);
  assert.deepEqual(machine.said, [
    "alarms 1",
    "failed 2: noSpace",
    "txn 3 at 1",
    "failed 4: noSpace",
    "deleted 0 5 at 1",
    "compacted 6 at 1",
  ]);
  machine.said.length = 0;
  applyAll(machine, [alarm(10, 2), ...requests.map((each, at) => entry(11 + at, each))]);
  const refused = requests.map((_, at) => `failed ${11 + at}: corrupt`);
  assert.deepEqual(machine.said, ["alarms 10", ...refused]);
});

test("enabling authentication needs root, and refuses later entries without a user", () => {
  const machine = newMachine();
  const root = { name: "root", password: "", hashedPassword: "", options: undefined };
  const enable = { case: "authEnable", value: {} } as const;
  applyAll(machine, [
    entry(1, enable),
    entry(2, { case: "authUserAdd", value: root }),
    entry(3, enable),
    entry(4, { case: "authUserGrantRole", value: { user: "root", role: "root" } }),
  ]);
  const rest = [entry(5, enable), put(6, "secret")];
  applyAll(machine, rest);
  assert.deepEqual(machine.said, [
    "failed 1: rootUserMissing",
    "done 2",
    "failed 3: rootRoleMissing",
    "done 4",
    "done 5",
    "failed 6: userEmpty",
  ]);
});

test("neither alarms nor the quota hold back a change of roles", () => {
  const machine = newMachine(1);
  applyAll(machine, [
    entry(1, { case: "alarm", value: { action: 1, memberID: 1n, alarm: 1 } }),
    entry(2, { case: "alarm", value: { action: 1, memberID: 1n, alarm: 2 } }),
    entry(3, { case: "authRoleAdd", value: { name: "r" } }),
  ]);
  assert.deepEqual(machine.said, ["alarms 1", "alarms 2", "done 3"]);
});

test("a long transaction is applied in slices, and seen as a whole", () => {
  const { applier, store, said } = newMachine(NO_QUOTA, new BusyClock(1));
  const puts = Array.from({ length: 3000 }, (_, i) =>
    entry(i + 1, {
      case: "put",
      value: { ...createPutRequest(), key: utf8(`k${10_000 + i}`), value: utf8("v") },
    }),
  );
  for (let done = 0; done < puts.length;) done += applier.apply(puts, done);
  const all = { key: utf8("k"), rangeEnd: utf8("l") };
  const target = { target: 0, result: 0, targetUnion: { case: "version" as const, value: 1 } };
  const requests = [
    { case: "requestRange" as const, value: { ...createRangeRequest(), ...all } },
    { case: "requestDeleteRange" as const, value: { ...createDeleteRangeRequest(), ...all } },
    { case: "requestPut" as const, value: { ...createPutRequest(), key: utf8("k") } },
  ];
  const txn = {
    ...createTxnRequest(),
    compare: [{ ...createCompare(), ...all, ...target }],
    success: requests.map((request) => ({ request })),
  };
  const entries = [entry(3001, { case: "txn", value: txn })];
  const before = store.currentRevision;
  let slices = 1;
  while (applier.apply(entries, 0) === 0) {
    slices += 1;
    assert.ok(slices < 1000, "it comes to an end");
    assert.equal(store.currentRevision, before);
    const measure = store.newMeasure();
    measure.open({ key: newSpan(all.key), end: newSpan(all.rangeEnd) }, before, 0);
    assert.ok(measure.step(1_000_000));
    assert.equal(measure.count, 3000, "nothing of it is seen");
  }
  assert.ok(slices >= 7, `${slices} slices`);
  assert.equal(said.at(-1), `txn 3001 at ${before + 1}`);
  const measure = store.newMeasure();
  measure.open({ key: newSpan(all.key), end: newSpan(all.rangeEnd) }, before + 1, 0);
  assert.ok(measure.step(1_000_000));
  assert.equal(measure.count, 1);
});

test("a slice ends after a put that may have moved a megabyte, not sixteen of them later", () => {
  const value = new Uint8Array(1_000_000);
  for (const fields of [{ value }, { ignoreValue: true }, { prevKv: true }]) {
    const machine = newMachine(NO_QUOTA, new BusyClock(1));
    const puts = Array.from({ length: 4 }, (_, i) => {
      const request = { ...createPutRequest(), key: utf8("k"), ...(i === 0 ? { value } : fields) };
      return entry(i + 1, { case: "put", value: request });
    });
    applyAll(machine, puts.slice(0, 1));
    assert.equal(machine.applier.apply(puts, 1), 1, Object.keys(fields).join());
  }
});

test("a transaction of very many operations is decoded, planned and applied in slices", () => {
  const { applier, store, said } = newMachine(NO_QUOTA, new BusyClock(1));
  const nested = (prefix: string, count: number): RequestOp => ({
    request: {
      case: "requestTxn",
      value: {
        ...createTxnRequest(),
        compare: [{ ...createCompare(), key: utf8("k"), target: 0, result: 0 }],
        success: Array.from({ length: count }, (_, at) => ({
          request: {
            case: "requestPut" as const,
            value: { ...createPutRequest(), key: utf8(`${prefix} ${at}`) },
          },
        })),
        failure: [{ request: { case: "requestPut", value: createPutRequest() } }],
      },
    },
  });
  // No key: the compare of versions with nothing holds, on all levels.
  const success = Array.from({ length: 40 }, (_, at) => nested(`k${at}`, 100));
  const txn = { ...createTxnRequest(), success };
  const entries = [entry(1, { case: "txn", value: txn }), put(2, "last")];
  const refused = [entry(3, { case: "alarm", value: { action: 1, memberID: 9n, alarm: 1 } })];
  let slices = 1;
  for (; applier.apply(entries, 0) === 0; slices += 1) {
    assert.ok(slices < 1000, "it comes to an end");
    assert.equal(store.currentRevision, 1);
  }
  // Execution takes 104 of these; the rest are for decoding and planning.
  assert.ok(slices >= 150, `${slices} slices`);
  while (applier.apply(entries, 1) === 0);
  assert.deepEqual(said, ["txn 1 at 2", "put 2 at 3"]);
  const measure = store.newMeasure();
  measure.open({ key: newSpan(utf8("k")), end: newSpan(utf8("l")) }, 2, 0);
  assert.ok(measure.step(1_000_000));
  assert.equal(measure.count, 4000);
  // The cost is known without decoding the transaction.
  refused.push(entry(4, { case: "txn", value: txn }));
  for (let done = 0; done < 2;) done += applier.apply(refused, done);
  assert.equal(said.at(-1), "failed 4: noSpace");
});

/** An etcd member's entry: `levels` nested transactions around a put of `key`, as `username`. */
function deepPut(index: number, levels: number, key: string, username = ""): Entry {
  let txn = field(0x12, field(0x12, field(0x0a, utf8(key))));
  for (let level = 1; level < levels; level += 1) txn = field(0x12, field(0x22, txn));
  const header = { ...createRequestHeader(), id: BigInt(index), username, authRevision: 99 };
  const rest = encodeInternalRaftRequestToBytes({ ...createInternalRaftRequest(), header });
  return { ...put(index, ""), data: Buffer.concat([rest, field(0x32, txn)]) };
}

// 1,300 levels are still short enough to be decoded at once.
for (const levels of [1300, 4999]) {
  test(`${levels} nested transactions are applied, charged and authorized`, () => {
    const machine = newMachine();
    const user = { password: "", hashedPassword: "", options: undefined };
    applyAll(machine, [
      deepPut(1, levels, "a"),
      entry(2, { case: "authUserAdd", value: { ...user, name: "ann" } }),
      entry(3, { case: "authUserAdd", value: { ...user, name: "root" } }),
      entry(4, { case: "authUserGrantRole", value: { user: "root", role: "root" } }),
      entry(5, { case: "authEnable", value: {} }),
      deepPut(6, levels, "b", "ann"),
      deepPut(7, levels, "c", "root"),
      entry(8, { case: "alarm", value: { action: 1, memberID: 9n, alarm: 1 } }),
      deepPut(9, levels, "d", "root"),
    ]);
    assert.deepEqual(
      machine.said.filter((line) => /^(txn|failed)/u.test(line)),
      ["txn 1 at 2", "failed 6: permissionDenied", "txn 7 at 3", "failed 9: noSpace"],
    );
  });
}

test("v2 entries set the version and a member's name, and v2 keys stop the member", () => {
  const field = (tag: number, text: string): number[] => [tag, text.length, ...utf8(text)];
  const v2Put = (index: number, path: string, value: string): Entry => {
    const fields = [8, index, ...field(0x12, "PUT"), ...field(0x1a, path), ...field(0x22, value)];
    return { type: EntryType.normal, term: 2, index, data: Uint8Array.from(fields) };
  };
  const machine = newMachine();
  const { membership } = machine;
  membership.add({ id: 10n, name: "", peerUrls: [], clientUrls: [], isLearner: false });
  applyAll(machine, [
    v2Put(1, "/0/version", "3.5.0"),
    v2Put(2, "/0/members/a/attributes", `{"name":"m1","clientURLs":null}`),
  ]);
  assert.equal(membership.clusterVersion, "3.5.0");
  assert.equal(membership.get(10n)!.name, "m1");
  assert.throws(() => applyAll(machine, [v2Put(3, "/1/lock", "x")]), /entry 3 .* key \/lock/u);
  assert.equal(machine.committer.consistentIndex, 2);
});

test("a partly applied entry cannot be committed", () => {
  const machine = newMachine(NO_QUOTA, new BusyClock(1));
  const keys = 5000;
  for (let at = 0; at < keys; at += 1) applyAll(machine, [put(at + 1, `k${at}`)]);
  const all = { ...createDeleteRangeRequest(), key: utf8("k"), rangeEnd: utf8("l") };
  const entries = [entry(keys + 1, { case: "deleteRange", value: all })];
  assert.equal(machine.applier.apply(entries, 0), 0);
  assert.throws(() => machine.committer.commit(), /middle of an entry/u);
  applyAll(machine, entries);
  machine.committer.commit();
  assert.equal(machine.committer.durable.index, keys + 1);
});
