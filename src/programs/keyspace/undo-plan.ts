// The first half of an undo: which writes lead from the current keys to the past ones.

import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { type ChangedKeys, ConcurrentWrites, unwatchedKeys } from "./concurrent-writes.ts";
import { byKey, join } from "./scan.ts";
import type { KeyRange, Kv, Store, Write } from "./store.ts";

/** The default of --max-txn-ops. */
const TXN_OPS_DEFAULT = 128;
/** Even where the server allows more operations, they would hold up other writes for too long. */
const TXN_OPS_MAX = 4096;
/** The default of --max-request-bytes, less room for the request's header. */
export const TXN_BYTES_MAX = 1.5 * 2 ** 20 - 4096;
/** The tags, lengths, revision and lease id of one change in a transaction. */
const FRAMING_BYTES = 64;
/** A plan up to this size stays in memory, where no compaction can remove it. */
const KEPT_BYTES_MAX = 32 * 2 ** 20;
/** The memory of a change, without its keys and values. */
const CHANGE_BYTES = 256;
/** The number of leases whose existence is remembered, in about a megabyte. */
const KNOWN_LEASES_MAX = 10_000;

/** A key whose value or lease differs. With `leaseGone`, the undo leaves the key as it is. */
export interface Change extends Write {
  readonly kind: "create" | "update" | "delete" | "leaseGone";
  readonly current: Kv | undefined;
  /** True if it should be in the same transaction as the change before it. */
  readonly joinsPrevious?: boolean;
}

export interface UndoOptions {
  readonly store: Store;
  readonly keys: KeyRange;
  /** The wanted state of `keys`, in ascending order. Each call must yield the same. */
  readonly past: () => Iterable<Kv> | AsyncIterable<Kv>;
  /** True if `past` is from another history, where a lease id means a different lease. */
  readonly isForeign?: boolean;
  /** Leaves every key that exists as it is. */
  readonly onlyCreates?: boolean;
  /** Stops the work. The caller must abort it in the end, because a plan holds a watch. */
  readonly signal: AbortSignal;
}

type UndoTarget = Omit<UndoOptions, "past">;

/** What the user is asked to confirm. */
export interface UndoPlan extends UndoTarget {
  /** The revision that `past` was compared with. */
  readonly revision: number;
  readonly counts: Readonly<Record<Change["kind"], number>>;
  /** The number of keys to write. */
  readonly writes: number;
  /** The number of keys that the writes take from a live lease, such as locks that are held. */
  readonly leased: number;
  /** False if the writes are too many or too large for one transaction. */
  readonly isAtomic: boolean;
  /** A number of operations that the server accepts in one transaction. */
  readonly txnOps: number;
  readonly concurrent: ChangedKeys;
  /** The changes of the preview. A large plan reads them again, at the same revisions. */
  readonly changes: () => Iterable<Change> | AsyncIterable<Change>;
}

/** An upper bound of a write's size in a transaction, which compares, writes and reads its key. */
export function txnBytesOf({ key, past }: Write): number {
  return 3 * key.length + (past?.value.length ?? 0) + FRAMING_BYTES;
}

/** True if a request was refused for its size or for its number of operations. */
export function isTooLarge(error: unknown): boolean {
  return isErrorNamed(error, "TooManyOps", "RequestTooLarge", "MessageTooLarge");
}

/** Compares values and leases only, because the revisions of a backup may be of another history. */
async function* changesAt(options: UndoOptions, revision: number): AsyncGenerator<Change> {
  const { store, keys, signal, isForeign = false } = options;
  const leases = new Map<string, boolean>();
  const hasLease = async (id: string): Promise<boolean> => {
    if (leases.size > KNOWN_LEASES_MAX) leases.clear();
    if (!leases.has(id)) leases.set(id, !isForeign && (await store.hasLease(id)));
    return leases.get(id)!;
  };
  for await (const [past, current] of join(options.past(), store.scan(keys, revision), byKey)) {
    signal.throwIfAborted();
    if (options.onlyCreates && current !== undefined) continue;
    if (past?.value === current?.value && past?.lease === current?.lease) continue;
    let kind: Change["kind"] = current === undefined ? "create" : "update";
    if (past === undefined) kind = "delete";
    else if (past.lease !== null && past.lease !== current?.lease) {
      if (!(await hasLease(past.lease))) kind = "leaseGone";
    }
    yield { kind, key: (past ?? current)!.key, past, current };
  }
}

/** No call reports --max-txn-ops, but a transaction that only compares is subject to it too. */
async function acceptedOps({ store, keys }: UndoTarget, wanted: number): Promise<number> {
  const expected = { key: keys.start || "\0", modRevision: 0 };
  for (let ops = wanted; ops > 1; ops = ops > TXN_OPS_DEFAULT ? TXN_OPS_DEFAULT : ops >> 1) {
    try {
      await store.txn(
        Array.from({ length: ops }, () => expected),
        [],
      );
      return ops;
    } catch (error) {
      if (!isTooLarge(error)) throw error;
    }
  }
  return 1;
}

/**
 * Passes each change to `preview`, in key order, and writes nothing.
 * @throws the errors of the store and of `past`, and the signal's reason.
 */
export function planUndo(
  options: UndoOptions,
  preview: (change: Change) => void,
): Promise<UndoPlan> {
  return planChanges(options, (revision) => changesAt(options, revision), preview);
}

/** As `planUndo`, for changes that the caller chooses and orders. `read` may be called twice. */
export async function planChanges(
  options: UndoTarget,
  read: (revision: number) => Iterable<Change> | AsyncIterable<Change>,
  preview: (change: Change) => void,
): Promise<UndoPlan> {
  const { store, keys, signal } = options;
  const revision = await store.revision(keys.start || "\0");
  const concurrent = options.onlyCreates
    ? unwatchedKeys()
    : new ConcurrentWrites(store, keys, revision, signal);
  const counts = { create: 0, update: 0, delete: 0, leaseGone: 0 };
  let kept: Change[] | null = [];
  let [keptBytes, txnBytes, leased] = [0, 0, 0];
  for await (const change of read(revision)) {
    preview(change);
    counts[change.kind]++;
    if (change.kind !== "leaseGone") {
      txnBytes += txnBytesOf(change);
      if (change.current?.lease && change.current.lease !== change.past?.lease) leased++;
    }
    keptBytes += txnBytesOf(change) + (change.current?.value.length ?? 0) + CHANGE_BYTES;
    if (keptBytes > KEPT_BYTES_MAX) kept = null;
    kept?.push(change);
  }
  const writes = counts.create + counts.update + counts.delete;
  const txnOps = await acceptedOps(options, Math.min(writes, TXN_OPS_MAX));
  const isAtomic = writes <= 1 || (writes <= txnOps && txnBytes <= TXN_BYTES_MAX);
  const changes = () => kept ?? read(revision);
  return { ...options, revision, counts, writes, leased, isAtomic, txnOps, concurrent, changes };
}

/** True if no history leads from `past` at `revision` to `later`. */
function contradicts(past: Kv | undefined, revision: number, later: Kv): boolean {
  if (later.createRevision > revision) return false;
  if (later.createRevision !== past?.createRevision) return true;
  if (later.modRevision > revision) return false;
  return later.modRevision !== past.modRevision || later.value !== past.value;
}

/**
 * True if the cluster's keys at the revision `at` cannot have followed from `past`, the state of a
 * backup at `revision`. A cluster that was emptied keeps its id, so only its keys show that. At a
 * later revision, only the surviving keys can be compared. @throws the errors of the store.
 */
export async function hasOtherHistory(
  undo: Pick<UndoOptions, "store" | "keys" | "past">,
  revision: number,
  at: number,
): Promise<boolean> {
  if (at < revision) return true;
  for await (const [past, later] of join(undo.past(), undo.store.scan(undo.keys, at), byKey)) {
    if (later === undefined ? at === revision : contradicts(past, revision, later)) return true;
  }
  return false;
}
