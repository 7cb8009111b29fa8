// Proves from the log that a database lacks its newest changes. `storage/salvage/lost-tree.ts`
// judges the pages alone. It cannot tell a last leaf that is an older copy of itself from a commit
// that a crash has interrupted, because only the log says which entries were applied.
//
// In a sound database, no entry that was applied after the newest change has changed a key. So all
// those entries met the keys as they are now. If one of them must write when it meets these keys,
// its write is lost.

import type { Sliced } from "../../base/sliced.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import { byteText, compareBytes } from "../../base/text.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import type { LogRequest } from "../../proto/log-request.ts";
import { peekV2Method } from "../../proto/v2-request.ts";
import { ProtoError } from "../../proto/wire.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { RevokedAccess } from "./lost-revocations.ts";
import type { KeyLookup } from "../mvcc/index/key-index.ts";
import { readCompactionMarks } from "../mvcc/store/compaction.ts";
import type { RestoredIndex } from "../mvcc/store/restore.ts";
import { newKeyState } from "../mvcc/types.ts";
import type { BackendReader } from "../../storage/backend/backend.ts";
import { readAlarms } from "../../storage/schema/alarms.ts";
import { isAuthEnabled, readAuthRevision } from "../../storage/schema/auth.ts";
import { hasLease } from "../../storage/schema/leases.ts";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import { readSettings } from "../../storage/schema/settings.ts";

/** The term of the entries and of the Raft snapshot that a restore writes. */
const RESTORE_TERM = 1;

/** Requests of etcd that lift no refusal. A change of users raises the auth revision instead. */
const NEUTRAL_REQUESTS =
  /^(put|range|deleteRange|txn|compaction|lease|cluster|downgrade|auth(?!Disable))/u;

/** The fields of a key that the index has, by their number in `Compare.target`. */
const INDEXED_TARGETS = ["version", "createRevision", "modRevision"] as const;

/** Entries that are decoded between two pauses. */
const PAUSE_ENTRIES = 64;

/** A start keeps about so many applied entries, and `skeinutl check` must judge as a start does. */
export const COMPARED_ENTRIES_MAX = 5000;
/** Each put is compared with all ranges that were deleted after it. With more, none is judged. */
const RANGES_MAX = 500;

/** The newest stored change. The value is null for a deletion. */
interface NewestChange {
  readonly key: Uint8Array;
  readonly value: Uint8Array | null;
}

/** What a database has. */
export interface StoredKeys extends RestoredIndex<KeyLookup> {
  readonly reader: BackendReader;
}

/** What a member's WAL has. `entries` have no gaps. */
export interface LoggedEntries {
  readonly entries: readonly Entry[];
  readonly hardState: { readonly commit: number };
  /** The term of the newest Raft snapshot. */
  readonly snapshotTerm: number;
}

/** The judge of both a start and `skeinutl check`. Returns the problem, or null. */
export function* comparingWithLog(
  keys: StoredKeys,
  schema: SchemaState,
  log: LoggedEntries,
): Sliced<string | null> {
  const applied = appliedEntries(schema, log);
  if (applied.length === 0) return null;
  const evidence = yield* findingLostWrite(keys, applied);
  if (evidence === null) return null;
  // Intact data that differs from the peers' is a case for their hashes and the CORRUPT alarm.
  const hasPeers = schema.members.length > 1;
  if (hasPeers && (yield* endsWithForeignChange(keys, applied, log.snapshotTerm))) return null;
  return `the database has lost keys: ${evidence}`;
}

/** The entries up to the consistent index; none unless they are the very ones that were applied. */
export function appliedEntries(
  { consistentIndex, term }: SchemaState,
  log: LoggedEntries,
): readonly Entry[] {
  const applied = log.entries.filter(({ index }) => index <= consistentIndex);
  const last = applied.at(-1);
  if (last?.index !== consistentIndex) return [];
  if (term !== 0) return term === last.term ? applied : [];
  // etcd before 3.5 stores no term, and stores the index only with a change of keys. So its alarms
  // and users may be those after a later entry, and may not show why it has refused a put.
  const isKnown = log.entries.slice(applied.length).every((entry) => {
    const request = requestOf(entry)?.request;
    return request === undefined || isNeutral(request);
  });
  return isKnown && consistentIndex <= log.hardState.commit ? applied : [];
}

/**
 * Returns a doubt if the database lacks a put that nothing can have refused, and that no later
 * entry has replaced; else null. This sign outlasts the writes of an etcd that has started on the
 * damaged file. It is no proof, because such a start may also have replaced entries.
 */
export function* findingMissingPut(
  stored: StoredKeys,
  applied: readonly Entry[],
  { term }: Pick<SchemaState, "term">,
): Sliced<string | null> {
  const { reader } = stored;
  if (readSettings(reader).features.length > 0 || readAlarms(reader).length > 0) return null;
  const authRevision = isAuthEnabled(reader) ? readAuthRevision(reader) : null;
  const compacted = readCompactionMarks(reader).scheduled;
  const later = new LaterWrites();
  const revocations = new RevokedAccess(reader);
  // Only etcd before 3.5 stores no term. Its `applied` may also end before a grant.
  later.hasUnknownGrants = term === 0;
  // etcd 3.4 stores no consistent index for a compaction, so `applied` may end before it.
  later.hasCompaction = compacted > 0 && !(yield* hasCompaction(applied, compacted));
  for (const entry of applied.slice(-COMPARED_ENTRIES_MAX).toReversed()) {
    if (entry.index % PAUSE_ENTRIES === 0) yield;
    const decoded = entry.type === EntryType.normal ? requestOf(entry) : null;
    if (decoded === null) return null;
    const { header, request } = decoded;
    if (request === undefined) continue;
    if (!isNeutral(request)) return null;
    if (isAllowed(header, authRevision) && lacksPutOf(stored, request, later))
      return `it lacks the put of log entry ${entry.index}`;
    // An administrator's request is not refused for an old auth revision.
    const isAdmin = authRevision === null || header?.username === "root";
    if (isAdmin && term !== 0 && revocations.isIgnored(request))
      return `it still grants the access that log entry ${entry.index} took away`;
    later.add(request);
    revocations.add(request);
  }
  return null;
}

function lacksPutOf(stored: StoredKeys, request: LogRequest, later: LaterWrites): boolean {
  const put = request.case === "put" ? request.value : creationIn(request);
  if (put === null || put.ignoreLease || put.ignoreValue) return false;
  // A lease that exists now, and that no later entry has granted or revoked, existed then.
  const mayBeNew = later.hasUnknownGrants || later.leases.has(put.lease);
  if (put.lease !== 0n && (mayBeNew || !hasLease(stored.reader, put.lease))) return false;
  if (request.case === "put") return !later.mayHaveChanged(put.key) && !hasPut(stored, put);
  // The key existed afterwards, whether or not the compare held. Only a compaction can erase that.
  const mayBeErased = later.hasCompaction && (later.hasRevocation || later.mayHaveChanged(put.key));
  return !mayBeErased && stored.index.find(newSpan(put.key)) === 0;
}

/** The put of a transaction that creates a key unless it exists, as Kubernetes sends it. */
function creationIn(request: LogRequest): pb.PutRequest | null {
  if (request.case !== "txn") return null;
  const { compare, success, failure } = request.value;
  const [guard] = compare;
  const op = success[0]?.request;
  if (guard === undefined || compare.length > 1 || success.length > 1) return null;
  if (failure.some((each) => each.request?.case !== "requestRange")) return null;
  if (op?.case !== "requestPut" || compareBytes(op.value.key, guard.key) !== 0) return null;
  const expected = guard.targetUnion;
  const isAbsent = expected?.case === INDEXED_TARGETS[guard.target] && expected?.value === 0;
  return isEquality(guard) && isAbsent ? op.value : null;
}

/** What the requests after some entry may have done. */
class LaterWrites {
  /** The ids that were granted or revoked. */
  readonly leases = new Set<bigint>();
  hasUnknownGrants = false;
  hasRevocation = false;
  hasCompaction = false;
  readonly #keys = new Set<string>();
  readonly #ranges: { readonly start: string; readonly end: string | null }[] = [];

  add(request: LogRequest): void {
    if (request.case === "leaseGrant" || request.case === "leaseRevoke")
      this.leases.add(request.value.id);
    this.hasRevocation ||= request.case === "leaseRevoke";
    this.hasCompaction ||= request.case === "compaction";
    for (const each of partsOf(request)) {
      if (each?.case === "put" || each?.case === "requestPut")
        this.#keys.add(byteText(each.value.key));
      else if (each?.case === "deleteRange" || each?.case === "requestDeleteRange") {
        const start = byteText(each.value.key);
        const end = byteText(each.value.rangeEnd);
        if (end === "") this.#keys.add(start);
        else this.#ranges.push({ start, end: end === "\0" ? null : end });
      }
    }
  }

  mayHaveChanged(key: Uint8Array): boolean {
    const name = byteText(key);
    if (this.#keys.has(name) || this.#ranges.length > RANGES_MAX) return true;
    return this.#ranges.some(({ start, end }) => start <= name && (end === null || name < end));
  }
}

/** An older version counts too: a forced start of etcd drops entries that it had applied. */
function hasPut({ reader, index }: StoredKeys, { key, value }: pb.PutRequest): boolean {
  const record = index.find(newSpan(key));
  if (record === 0) return false;
  const changes = reader.changes();
  let isFound = false;
  index.forEachUpTo(record, Number.MAX_SAFE_INTEGER, (main, sub) => {
    if (isFound) return;
    changes.seek(main, sub);
    if (!changes.next()) return;
    const { bytes, start, end } = changes.value;
    isFound = compareBytes(decodeKeyValue(bytes, start, end).value, value) === 0;
  });
  return isFound;
}

/** False if the request may have removed the reason for which an earlier put was refused. */
function isNeutral(request: LogRequest): boolean {
  // `etcdctl endpoint health` lists the alarms through the log.
  if (request.case !== "alarm") return NEUTRAL_REQUESTS.test(request.case);
  return request.value.action !== pb.AlarmRequestAlarmAction.DEACTIVATE;
}

/** `authRevision` is null while authentication is off. */
function isAllowed(header: pb.RequestHeader | undefined, authRevision: number | null): boolean {
  return (
    authRevision === null || (header?.username === "root" && header.authRevision >= authRevision)
  );
}

/**
 * Returns the evidence that the database lacks a write, or null. `applied` are the last log entries
 * up to the consistent index, without gaps. A sound database usually costs one decoded entry.
 */
export function* findingLostWrite(
  stored: StoredKeys,
  applied: readonly Entry[],
): Sliced<string | null> {
  const { reader, lastMain } = stored;
  // With an opt-in feature, an entry can be applied later than its index says, or never.
  if (readSettings(reader).features.length > 0) return null;
  const compacted = readCompactionMarks(reader).scheduled;
  const lost = yield* findingCertainWrite(stored, applied, compacted);
  if (lost === null) return null;
  return `its changes end at revision ${lastMain}, without the write of log entry ${lost.index}`;
}

/**
 * True if `applied` is the whole log, and none of its entries has made the newest change. That
 * change was then edited, so the log does not show which entries came after it. `snapshotTerm` is
 * the term of the log's newest Raft snapshot.
 */
export function* endsWithForeignChange(
  { reader, lastMain }: StoredKeys,
  applied: readonly Entry[],
  snapshotTerm: number,
): Sliced<boolean> {
  // A restore has made that snapshot, and all entries came after the changes that it restored.
  if (snapshotTerm === RESTORE_TERM) return false;
  const newest = newestChange(reader, lastMain);
  if (newest === null || applied[0]?.index !== 1) return false;
  for (const entry of applied) {
    if (entry.index % PAUSE_ENTRIES === 0) yield;
    if (mayHaveMade(requestOf(entry)?.request, newest)) return false;
  }
  return true;
}

/** Goes back through the log, up to the first entry that may have made the newest change. */
function* findingCertainWrite(
  { reader, index, lastMain }: StoredKeys,
  applied: readonly Entry[],
  compacted: number,
): Sliced<Entry | null> {
  if (readAlarms(reader).length > 0) return null;
  // Old releases of etcd remove a deletion when they compact at its revision.
  const isRemoved = lastMain < compacted;
  const newest = isRemoved ? null : newestChange(reader, lastMain);
  const authRevision = isAuthEnabled(reader) ? readAuthRevision(reader) : null;
  // etcd 3.4 stores no consistent index for a compaction, so `applied` may end before it.
  let isAfterRemoval = isRemoved && (yield* hasCompaction(applied, compacted));
  for (const entry of applied.toReversed()) {
    if (entry.index % PAUSE_ENTRIES === 0) yield;
    // etcd's --force-new-cluster replaces applied entries with changes of the membership.
    if (entry.type !== EntryType.normal) return null;
    const decoded = requestOf(entry);
    if (decoded === null) return null;
    const { header, request } = decoded;
    if (request === undefined) continue;
    if (!isNeutral(request)) return null;
    if (request.case === "compaction") isAfterRemoval = false;
    if (!isAfterRemoval && mayHaveMade(request, newest)) return null;
    // An etcd that has started on a short log may have replaced the entry of the newest change.
    // So an entry of an earlier term counts only if its key has left no trace at all.
    const isLost = ({ key }: pb.PutRequest): boolean =>
      entry.term === applied.at(-1)!.term || index.find(newSpan(key)) === 0;
    if (isAllowed(header, authRevision) && certainPuts(request, index).some(isLost)) return entry;
  }
  return null;
}

function* hasCompaction(applied: readonly Entry[], revision: number): Sliced<boolean> {
  for (const entry of applied.toReversed()) {
    if (entry.index % PAUSE_ENTRIES === 0) yield;
    const request = requestOf(entry)?.request;
    if (request?.case === "compaction") return request.value.revision === revision;
  }
  return false;
}

/** Null for an entry that only an old etcd can decode, as with a name that is not UTF-8. */
function requestOf({ type, data }: Entry): Partial<pb.InternalRaftRequest> | null {
  if (type !== EntryType.normal || peekV2Method(data, 0, data.length) !== undefined) return {};
  try {
    return pb.decodeInternalRaftRequest(data, 0, data.length);
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

function newestChange(reader: BackendReader, lastMain: number): NewestChange | null {
  const changes = reader.changes();
  changes.seek(lastMain, 0);
  if (!changes.next()) return null;
  const bytes = copyOfSpan(changes.value);
  const { key, value } = decodeKeyValue(bytes, 0, bytes.length);
  return { key, value: changes.isTombstone ? null : value };
}

type Part = LogRequest | pb.RequestOp["request"];

/** The request, and the operations in all branches of its transactions, at any depth. */
function partsOf(request: Part): Part[] {
  const parts = [request];
  for (const part of parts) {
    if (part?.case !== "txn" && part?.case !== "requestTxn") continue;
    for (const op of [...part.value.success, ...part.value.failure]) parts.push(op.request);
  }
  return parts;
}

/** Whether any branch of `request` can make `change`. Null stands for an unknown deletion. */
function mayHaveMade(request: Part, change: NewestChange | null): boolean {
  return partsOf(request).some((part) => makes(part, change));
}

function makes(request: Part, change: NewestChange | null): boolean {
  if (change === null || change.value === null) {
    if (request?.case !== "deleteRange" && request?.case !== "requestDeleteRange") {
      return request?.case === "leaseRevoke";
    }
    const { key, rangeEnd } = request.value;
    return change === null || rangeEnd.length > 0 || compareBytes(key, change.key) === 0;
  }
  if (request?.case !== "put" && request?.case !== "requestPut") return false;
  const { key, value, ignoreValue } = request.value;
  const isSameValue = ignoreValue || compareBytes(value, change.value) === 0;
  return isSameValue && compareBytes(key, change.key) === 0;
}

/** The puts that an allowed request makes on the keys of `index`; none if that is not certain. */
function certainPuts(request: LogRequest, index: KeyLookup): pb.PutRequest[] {
  if (request.case === "put") return cannotFail(request.value) ? [request.value] : [];
  if (request.case !== "txn") return [];
  const { compare, success } = request.value;
  if (!compare.every((each) => certainlyHolds(each, index))) return [];
  const puts = success.flatMap(({ request: op }) => (op?.case === "requestPut" ? [op.value] : []));
  const deletions = success.filter(({ request: op }) => op?.case === "requestDeleteRange");
  return puts.length + deletions.length === success.length && puts.every(cannotFail) ? puts : [];
}

function cannotFail({ lease, ignoreLease, ignoreValue }: pb.PutRequest): boolean {
  return lease === 0n && !ignoreLease && !ignoreValue;
}

function certainlyHolds(compare: pb.Compare, index: KeyLookup): boolean {
  const { target, targetUnion: expected } = compare;
  const field = INDEXED_TARGETS[target];
  if (!isEquality(compare) || field === undefined || expected?.case !== field) return false;
  const state = newKeyState();
  const record = index.find(newSpan(compare.key));
  const exists = record !== 0 && index.stateAt(record, Number.MAX_SAFE_INTEGER, state);
  return expected.value === (exists ? state[field] : 0);
}

/** True for a compare of one key with `=`. */
function isEquality({ result, rangeEnd }: pb.Compare): boolean {
  return result === pb.CompareCompareResult.EQUAL && rangeEnd.length === 0;
}
