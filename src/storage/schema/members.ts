import { assert } from "../../base/assert.ts";
import { copyOfSpan } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import type { Backend, BackendReader } from "../backend/backend.ts";
import { deleteEntry, keysOf, readEntry, writeEntry } from "./entry.ts";
import { SchemaError } from "./error.ts";
import { GoRecord, goText, goTexts, ID_MAX } from "./go-json.ts";
import { isSettingsRecord } from "./settings.ts";

/** The value stored for a member that was removed; etcd looks at the key only. */
const REMOVED = "removed";
/**
 * The value stored for a member removed by `--force-new-cluster`. That member may still be running
 * in the old cluster.
 */
const FORCE_REMOVED = "forsaken";
/** Begins the value stored for a member that has removed itself to rejoin. Its new id follows. */
const REPLACED = "replaced by ";
/** The id of a member in hexadecimal: at most 16 digits, the first of them not 0. */
const ID_KEY = /^[1-9a-f][0-9a-f]{0,15}$/u;

/** A member as the `members` bucket has it. */
export interface MemberRecord {
  /** In [1, 2^64). */
  readonly id: bigint;
  /** Empty until the member published itself. */
  readonly name: string;
  /** In the order in which they are stored; etcd sorts them when it makes the member. */
  readonly peerUrls: readonly string[];
  /** Empty until the member published itself. */
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
  /** Skein's own field, which etcd ignores: the learner was a voter. */
  readonly isDemoted?: true;
}

/**
 * All members, sorted by numeric id. Authoritative from storage version 3.6 on; in older versions
 * the `.snap` file is.
 * @throws SchemaError if a key or value is malformed, or if their ids differ.
 */
export function readMembers(reader: BackendReader): MemberRecord[] {
  const members: MemberRecord[] = [];
  const cursor = reader.cursor("members");
  while (cursor.next()) {
    const key = copyOfSpan(cursor.key);
    const value = copyOfSpan(cursor.value);
    if (!isSettingsRecord(key, value)) members.push(decodeMember(key, value));
  }
  return members.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * Ids of the members that were removed and must never come back, ascending.
 * @throws SchemaError when a key is not an id as etcd writes it.
 */
export function readRemovedMembers(reader: BackendReader): bigint[] {
  const ids = keysOf(reader, "members_removed").map((key) => idOfKey("members_removed", key));
  return ids.sort((a, b) => (a < b ? -1 : 1));
}

/** The members removed by `--force-new-cluster`. Throws like `readRemovedMembers`. */
export function readForceRemovedMembers(reader: BackendReader): ReadonlySet<bigint> {
  const isForceRemoved = (id: bigint): boolean => {
    const value = readEntry(reader, { bucket: "members_removed", key: keyOfId(id) });
    return value !== null && byteText(value) === FORCE_REMOVED;
  };
  return new Set(readRemovedMembers(reader).filter(isForceRemoved));
}

/** The successors of `writeSuccessor`. Throws like `readRemovedMembers`. */
export function readSuccessors(reader: BackendReader): bigint[] {
  return readRemovedMembers(reader).flatMap((id) => {
    const value = byteText(readEntry(reader, { bucket: "members_removed", key: keyOfId(id) })!);
    const successor = value.startsWith(REPLACED) ? value.slice(REPLACED.length) : "";
    return ID_KEY.test(successor) ? [BigInt(`0x${successor}`)] : [];
  });
}

/** Records that the removed member `id` may return as `successor`, in the open batch. */
export function writeSuccessor(backend: Backend, id: bigint, successor: bigint): void {
  const place = { bucket: "members_removed", key: keyOfId(id) } as const;
  writeEntry(backend, place, REPLACED + successor.toString(16));
}

/**
 * Puts the member into the open batch, in place of what was there under its id.
 * @throws AssertionError when its id is not in [1, 2^64).
 */
export function writeMember(backend: Backend, member: MemberRecord): void {
  writeEntry(backend, { bucket: "members", key: keyOfId(member.id) }, encodeMember(member));
}

/**
 * Deletes the member, if present, and records it as removed or force-removed, in the open batch.
 * @throws AssertionError if the id is not in [1, 2^64).
 */
export function removeMember(backend: Backend, id: bigint, isForceRemoved = false): void {
  const key = keyOfId(id);
  deleteEntry(backend, { bucket: "members", key });
  writeEntry(backend, { bucket: "members_removed", key }, isForceRemoved ? FORCE_REMOVED : REMOVED);
}

/**
 * Makes `members` and `removed` the stored ones, in the open batch. Writes only what differs, and
 * returns the ids concerned. @throws SchemaError as `readMembers` does.
 */
export function replaceMembers(
  backend: Backend,
  members: readonly MemberRecord[],
  removed: readonly bigint[],
): bigint[] {
  const changed = new Set<bigint>();
  type Rows = ReadonlyMap<bigint, string>;
  const replace = (bucket: "members" | "members_removed", stored: Rows, wanted: Rows): void => {
    for (const id of new Set([...stored.keys(), ...wanted.keys()])) {
      const value = wanted.get(id);
      if (value === stored.get(id)) continue;
      changed.add(id);
      if (value === undefined) deleteEntry(backend, { bucket, key: keyOfId(id) });
      else writeEntry(backend, { bucket, key: keyOfId(id) }, value);
    }
  };
  const memberRows = (list: readonly MemberRecord[]): Rows =>
    new Map(list.map((member) => [member.id, encodeMember(member)]));
  const removedRows = (ids: readonly bigint[]): Rows => new Map(ids.map((id) => [id, REMOVED]));
  replace("members", memberRows(readMembers(backend)), memberRows(members));
  replace("members_removed", removedRows(readRemovedMembers(backend)), removedRows(removed));
  return [...changed];
}

/** Empties `members` and `members_removed` in the open batch. This drops Skein's settings too. */
export function clearMembers(backend: Backend): void {
  for (const bucket of ["members", "members_removed"] as const) {
    for (const key of keysOf(backend, bucket)) deleteEntry(backend, { bucket, key });
  }
}

/**
 * Encodes a member as etcd's JSON. False and empty fields are omitted, except for the peer URLs.
 */
export function encodeMember(member: MemberRecord): string {
  const { id, peerUrls, isLearner, name, clientUrls } = member;
  // JSON.stringify cannot write ids, which go beyond 2^53.
  const fields = [`"id":${id}`, `"peerURLs":${goTexts(peerUrls)}`];
  if (isLearner) fields.push(`"isLearner":true`);
  if (member.isDemoted) fields.push(`"isDemoted":true`);
  if (name !== "") fields.push(`"name":${goText(name)}`);
  if (clientUrls.length > 0) fields.push(`"clientURLs":${goTexts(clientUrls)}`);
  return `{${fields.join(",")}}`;
}

function decodeMember(key: Uint8Array, value: Uint8Array): MemberRecord {
  const id = idOfKey("members", key);
  const place = { bucket: "members", key } as const;
  const record = new GoRecord(place, value);
  const idInside = record.id("id") ?? id;
  if (idInside !== id) {
    throw new SchemaError(place, `the value is that of member ${idInside.toString(16)}`);
  }
  return {
    id,
    name: record.text("name"),
    peerUrls: record.texts("peerURLs"),
    clientUrls: record.texts("clientURLs"),
    isLearner: record.flag("isLearner"),
    ...(record.flag("isDemoted") && { isDemoted: true }),
  };
}

function keyOfId(id: bigint): string {
  assert(id > 0n && id <= ID_MAX, "schema: not a member's id");
  return id.toString(16);
}

/**
 * The id in a key. Only the text that etcd writes is accepted, or a member could be stored twice.
 */
function idOfKey(bucket: "members" | "members_removed", key: Uint8Array): bigint {
  const text = key.length <= 16 ? byteText(key) : "";
  if (ID_KEY.test(text)) return BigInt(`0x${text}`);
  throw new SchemaError({ bucket, key }, "the key is not the id of a member");
}
