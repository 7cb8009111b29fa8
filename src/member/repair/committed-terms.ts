// Finds out which entries the valid records of a damaged WAL prove committed.
//
// A damaged part may have overwritten the entries before it, so entries form runs that end at
// damage. A commit index or a snapshot proves a term up to an index, in whichever run it lies. By
// log matching (Raft paper, section 5.3), that also proves the earlier entries of that run:
//
//   term 2: 4-9, term 3: 10-20 | damage | term 3: 22-30, hard state (term 3, commit 28)
//   proves 4-9, 10-20 and 22-28

import type { Sliced } from "../../base/sliced.ts";
import { type Span, UNKNOWN } from "../../consensus/group/term-history.ts";
import { termDigest } from "../../consensus/term-digest.ts";
import type { Disk } from "../../platform/disk.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { isBadSector } from "../../storage/salvage/damaged-pages.ts";
import * as codec from "../../storage/wal/codec.ts";
import { RecordType } from "../../storage/wal/format.ts";
import { listSegments } from "../../storage/wal/segments.ts";
import { type ValidRecord, validRecords } from "../../storage/wal/valid-records.ts";

/** A read of this size takes milliseconds, and a bad sector costs no more evidence than this. */
const PIECE_BYTES = 256 * 1024;
/** The scan pauses after this many records, which take about a millisecond. */
const PAUSE_RECORDS = 1024;

/** Collects the evidence about one member's log. */
export class CommittedTerms {
  /** The id in the WAL's metadata; null if no such record is valid. */
  memberId: bigint | null = null;
  /** Each run has consecutive entries. The last run is the one that is being read. */
  readonly #runs: Span[][] = [[]];
  /** The entries that a snapshot or a database has applied last. */
  readonly #applied: Span[] = [];
  /** Each says that the entries of `term` are committed up to `index`. */
  readonly #commits: { readonly term: number; index: number }[] = [];

  /** Reads all segments in `dir`, which may be missing. Changes no file. @throws DiskError. */
  *reading(disk: Disk, dir: string): Sliced<void> {
    let records = 0;
    let crc = 0;
    for (const { name } of listSegments(disk, dir)) {
      /** Takes back the records that a search has found since the last damage. */
      let undo: (() => void) | null = null;
      for (const record of validRecords(yield* readingFile(disk, `${dir}/${name}`))) {
        if (typeof record === "number") {
          // Records inside a client's value are followed by the rest of the damaged record.
          undo?.();
          undo = null;
          this.#runs.push([]);
          continue;
        }
        if (!record.isFramed) undo ??= this.#savepoint();
        // A segment continues the checksum of the one before it, unless records are missing.
        const isGap = record.type === RecordType.crc && record.crc !== crc;
        crc = record.crc;
        if (isGap || !this.#take(record)) this.#runs.push([]);
        if ((records += 1) % PAUSE_RECORDS === 0) yield;
      }
    }
  }

  /** Records that the entry `index` of `term` was applied. A term of 0 is unknown. */
  addApplied({ term, index }: Pick<Entry, "term" | "index">): void {
    if (term === 0 || index === 0) return;
    this.#applied.push(spanAt(term, index));
    this.#commits.push({ term, index });
  }

  /** What is committed: first the spans of entry records, and then those of `addApplied`. */
  spans(): Span[] {
    const commitOf = ({ term }: Span): number =>
      Math.max(0, ...this.#commits.filter((each) => each.term === term).map(({ index }) => index));
    const logged = this.#runs.flatMap((run) => {
      const newest = run.findLast((span) => commitOf(span) >= span.first);
      return newest === undefined ? [] : upTo(run, Math.min(newest.last, commitOf(newest)));
    });
    return [...logged, ...this.#applied];
  }

  /** Call at the start of a run. Returns a function that forgets all that was read since. */
  #savepoint(): () => void {
    // This keeps a later hard state from raising an earlier commit in place.
    this.#commits.push({ term: 0, index: 0 });
    const lists = [this.#runs, this.#applied, this.#commits];
    const lengths = [this.#runs.length - 1, this.#applied.length, this.#commits.length];
    return () => lists.forEach((list, at) => (list.length = lengths[at]!));
  }

  /** Returns false if the record ends the run. */
  #take({ type, data, isFramed }: ValidRecord): boolean {
    const termAt = (index: number): number | undefined =>
      this.#runs.at(-1)!.find(({ first, last }) => first <= index && index <= last)?.term;
    try {
      if (type === RecordType.entry) {
        const entry = codec.decodeEntry(data);
        // An early hard state with a flipped type looks like an empty conf change.
        if (entry.type !== EntryType.normal && entry.data.length === 0) return false;
        this.#append(entry);
      } else if (type === RecordType.state) {
        // The leader of the hard state's term has all entries that were committed until then.
        const { term, commit: index } = codec.decodeState(data);
        const commit = { term: termAt(index) ?? term, index };
        if (this.#commits.at(-1)?.term !== commit.term) this.#commits.push(commit);
        else this.#commits.at(-1)!.index = Math.max(this.#commits.at(-1)!.index, index);
      } else if (type === RecordType.snapshot) {
        const snapshot = codec.decodeSnapshot(data);
        this.addApplied(snapshot);
        // A snapshot from the leader replaces the log, which may have ended with lost proposals.
        return termAt(snapshot.index) === snapshot.term;
      } else if (type === RecordType.metadata && isFramed) {
        this.memberId ??= codec.decodeMetadataFields(data).nodeId;
      }
      // The checksum does not cover the type, so a record of an unknown type may be an entry.
      return type >= RecordType.metadata && type <= RecordType.snapshot;
    } catch (error) {
      if (error instanceof codec.PayloadError) return false;
      throw error;
    }
  }

  #append({ term, index, data }: Entry): void {
    let run = this.#runs.at(-1)!;
    const end = run.at(-1)?.last ?? index - 1;
    if (index > end + 1) this.#runs.push((run = []));
    else if (index <= end) this.#runs[this.#runs.length - 1] = run = upTo(run, index - 1);
    const span = run.at(-1);
    if (span?.term !== term) return void run.push(spanAt(term, index));
    span.last = index;
    // The first span of a run may lack the term's first entry.
    if (index === span.first + 1 && run.length > 1) span.digest = termDigest(index, data);
  }
}

function spanAt(term: number, index: number): Span {
  return { term, first: index, last: index, digest: UNKNOWN };
}

/** A copy of `run` without the entries after `index`. */
function upTo(run: readonly Span[], index: number): Span[] {
  const cut = (span: Span): Span =>
    index === span.first ? spanAt(span.term, index) : { ...span, last: Math.min(span.last, index) };
  return run.filter(({ first }) => first <= index).map(cut);
}

/** The bytes of a file, with zeros where the device cannot read it. */
function* readingFile(disk: Disk, path: string): Sliced<Uint8Array> {
  const file = disk.openSync(path, {});
  try {
    const bytes = new Uint8Array(disk.sizeSync(file));
    for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
      try {
        disk.readSync(file, bytes, at, at, Math.min(at + PIECE_BYTES, bytes.length));
      } catch (error) {
        if (!isBadSector(error)) throw error;
      }
      yield;
    }
    return bytes;
  } finally {
    disk.closeSync(file);
  }
}
