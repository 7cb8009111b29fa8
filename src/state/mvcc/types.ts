import type { ByteSpan } from "../../base/span.ts";

/** The revision of an empty store; the first successful write gets 2. */
export const FIRST_REVISION = 1;
/** The compact revision of a store that was never compacted. */
export const NEVER_COMPACTED = -1;
/** The lease of a key without one. */
export const NO_LEASE = 0n;

/** Why a revision cannot be read or compacted; etcd answers OutOfRange for both. */
export type RevisionError = "compacted" | "future";

/**
 * The index's metadata for one key at one revision. Each lookup overwrites it. All revisions and
 * versions are < 2^53.
 */
export interface KeyState {
  modRevision: number;
  /** Sub-revision: the index of the change within its revision. */
  sub: number;
  createRevision: number;
  version: number;
  /** Size of the encoded mvccpb.KeyValue in the store. */
  sizeBytes: number;
  /** True when the KeyValue has a lease; which one is only in its stored bytes. */
  hasLease: boolean;
}

/** A new reusable KeyState. */
export function newKeyState(): KeyState {
  return {
    modRevision: 0,
    sub: 0,
    createRevision: 0,
    version: 0,
    sizeBytes: 0,
    hasLease: false,
  };
}

/**
 * The keys that a request names, by etcd's rule: end empty → exactly `key`; end = one byte 0 →
 * every key ≥ `key`; otherwise [key, end), empty when key ≥ end.
 */
export interface KeyRange {
  readonly key: ByteSpan;
  readonly end: ByteSpan;
}

/** How a KeyRange is read; decided once per request. */
export type RangeKind = "single" | "fromKey" | "bounded";

/** Tells how `range` is to be read. */
export function rangeKind(range: KeyRange): RangeKind {
  const length = range.end.end - range.end.start;
  if (length === 0) return "single";
  return length === 1 && range.end.bytes[range.end.start] === 0 ? "fromKey" : "bounded";
}

/** A put or delete of a key that had a lease or has one now, even if it is the same lease. */
export interface LeaseChange {
  /** Valid during the call only. */
  readonly key: ByteSpan;
  /** A small positive id, stable while the key exists and reused afterwards. */
  readonly keyId: number;
  /** The lease it has now; 0n for none. */
  readonly lease: bigint;
}
