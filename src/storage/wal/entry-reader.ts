import { DiskWait } from "../../platform/disk-reads.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import type { Entry } from "../../raft/types.ts";
import { DAMAGED_FILE_REMEDY } from "../damage-remedy.ts";
import { decodeEntry, decodeSnapshot, plainEntryIndex } from "./codec.ts";
import { decode, Slabs } from "./content.ts";
import { RecordType, type SegmentName } from "./format.ts";
import { RecordReader } from "./record-reader.ts";
import { type EntryId, TermTable } from "./term-table.ts";
import { type EntryReader, WalError } from "./types.ts";

/** Where an `EntryReader` finds the log. */
export interface SegmentDirectory {
  readonly disk: Disk;
  readonly dir: string;
  /** The segments, oldest first; the writer of the log adds to them and removes some. */
  readonly segments: readonly SegmentName[];
}

/**
 * Reads durable entries in order, in batches, from a WAL that is still being written. Overwritten
 * entries remain in the files, so entries with the wrong term are skipped.
 */
export class WalEntryReader implements EntryReader {
  wait: DiskWait | null = null;
  readonly #place: SegmentDirectory;
  readonly #slabs = new Slabs();
  readonly #terms = new TermTable();
  /** Index of the next entry to return. */
  #next: number;
  #segment: SegmentName;
  #file: FileId;
  #reader: RecordReader;
  /** True once the segment is complete and durable. */
  #isWhole = false;

  /**
   * Starts at entry `index`.
   * @throws WalError if that entry was purged; DiskError.
   */
  constructor(place: SegmentDirectory, index: number) {
    const segment = place.segments.findLast((each) => each.index <= index);
    if (segment === undefined) throw gone(place, `of entry ${index}`);
    this.#place = place;
    this.#next = index;
    this.#segment = segment;
    this.#file = place.disk.openSync(`${place.dir}/${segment.name}`, {});
    this.#reader = this.#newReader();
  }

  read(last: number, termOf: (index: number) => number, bytesMax: number): readonly Entry[] {
    const entries: Entry[] = [];
    this.#attempt(() => this.#readInto(entries, last, termOf, bytesMax));
    return entries;
  }

  scanTerms(anchor: EntryId, bytesMax: number): TermTable | null {
    return this.#attempt(() => this.#scanTerms(anchor, bytesMax));
  }

  #attempt<T>(read: () => T): T | null {
    const result = this.#place.disk.reads.attempt(read, "log");
    this.wait = result instanceof DiskWait ? result : null;
    return result instanceof DiskWait ? null : result;
  }

  #readInto(
    entries: Entry[],
    last: number,
    termOf: (index: number) => number,
    bytesMax: number,
  ): void {
    if (!this.#isWhole) {
      this.#reader.refresh();
      // The next segment holds a durable entry, so this one is durable to its end.
      this.#isWhole = (this.#following()?.index ?? Number.POSITIVE_INFINITY) <= last;
    }
    for (let bytes = 0; bytes < bytesMax && this.#next <= last;) {
      if (!this.#step()) {
        this.#nextSegment();
        continue;
      }
      const reader = this.#reader;
      bytes += reader.dataEnd - reader.dataStart;
      if (reader.type !== RecordType.entry) continue;
      const found = plainEntryIndex(reader.window, reader.dataStart, reader.dataEnd);
      if (found !== 0 && found !== this.#next) continue;
      const { type, term, index, data } = decode(reader, decodeEntry);
      if (index !== this.#next || term !== termOf(index)) continue;
      entries.push({ type, term, index, data: this.#slabs.keep(data) });
      this.#next += 1;
    }
  }

  #scanTerms(anchor: EntryId, bytesMax: number): TermTable | null {
    const terms = this.#terms;
    // The segment may have grown since the previous call.
    this.#reader.refresh();
    for (let bytes = 0; bytes < bytesMax;) {
      if (!this.#step()) {
        this.#nextSegment();
        continue;
      }
      const reader = this.#reader;
      bytes += reader.dataEnd - reader.dataStart;
      if (reader.type === RecordType.snapshot) terms.addSnapshot(decode(reader, decodeSnapshot));
      else if (reader.type === RecordType.entry) {
        const { index, term } = decode(reader, decodeEntry);
        terms.addEntry(index, term);
      }
      // By Raft's log matching property, a log with a committed entry is committed up to it.
      if (terms.termOf(anchor.index) === anchor.term) return terms;
    }
    return null;
  }

  close(): void {
    this.#place.disk.closeSync(this.#file);
  }

  #newReader(): RecordReader {
    const { disk, dir } = this.#place;
    return new RecordReader(disk, [{ path: `${dir}/${this.#segment.name}`, file: this.#file }]);
  }

  #following(): SegmentName | undefined {
    const { sequence } = this.#segment;
    return this.#place.segments.find((each) => each.sequence === sequence + 1);
  }

  /** False at the end of the segment. */
  #step(): boolean {
    const reader = this.#reader;
    try {
      if (reader.next()) return true;
    } catch (error) {
      // The disk thread may have just cut the segment and truncated its preallocated zeros.
      if (!(error instanceof WalError) || !reader.refresh()) throw error;
      return reader.next();
    }
    if (reader.ending === "torn") throw reader.refuse("corrupt", "a durable record is torn");
    return false;
  }

  /** Opens the next segment, which must hold the remaining entries. */
  #nextSegment(): void {
    const { disk, dir } = this.#place;
    const next = this.#following();
    if (next === undefined) throw gone(this.#place, `behind ${this.#segment.name}`);
    const file = disk.openSync(`${dir}/${next.name}`, {});
    disk.closeSync(this.#file);
    this.#segment = next;
    this.#file = file;
    this.#isWhole = false;
    this.#reader = this.#newReader();
  }
}

function gone({ dir }: SegmentDirectory, which: string): WalError {
  return new WalError({
    code: "not-found",
    message: `wal: no segment ${which}`,
    file: dir,
    offset: -1,
    remedy: DAMAGED_FILE_REMEDY,
  });
}
