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
import { Terms } from "./terms.ts";
import type { WalContent, WalError, WalSnapshot, WalStart } from "./types.ts";

/**
 * Entry data is copied into slabs of this size: a buffer of its own for each entry would take
 * longer than reading it. A slab stays in memory as long as one of its entries does.
 */
const SLAB_BYTES = 256 * 1024;
/** Bytes of records between two pauses: about half a millisecond. */
const PAUSE_BYTES = 256 * 1024;

/** For opening a log whose start is chosen once its snapshot records are known. */
export interface StartChoice {
  /**
   * Entries up to this one are in the database already: they are checked, but only the last
   * `tailEntries` of them are kept.
   */
  readonly appliedIndex: number;
  /**
   * How many applied entries are kept, for members that are a little behind; fewer when they are
   * large. Default 0.
   */
  readonly tailEntries?: number;
  /** The most payload that those entries may have. Default: no limit. */
  readonly tailBytesMax?: number;
  /**
   * How many entries there usually are between two snapshots. If given, segments that end before
   * the newest snapshot and the tail may be passed over; see `OpenedWal.unread`.
   */
  readonly snapshotEntries?: number;
  /**
   * Returns where to start; gets the newest snapshot from which that is possible, if any. May
   * throw.
   */
  choose(newest: WalSnapshot | undefined): WalStart;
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
  /** Index of the last entry or snapshot record; names the next segment. */
  readonly lastIndex: number;
  /** All snapshot records, in file order. */
  readonly snapshots: readonly WalSnapshot[];
  /**
   * Those of `snapshots` whose entry the log did not have when they were recorded: states that a
   * leader sent.
   */
  readonly sent: ReadonlySet<WalSnapshot>;
  /**
   * Those of `sent` that were never taken over: an entry was given their index later, or the log
   * that they would have replaced went on.
   */
  readonly givenUp: ReadonlySet<WalSnapshot>;
  /** Entries that are missing before others; null when there are none. */
  readonly gap: EntryGap | null;
  /** The writer has certainly synced the last segment up to this offset. */
  readonly syncedOffset: number;
}

/** Missing entries, up to `upTo`. They are no loss when the snapshot to start from covers them. */
interface EntryGap {
  readonly upTo: number;
  readonly error: WalError;
}

/** The content of a log from a start on, and where writing can continue. */
export interface Collected extends WalContent {
  /** Index of the last entry or snapshot record that was read; names the next segment. */
  readonly lastIndex: number;
  /** As in `LogScan`. */
  readonly syncedOffset: number;
}

/**
 * Reads the log to its end by etcd's rules: a later entry replaces an earlier one of its index and
 * all after it, the last state wins. Entries up to `appliedIndex` are checked and not kept.
 * @throws WalError for damage.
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
  while (reader.next()) {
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
  const { kept, last: lastEntry, gap, sent, givenUp } = entries;
  const lastIndex = Math.max(lastEntry, snapshotIndex);
  const syncedOffset = synced.offset;
  const content = { metadata, hardState, entries: kept, snapshots, sent, givenUp };
  return { ...content, lastEntry, lastIndex, gap, syncedOffset };
}

/**
 * Finds out how much of the last segment has certainly been synced. Earlier segments were synced
 * when they ended, and entries before a hard state said that they are committed (`Group` sees to
 * that).
 */
class SyncedPart {
  readonly #reader: RecordReader;
  #segment = 0;
  #offset = 0;
  /**
   * Indexes of entries in this segment, and the offset where each ends; the first `#over` of both
   * are known to be committed.
   */
  #indexes: number[] = [];
  #ends: number[] = [];
  #over = 0;

  constructor(reader: RecordReader) {
    this.#reader = reader;
  }

  get offset(): number {
    this.#turn();
    return this.#offset;
  }

  /** To be called when the reader is at entry `index`. */
  entry(index: number): void {
    this.#turn();
    this.#indexes.push(index);
    this.#ends.push(this.#reader.endOffset);
  }

  committed(commit: number): void {
    this.#turn();
    while (this.#over < this.#indexes.length && this.#indexes[this.#over]! <= commit) {
      this.#offset = this.#ends[this.#over]!;
      this.#over += 1;
    }
    if (this.#over < this.#indexes.length) return;
    this.#indexes = [];
    this.#ends = [];
    this.#over = 0;
  }

  #turn(): void {
    const { segment } = this.#reader;
    if (segment === this.#segment) return;
    this.#segment = segment;
    this.#offset = 0;
    this.#indexes = [];
    this.#ends = [];
    this.#over = 0;
  }
}

/** The snapshots from which a start is possible: those up to the commit index. */
export function validOf({ snapshots, hardState }: LogScan): WalSnapshot[] {
  const commit = hardState?.commit ?? 0;
  return snapshots.filter((snapshot) => snapshot.index <= commit);
}

/**
 * The newest snapshot from which a start is possible; `appliedIndex` is the last entry that is in
 * the database. Leaves out a state that a leader sent, and that never got into the database, once
 * the log has come to have its entries, or others in their place (after a forced new cluster): they
 * are applied instead.
 */
export function newestOf(scan: LogScan, appliedIndex: number): WalSnapshot | undefined {
  const { entries, sent, givenUp } = scan;
  const first = entries[0]?.index ?? 0;
  const isForgone = (snapshot: WalSnapshot): boolean => {
    const { index, term } = snapshot;
    if (index <= appliedIndex || !sent.has(snapshot)) return false;
    return givenUp.has(snapshot) || entries[index - first]?.term === term;
  };
  return validOf(scan).findLast((snapshot) => !isForgone(snapshot));
}

/** The content that was read, from `start` on. @throws WalError when it contradicts `start`. */
export function contentFrom(reader: RecordReader, scan: LogScan, start: WalStart): Collected {
  const { metadata, hardState, entries, lastIndex, gap, syncedOffset } = scan;
  const same = scan.snapshots.filter(({ index }) => index === start.index);
  for (const snapshot of same) {
    const { term } = snapshot;
    if (term === start.term || scan.givenUp.has(snapshot)) continue;
    throw reader.refuse(
      "snapshot-mismatch",
      `wal: snapshot mismatch: term ${term} at index ${start.index}, not ${start.term}`,
    );
  }
  if (gap !== null && gap.upTo > start.index) throw gap.error;
  const lastEntryIndex = Math.max(scan.lastEntry, start.index);
  const snapshotFound = same.length > 0;
  const read = { metadata, hardState, entries, lastIndex, syncedOffset };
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
  gap: EntryGap | null = null;
  readonly sent = new Set<WalSnapshot>();
  readonly givenUp = new Set<WalSnapshot>();
  /** A sent state that the log reaches beyond: what follows tells which of the two counts. */
  #doubted: WalSnapshot | null = null;
  readonly #reader: RecordReader;
  readonly #appliedIndex: number;
  /** Index of the entry before the first one in `kept`. */
  #before: number;
  /** Also of the entries that are not kept. */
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

  /** Takes the entry that the reader is at. */
  add(): void {
    const reader = this.#reader;
    if (this.#doubted !== null) {
      // Behind a state that was taken over, the log goes on with the very next entry.
      if (decode(reader, decodeEntry).index > this.#doubted.index + 1) this.#giveUp();
      else this.settle();
    }
    const index = plainEntryIndex(reader.window, reader.dataStart, reader.dataEnd);
    if (index === 0 || index >= this.#before) this.#keep(decode(reader, decodeEntry));
    else this.#replaced(index, plainEntryTerm(reader.window, reader.dataStart));
    if (this.sent.size === 0) return;
    for (const state of this.sent) if (state.index === this.last) this.givenUp.add(state);
  }

  /** True when the log ends before the entry of a snapshot, or has one of another term there. */
  #lacks({ index, term }: WalSnapshot): boolean {
    const own = this.#terms.at(index);
    return index > this.last || (own !== undefined && own !== term);
  }

  /**
   * A state that a leader sent replaces the log before it; the log lacks its entry. A snapshot that
   * the member made itself changes nothing.
   */
  snapshot(snapshot: WalSnapshot): void {
    if (!this.#lacks(snapshot)) return;
    this.#giveUp();
    this.sent.add(snapshot);
    if (snapshot.index < this.last) this.#doubted = snapshot;
    else this.#replaceBy(snapshot);
  }

  /** Lets a state that is in doubt count, unless it is beyond `commit`. */
  settle(commit = Number.POSITIVE_INFINITY): void {
    if (this.#doubted === null || this.#doubted.index > commit) return;
    this.#replaceBy(this.#doubted);
    this.#doubted = null;
  }

  #giveUp(): void {
    if (this.#doubted !== null) this.givenUp.add(this.#doubted);
    this.#doubted = null;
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
    // Entries behind a gap are of no use.
    if (position > this.kept.length) return;
    this.kept.length = position;
    this.kept.push({ type, term, index, data: this.#slabs.keep(data) });
    if (index > this.#appliedIndex) return;
    this.#tailBytes += data.length;
    if (this.#tailBytes <= this.#tailBytesMax) return;
    // Too much: only the newest entry is kept. A member that is further behind needs the whole
    // state.
    const passed = this.kept.splice(0, this.kept.length - 1);
    this.#before += passed.length;
    this.#tailBytes = data.length;
  }

  /** Entry `index` is not kept itself, but replaces all entries from there on. */
  #replaced(index: number, term: number): void {
    this.#passed(index, term);
    // To set a length is a call into the runtime, and a million entries come by here.
    if (this.kept.length > 0) this.kept.length = 0;
  }

  #passed(index: number, term: number): void {
    if (index > this.last + 1 && (this.gap === null || this.gap.upTo < index)) {
      const message = `wal: slice bounds out of range: entry ${index} follows ${this.last}`;
      this.gap = { upTo: index - 1, error: this.#reader.refuse("entry-gap", message) };
    }
    this.last = index;
    this.#terms.note(index, term);
  }
}
