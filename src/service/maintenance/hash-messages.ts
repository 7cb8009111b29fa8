import type { KvHash } from "./kv-hashes.ts";

/** The peer HTTP path for hash requests. */
export const HASH_PATH = "/members/hashkv";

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
