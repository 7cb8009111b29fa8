import { readingAhead, retrying } from "../../platform/disk-reads.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Entry, HardState } from "../../raft/types.ts";
import {
  PayloadError,
  decodeEntry,
  decodeSnapshot,
  decodeState,
  plainEntryIndex,
  plainEntryTerm,
} from "./codec.ts";
import { RecordType } from "./format.ts";
import type { RecordReader } from "./record-reader.ts";
import type { WalContent, WalError, WalSnapshot, WalStart } from "./types.ts";

/**
 * Entry data is copied into slabs of this size, because allocating a buffer per entry would cost
 * more than reading it. A slab lives as long as any of its entries.
 */
const SLAB_BYTES = 256 * 1024;
/** Bytes of records to read between yields: about half a millisecond. */
export const PAUSE_BYTES = 256 * 1024;

/** Lets the caller choose the starting snapshot after the WAL's snapshot records are read. */
export interface StartChoice {
  /**
   * Entries up to this one are in the database already: they are checked, but only the last
   * `tailEntries` of them are kept.
   */
  readonly appliedIndex: number;
  /** Applied entries to keep for lagging followers, subject to `tailBytesMax`. Default 0. */
  readonly tailEntries?: number;
  /** The most payload that those entries may have. Default: no limit. */
  readonly tailBytesMax?: number;
  /**
   * The usual number of entries between snapshots. If given, segments older than both the newest
   * snapshot and the kept entries may be skipped; see `OpenedWal.unread`.
   */
  readonly snapshotEntries?: number;
  /** Given the newest usable snapshot, if any, returns where to start. May throw. */
  choose(newest: WalSnapshot | undefined): WalStart;
  /** Throws to refuse what was read. No file has been changed at that point. */
  checking?(content: WalContent): Sliced<void>;
}

/** Everything that one pass over the log finds. */
export interface LogScan {
  readonly metadata: Uint8Array;
  /** The newest; null when none was written. */
  readonly hardState: HardState | null;
  /** The entries after the index that was asked for. */
  readonly entries: readonly Entry[];
  /** Index of the last entry; 0 when there is none. */
  readonly lastEntry: number;
  /** The highest index of any entry, also of one that was overwritten. */
  readonly highestEntry: number;
  /** Index of the last entry or snapshot record; names the next segment. */
  readonly lastIndex: number;
  /** All snapshot records, in file order. */
  readonly snapshots: readonly WalSnapshot[];
  /**
   * The snapshots received from a leader. They are recognized by the log lacking their entry at the
   * time they were recorded.
   */
  readonly received: ReadonlySet<WalSnapshot>;
  /**
   * Received snapshots that were never installed: an entry was later written at their index, or the
   * log that they would have replaced was continued.
   */
  readonly abandoned: ReadonlySet<WalSnapshot>;
  /** A gap in the entry indexes; null if there is none. */
  readonly gap: EntryGap | null;
  /** The writer has certainly synced the last segment up to this offset. */
  readonly syncedOffset: number;
}

/** Entries missing up to `upTo`. Harmless if the starting snapshot covers them. */
interface EntryGap {
  readonly upTo: number;
  readonly error: WalError;
}

/** A WAL's content after the starting snapshot, plus what the writer needs to resume. */
export interface Collected extends WalContent {
  /** Index of the last entry or snapshot record that was read; names the next segment. */
  readonly lastIndex: number;
  /** As in `LogScan`. */
  readonly syncedOffset: number;
  readonly highestEntry: number;
}

/**
 * Reads the WAL to its end with etcd's rules: an entry overwrites earlier entries at the same or a
 * higher index, and the last hard state wins. Of the entries up to `appliedIndex`, only the last
 * `tailEntries` are kept.
 * @throws WalError on corruption.
 */
export function* scanLog(
  reader: RecordReader,
  appliedIndex: number,
  tailEntries = 0,
  tailBytesMax = Infinity,
): Sliced<LogScan> {
  let metadata: Uint8Array | null = null;
  let hardState: HardState | null = null;
  let snapshotIndex = 0;
  const entries = new Entries(reader, appliedIndex, tailEntries, tailBytesMax);
  const snapshots: WalSnapshot[] = [];
  const synced = new SyncedPart(reader);
  let bytesUntilPause = PAUSE_BYTES;
  // A generator for each record would slow down the start.
  const next = (): boolean => reader.next();
  while (readingAhead(next) ?? (yield* retrying(next))) {
    switch (reader.type) {
      case RecordType.metadata:
        metadata = sameMetadata(reader, metadata);
        break;
      case RecordType.entry:
        entries.add();
        synced.entry(entries.last);
        snapshotIndex = 0;
        break;
      case RecordType.state:
        hardState = decode(reader, decodeState);
        synced.committed(hardState.commit);
        entries.settle(hardState.commit);
        break;
      case RecordType.crc:
        break;
      case RecordType.snapshot: {
        const snapshot = decode(reader, decodeSnapshot);
        snapshots.push(snapshot);
        snapshotIndex = Math.max(snapshotIndex, snapshot.index);
        entries.snapshot(snapshot);
        break;
      }
      default:
        throw reader.refuse("unexpected-type", `unexpected block type ${reader.type}`);
    }
    bytesUntilPause -= reader.dataEnd - reader.dataStart;
    if (bytesUntilPause > 0) continue;
    bytesUntilPause = PAUSE_BYTES;
    yield;
  }
  if (metadata === null) throw reader.refuse("corrupt", "no metadata record");
  entries.settle();
  const { kept, last: lastEntry, highest: highestEntry, gap, received, abandoned } = entries;
  const lastIndex = Math.max(lastEntry, snapshotIndex);
  const syncedOffset = synced.offset;
  const content = { metadata, hardState, entries: kept, snapshots, received, abandoned };
  return { ...content, lastEntry, highestEntry, lastIndex, gap, syncedOffset };
}

/**
 * Tracks how much of the last segment is known to be synced. `Group` records a commit index only
 * after the entries up to it are synced. Earlier segments were synced when they were cut.
 */
class SyncedPart {
  readonly #reader: RecordReader;
  #segment = 0;
  #offset = 0;
  /**
   * Index and end offset of each entry in this segment. The first `#committedCount` are committed.
   */
  #indexes: number[] = [];
  #ends: number[] = [];
  #committedCount = 0;

  constructor(reader: RecordReader) {
    this.#reader = reader;
  }

  get offset(): number {
    this.#followSegment();
    return this.#offset;
  }

  /** To be called when the reader is at entry `index`. */
  entry(index: number): void {
    this.#followSegment();
    this.#indexes.push(index);
    this.#ends.push(this.#reader.endOffset);
  }

  committed(commit: number): void {
    this.#followSegment();
    while (
      this.#committedCount < this.#indexes.length &&
      this.#indexes[this.#committedCount]! <= commit
    ) {
      this.#offset = this.#ends[this.#committedCount]!;
      this.#committedCount += 1;
    }
    if (this.#committedCount < this.#indexes.length) return;
    this.#indexes = [];
    this.#ends = [];
    this.#committedCount = 0;
  }

  #followSegment(): void {
    const { segment } = this.#reader;
    if (segment === this.#segment) return;
    this.#segment = segment;
    this.#offset = 0;
    this.#indexes = [];
    this.#ends = [];
    this.#committedCount = 0;
  }
}

/** The snapshots usable as a starting point: those at or below the commit index. */
export function validOf({ snapshots, hardState }: LogScan): WalSnapshot[] {
  const commit = hardState?.commit ?? 0;
  return snapshots.filter((snapshot) => snapshot.index <= commit);
}

/**
 * The newest snapshot usable as a starting point. `appliedIndex` is the database's consistent
 * index. Skips a received snapshot that never reached the database if the log now has entries for
 * its range, the same ones or others after a forced new cluster. Those entries are applied instead.
 */
export function newestOf(scan: LogScan, appliedIndex: number): WalSnapshot | undefined {
  const { entries, received, abandoned } = scan;
  const first = entries[0]?.index ?? 0;
  const isSuperseded = (snapshot: WalSnapshot): boolean => {
    const { index, term } = snapshot;
    if (index <= appliedIndex || !received.has(snapshot)) return false;
    return abandoned.has(snapshot) || entries[index - first]?.term === term;
  };
  return validOf(scan).findLast((snapshot) => !isSuperseded(snapshot));
}

/** The content that was read, from `start` on. @throws WalError when it contradicts `start`. */
export function contentFrom(reader: RecordReader, scan: LogScan, start: WalStart): Collected {
  const { metadata, hardState, entries, lastIndex, gap, syncedOffset, highestEntry } = scan;
  const same = scan.snapshots.filter(({ index }) => index === start.index);
  for (const snapshot of same) {
    const { term } = snapshot;
    if (term === start.term || scan.abandoned.has(snapshot)) continue;
    throw reader.refuse(
      "snapshot-mismatch",
      `wal: snapshot mismatch: term ${term} at index ${start.index}, not ${start.term}`,
    );
  }
  if (gap !== null && gap.upTo > start.index) throw gap.error;
  const lastEntryIndex = Math.max(scan.lastEntry, start.index);
  const snapshotFound = same.length > 0;
  const read = { metadata, hardState, entries, lastIndex, syncedOffset, highestEntry };
  return { ...read, start, snapshotFound, lastEntryIndex };
}

/** Decodes the last record that was read. @throws WalError when it is malformed. */
export function decode<T>(reader: RecordReader, decoder: (bytes: Uint8Array) => T): T {
  try {
    return decoder(reader.data);
  } catch (error) {
    if (!(error instanceof PayloadError)) throw error;
    throw reader.refuse("corrupt", `record of type ${reader.type}: ${error.message}`);
  }
}

function sameMetadata(reader: RecordReader, known: Uint8Array | null): Uint8Array {
  if (known === null) return reader.data.slice();
  const same = known.length === reader.data.length && known.every((b, i) => b === reader.data[i]);
  if (!same) {
    throw reader.refuse(
      "metadata-conflict",
      "wal: conflicting metadata found",
      "Segments of two members are mixed in one directory: separate them.",
    );
  }
  return known;
}

/** Memory for the data of many entries. */
export class Slabs {
  #slab = new Uint8Array(0);
  #used = 0;

  /** A copy of `bytes`. */
  keep(bytes: Uint8Array): Uint8Array {
    if (bytes.length > SLAB_BYTES / 4) return bytes.slice();
    if (this.#used + bytes.length > this.#slab.length) {
      this.#slab = new Uint8Array(SLAB_BYTES);
      this.#used = 0;
    }
    const copy = this.#slab.subarray(this.#used, this.#used + bytes.length);
    copy.set(bytes);
    this.#used += bytes.length;
    return copy;
  }
}

/** Collects the entries of a log while it is read. */
class Entries {
  readonly kept: Entry[] = [];
  last = 0;
  highest = 0;
  gap: EntryGap | null = null;
  readonly received = new Set<WalSnapshot>();
  readonly abandoned = new Set<WalSnapshot>();
  /** A received snapshot that conflicts with a longer log. Later records decide which wins. */
  #undecided: WalSnapshot | null = null;
  readonly #reader: RecordReader;
  readonly #appliedIndex: number;
  /** Index of the entry before the first one in `kept`. */
  #before: number;
  /** Terms of all entries, including those that are not kept. */
  readonly #terms = new Terms();
  /** Payload bytes of the applied entries in `kept`, roughly. */
  #tailBytes = 0;
  readonly #tailBytesMax: number;
  readonly #slabs = new Slabs();

  constructor(
    reader: RecordReader,
    appliedIndex: number,
    tailEntries: number,
    tailBytesMax: number,
  ) {
    this.#tailBytesMax = tailBytesMax;
    this.#reader = reader;
    this.#appliedIndex = appliedIndex;
    this.#before = Math.max(appliedIndex - tailEntries, 0);
  }

  /** Adds the entry at the reader's position. */
  add(): void {
    const reader = this.#reader;
    if (this.#undecided !== null) {
      // After an installed snapshot, the log continues with the very next index.
      if (decode(reader, decodeEntry).index > this.#undecided.index + 1) this.#abandon();
      else this.settle();
    }
    const index = plainEntryIndex(reader.window, reader.dataStart, reader.dataEnd);
    if (index === 0 || index >= this.#before) this.#keep(decode(reader, decodeEntry));
    else this.#replaced(index, plainEntryTerm(reader.window, reader.dataStart));
    if (this.received.size === 0) return;
    for (const state of this.received) if (state.index === this.last) this.abandoned.add(state);
  }

  /**
   * True if the log ends before a snapshot's entry, or has an entry of another term at its index.
   */
  #lacks({ index, term }: WalSnapshot): boolean {
    const own = this.#terms.at(index);
    return index > this.last || (own !== undefined && own !== term);
  }

  /**
   * Handles a snapshot record. A received snapshot replaces the preceding log. A local snapshot
   * changes nothing.
   */
  snapshot(snapshot: WalSnapshot): void {
    if (!this.#lacks(snapshot)) return;
    this.#abandon();
    this.received.add(snapshot);
    if (snapshot.index < this.last) this.#undecided = snapshot;
    else this.#replaceBy(snapshot);
  }

  /** Treats the undecided snapshot as installed, unless its index is above `commit`. */
  settle(commit = Number.POSITIVE_INFINITY): void {
    if (this.#undecided === null || this.#undecided.index > commit) return;
    this.#replaceBy(this.#undecided);
    this.#undecided = null;
  }

  #abandon(): void {
    if (this.#undecided !== null) this.abandoned.add(this.#undecided);
    this.#undecided = null;
  }

  #replaceBy({ index, term }: WalSnapshot): void {
    if (index > this.#appliedIndex) return;
    this.kept.length = 0;
    this.last = index;
    this.#terms.restart(index, term);
    this.#before = Math.max(this.#before, index);
  }

  #keep(entry: Entry): void {
    const { type, term, index, data } = entry;
    if (index <= this.#before) {
      this.#replaced(index, term);
      return;
    }
    this.#passed(index, term);
    // The log may begin later than the wanted tail.
    if (this.kept.length === 0 && index <= this.#appliedIndex + 1 && index > this.#before + 1) {
      this.#before = index - 1;
    }
    const position = index - this.#before - 1;
    // Entries after a gap are unusable.
    if (position > this.kept.length) return;
    this.kept.length = position;
    this.kept.push({ type, term, index, data: this.#slabs.keep(data) });
    if (index > this.#appliedIndex) return;
    this.#tailBytes += data.length;
    if (this.#tailBytes <= this.#tailBytesMax) return;
    // Over the limit: keep only the newest entry. Followers further behind get a Raft snapshot.
    const passed = this.kept.splice(0, this.kept.length - 1);
    this.#before += passed.length;
    this.#tailBytes = data.length;
  }

  /** Entry `index` is not kept itself, but replaces all entries from there on. */
  #replaced(index: number, term: number): void {
    this.#passed(index, term);
    // Setting `length` is a runtime call, and this runs for millions of entries.
    if (this.kept.length > 0) this.kept.length = 0;
  }

  #passed(index: number, term: number): void {
    if (index > this.last + 1 && (this.gap === null || this.gap.upTo < index)) {
      const message = `wal: slice bounds out of range: entry ${index} follows ${this.last}`;
      this.gap = { upTo: index - 1, error: this.#reader.refuse("entry-gap", message) };
    }
    this.last = index;
    if (index > this.highest) this.highest = index;
    this.#terms.note(index, term);
  }
}

/** Maps entry indexes to terms during a scan, by storing the first index of each term. */
class Terms {
  readonly #runs: { readonly index: number; readonly term: number }[] = [];
  #lastIndex = 0;
  #lastTerm = -1;

  /** Records an entry, overwriting all from `index` on. A gap discards all earlier terms. */
  note(index: number, term: number): void {
    const isNext = index === this.#lastIndex + 1;
    if (!isNext || term !== this.#lastTerm) {
      const runs = this.#runs;
      if (index > this.#lastIndex + 1) runs.length = 0;
      while (runs.length > 0 && runs.at(-1)!.index >= index) runs.pop();
      runs.push({ index, term });
    }
    this.#lastIndex = index;
    this.#lastTerm = term;
  }

  /** Restarts the log after a snapshot at this entry. */
  restart(index: number, term: number): void {
    this.#runs.length = 0;
    this.#lastTerm = -1;
    this.note(index, term);
  }

  /** The term of entry `index`; undefined when the log does not have it. */
  at(index: number): number | undefined {
    if (index > this.#lastIndex) return undefined;
    return this.#runs.findLast((run) => run.index <= index)?.term;
  }
}
