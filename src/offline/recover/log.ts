// Reads a damaged WAL as runs of valid entries.

import type { DiskError, FileId } from "../../platform/disk.ts";
import type { Entry } from "../../raft/types.ts";
import { SECTOR_BYTES } from "../../storage/bolt/checksums/page-checksum.ts";
import type { OnProgress } from "../../storage/restore/snapshot-file.ts";
import { isBadSector } from "../../storage/salvage/damaged-pages.ts";
import {
  decodeEntry,
  decodeMetadataFields,
  decodeSnapshot,
  decodeState,
  PayloadError,
} from "../../storage/wal/codec.ts";
import { RecordType, WORD_BYTES } from "../../storage/wal/format.ts";
import { u32 } from "../../storage/wal/record-reader.ts";
import { type ValidRecord, validRecords } from "../../storage/wal/valid-records.ts";
import type { World } from "../world.ts";
import { Imitations } from "./imitations.ts";
import { Run } from "./run.ts";
import { BLOCK_BYTES } from "./values/long-values.ts";

/** A segment has 64 MB and one further batch of entries. The rest of a longer file is not read. */
const SEGMENT_BYTES_MAX = 512 * 2 ** 20;
/** Entries are read in pieces of this size, so that a walk in either direction needs few reads. */
const WINDOW_BYTES = 256 * 1024;
/** A restore writes its entries in this term. No leader ever has it. */
export const BOOTSTRAP_TERM = 1;

/** An open WAL segment. */
export interface Segment {
  readonly path: string;
  readonly file: FileId;
}

/** True if a record has its length, and none of its sectors ends as an unwritten one does. */
function isFullyWritten(bytes: Uint8Array, offset: number): boolean {
  const length = u32(bytes, offset);
  const end = offset + WORD_BYTES + length;
  for (let at = offset - (offset % SECTOR_BYTES); at < end; at += SECTOR_BYTES) {
    const lastWord = bytes.subarray(at + SECTOR_BYTES - WORD_BYTES, at + SECTOR_BYTES);
    if (lastWord.every((byte) => byte === 0)) return false;
  }
  return length > 0;
}

/** What is left of a member's WAL. */
export class DamagedLog {
  /** In the order of the files. */
  runs: Run[] = [];
  readonly damage: string[] = [];
  readonly imitations = new Imitations();
  memberId: bigint | null = null;
  /** The highest index that a record shows as committed. */
  commitIndex = 0;
  /** The index of the last Raft snapshot, which the database must have reached. */
  snapshotIndex = 0;
  /** True if it has the records that a restore writes. `Evidence.wasRestored` knows older ones. */
  beginsWithRestore = false;
  /** True if the last file ends inside its first bad record. A lost write does not do that. */
  isCutOff = false;
  /** True if a file has one bad record, without the zeros that a lost write leaves. */
  hasChangedRecord = false;
  /** True if the log begins at a snapshot from the leader, which replaced the database. */
  isReceived = false;
  /** True if `--from-entry` has left out entries. */
  readonly ignoresEntries: boolean;
  readonly #disk: World["disk"];
  readonly #segments: readonly Segment[];
  /** True if records may have been lost since the last entry. */
  #followsDamage = false;
  /** True after the state of a new cluster, whose members may snapshot the bootstrap entries. */
  #beginsWithBootstrap = false;
  #window: Uint8Array = new Uint8Array(0);
  #windowStart = 0;
  #crc = 0;
  readonly #badBlocks = new Set<number>();
  #isScanned = false;

  /** Leaves out the entries before `firstIndex`, as if they were purged. @throws DiskError */
  constructor(
    disk: World["disk"],
    segments: readonly Segment[],
    firstIndex: number,
    onProgress: OnProgress,
  ) {
    this.ignoresEntries = firstIndex > 0;
    this.#disk = disk;
    this.#segments = segments;
    for (const place of segments.keys()) {
      onProgress(place, segments.length);
      this.#readSegment(place);
    }
    this.runs = this.runs.map((run) => run.from(firstIndex)).filter(({ length }) => length > 0);
    this.#isScanned = true;
  }

  /** True if an applied entry is beyond the log's end, and a lost write may be the cause. */
  hasLostEntry(index: number): boolean {
    return index > (this.runs.at(-1)?.last ?? Infinity) && !this.isCutOff;
  }

  /** The term of an entry; 0 if no run has it. */
  termAt(index: number): number {
    return (
      this.runs.findLast(({ first, last }) => first <= index && index <= last)?.termAt(index) ?? 0
    );
  }

  #readSegment(place: number): void {
    const { path, file } = this.#segments[place]!;
    const start = place * SEGMENT_BYTES_MAX;
    const bytes = this.#bytesAt(start, this.#usedBytes(file));
    this.imitations.addFrom(Buffer.from(bytes.buffer));
    const offsets: number[] = [];
    let endsWell = false;
    for (const found of validRecords(bytes)) {
      endsWell = typeof found !== "number" && this.#take(found, start);
      if (endsWell) continue;
      offsets.push(typeof found === "number" ? found : found.data.byteOffset);
      this.#followsDamage = true;
    }
    const [offset] = offsets;
    this.isCutOff =
      offset !== undefined && offset + WORD_BYTES + u32(bytes, offset) > this.#disk.sizeSync(file);
    if (offsets.length === 0) {
      if (!endsWell) this.damage.push(`${path} is empty`);
      return;
    }
    this.hasChangedRecord ||= offsets.length === 1 && endsWell && isFullyWritten(bytes, offset!);
    const more = offsets.length > 1 ? `, the first of ${offsets.length} places` : "";
    this.damage.push(`${path} is damaged at byte ${offsets[0]}${more}`);
  }

  /** The length of a segment without most of the zeros of its unused end. */
  #usedBytes(file: FileId): number {
    const size = Math.min(this.#disk.sizeSync(file), SEGMENT_BYTES_MAX);
    const zeros = Buffer.alloc(WINDOW_BYTES);
    const piece = Buffer.alloc(WINDOW_BYTES);
    let end = size;
    try {
      for (; end >= WINDOW_BYTES; end -= WINDOW_BYTES) {
        this.#disk.readSync(file, piece, end - WINDOW_BYTES);
        if (!piece.equals(zeros)) break;
      }
    } catch (error) {
      if (!isBadSector(error)) throw error;
    }
    // The header of a request follows its values, so only a few zeros can end a record.
    return Math.min(size, end + WINDOW_BYTES);
  }

  /** Returns false if the record is malformed. */
  #take({ type, crc, data, isFramed }: ValidRecord, segmentStart: number): boolean {
    // A client can put records into a value, but cannot know the checksum that ends the segment.
    const last = this.runs.at(-1);
    if (type === RecordType.crc && isFramed && last?.isAuthentic === false) {
      last.isAuthentic = crc === this.#crc && !this.#followsDamage;
      this.#followsDamage = !last.isAuthentic;
    }
    this.#crc = crc;
    try {
      if (type === RecordType.entry) {
        const entry = decodeEntry(data);
        if (entry.index === 0 || entry.term === 0) return false;
        this.#runFor(entry, isFramed).append(entry, segmentStart + data.byteOffset, data.length);
      } else if (type === RecordType.state) {
        const { term, vote, commit } = decodeState(data);
        this.commitIndex = Math.max(this.commitIndex, commit);
        if (isFramed && term === BOOTSTRAP_TERM) {
          if (vote !== 0n) this.beginsWithRestore = true;
          else if (commit > 0) this.#beginsWithBootstrap = true;
        }
      } else if (type === RecordType.snapshot && isFramed) {
        const { index, term } = decodeSnapshot(data);
        this.commitIndex = Math.max(this.commitIndex, index);
        this.snapshotIndex = index;
        this.beginsWithRestore ||=
          term === BOOTSTRAP_TERM && index > 0 && !this.#beginsWithBootstrap;
        // A snapshot from the leader replaces the log, which may have ended with lost proposals.
        const isReceived =
          index > (this.runs.at(-1)?.last ?? 0) ||
          this.runs.some(
            (run) => run.reaches(index) && index >= run.first && run.termAt(index) !== term,
          );
        this.isReceived ||= isReceived;
        if (isReceived && !this.#followsDamage) this.runs = [];
      } else if (type === RecordType.metadata && isFramed) {
        this.memberId ??= decodeMetadataFields(data).nodeId;
      }
      return true;
    } catch (error) {
      if (!(error instanceof PayloadError)) throw error;
      return false;
    }
  }

  /** The run that an entry continues, or a new one. */
  #runFor({ index, term }: Entry, isFramed: boolean): Run {
    const followsDamage = this.#followsDamage;
    this.#followsDamage = false;
    const current = this.runs.at(-1);
    if (current !== undefined) {
      if (isFramed && index <= current.last) for (const run of this.runs) run.truncate(index);
      else if (!followsDamage) current.truncate(index);
      // Within one term no entry is replaced, so the damaged record was no entry.
      const isSafe =
        !followsDamage || (isFramed && current.isAuthentic && current.termAt(index) === term);
      if (isSafe && index === current.last + 1) return current;
    }
    const run = new Run(index, (position, length) => this.#entryAt(position, length));
    run.isAuthentic = isFramed;
    this.runs.push(run);
    return run;
  }

  #entryAt(position: number, length: number): Entry {
    if (
      position < this.#windowStart ||
      position + length > this.#windowStart + this.#window.length
    ) {
      this.#windowStart = position - (position % WINDOW_BYTES);
      this.#window = this.#bytesAt(
        this.#windowStart,
        Math.max(WINDOW_BYTES, (position % WINDOW_BYTES) + length),
      );
    }
    const start = position - this.#windowStart;
    return decodeEntry(this.#window.subarray(start, start + length));
  }

  /** A new buffer, with zeros for the blocks that the device could not read during the scan. */
  #bytesAt(position: number, length: number): Uint8Array {
    const { file } = this.#segments[Math.floor(position / SEGMENT_BYTES_MAX)]!;
    const bytes = new Uint8Array(length);
    const read = (start: number, end: number): DiskError | null => {
      try {
        this.#disk.readSync(file, bytes, (position % SEGMENT_BYTES_MAX) + start, start, end);
        return null;
      } catch (error) {
        if (!isBadSector(error)) throw error;
        bytes.fill(0, start, end);
        return error;
      }
    };
    if (length === 0 || read(0, length) === null) return bytes;
    for (let at = 0; at < length; at += BLOCK_BYTES) {
      const error = read(at, Math.min(length, at + BLOCK_BYTES));
      if (error === null) continue;
      // Checksums are verified only during the scan.
      if (this.#isScanned && !this.#badBlocks.has(position + at)) throw error;
      this.#badBlocks.add(position + at);
    }
    return bytes;
  }
}
