// The part of etcd's API that undo and import need. skeinctl implements it with gRPC, and the
// console with the JSON gateway.

import { isErrorNamed } from "../wire/grpc/error-names.ts";

/** One character per byte, as `atob` returns it. Such strings compare like the store's keys. */
export type ByteString = string;

/** A half-open key range. An empty `end` means that it has no upper bound. */
export interface KeyRange {
  readonly start: ByteString;
  readonly end: ByteString;
}

/** The range that has only `key`. */
export function oneKey(key: ByteString): KeyRange {
  return { start: key, end: `${key}\0` };
}

/** True if the range can have only one key. */
export function isOneKey({ start, end }: KeyRange): boolean {
  return end === `${start}\0`;
}

/** The keys below `folder`, which ends with a slash. */
export function folderRange(folder: ByteString): KeyRange {
  return { start: folder, end: `${folder.slice(0, -1)}0` };
}

/** Yields the keys of a range at one fixed revision, in ascending order. */
export type Scan = (keys: KeyRange) => Iterable<Kv> | AsyncIterable<Kv>;

/** One version of a key. */
export interface Kv {
  readonly key: ByteString;
  readonly value: ByteString;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** Decimal; null without a lease. */
  readonly lease: string | null;
}

/** A key and the revision of its last change. In a comparison, 0 means that the key is absent. */
export type KeyRevision = Pick<Kv, "key" | "modRevision">;

/** A put or a deletion in the history. */
export interface KeyEvent extends KeyRevision {
  readonly isDeletion: boolean;
}

/** What a put stores under its key. */
export type Contents = Pick<Kv, "value" | "lease">;

/** Puts the value and lease of `past`, or deletes the key if `past` is undefined. */
export interface Write {
  readonly key: ByteString;
  readonly past: Contents | undefined;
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
  revision(key: ByteString): Promise<number>;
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
  /**
   * Reports the changes from `first` to `last` that are not compacted, oldest first. Resolves with
   * the revision from which the report is complete. A browser can see the end only if one of `keys`
   * changes at `last` or later.
   */
  history(
    keys: KeyRange,
    first: number,
    last: number,
    onEvent: (event: KeyEvent) => void,
  ): Promise<number>;
  hasLease(id: string): Promise<boolean>;
  /** Applies `writes` if all keys are as `expected`. It is never repeated after a time-out. */
  txn(expected: readonly KeyRevision[], writes: readonly Write[]): Promise<TxnOutcome>;
  /** A plain put, which only `writeIf` calls. Resolves with its revision. */
  put(key: ByteString, contents: Contents): Promise<number>;
  /**
   * Compares `key` with `padding`, in a transaction whose only operation is an empty transaction.
   * That changes nothing, but the server applies the size limit of writes to it.
   */
  probe(key: ByteString, padding: ByteString): Promise<unknown>;
  /** The gRPC status of an error of these methods, if it has one. */
  statusOf(error: unknown): number | undefined;
}

/**
 * The gRPC statuses that prove that a transaction had no effect: InvalidArgument, NotFound,
 * PermissionDenied, FailedPrecondition and Unauthenticated. NOSPACE can follow an applied write.
 */
const REFUSALS: ReadonlySet<number | undefined> = new Set([3, 5, 7, 9, 16]);

/** True if the error of a transaction proves that it had no effect. */
export function isRefusal(store: Pick<Store, "statusOf">, error: unknown): boolean {
  return REFUSALS.has(store.statusOf(error)) || isErrorNamed(error, "PrefixQuotaExceeded");
}
