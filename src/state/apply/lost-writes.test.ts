import assert from "node:assert/strict";
import { test } from "node:test";
import { stub } from "../../base/testing/stub.ts";
import { inOneGo } from "../../base/sliced.ts";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { FEDERATION } from "../../proto/features.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { createKeyValue, encodeKeyValueToBytes } from "../../proto/gen/mvccpb.ts";
import type { LogRequest } from "../../proto/log-request.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import { writeCompactionMarks } from "../mvcc/store/compaction.ts";
import { rebuildIndex } from "../mvcc/store/restore.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { writeAlarm } from "../../storage/schema/alarms.ts";
import {
  raiseAuthRevision,
  writeAuthEnabled,
  writeRole,
  writeUser,
} from "../../storage/schema/auth.ts";
import { writeLease } from "../../storage/schema/leases.ts";
import { readSettings, writeSettings } from "../../storage/schema/settings.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import {
  appliedEntries,
  endsWithForeignChange,
  findingLostWrite,
  findingMissingPut,
  type StoredKeys,
} from "./lost-writes.ts";

function put(key: string, more: Partial<pb.PutRequest> = {}) {
  return { case: "put", value: { ...pb.createPutRequest(), key: utf8(key), ...more } } as const;
}

/** A transaction of Kubernetes. */
function update(key: string, revision: number, more: Partial<pb.Compare> = {}): LogRequest {
  const compare: pb.Compare = {
    ...pb.createCompare(),
    key: utf8(key),
    target: pb.CompareCompareTarget.MOD,
    targetUnion: { case: "modRevision", value: revision },
    ...more,
  };
  const { value } = put(key, { value: utf8("new") });
  const success = [{ request: { case: "requestPut", value } } as const];
  return { case: "txn", value: { compare: [compare], success, failure: [] } };
}

function del(key: string, rangeEnd = "") {
  const value = { ...pb.createDeleteRangeRequest(), key: utf8(key), rangeEnd: utf8(rangeEnd) };
  return { case: "deleteRange", value } as const;
}

function withDeletion(key: string, deletedKey: string): LogRequest {
  const success: pb.RequestOp[] = [
    { request: { case: "requestPut", value: put(key).value } },
    { request: { case: "requestDeleteRange", value: del(deletedKey).value } },
  ];
  return { case: "txn", value: { compare: [], success, failure: [] } };
}

const DELETE = del("a");
const REVOKE: LogRequest = { case: "leaseRevoke", value: { id: 1n } };
const COMPACT: LogRequest = { case: "compaction", value: { revision: 9, physical: false } };
const LIST_ALARMS = { case: "alarm", value: pb.createAlarmRequest() } as const;
const ALARM: LogRequest = {
  case: "alarm",
  value: { ...LIST_ALARMS.value, action: pb.AlarmRequestAlarmAction.DEACTIVATE },
};
const ADD_ROLE: LogRequest = { case: "authRoleAdd", value: { name: "r" } };
const HEARTBEATS = Array.from({ length: 8 }, (_, at) => update("node", 10 + at));

/** The store has the key `a` at revision 2, and `b` at 3. The log begins with their puts. */
interface Case {
  readonly log: readonly (LogRequest | "new term" | "conf change" | "unreadable")[];
  readonly prepare?: (backend: Backend) => void;
  readonly user?: string;
}

const compacted = (backend: Backend): void => writeCompactionMarks(backend, 9);
const withAuth = (backend: Backend): void => writeAuthEnabled(backend, true);
const deleted = (backend: Backend): void => append(backend, "a", 4, true);

const LOST: Readonly<Record<string, Case>> = {
  "a put": { log: [put("c")] },
  "another value of the newest key": { log: [put("b", { value: utf8("new") })] },
  "a creation": { log: [update("c", 0), update("c", 4)] },
  "an update": { log: [update("a", 2)] },
  "a put, although a deletion follows": { log: [put("c"), DELETE, REVOKE] },
  "a put before a health check and a new role": { log: [put("c"), LIST_ALARMS, ADD_ROLE] },
  "a put before a restart": { log: [put("c"), "new term"] },
  "a put of root": { log: [put("c")], prepare: withAuth, user: "root" },
  "a put after a deletion": { log: [DELETE, put("c")], prepare: deleted },
  "a put after a compaction": { log: [DELETE, COMPACT, put("c"), DELETE], prepare: compacted },
  "a put in a transaction with a deletion": { log: [withDeletion("c", "x")] },
  "a put before the deletion of another key": { log: [put("c"), del("x")], prepare: deleted },
};

const SOUND: Readonly<Record<string, Case>> = {
  "etcd 3.4 has removed a deletion, and has not counted the entry of its compaction": {
    log: [put("new"), del("new")],
    prepare: compacted,
  },
  "an earlier compaction was counted, and the last one was not": {
    log: [{ case: "compaction", value: { revision: 2, physical: false } }, put("new"), del("new")],
    prepare: compacted,
  },
  "no further entry": { log: [] },
  "failed compares": { log: [update("a", 0), update("a", 3), update("c", 2), ...HEARTBEATS] },
  "another relation": { log: [update("a", 2, { result: pb.CompareCompareResult.LESS })] },
  "a compare of a range": { log: [update("0", 0, { rangeEnd: utf8("z") })] },
  "a compare of another field": { log: [update("a", 2, { target: 0 })] },
  "puts that can fail": {
    log: [{ lease: 1n }, { ignoreValue: true }, { ignoreLease: true }].map((how) => put("c", how)),
  },
  "a put that kept the newest value": {
    log: [put("a"), put("b", { ignoreValue: true, value: utf8("ignored") })],
  },
  "a put without a permission": { log: [put("c")], prepare: withAuth, user: "guest" },
  "a put with an old token": {
    log: [put("c")],
    prepare: (backend) => [withAuth, raiseAuthRevision].forEach((change) => change(backend)),
    user: "root",
  },
  "a put before authentication ended": { log: [put("c"), { case: "authDisable", value: {} }] },
  "a put during an alarm": {
    log: [put("c")],
    prepare: (backend) => writeAlarm(backend, { memberId: 1n, type: 1 }),
  },
  "a put before an alarm ended": { log: [put("c"), ALARM] },
  "a deletion": { log: [put("c"), DELETE], prepare: deleted },
  "a deletion of a range": { log: [put("c"), del("0", "b")], prepare: deleted },
  "an expired lease": { log: [REVOKE], prepare: deleted },
  "a compacted mass deletion": { log: [put("c"), DELETE, COMPACT], prepare: compacted },
  "an entry that only etcd can read": { log: [put("c"), "unreadable"] },
  "a forced new cluster": { log: [put("c"), "conf change"] },
  "a start of etcd on a short log": { log: [put("a"), "new term"] },
  "a put that waits for a standby": {
    log: [put("c")],
    prepare: (backend) =>
      writeSettings(backend, { ...readSettings(backend), features: [FEDERATION] }),
  },
};

function append(
  backend: Backend,
  key: string,
  main: number,
  isTombstone = false,
  value = "",
): void {
  const numbers = isTombstone ? {} : { createRevision: main, modRevision: main, version: 1 };
  const record = { ...createKeyValue(), key: utf8(key), value: utf8(value), ...numbers };
  const bytes = encodeKeyValueToBytes(record);
  const target = newSpan();
  backend.appendChange({ main, sub: 0, isTombstone }, bytes.length, target);
  target.bytes.set(bytes, target.start);
}

function evidenceOf(each: Case): string | null {
  return inOneGo(findingLostWrite(...filesOf(each)));
}

function filesOf({ log, prepare, user = "" }: Case): [StoredKeys, Entry[]] {
  const backend = openMemoryBackend();
  append(backend, "a", 2);
  append(backend, "b", 3);
  prepare?.(backend);
  let term = 2;
  const entries = [put("a"), put("b"), ...log].map((request, at): Entry => {
    if (request === "new term") term += 1;
    const entry = { type: EntryType.normal, term, index: at + 1, data: NO_DATA };
    if (request === "new term") return entry;
    if (request === "conf change") return { ...entry, type: EntryType.confChange };
    if (request === "unreadable") return { ...entry, data: Uint8Array.of(0x22, 1, 0xff) };
    const header = { id: 1n, username: user, authRevision: 1 };
    const message = { ...pb.createInternalRaftRequest(), header, request };
    return { ...entry, data: pb.encodeInternalRaftRequestToBytes(message) };
  });
  return [{ ...rebuildIndex(backend, 1, -1), reader: backend }, entries];
}

for (const [name, each] of Object.entries(LOST)) {
  test(`the log shows the loss of ${name}`, () => assert.notEqual(evidenceOf(each), null));
}
for (const [name, each] of Object.entries(SOUND)) {
  test(`a database is sound after ${name}`, () => assert.equal(evidenceOf(each), null));
}

/** An etcd that has started on the damaged file has put `b` last, so the newest change fits. */
function missingPutOf(each: Case, term = 3): string | null {
  const files = filesOf({ ...each, log: [...each.log, "new term", put("b")] });
  return inOneGo(findingMissingPut(...files, { term }));
}

test("a put is missed behind later writes, unless one of them may have replaced it", () => {
  assert.equal(missingPutOf({ log: [put("c")] }), "it lacks the put of log entry 3");
  assert.notEqual(missingPutOf({ log: [put("a", { value: utf8("new") })] }), null, "an update");
  assert.notEqual(missingPutOf({ log: [put("c"), del("x"), del("d", "\0"), REVOKE] }), null);
  assert.notEqual(missingPutOf({ log: [put("c"), LIST_ALARMS, ADD_ROLE] }), null);
  for (const later of [
    del("c"),
    del("b", "d"),
    del("c", "\0"),
    update("c", 9),
    put("c", { lease: 1n }),
  ])
    assert.equal(missingPutOf({ log: [put("c"), later] }), null, later.case);
});

test("a put with a lease is missed only if that lease has existed ever since", () => {
  const prepare = (backend: Backend): void => writeLease(backend, { id: 1n, ttl: 5, remaining: 0 });
  const leased = put("c", { lease: 1n });
  assert.notEqual(missingPutOf({ log: [leased], prepare }), null);
  assert.equal(missingPutOf({ log: [leased], prepare }, 0), null, "etcd 3.4 may hide a grant");
  const grant: LogRequest = { case: "leaseGrant", value: { id: 1n, ttl: 5 } };
  assert.equal(missingPutOf({ log: [leased, grant], prepare }), null, "granted later");
  assert.equal(missingPutOf({ log: [leased, REVOKE], prepare }), null, "revoked later");
});

test("a creation of Kubernetes is missed, unless a compaction may have erased its key", () => {
  const creation = update("c", 0);
  for (const [name, each] of Object.entries<Case>({
    alone: { log: [creation] },
    "before an update": { log: [creation, update("c", 4)] },
    "before a deletion that has left no tombstone": { log: [creation, del("c")] },
    "before a compaction": { log: [creation, COMPACT], prepare: compacted },
    "after a compaction": { log: [COMPACT, creation, REVOKE], prepare: compacted },
  }))
    assert.notEqual(missingPutOf(each), null, name);
  for (const [name, each] of Object.entries<Case>({
    "a key that exists": { log: [update("a", 0)] },
    "an update": { log: [update("c", 4)] },
    "another relation": { log: [update("c", 0, { result: pb.CompareCompareResult.GREATER })] },
    "a compare of another key": { log: [update("c", 0, { key: utf8("a") })] },
    "a deletion": { log: [creation, del("c"), COMPACT], prepare: compacted },
    "an older key with a lease": { log: [creation, REVOKE, COMPACT], prepare: compacted },
    "a compaction that etcd 3.4 has not counted": { log: [creation, REVOKE], prepare: compacted },
  }))
    assert.equal(missingPutOf(each), null, name);
});

test("access that an entry took away is a doubt, unless a later one may have given it back", () => {
  const range = { key: utf8("a"), rangeEnd: utf8("") };
  const prepare = (backend: Backend): void => {
    const user = { name: utf8("eve"), password: utf8("old"), roles: ["r"], options: undefined };
    writeUser(backend, user);
    writeRole(backend, { name: utf8("r"), keyPermission: [{ permType: 0, ...range }] });
  };
  const password = { name: "eve", password: "", hashedPassword: btoa("new") };
  const addUser = { case: "authUserAdd", value: { ...password, options: undefined } } as const;
  for (const [revocation, grant] of [
    [{ case: "authUserDelete", value: { name: "eve" } }, addUser],
    [{ case: "authUserRevokeRole", value: { name: "eve", role: "r" } }, addUser],
    [{ case: "authUserChangePassword", value: password }, addUser],
    [{ case: "authRoleDelete", value: { role: "r" } }, ADD_ROLE],
    [{ case: "authRoleRevokePermission", value: { role: "r", ...range } }, ADD_ROLE],
  ] as const) {
    const log = [revocation];
    assert.match(missingPutOf({ log, prepare }) ?? "", /still grants/u, revocation.case);
    assert.equal(missingPutOf({ log }), null, "it was applied");
    assert.equal(missingPutOf({ log: [revocation, grant], prepare }), null, "it was undone");
    const withUsers = (backend: Backend): void => [prepare, withAuth].forEach((f) => f(backend));
    assert.equal(missingPutOf({ log, prepare: withUsers, user: "eve" }), null, "it was refused");
  }
  const value = { ...password, hashedPassword: "abc" };
  assert.equal(missingPutOf({ log: [{ case: "authUserChangePassword", value }], prepare }), null);
});

test("no put is missed whose key a dropped entry has changed again", () => {
  const overwritten = (backend: Backend): void => append(backend, "a", 4, false, "dropped");
  for (const prepare of [overwritten, deleted]) {
    assert.equal(missingPutOf({ log: [], prepare }), null);
  }
});

test("no put is missed that something may have refused", () => {
  const refusable = Object.entries(SOUND).filter(([name]) => /^(a put|puts|a forced) /u.test(name));
  assert.equal(refusable.length, 9);
  for (const [name, each] of refusable) assert.equal(missingPutOf(each), null, name);
});

test("etcd 3.4 is not judged if an entry after its index may have ended an alarm", () => {
  for (const [last, term, count] of [
    [ALARM, 0, 0],
    [DELETE, 0, 3],
    [ALARM, 2, 3],
  ] as const) {
    const [, entries] = filesOf({ log: [put("c"), last] });
    const log = { entries, hardState: { commit: 4 }, snapshotTerm: 0 };
    assert.equal(appliedEntries(stub({ consistentIndex: 3, term }), log).length, count);
  }
});

test("only the whole log shows that the newest change came from elsewhere", () => {
  const [edited, entries] = filesOf({ log: [], prepare: (backend) => append(backend, "x", 4) });
  assert.equal(inOneGo(endsWithForeignChange(edited, entries, 0)), true);
  assert.equal(inOneGo(endsWithForeignChange(edited, entries, 1)), false, "after a restore");
  assert.equal(inOneGo(endsWithForeignChange(edited, entries.slice(1), 0)), false);
  assert.equal(inOneGo(endsWithForeignChange(...filesOf({ log: [put("c")] }), 0)), false);
});
