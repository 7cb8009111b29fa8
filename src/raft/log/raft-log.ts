import { assert, panic } from "../../base/assert.ts";
import type { RaftLogger } from "../logger.ts";
import { type Entry, EntryType, NO_ENTRIES, type Snapshot } from "../types.ts";
import { ApplyWindow } from "./apply-window.ts";
import { totalEncodedBytes } from "./sizes.ts";
import { type Storage, TERM_UNKNOWN } from "./storage.ts";
import { Unstable } from "./unstable.ts";

export interface RaftLogOptions {
  readonly storage: Storage;
  readonly logger: RaftLogger;
  /** Encoded bytes that may be handed out for applying; see `ApplyWindow`. */
  readonly applyingBytesMax: number;
}

/**
 * The log as Raft sees it: the entries in storage, followed by those that are not stored yet.
 *
 * Invariant: applied <= applying <= committed <= lastIndex().
 */
export class RaftLog {
  committed: number;
  readonly unstable: Unstable;
  readonly window: ApplyWindow;
  readonly #storage: Storage;
  readonly #logger: RaftLogger;

  constructor({ storage, logger, applyingBytesMax }: RaftLogOptions) {
    this.#storage = storage;
    this.#logger = logger;
    this.committed = storage.firstIndex() - 1;
    this.unstable = new Unstable(storage.lastIndex() + 1, logger);
    this.window = new ApplyWindow(this.committed, applyingBytesMax);
  }

  get applied(): number {
    return this.window.applied;
  }

  /** The entries up to this index are known to be in this member's storage. */
  get stableIndex(): number {
    return this.unstable.offset - 1;
  }

  firstIndex(): number {
    const { snapshot } = this.unstable;
    return snapshot === null ? this.#storage.firstIndex() : snapshot.metadata.index + 1;
  }

  lastIndex(): number {
    const index = this.unstable.lastIndex();
    return index === 0 ? this.#storage.lastIndex() : index;
  }

  lastTerm(): number {
    const term = this.term(this.lastIndex());
    assert(term !== TERM_UNKNOWN, "raft log: the last term is known");
    return term;
  }

  /** The term of the entry at `index`; TERM_UNKNOWN outside [firstIndex - 1, lastIndex]. */
  term(index: number): number {
    const term = this.unstable.term(index);
    if (term !== TERM_UNKNOWN) return term;
    if (index + 1 < this.firstIndex() || index > this.lastIndex()) return TERM_UNKNOWN;
    return this.#storage.term(index);
  }

  /** Like `term`, but returns 0 if the term is unknown. */
  termOrZero(index: number): number {
    return Math.max(this.term(index), 0);
  }

  matchesTerm(index: number, term: number): boolean {
    return this.term(index) === term;
  }

  /** True when a log that ends with (`index`, `term`) is at least as up to date as this one. */
  isUpToDate(index: number, term: number): boolean {
    const lastTerm = this.lastTerm();
    return term > lastTerm || (term === lastTerm && index >= this.lastIndex());
  }

  /** Entries from `low` to the end, within `maxBytes`; null when they are compacted. */
  entriesFrom(low: number, maxBytes: number): readonly Entry[] | null {
    const last = this.lastIndex();
    return low > last ? NO_ENTRIES : this.slice(low, last + 1, maxBytes);
  }

  /**
   * Entries [low, high) within `maxBytes`, at least one; null when `low` is compacted.
   * @throws AssertionError when `high` is beyond the log.
   */
  slice(low: number, high: number, maxBytes: number): readonly Entry[] | null {
    if (low > high) panic(`raft log: invalid slice ${low} > ${high}`);
    if (low < this.firstIndex()) return null;
    assert(high <= this.lastIndex() + 1, "raft log: slice out of bounds");
    const { offset } = this.unstable;
    if (low >= offset) return this.unstable.slice(low, high, maxBytes);
    const cut = Math.min(high, offset);
    const stored = this.#storage.entries(low, cut, maxBytes);
    if (stored === null || high <= offset || stored.length < cut - low) return stored;
    const freeBytes = maxBytes - totalEncodedBytes(stored);
    if (freeBytes <= 0) return stored;
    const rest = this.unstable.slice(offset, high, freeBytes);
    // Only the first entry of the result may exceed the limit.
    if (rest.length === 1 && totalEncodedBytes(rest) > freeBytes) return stored;
    return [...stored, ...rest];
  }

  /**
   * Appends entries, replacing any uncommitted suffix that they overlap. Returns the last index.
   */
  append(entries: readonly Entry[], start = 0): number {
    if (start < entries.length) {
      const after = entries[start]!.index - 1;
      if (after < this.committed) {
        panic(`after(${after}) is out of range [committed(${this.committed})]`);
      }
      this.unstable.truncateAndAppend(entries, start);
    }
    return this.lastIndex();
  }

  /**
   * Appends the entries after (`previous`, `previousTerm`), starting with the first that differs
   * from this log. Returns false if the previous entry does not match.
   * @throws AssertionError if a committed entry would be replaced.
   */
  maybeAppend(previous: number, previousTerm: number, entries: readonly Entry[]): boolean {
    if (!this.matchesTerm(previous, previousTerm)) return false;
    const start = this.#firstDifferent(entries);
    if (start === entries.length) return true;
    const { index } = entries[start]!;
    if (index <= this.committed) {
      panic(`entry ${index} conflict with committed entry [committed(${this.committed})]`);
    }
    this.append(entries, start);
    return true;
  }

  #firstDifferent(entries: readonly Entry[]): number {
    for (let at = 0; at < entries.length; at += 1) {
      const { index, term } = entries[at]!;
      if (this.matchesTerm(index, term)) continue;
      if (index <= this.lastIndex()) {
        this.#logger.info(
          `found conflict at index ${index} ` +
            `[existing term: ${this.termOrZero(index)}, conflicting term: ${term}]`,
        );
      }
      return at;
    }
    return entries.length;
  }

  /**
   * The largest index <= `index` whose term is <= `term` or unknown (etcd: findConflictByTerm).
   * Terms never decrease, so a log that has `term` at `index` cannot match ours in between.
   */
  lastIndexWithTermUpTo(index: number, term: number): number {
    let at = index;
    while (at > 0) {
      const own = this.term(at);
      if (own === TERM_UNKNOWN || own <= term) return at;
      at -= 1;
    }
    return 0;
  }

  /**
   * Raises the committed index, never lowers it. @throws AssertionError when the log ends before
   * `index`.
   */
  commitTo(index: number): void {
    if (index <= this.committed) return;
    // Negated, so that NaN is refused too.
    if (!(index <= this.lastIndex())) {
      panic(
        `tocommit(${index}) is out of range [lastIndex(${this.lastIndex()})]. ` +
          "Was the raft log corrupted, truncated, or lost?",
      );
    }
    this.committed = index;
  }

  /**
   * Commits up to `index` if that is higher than before, and the entry there has `term` (paper,
   * 5.4.2).
   */
  maybeCommit(index: number, term: number): boolean {
    if (index <= this.committed || term === 0 || !this.matchesTerm(index, term)) return false;
    this.commitTo(index);
    return true;
  }

  /** Replaces the log by `snapshot`. */
  restore(snapshot: Snapshot): void {
    const { index, term } = snapshot.metadata;
    this.#logger.info(
      `log [${this.toString()}] starts to restore snapshot [index: ${index}, term: ${term}]`,
    );
    this.committed = index;
    this.unstable.restore(snapshot);
  }

  /**
   * The snapshot to send: one that was just received, else the newest in storage. Null when there
   * is none at the moment.
   */
  snapshot(): Snapshot | null {
    return this.unstable.snapshot ?? this.#storage.snapshot();
  }

  /** True when there are committed entries to hand out for applying. */
  hasNextCommitted(allowUnstable: boolean): boolean {
    if (this.window.isPaused || this.unstable.snapshot !== null) return false;
    return this.window.applying < this.#appliableTo(allowUnstable);
  }

  /**
   * The committed entries to apply next, as far as the window allows; none while a snapshot has to
   * be persisted. `allowUnstable`: also entries that are not yet known to be durable.
   */
  nextCommitted(allowUnstable: boolean): readonly Entry[] {
    if (!this.hasNextCommitted(allowUnstable)) return NO_ENTRIES;
    const high = this.#appliableTo(allowUnstable) + 1;
    const entries = this.slice(this.window.applying + 1, high, this.window.freeBytes);
    assert(entries !== null, "raft log: unapplied entries were compacted");
    assert(entries.length > 0, "raft log: storage must give unapplied entries at once");
    return entries;
  }

  /** Call when `entries` from `nextCommitted` were handed out. */
  acceptApplying(entries: readonly Entry[], allowUnstable: boolean): void {
    const last = entries[entries.length - 1]!.index;
    const isCut = last < this.#appliableTo(allowUnstable);
    this.window.accept(last, totalEncodedBytes(entries), isCut);
  }

  /**
   * Call when entries up to `index` are applied. `bytes`: their encoded size, for those
   * that were handed out.
   */
  appliedTo(index: number, bytes: number): void {
    if (!(index >= this.applied && index <= this.committed)) {
      panic(
        `applied(${index}) is out of range [prevApplied(${this.applied}), ` +
          `committed(${this.committed})]`,
      );
    }
    this.window.appliedTo(index, bytes);
  }

  /** True when a committed configuration change is not applied yet. */
  hasUnappliedConfChange(): boolean {
    let low = this.applied + 1;
    while (low <= this.committed) {
      const entries = this.slice(low, this.committed + 1, this.window.bytesMax);
      assert(entries !== null && entries.length > 0, "raft log: unapplied entries were compacted");
      for (const { type } of entries) if (type !== EntryType.normal) return true;
      low += entries.length;
    }
    return false;
  }

  #appliableTo(allowUnstable: boolean): number {
    if (allowUnstable) return this.committed;
    return Math.min(this.committed, this.unstable.offset - 1);
  }

  /** The state of the log formatted for logs. */
  toString(): string {
    const { unstable, window } = this;
    return (
      `committed=${this.committed}, applied=${window.applied}, applying=${window.applying}, ` +
      `unstable.offset=${unstable.offset}, ` +
      `unstable.offsetInProgress=${unstable.offsetInProgress}, ` +
      `len(unstable.Entries)=${unstable.length}`
    );
  }
}
