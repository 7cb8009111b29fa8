import { assert, panic } from "../../base/assert.ts";
import { endWithin } from "../../raft/log/sizes.ts";
import { type Storage, TERM_UNKNOWN } from "../../raft/log/storage.ts";
import {
  type ConfState,
  type Entry,
  EntryType,
  type HardState,
  NO_DATA,
  type Snapshot,
} from "../../raft/types.ts";

/**
 * Forgotten entries are removed from the list when there are at least this many, and they are half
 * of it.
 */
const TRIM_ENTRIES_LEAST = 1024;

/** The Raft state from which a group resumes at startup. */
export interface LogStart {
  readonly hardState: HardState;
  /** The configuration at `applied`. */
  readonly confState: ConfState;
  /** The last entry that the state has applied; zeros when there is none. */
  readonly applied: { readonly index: number; readonly term: number };
  /** The entries in the log, without gaps, from `applied.index + 1` or earlier on. */
  readonly entries: readonly Entry[];
}

/** Provides followers with old entries: those up to `RecentLog.olderIndex`. */
export interface OlderLog {
  /** A prefix of the entries [low, high), as `Storage.entries`; empty if they are not read yet. */
  entries(low: number, high: number, maxBytes: number): readonly Entry[];
  /** A snapshot to send instead of entries; null when there is none now. */
  snapshot(): Snapshot | null;
}

/**
 * The Raft core's view of the log. It holds all unapplied entries in memory, and some applied ones
 * for slow followers. For older entries that are still offered from the WAL, it holds only the
 * terms.
 */
export class RecentLog implements Storage {
  /** Applied entries up to this one come from the older log, even if they are in memory. */
  throttledIndex = 0;
  /** Applied entries that stay in memory for the cursors of `CommittedLog`. */
  entriesForReaders = 0;
  readonly #start: LogStart;
  /** The entries; those below `#from` are forgotten. */
  #entries: Entry[];
  #from = 0;
  /** Index and term of the entry before the first one. */
  readonly #previous: { index: number; term: number };
  /** That entry itself, if it was in memory. */
  #previousEntry: Entry | null = null;
  #payloadBytes = 0;
  readonly #older: OlderLog;
  /** The first entry that the Raft core may ask for. */
  #offeredFrom: number;
  /** The first index of each term of evicted entries: one item per election since the start. */
  readonly #terms: { readonly index: number; readonly term: number }[];

  constructor(start: LogStart, older: OlderLog) {
    this.#start = start;
    this.#entries = [...start.entries];
    this.#older = older;
    const { applied } = start;
    const first = this.#entries[0];
    // Raft also needs the term before the first entry. It is known only if that entry is `applied`.
    if (first === undefined || first.index === applied.index + 1) this.#previous = { ...applied };
    else {
      this.#previous = { index: first.index, term: first.term };
      this.#previousEntry = first;
      this.#from = 1;
    }
    this.#offeredFrom = this.#previous.index + 1;
    this.#terms = [{ ...this.#previous }];
    assert(this.lastIndex() >= applied.index, "recent log: ends before what is applied");
    for (const { data } of this.#entries.slice(this.#from)) this.#payloadBytes += data.length;
  }

  /** Bytes of data in the entries that are kept. */
  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** Index of the last entry that is not in memory any more. */
  get forgottenIndex(): number {
    return this.#previous.index;
  }

  /** Index of the last entry that the Raft core gets from the older log. */
  get olderIndex(): number {
    return Math.max(this.#previous.index, this.throttledIndex);
  }

  initialState(): { readonly hardState: HardState; readonly confState: ConfState } {
    return this.#start;
  }

  entries(low: number, high: number, maxBytes: number): readonly Entry[] | null {
    if (low < this.#offeredFrom) return null;
    const index = this.olderIndex;
    if (low <= index) return this.#older.entries(low, Math.min(high, index + 1), maxBytes);
    return this.inMemory(low, high, maxBytes);
  }

  /** Like `entries`, for entries after `forgottenIndex`, bypassing the throttle. */
  inMemory(low: number, high: number, maxBytes: number): readonly Entry[] {
    if (high > this.lastIndex() + 1) panic(`entries' hi(${high}) is out of bound`);
    const start = this.#positionOf(low);
    const end = endWithin(this.#entries, start, this.#positionOf(high), maxBytes);
    return this.#entries.slice(start, end);
  }

  term(index: number): number {
    if (index < this.#offeredFrom - 1 || index > this.lastIndex()) return TERM_UNKNOWN;
    return this.knownTerm(index);
  }

  /** The oldest entry whose term is known. */
  get oldestKnown(): { readonly index: number; readonly term: number } {
    return this.#terms[0]!;
  }

  /** The entry at `index`, if it is in memory. */
  entry(index: number): Entry | null {
    if (index > this.#previous.index) return this.#entries[this.#positionOf(index)] ?? null;
    return index === this.#previous.index ? this.#previousEntry : null;
  }

  /** The term of an entry from `oldestKnown` on, even if it is not offered to followers. */
  knownTerm(index: number): number {
    if (index === this.#previous.index) return this.#previous.term;
    if (index > this.#previous.index) return this.#entries[this.#positionOf(index)]!.term;
    return this.#terms.findLast((begin) => begin.index <= index)!.term;
  }

  firstIndex(): number {
    return this.#offeredFrom;
  }

  lastIndex(): number {
    return this.#previous.index + this.#entries.length - this.#from;
  }

  snapshot(): Snapshot | null {
    return this.#older.snapshot();
  }

  /** Appends `entries`; they replace all entries from their first index on. */
  append(entries: readonly Entry[]): void {
    if (entries.length === 0) return;
    const at = this.#positionOf(entries[0]!.index);
    assert(at >= this.#from && at <= this.#entries.length, "recent log: a gap");
    for (let i = at; i < this.#entries.length; i += 1) {
      this.#payloadBytes -= this.#entries[i]!.data.length;
    }
    if (at < this.#entries.length) this.#entries.length = at;
    for (const entry of entries) {
      this.#entries.push(entry);
      this.#payloadBytes += entry.data.length;
    }
  }

  /**
   * Forgets the oldest entries, none above `index`, until at most `entriesMax` up to it are left
   * and the payload of all is at most `payloadBytesMax`. They are offered until `offerFrom`.
   */
  forget(index: number, entriesMax: number, payloadBytesMax: number): void {
    const entries = this.#entries;
    const previous = this.#previous;
    while (previous.index < index) {
      const isWanted = index - previous.index <= entriesMax;
      if (isWanted && this.#payloadBytes <= payloadBytesMax) break;
      const entry = entries[this.#from]!;
      this.#payloadBytes -= entry.data.length;
      this.#previousEntry = entry;
      previous.index = entry.index;
      if (entry.term !== previous.term) {
        previous.term = entry.term;
        this.#terms.push({ ...previous });
      }
      // The list keeps the slot for a while, but not the entry's data.
      entries[this.#from] = FORGOTTEN;
      this.#from += 1;
    }
    if (this.#from < TRIM_ENTRIES_LEAST || this.#from < entries.length / 2) return;
    this.#entries = entries.slice(this.#from);
    this.#from = 0;
  }

  /** Followers that need an entry before `index` now get a Raft snapshot. The bound only rises. */
  offerFrom(index: number): void {
    const wanted = Math.min(index, this.#previous.index + 1);
    this.#offeredFrom = Math.max(this.#offeredFrom, wanted);
  }

  #positionOf(index: number): number {
    return index - this.#previous.index - 1 + this.#from;
  }
}

const FORGOTTEN: Entry = { type: EntryType.normal, term: 0, index: 0, data: NO_DATA };
