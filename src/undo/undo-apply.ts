// The second half of an undo: writes the changes of a plan.
//
// Invariant: a key is written only if its revision is that of the preview; see `writeIf`.

import { assert } from "../base/assert.ts";
import { isErrorNamed } from "../wire/grpc/error-names.ts";
import { firstOf } from "../remote-store/scan.ts";
import { type ByteString, isRefusal, oneKey } from "../remote-store/store.ts";
import { isTooLarge, writeIf } from "../remote-store/write.ts";
import { TXN_BYTES_MAX, txnBytesOf, type UndoPlan } from "./undo-plan.ts";
import { type Change, UndoError } from "./undo-types.ts";

/** Why a key does not have its past value after the undo. */
export type SkipReason = "changed" | "leaseGone" | "tooLarge" | "collected";

/** How an undo talks to its user. */
export interface UndoObserver {
  /** Called before the first write, which comes after `revision`. */
  onStart(revision: number): void;
  onProgress(written: number): void;
  onSkip(key: ByteString, reason: SkipReason): void;
  /** The server refused an atomic plan as too large. Resolves with true to write it in parts. */
  confirmSplit(): Promise<boolean>;
}

/** What an undo has done. */
export interface UndoResult {
  /** The number of keys whose write was acknowledged. */
  written: number;
  /** How many of those writes were deletions. */
  deleted: number;
  /** The number of keys in a last transaction whose outcome is unknown. */
  uncertain: number;
  /** The revision of each acknowledged transaction, in ascending order. */
  readonly revisions: number[];
  readonly skipped: Record<SkipReason, number>;
  /** Why the undo stopped before its end; null if it did not. */
  error: Error | null;
}

/** Applies a plan, once. It does not reject, because a failure can follow successful writes. */
export function applyUndo(plan: UndoPlan, observer: UndoObserver): Promise<UndoResult> {
  return new UndoWriter(plan, observer).run();
}

class UndoWriter {
  readonly #plan: UndoPlan;
  readonly #observer: UndoObserver;
  readonly #result: UndoResult = {
    written: 0,
    deleted: 0,
    uncertain: 0,
    revisions: [],
    skipped: { changed: 0, leaseGone: 0, tooLarge: 0, collected: 0 },
    error: null,
  };
  /** The keys of the written changes that are `isDependent`. */
  readonly #dependents: ByteString[] = [];
  #maySplit: boolean;

  constructor(plan: UndoPlan, observer: UndoObserver) {
    this.#plan = plan;
    this.#observer = observer;
    this.#maySplit = !plan.isAtomic;
  }

  async run(): Promise<UndoResult> {
    const { store, keys, concurrent, isWatched } = this.#plan;
    try {
      const revision = await store.revision(keys.start || "\0");
      if (revision < this.#plan.revision) {
        throw new Error("the cluster was restored or replaced after the preview");
      }
      if (revision > this.#plan.revision && isWatched) await store.syncWatch?.(revision);
      this.#observer.onStart(revision);
      for await (const batch of this.#batches()) await this.#write(batch);
      concurrent.check();
      await this.#findCollected();
    } catch (error) {
      this.#result.error = error as Error;
    }
    for (const key of concurrent.keys) this.#skip(key, "changed");
    return this.#result;
  }

  /**
   * Kubernetes' garbage collector remembers the UIDs of deleted owners. If it happens to see a
   * restored object before its owner, it deletes that object again. By the next undo, it has seen
   * the owner.
   */
  async #findCollected(): Promise<void> {
    const { store, signal, awaitControllers } = this.#plan;
    const [first] = this.#dependents;
    if (first === undefined) return;
    await awaitControllers();
    const revision = await store.revision(first);
    for (const key of this.#dependents) {
      signal.throwIfAborted();
      if ((await firstOf(store.scan(oneKey(key), revision))) === undefined) {
        this.#skip(key, "collected");
      }
    }
  }

  async *#batches(): AsyncGenerator<Change[]> {
    const batch: Change[] = [];
    let bytes = 0;
    for await (const change of this.#plan.changes()) {
      if (change.kind === "leaseGone") {
        this.#skip(change.key, "leaseGone");
        continue;
      }
      batch.push(change);
      bytes += txnBytesOf(change);
      while (batch.length > this.#plan.txnOps || (bytes > TXN_BYTES_MAX && batch.length > 1)) {
        // Changes that belong together move to the next transaction, unless they fill this one.
        const lastStart = batch.findLastIndex(({ joinsPrevious }) => !joinsPrevious);
        yield batch.splice(0, lastStart > 0 ? lastStart : batch.length - 1);
        bytes = batch.reduce((sum, each) => sum + txnBytesOf(each), 0);
      }
    }
    yield batch;
  }

  /** Each recursive call has fewer keys to write, so the recursion ends. */
  async #write(changes: readonly Change[]): Promise<void> {
    const { store, concurrent, signal } = this.#plan;
    signal.throwIfAborted();
    concurrent.check();
    const batch = changes.filter(({ key }) => !concurrent.keys.has(key));
    if (batch.length === 0) return;
    const expected = batch.map(({ key, current }) => ({
      key,
      modRevision: current?.modRevision ?? 0,
    }));
    const keys = batch.map(({ key }) => key);
    let outcome;
    try {
      outcome = await concurrent.except(keys, () => writeIf(store, expected, batch));
    } catch (error) {
      if (isTooLarge(error)) return this.#split(batch, error);
      if (isErrorNamed(error, "LeaseNotFound")) return this.#dropExpired(batch, error);
      const isRefused = error instanceof UndoError || isRefusal(store, error);
      if (!isRefused) this.#result.uncertain = batch.length;
      throw error;
    }
    if (outcome.succeeded) {
      this.#result.revisions.push(outcome.revision);
      this.#result.deleted += batch.filter(({ kind }) => kind === "delete").length;
      for (const { key, isDependent } of batch) if (isDependent) this.#dependents.push(key);
      return this.#observer.onProgress((this.#result.written += batch.length));
    }
    const changed = expected.filter(({ modRevision }, at) => modRevision !== outcome.found[at]);
    assert(changed.length > 0, "a comparison failed, so a key has changed");
    // Kubernetes deletes the dependents of an owner that an earlier transaction has deleted.
    const rest = batch.filter(
      ({ past }, at) => this.#plan.goal !== "takeBack" || past !== undefined || outcome.found[at],
    );
    for (const { key } of changed) if (rest.some((each) => each.key === key)) concurrent.add(key);
    return this.#write(rest);
  }

  async #split(batch: readonly Change[], refusal: unknown): Promise<void> {
    if (batch.length === 1) return this.#skip(batch[0]!.key, "tooLarge");
    this.#maySplit ||= await this.#observer.confirmSplit();
    if (!this.#maySplit) throw refusal;
    await this.#write(batch.slice(0, batch.length >> 1));
    await this.#write(batch.slice(batch.length >> 1));
  }

  async #dropExpired(batch: readonly Change[], refusal: unknown): Promise<void> {
    const rest: Change[] = [];
    for (const change of batch) {
      const lease = change.past?.lease ?? null;
      if (lease === null || (await this.#plan.store.hasLease(lease))) rest.push(change);
      else this.#skip(change.key, "leaseGone");
    }
    if (rest.length === batch.length) throw refusal;
    await this.#write(rest);
  }

  #skip(key: ByteString, reason: SkipReason): void {
    this.#result.skipped[reason]++;
    this.#observer.onSkip(key, reason);
  }
}
