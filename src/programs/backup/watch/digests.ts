// Digests that identify a history of etcd. HashKV cannot: its result changes with each compaction.

import { hash } from "node:crypto";
import type { HistoryMark, WatchProof } from "../catalog.ts";

/** The most bytes whose sums and differences a number holds exactly. */
const DIGEST_BYTES = 6;
const MODULUS = 2 ** (8 * DIGEST_BYTES);
/** A proof reads at most this many revisions again. etcd sends as many in one response. */
const MARK_AGE_MAX = 1000;
/** This many of the newest revisions have a mark. Older marks are further and further apart. */
const MARKS_DENSE = 8;

function sha256(bytes: Uint8Array): Buffer {
  return hash("sha256", bytes, "buffer");
}

/** Adds an encoded mvccpb.KeyValue to a digest. The order of the additions does not matter. */
export function addToDigest(digest: number, stored: Uint8Array): number {
  return (digest + sha256(stored).readUIntLE(0, DIGEST_BYTES)) % MODULUS;
}

/** The digest of all live keys, kept up to date without holding the keys or their values. */
export class KeysDigest {
  value = 0;
  /** Each key's part of `value`, by the key's hash. A single Map holds only 2^24 entries. */
  readonly #parts = Array.from({ length: 256 }, () => new Map<number, number>());

  /** `stored` is the key's encoded mvccpb.KeyValue, or null for a deletion. */
  set(key: Uint8Array, stored: Uint8Array | null): void {
    const { parts, id } = this.#placeOf(key);
    const part = stored === null ? 0 : addToDigest(0, stored);
    this.value = (this.value + MODULUS - (parts.get(id) ?? 0) + part) % MODULUS;
    if (stored === null) parts.delete(id);
    else parts.set(id, part);
  }

  has(key: Uint8Array): boolean {
    const { parts, id } = this.#placeOf(key);
    return parts.has(id);
  }

  /** The number of live keys. */
  get size(): number {
    return this.#parts.reduce((sum, { size }) => sum + size, 0);
  }

  #placeOf(key: Uint8Array): { parts: Map<number, number>; id: number } {
    const keyHash = sha256(key);
    return { parts: this.#parts[keyHash[0]!]!, id: keyHash.readUIntLE(1, DIGEST_BYTES) };
  }
}

/** Adds the mark of a new revision, and drops old marks so that about forty remain. */
export function withMark(marks: readonly HistoryMark[], mark: HistoryMark): HistoryMark[] {
  const kept = marks.filter(([revision], at) => {
    const age = mark[0] - revision;
    const spacing = 2 ** (32 - Math.clz32(age / MARKS_DENSE));
    return age <= MARK_AGE_MAX && (at === 0 || revision % spacing === 0);
  });
  return [...kept, mark];
}

/** The data of the entry that ends a revision. A lost catalog is rebuilt from it. */
export function encodeDigests(keys: number, events: number): Uint8Array {
  const data = Buffer.alloc(2 * DIGEST_BYTES);
  data.writeUIntLE(keys, 0, DIGEST_BYTES);
  data.writeUIntLE(events, DIGEST_BYTES, DIGEST_BYTES);
  return data;
}

/** The proof for the state that `entries` lead to. */
export function proofAfter(
  before: WatchProof | undefined,
  entries: readonly { readonly index: number; readonly data: Uint8Array }[],
): WatchProof | undefined {
  return entries.reduce((proof: WatchProof | undefined, { index, data }) => {
    const digestAt = (at: number): number => Buffer.from(data).readUIntLE(at, DIGEST_BYTES);
    const marks = withMark(proof?.marks ?? [], [index, digestAt(DIGEST_BYTES)]);
    return { keys: digestAt(0), marks };
  }, before);
}
