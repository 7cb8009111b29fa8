/** Reads applied entries for others than Raft followers: from memory, or else from the WAL. */
import type { DiskWait } from "../../platform/disk-reads.ts";
import type { Sliced } from "../../base/sliced.ts";
import { type Entry, NO_ENTRIES } from "../../raft/types.ts";
import type { TermTable } from "../../storage/wal/term-table.ts";
import type { EntryReader, Wal } from "../../storage/wal/types.ts";
import type { Group } from "./group.ts";

/** Bytes of the log that are read in one step: half a millisecond if entries are small. */
const STEP_BYTES = 64 * 1024;

export interface CommittedLogOptions {
  /** A function, because the group is created later. */
  readonly group: () => Pick<Group, "recent" | "appliedIndex" | "afterCore">;
  readonly wal: Pick<Wal, "readerAt" | "isUnreadable">;
  /** Applied entries that stay in memory while a cursor is open, as far as the budget allows. */
  readonly keptEntries: number;
  readonly applying: { readonly isMidEntry: boolean };
}

/** The log no longer has the entries that a cursor needs, or they cannot be read. */
export class LogGoneError extends Error {
  override readonly name = "LogGoneError";
}

/** An applied entry. Its data is unknown if the member received a Raft snapshot at this index. */
export interface KnownEntry {
  readonly index: number;
  readonly term: number;
  readonly data: Uint8Array | null;
}

/**
 * The applied part of a group's log.
 *
 * Invariant: a cursor retains no WAL segment and no entry, so a slow reader cannot hold up the
 * member or fill its disk. It fails instead.
 */
export class CommittedLog {
  readonly #options: CommittedLogOptions;
  #cursors = 0;
  #waiter: (() => void) | null = null;

  constructor(options: CommittedLogOptions) {
    this.#options = options;
  }

  get appliedIndex(): number {
    return this.#options.group().appliedIndex;
  }

  /** True if the state may already show a part of the entry after `appliedIndex`. */
  get isMidEntry(): boolean {
    return this.#options.applying.isMidEntry;
  }

  /** The last applied entry. */
  last(): KnownEntry {
    const { recent, appliedIndex: index } = this.#options.group();
    return { index, term: recent.knownTerm(index), data: recent.entry(index)?.data ?? null };
  }

  /** Calls back once, after the next entry is applied. Replaces an earlier callback. */
  onceApplied(callback: () => void): void {
    const isWaiting = this.#waiter !== null;
    this.#waiter = callback;
    if (isWaiting) return;
    this.#options.group().afterCore(this.appliedIndex + 1, () => {
      const waiter = this.#waiter!;
      this.#waiter = null;
      waiter();
    });
  }

  /** Opens a cursor, which the caller closes. */
  open(): LogCursor {
    this.#count(1);
    return new LogCursor(this.#options, () => this.#count(-1));
  }

  #count(change: number): void {
    const { group, keptEntries } = this.#options;
    this.#cursors += change;
    group().recent.entriesForReaders = this.#cursors > 0 ? keptEntries : 0;
  }
}

/** Reads applied entries in order, each once. */
export class LogCursor {
  readonly #options: CommittedLogOptions;
  readonly #onClose: () => void;
  #next = 0;
  #reader: EntryReader | null = null;
  /** The terms of entries from before this replica's start, which only the WAL has. */
  #oldTerms: TermTable | null = null;

  constructor(options: CommittedLogOptions, onClose: () => void) {
    this.#options = options;
    this.#onClose = onClose;
  }

  /** Set while `seek` and `read` make no progress, because the WAL is not cached. */
  get wait(): DiskWait | null {
    return this.#reader?.wait?.isOver === false ? this.#reader.wait : null;
  }

  /** True when all applied entries have been read. */
  get isAtEnd(): boolean {
    return this.#next > this.#options.group().appliedIndex;
  }

  /**
   * Moves behind the applied entry `index`, and returns that entry. Call it once, before `read`.
   * @throws LogGoneError
   */
  *seek(index: number): Sliced<KnownEntry> {
    const { recent } = this.#options.group();
    let entry = recent.entry(index);
    if (entry === null && index <= recent.oldestKnown.index) {
      const terms = yield* this.#scanTerms(index);
      if (terms.termOf(index) === 0) throw new LogGoneError("a Raft snapshot has replaced it");
      this.#oldTerms = terms;
      this.#next = index + 1;
      if (index < terms.firstEntry) return { index, term: terms.termOf(index), data: null };
    }
    this.#next = index;
    while (entry === null) {
      entry = this.#fromWal(index)[0] ?? null;
      yield;
    }
    this.#next = index + 1;
    return entry;
  }

  /**
   * The next entries. May be empty before the end, while their place in the WAL is searched.
   * @throws LogGoneError
   */
  read(): readonly Entry[] {
    if (this.isAtEnd) return NO_ENTRIES;
    const { recent, appliedIndex } = this.#options.group();
    const entries =
      this.#next <= recent.forgottenIndex
        ? this.#fromWal(recent.forgottenIndex)
        : recent.inMemory(this.#next, appliedIndex + 1, STEP_BYTES);
    this.#next += entries.length;
    // The reader cannot skip the entries that come from memory.
    if (this.#next > recent.forgottenIndex + 1) this.#closeReader();
    return entries;
  }

  close(): void {
    this.#closeReader();
    this.#onClose();
  }

  *#scanTerms(index: number): Sliced<TermTable> {
    const { oldestKnown } = this.#options.group().recent;
    for (;;) {
      const terms = this.#reading(index, (reader) => reader.scanTerms(oldestKnown, STEP_BYTES));
      if (terms !== null) {
        this.#closeReader();
        return terms;
      }
      yield;
    }
  }

  #fromWal(last: number): readonly Entry[] {
    const { recent } = this.#options.group();
    const termOf = (index: number): number =>
      index < recent.oldestKnown.index ? this.#oldTerms!.termOf(index) : recent.knownTerm(index);
    return this.#reading(this.#next, (reader) => reader.read(last, termOf, STEP_BYTES));
  }

  #reading<T>(index: number, use: (reader: EntryReader) => T): T {
    const { wal } = this.#options;
    try {
      this.#reader ??= wal.readerAt(index);
      return use(this.#reader);
    } catch (error) {
      throw wal.isUnreadable(error) ? new LogGoneError(error.message) : error;
    }
  }

  #closeReader(): void {
    this.#reader?.close();
    this.#reader = null;
  }
}
