import { AssertionError } from "../../base/assert.ts";
import {
  createInternalRaftRequest,
  type InternalRaftRequest,
  mergeInternalRaftRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { decodeConfChange } from "../../proto/gen/raftpb.ts";
import { isKeySpaceRequest, type KeySpaceRequest } from "../../proto/log-request.ts";
import {
  Cursor,
  drain,
  ProtoError,
  readLength,
  readString,
  readTag,
  skipField,
} from "../../proto/wire.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type Entry, EntryType, NO_DATA, NONE } from "../../raft/types.ts";
import { isPlainText } from "../../state/apply/auth-entries.ts";
import { readKnownChange } from "../../state/apply/settings-entries.ts";
import { readV2Entry, type V2Entry } from "../../state/apply/v2-entry.ts";
import { isNameTooLong } from "../../state/auth/auth-store.ts";
import { decodeMemberContext } from "../../state/membership/membership.ts";
import { readPeerUrls } from "../../state/membership/peer-urls.ts";
import { parseVersion } from "../../storage/schema/version.ts";
import { checkDeleteRange, checkPut, checkTxn } from "../kv/check.ts";
import { readPlainRequest } from "./plain-request.ts";

/** InternalRaftRequest.header and RequestHeader.username. */
const TAG_HEADER = 100 * 8 + 2;
const TAG_USERNAME = 2 * 8 + 2;

/** Fields of InternalRaftRequest that hold no request: ID, v2 and header. */
const OTHER_FIELDS: ReadonlySet<number> = new Set([1, 2, 100]);

/** See `KeySpace.problemOf`. */
type KeySpaceCheck = (request: KeySpaceRequest) => string | null;

/**
 * Validates the proposals that peers forward. A committed entry that cannot be applied would stop
 * every member, also after a restart.
 */
export class ForwardedProposals {
  readonly #cursor = new Cursor(NO_DATA, 0, 0);
  readonly #check: KeySpaceCheck;

  constructor(check: KeySpaceCheck) {
    this.#check = check;
  }

  /** Returns the reason why `entry` must not enter the log, or null. */
  problemOf({ type, data }: Entry): string | null {
    try {
      if (type === EntryType.confChange) return confChangeProblem(data);
      if (type !== EntryType.normal) return "unsupported entry type";
      // The state machine would take it for the first entry of a term.
      if (data.length === 0) return "empty entry";
      return this.#isPlain(data) ? null : requestProblem(data, this.#check);
    } catch (error) {
      // The Raft library's decoder asserts, because it normally reads only the log.
      if (error instanceof ProtoError || error instanceof AssertionError) return error.message;
      throw error;
    }
  }

  /** Fast path that builds no request: a plain request, followed by its header. */
  #isPlain(data: Uint8Array): boolean {
    const cursor = this.#cursor;
    cursor.reset(data, 0, data.length);
    if (!readPlainRequest(cursor) || cursor.pos === cursor.end) return false;
    if (readTag(cursor) !== TAG_HEADER) return false;
    if (readLength(cursor) !== cursor.end - cursor.pos) return false;
    while (cursor.pos < cursor.end) {
      const tag = readTag(cursor);
      if (tag === TAG_USERNAME) readString(cursor);
      else skipField(cursor, tag);
    }
    return true;
  }
}

function requestProblem(data: Uint8Array, check: KeySpaceCheck): string | null {
  const v2 = readV2Entry(data);
  if (v2 !== null) return v2Problem(v2);
  // A federation routes an entry by its first request, and the decoder keeps the last.
  if (countRequests(data) > 1) return "several requests";
  const { request } = decodeStrictly(data);
  switch (request?.case) {
    case undefined:
      return "unknown request";
    case "put":
      return checkPut(request.value);
    case "deleteRange":
      return checkDeleteRange(request.value);
    case "txn":
      // The proposer's --max-txn-ops may differ from ours.
      return checkTxn(request.value, Number.POSITIVE_INFINITY);
    case "clusterVersionSet":
      return versionProblem(request.value.ver);
    case "downgradeInfoSet":
      return request.value.enabled ? versionProblem(request.value.ver) : null;
    case "settingsChange":
      return readKnownChange(request.value) === null ? "unknown settings change" : null;
    case "authUserAdd":
      if (isNameTooLong(request.value.name)) return "name too long";
      // etcd forwards the unused password of such a user unchanged.
      if (request.value.options?.noPassword === true) return null;
      return isPlainText(request.value) ? "password in plain text" : null;
    case "authUserChangePassword":
      return isPlainText(request.value) ? "password in plain text" : null;
    case "authRoleAdd":
      return isNameTooLong(request.value.name) ? "name too long" : null;
    default:
      return isKeySpaceRequest(request!) ? check(request) : null;
  }
}

/** Unlike a reader of the log, it refuses what only etcd before 3.7 can read. */
function decodeStrictly(data: Uint8Array): InternalRaftRequest {
  const decoded = createInternalRaftRequest();
  const cursor = new Cursor(data, 0, data.length);
  mergeInternalRaftRequest(decoded, cursor);
  drain(cursor);
  return decoded;
}

function countRequests(data: Uint8Array): number {
  const cursor = new Cursor(data, 0, data.length);
  let count = 0;
  while (cursor.pos < cursor.end) {
    const tag = readTag(cursor);
    if (!OTHER_FIELDS.has(tag >>> 3)) count += 1;
    skipField(cursor, tag);
  }
  return count;
}

function v2Problem(entry: V2Entry): string | null {
  if (entry.kind === "data") return "a write of etcd's v2 API; run that member without --enable-v2";
  if (entry.kind === "clusterVersion") return versionProblem(entry.version);
  if (entry.kind === "nothing") return null;
  return isStrings([entry.name]) && isStrings(entry.clientUrls) ? null : "invalid member";
}

function versionProblem(version: string): string | null {
  return parseVersion(version) === null ? "invalid version" : null;
}

function confChangeProblem(data: Uint8Array): string | null {
  // etcd's decoder and the one that applies the entry must both accept it.
  decodeConfChange(data, 0, data.length);
  const { id, type, nodeId, context } = decodeV1(data);
  if (!Object.values(ConfChangeType).includes(type)) return "unknown conf change type";
  // Id 0 marks the changes of a bootstrap and of --force-new-cluster.
  if (id === 0n) return "conf change without a request id";
  if (type === ConfChangeType.removeNode) return null;
  const member = decodeMemberContext(context);
  if (member?.id !== nodeId) return "conf change for another member";
  const { name, peerUrls, clientUrls, isLearner, isPromote, demotion } = member;
  const hasFlags = typeof isLearner === "boolean" && typeof isPromote === "boolean";
  if (!hasFlags || ![[name], peerUrls, clientUrls].every(isStrings)) return "invalid member";
  if (demotion !== undefined) {
    const hasLimit = typeof demotion.learnersMax === "number";
    const isValid = hasLimit && !isPromote && type === ConfChangeType.addLearnerNode;
    return isValid ? null : "invalid demotion";
  }
  if (isPromote) return type === ConfChangeType.addNode ? null : "invalid promotion";
  if (type !== ConfChangeType.updateNode) {
    const addsLearner = type === ConfChangeType.addLearnerNode;
    if (nodeId === NONE || isLearner !== addsLearner) return "invalid member";
  }
  return readPeerUrls(peerUrls) === null ? "invalid peer URLs" : null;
}

/** Member attributes come from JSON, so their declared types prove nothing. */
function isStrings(value: unknown): boolean {
  return Array.isArray(value) && value.every((each) => typeof each === "string");
}
