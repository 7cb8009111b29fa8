import type { KvHash } from "./kv-hashes.ts";

/** The peer HTTP path for hash requests. */
export const HASH_PATH = "/members/hashkv";

/** The peer HTTP path at which a damaged member requests a Raft snapshot. etcd answers 404. */
export const SNAPSHOT_REQUEST_PATH = "/skein/snapshot";
/** Marks a hash request of self-repair. Holds the requester's own `compareText`, or `-`. */
export const COMPARE_FIELD = "x-skein-compare";
/** In a request of self-repair and in its response: the `gapsText` of the hash. */
export const GAPS_FIELD = "x-skein-gaps";
/** The response field with a `Reporter`. etcd never sends it. */
export const REPORTER_FIELD = "x-skein-reporter";
/** Ends the REPORTER_FIELD of a member with a damaged page. */
const DAMAGED_SUFFIX = " damaged";

/** What a member that takes part in self-repair says about itself, along with its hash. */
export interface Reporter {
  readonly id: bigint;
  readonly clusterId: bigint;
  /** Its database came from another member, and no comparison has confirmed it since. */
  readonly isCopy: boolean;
  /** True if the member knows of a damaged page in its database, and so cannot send a snapshot. */
  readonly isDamaged?: boolean;
  readonly isLeader: boolean;
  readonly databaseBytes: number;
  /** The text of its `TermHistory`. */
  readonly history: string;
}

/** The part of self-repair that other members reach through the peer port. */
export interface RepairHelper {
  reporter(): Reporter;
  /** A peer claims to have this member's hash at `revision`. */
  agreed(revision: number): void;
  /** A peer claims to have another hash. This member then makes its own comparison. */
  differed(): void;
  /** Sends a Raft snapshot to member `id`. False if there is none, or if it is connected. */
  sendSnapshot(id: bigint): boolean;
}

/** A text that is equal for two members exactly if their hashes are comparable and the same. */
export function compareText(of: Pick<HashAnswer, "hash" | "compactRevision">): string {
  return `${of.compactRevision}/${of.hash}`;
}

/** The value of REPORTER_FIELD, such as `8e9e05c5 cdf81819 copy leader 20480 1-1-3-1`. */
export function reporterText(reporter: Reporter): string {
  const { id, clusterId, isCopy, isLeader, databaseBytes, history } = reporter;
  const roles = `${isCopy ? "copy" : "original"} ${isLeader ? "leader" : "follower"}`;
  const text = `${id.toString(16)} ${clusterId.toString(16)} ${roles} ${databaseBytes} ${history}`;
  return reporter.isDamaged === true ? text + DAMAGED_SUFFIX : text;
}

/** Parses `reporterText`; null if the field is absent or malformed. */
export function readReporter(text = ""): Reporter | null {
  const match = /^([0-9a-f]{1,16}) ([0-9a-f]{1,16}) (\w+) (\w+) (\d{1,13}) ?([^ ]*)/u.exec(text);
  if (match === null) return null;
  const [, id, clusterId, origin, role, bytes, history = ""] = match;
  const ids = { id: BigInt(`0x${id}`), clusterId: BigInt(`0x${clusterId}`) };
  const roles = { isCopy: origin !== "original", isLeader: role === "leader" };
  return {
    ...ids,
    ...roles,
    databaseBytes: Number(bytes),
    history,
    isDamaged: text.endsWith(DAMAGED_SUFFIX),
  };
}

/** The hash of a member's keys, as it answers it. */
export interface HashAnswer {
  /** The member's newest revision. */
  readonly revision: number;
  readonly hash: number;
  readonly compactRevision: number;
}

/** The body of a request for the hash at `revision`. */
export function encodePeerHashRequest(revision: number): Uint8Array {
  return new TextEncoder().encode(revision === 0 ? "{}" : `{"revision":${revision}}`);
}

/** The revision that a request asks for; null when it is malformed. */
export function readPeerHashRequest(body: Uint8Array): number | null {
  const request = objectIn(body);
  const revision = request?.["revision"] ?? 0;
  return request !== null && Number.isInteger(revision) ? Number(revision) : null;
}

/** The answer as etcd writes it: zeros are left out. */
export function encodeHashAnswer(revision: number, answer: KvHash): string {
  return JSON.stringify({
    header: { revision },
    hash: answer.hash || undefined,
    compact_revision: answer.compactRevision || undefined,
    hash_revision: answer.hashRevision || undefined,
  });
}

/** Decodes a hash response. Returns null if it is malformed. */
export function readHashAnswer(body: Uint8Array): HashAnswer | null {
  const answer = objectIn(body);
  const header = answer?.["header"];
  if (answer === null || !isObject(header)) return null;
  const numbers = [header["revision"], answer["hash"], answer["compact_revision"]];
  if (!numbers.every((each) => each === undefined || Number.isInteger(each))) return null;
  const [revision = 0, hash = 0, compactRevision = 0] = numbers as (number | undefined)[];
  return revision < 1 ? null : { revision, hash, compactRevision };
}

/** The revision that a hash response has hashed; 0 if the response does not tell it. */
export function readHashRevision(body: Uint8Array): number {
  const revision = objectIn(body)?.["hash_revision"];
  return Number.isSafeInteger(revision) ? Number(revision) : 0;
}

function objectIn(body: Uint8Array): Readonly<Record<string, unknown>> | null {
  try {
    const value: unknown = JSON.parse(new TextDecoder().decode(body));
    return isObject(value) ? value : null;
  } catch {
    return null;
  }
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
