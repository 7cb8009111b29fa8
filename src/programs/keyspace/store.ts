// The part of etcd's API that this folder needs. skeinctl implements it with gRPC, and the console
// with the JSON gateway.

/** One character per byte, as `atob` returns it. Such strings compare like the store's keys. */
export type Bytes = string;

/** A half-open key range. An empty `end` means that it has no upper bound. */
export interface KeyRange {
  readonly start: Bytes;
  readonly end: Bytes;
}

/** One version of a key. */
export interface Kv {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** Decimal; null without a lease. */
  readonly lease: string | null;
}

/** A key and the revision of its last change. In a comparison, 0 means that the key is absent. */
export type KeyRevision = Pick<Kv, "key" | "modRevision">;

/** Puts the value and lease of `past`, or deletes the key if `past` is undefined. */
export interface Write {
  readonly key: Bytes;
  readonly past: Kv | undefined;
}

/** The result of `Store.txn`. */
export interface TxnOutcome {
  readonly succeeded: boolean;
  readonly revision: number;
  /** After a failed comparison: the `modRevision` of each write's key, in the writes' order. */
  readonly found: readonly number[];
}

/** A cluster. Reads are linearizable, and errors have the server's message. */
export interface Store {
  /** The current revision. It reads only `key`, so it needs no other permission. */
  revision(key: Bytes): Promise<number>;
  /** The keys at `revision`, in ascending order. */
  scan(keys: KeyRange, revision: number): AsyncIterable<Kv>;
  /** Reports puts and deletions from `revision` on, by whole revisions, until `signal` aborts. */
  watch(
    keys: KeyRange,
    revision: number,
    signal: AbortSignal,
    onEvents: (events: readonly KeyRevision[]) => void,
  ): Promise<void>;
  /**
   * Waits, for a limited time, until `watch` has reported all events up to `revision`. A browser
   * cannot do this, because it cannot send a progress request on an open stream.
   */
  syncWatch?(revision: number): Promise<void>;
  hasLease(id: string): Promise<boolean>;
  /** Applies `writes` if all keys are as `expected`. It is never repeated after a time-out. */
  txn(expected: readonly KeyRevision[], writes: readonly Write[]): Promise<TxnOutcome>;
  /** The gRPC status of an error of these methods, if it has one. */
  statusOf(error: unknown): number | undefined;
}
