// The first half of an undo: which writes lead from the current keys to the past ones.

import { type ChangedKeys, ConcurrentWrites, unwatchedKeys } from "./concurrent-writes.ts";
import { parseKubernetesKey, REGISTRY_PREFIX } from "../kubernetes/keys.ts";
import { isStoredObject } from "../kubernetes/recognize.ts";
import type { ObjectPlanner } from "./objects/plan.ts";
import { byKey, join } from "../remote-store/scan.ts";
import type { KeyRange, Kv, Store, Write } from "../remote-store/store.ts";
import { isTooLarge, SizeLimit } from "../remote-store/write.ts";
import { type Change, newNotes, type UndoNotes, type UndoOptions } from "./undo-types.ts";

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

const WRITTEN_SINCE =
  "another client has written it since the undo. To discard that too, add --force";
const HELD_BY_LEASE =
  "a live lease holds it, so it may be a lock or a registration. To undo it anyway, add --force";
const CREATED_AGAIN = "it was created again after the deletion, and keeps its new value";
const TOO_LARGE = "its value is too large; see --max-request-bytes";

/** The garbage collector acts within some tens of milliseconds, unless it is far behind. */
const CONTROLLERS_DELAY_MS = 2000;

function awaitControllers(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, CONTROLLERS_DELAY_MS));
}

/** What the user is asked to confirm. */
export interface UndoPlan extends Pick<UndoOptions, "store" | "keys" | "goal" | "signal"> {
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
  readonly notes: UndoNotes;
  readonly concurrent: ChangedKeys;
  readonly awaitControllers: () => Promise<void>;
  /** False if `concurrent` learns only of changes to the keys that the undo writes. */
  readonly isWatched: boolean;
  /** The changes of the preview. A large plan reads them again, at the same revisions. */
  readonly changes: () => Iterable<Change> | AsyncIterable<Change>;
}

/** An upper bound of a write's size in a transaction, which compares, writes and reads its key. */
export function txnBytesOf({ key, past }: Write): number {
  return 3 * key.length + (past?.value.length ?? 0) + FRAMING_BYTES;
}

/** Compares the selected keys with the past ones, at one revision of the cluster. */
class Comparison {
  readonly notes: UndoNotes;
  /** The store to write to. If objects are written, it checks them again in each transaction. */
  store: Store;
  readonly #options: UndoOptions;
  readonly #revision: number;
  readonly #leases = new Map<string, boolean>();
  readonly #limit: SizeLimit;
  #objects: ObjectPlanner | undefined;
  /** Only the first pass plans the objects, and fills in the notes. */
  #isFirstPass = true;
  #objectChanges: readonly Change[] = [];

  constructor(options: UndoOptions, revision: number) {
    this.#options = options;
    this.#revision = revision;
    this.store = options.store;
    this.#limit = new SizeLimit(options.store);
    this.notes = structuredClone(options.notes) ?? newNotes();
  }

  /**
   * Yields the changes of plain keys in key order, and then those of Kubernetes objects. It
   * compares values and leases only, because the revisions of a backup may be of another history.
   */
  async *changes(): AsyncGenerator<Change> {
    const { store, keys, signal, goal, onlyCreates } = this.#options;
    const now = this.#options.current?.(this.#revision) ?? store.scan(keys, this.#revision);
    const keepsExisting = goal === "undelete" || onlyCreates === true;
    for await (const [past, current] of join(this.#options.past(), now, byKey)) {
      signal.throwIfAborted();
      const isEqual = past?.value === current?.value && past?.lease === current?.lease;
      // An undo of deletions also reports on the objects that exist, which may be terminating.
      if (keepsExisting ? past === undefined : isEqual) continue;
      const objects = await this.#plannerOf(past, current);
      if (objects !== null) {
        if (this.#isFirstPass) objects.add(past, current);
      } else if (this.#keepsLaterWrite(past, current)) {
        this.#leaveOut((past ?? current)!, WRITTEN_SINCE);
      } else if (keepsExisting && current !== undefined) {
        const isNew = !isEqual && current.createRevision !== past!.createRevision;
        if (isNew && !onlyCreates) this.#leaveOut(current, CREATED_AGAIN, true);
      } else if (past !== undefined && !(await this.#limit.allows(past.key, past.value))) {
        this.#leaveOut(past, TOO_LARGE, true);
      } else {
        const kind = await this.#kindOf(past, current);
        const change = { kind, key: (past ?? current)!.key, past, current };
        if (this.#keepsLease(change)) this.#leaveOut(current!, HELD_BY_LEASE);
        else yield change;
      }
    }
    if (this.#objects !== undefined && this.#isFirstPass) {
      const planned = await this.#objects.finish();
      this.#objectChanges = planned.changes;
      this.store = planned.store;
    }
    this.#isFirstPass = false;
    for (const change of this.#objectChanges) yield change;
  }

  /** True if a take-back would discard what another client has written to a plain key. */
  #keepsLaterWrite(past: Kv | undefined, current: Kv | undefined): boolean {
    const { laterWriteOf, isForced = false } = this.#options;
    if (laterWriteOf === undefined || isForced) return false;
    return laterWriteOf((past ?? current)!.key, current) !== null;
  }

  /** True if the change could break a lock. A take-back removes only what an undo has written. */
  #keepsLease(change: Change): boolean {
    const { goal, isForced = false } = this.#options;
    if (isForced || goal === "takeBack" || change.kind === "leaseGone") return false;
    return takesFromLease(change);
  }

  #leaveOut(kv: Kv, reason: string, isFinal = false): void {
    if (!this.#isFirstPass) return;
    // Without the values, the notes stay small also for a large range.
    this.notes.leftOut.push({ kv: { ...kv, value: "" }, reason, isFinal });
  }

  /** Null for a plain key. Only an undo that meets Kubernetes loads its rules and schemas. */
  async #plannerOf(past: Kv | undefined, current: Kv | undefined): Promise<ObjectPlanner | null> {
    const { key } = (past ?? current)!;
    const mayBeObject =
      parseKubernetesKey(key, this.#options.registryPrefix ?? REGISTRY_PREFIX) !== null ||
      [past, current].some((kv) => kv !== undefined && isStoredObject(kv.value));
    if (!mayBeObject) return null;
    if (this.#objects === undefined) {
      const { ObjectPlanner } = await import("./objects/plan.ts");
      this.#objects = new ObjectPlanner(this.#options, this.#revision, this.notes);
    }
    return (await this.#objects.isObject(past, current)) ? this.#objects : null;
  }

  async #kindOf(past: Kv | undefined, current: Kv | undefined): Promise<Change["kind"]> {
    if (past === undefined) return "delete";
    if (past.lease !== null && past.lease !== current?.lease) {
      if (!(await this.#hasLease(past.lease))) return "leaseGone";
    }
    return current === undefined ? "create" : "update";
  }

  async #hasLease(id: string): Promise<boolean> {
    const { store, isForeign = false } = this.#options;
    if (this.#leases.size > KNOWN_LEASES_MAX) this.#leases.clear();
    if (!this.#leases.has(id)) this.#leases.set(id, !isForeign && (await store.hasLease(id)));
    return this.#leases.get(id)!;
  }
}

/** The lease of a Kubernetes object is only its time to live, and no program holds it. */
function takesFromLease({ current, past }: Change): boolean {
  return Boolean(current?.lease && current.lease !== past?.lease && !isStoredObject(current.value));
}

/** No call reports --max-txn-ops, but a transaction that only compares is subject to it too. */
async function acceptedOps(store: Store, keys: KeyRange, wanted: number): Promise<number> {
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
 * Passes each change to `preview`, in the order of writing, and writes nothing.
 * @throws UndoError, the errors of the store and of `past`, and the signal's reason.
 */
export async function planUndo(
  options: UndoOptions,
  preview: (change: Change) => void,
): Promise<UndoPlan> {
  const { keys, goal, signal } = options;
  const revision = await options.store.revision(keys.start || "\0");
  const isWatched = goal === undefined && options.onlyCreates !== true;
  const concurrent = isWatched
    ? new ConcurrentWrites(options.store, keys, revision, signal)
    : unwatchedKeys();
  const comparison = new Comparison(options, revision);
  const counts = { create: 0, update: 0, delete: 0, leaseGone: 0 };
  let kept: Change[] | null = [];
  let keptBytes = 0;
  let txnBytes = 0;
  let leased = 0;
  for await (const change of comparison.changes()) {
    preview(change);
    counts[change.kind]++;
    if (change.kind !== "leaseGone") {
      txnBytes += txnBytesOf(change);
      if (takesFromLease(change)) leased++;
    }
    keptBytes += txnBytesOf(change) + (change.current?.value.length ?? 0) + CHANGE_BYTES;
    if (keptBytes > KEPT_BYTES_MAX) kept = null;
    kept?.push(change);
  }
  const writes = counts.create + counts.update + counts.delete;
  const { store, notes } = comparison;
  const txnOps = await acceptedOps(store, keys, Math.min(writes, TXN_OPS_MAX));
  const isAtomic = writes <= 1 || (writes <= txnOps && txnBytes <= TXN_BYTES_MAX);
  const changes = () => kept ?? comparison.changes();
  return {
    store,
    keys,
    goal,
    signal,
    revision,
    counts,
    writes,
    leased,
    isAtomic,
    txnOps,
    notes,
    concurrent,
    awaitControllers: options.awaitControllers ?? awaitControllers,
    isWatched,
    changes,
  };
}

/** The number of selected keys that the plan does not put back, although they differ. */
export function leftOutOf({ counts, notes }: UndoPlan): number {
  return counts.leaseGone + notes.leftOut.length;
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
