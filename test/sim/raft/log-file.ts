import { assert } from "../../../src/base/assert.ts";
import { ByteWriter } from "../../../src/base/byte-writer.ts";
import { crc32c } from "../../../src/base/crc32c.ts";
import type { Disk, DiskOp, FileId } from "../../../src/platform/disk.ts";
import type { Entry, HardState, Snapshot } from "../../../src/raft/types.ts";
import {
  idOf,
  numberOf,
  Reader,
  readEntry,
  readSnapshot,
  writeEntry,
  writeSnapshot,
} from "./codec.ts";
import type { Tuning } from "./tuning.ts";

const DIR = "/log";
const CURRENT = `${DIR}/current`;
/** Length of the header before each record: its length and a checksum. */
const HEAD_BYTES = 8;
type WriteOp = DiskOp & { op: "write" };
const Kind = { snapshot: 1, entry: 2, hardState: 3 } as const;

/** The content of the log: everything that a member must not forget. */
export interface PersistentState {
  snapshot: Snapshot;
  hardState: HardState;
  /** The entries after the snapshot. */
  entries: Entry[];
}

/**
 * The log of a simulated member, in one file that is rewritten now and then. Each record has a
 * checksum, so that a record torn by a crash is dropped at the next start. While the disk is busy,
 * new records are either collected for the next write or written separately. The functions `done`
 * are called in order, when everything before is durable, too.
 */
export class LogFile {
  readonly #disk: Disk;
  /** Records that were not given to the disk yet. */
  readonly #out = new ByteWriter();
  #file: FileId = 0;
  #size = 0;
  #generation = 0;
  #isBusy = false;
  readonly #gathers: boolean;
  readonly #commitLags: boolean;
  #mustSync = false;
  /** True when the next write puts everything into a new file. */
  #isAnew = false;
  #waiting: (() => void)[] = [];
  /** The last write in flight: the functions waiting for it, and whether it includes a sync. */
  #last: { readonly waiting: (() => void)[]; readonly syncs: boolean } | null = null;
  /** The content that the file will have after all writes. */
  readonly kept: PersistentState;

  /** Opens the log, or creates one that starts with `first`. */
  constructor(disk: Disk, first: Snapshot, { gathersWrites, commitLags }: Tuning) {
    this.#disk = disk;
    this.#gathers = gathersWrites;
    this.#commitLags = commitLags;
    disk.mkdirSync(DIR);
    disk.syncDirSync("/");
    const hardState = { term: first.metadata.term, vote: 0n, commit: first.metadata.index };
    this.kept = read(disk) ?? { snapshot: first, hardState, entries: [] };
    for (const name of disk.listSync(DIR)) {
      if (`${DIR}/${name}` !== CURRENT) disk.unlinkSync(`${DIR}/${name}`);
    }
    for (const op of this.#anew()) runSync(disk, op);
  }

  /** Appends entries. `done` is called when they are written and, with `mustSync`, durable. */
  append(
    hardState: HardState | null,
    entries: readonly Entry[],
    mustSync: boolean,
    done: () => void,
  ): void {
    for (const entry of entries) {
      this.#keep(entry);
      this.#recordEntry(entry);
    }
    if (hardState !== null) {
      const { commit } = this.#commitLags && entries.length > 0 ? this.kept.hardState : hardState;
      this.kept.hardState = hardState;
      this.#recordHardState({ ...hardState, commit });
    }
    this.#mustSync ||= mustSync;
    this.#waiting.push(done);
    this.#flush();
  }

  /** Replaces the entries up to the snapshot by it. */
  compact(snapshot: Snapshot): void {
    const { index } = snapshot.metadata;
    this.kept.entries = this.kept.entries.filter((entry) => entry.index > index);
    this.kept.snapshot = snapshot;
    this.#isAnew = true;
    this.#flush();
  }

  /** Replaces everything by a snapshot and its hard state. */
  restore(snapshot: Snapshot, hardState: HardState, done: () => void): void {
    this.kept.entries = [];
    this.kept.hardState = hardState;
    this.kept.snapshot = snapshot;
    this.#isAnew = true;
    this.#waiting.push(done);
    this.#flush();
  }

  #flush(): void {
    if ((this.#isBusy && this.#gathers) || (this.#waiting.length === 0 && !this.#isAnew)) return;
    const waiting = this.#waiting;
    if (this.#last !== null && this.#addsNothingTo(this.#last)) {
      // When nothing new has to be written, wait for the write in flight. Otherwise a slow disk
      // would have a long queue of useless syncs.
      this.#last.waiting.push(...waiting);
      this.#waiting = [];
      this.#mustSync = false;
      return;
    }
    const last = { waiting, syncs: this.#isAnew || this.#mustSync };
    this.#last = last;
    const ops = this.#isAnew ? this.#anew() : this.#more();
    this.#isBusy = true;
    this.#isAnew = false;
    this.#mustSync = false;
    this.#waiting = [];
    this.#disk.submit(ops, (error) => {
      if (error !== null) throw error;
      this.#isBusy = false;
      if (this.#last === last) this.#last = null;
      for (const done of waiting) done();
      this.#flush();
    });
  }

  #addsNothingTo({ syncs }: { readonly syncs: boolean }): boolean {
    return !this.#isAnew && this.#out.length === 0 && (syncs || !this.#mustSync);
  }

  #keep(entry: Entry): void {
    const { entries } = this.kept;
    const at = entry.index - this.kept.snapshot.metadata.index - 1;
    if (at < 0) return;
    assert(at <= entries.length, "a gap in the log");
    if (at < entries.length) entries.length = at;
    entries.push(entry);
  }

  #more(): readonly DiskOp[] {
    const sync: DiskOp = { op: "sync", file: this.#file };
    if (this.#out.length === 0) return this.#mustSync ? [sync] : [];
    return this.#mustSync ? [this.#write(), sync] : [this.#write()];
  }

  /** Operations that write everything to a new file and put it in place of the old one. */
  #anew(): readonly DiskOp[] {
    const old = this.#file;
    const path = `${DIR}/${(this.#generation += 1)}`;
    this.#file = this.#disk.openSync(path, { write: true, create: true });
    this.#size = 0;
    const out = this.#out;
    out.reset();
    const { snapshot, hardState, entries } = this.kept;
    const start = this.#begin(Kind.snapshot);
    writeSnapshot(out, snapshot);
    this.#end(start);
    for (const entry of entries) this.#recordEntry(entry);
    this.#recordHardState(hardState);
    const ops: DiskOp[] = [
      this.#write(),
      { op: "sync", file: this.#file },
      { op: "rename", from: path, to: CURRENT },
      { op: "syncDir", path: DIR },
    ];
    if (old !== 0) ops.push({ op: "close", file: old });
    return ops;
  }

  #recordEntry(entry: Entry): void {
    const start = this.#begin(Kind.entry);
    writeEntry(this.#out, entry);
    this.#end(start);
  }

  #recordHardState({ term, vote, commit }: HardState): void {
    const out = this.#out;
    const start = this.#begin(Kind.hardState);
    out.varint(term);
    out.varint(numberOf(vote));
    out.varint(commit);
    this.#end(start);
  }

  /** Begins a record. Returns its position, for `#end`. */
  #begin(kind: number): number {
    const out = this.#out;
    const start = out.length;
    out.reserve(HEAD_BYTES);
    out.length += HEAD_BYTES;
    out.byte(kind);
    return start;
  }

  #end(start: number): void {
    const { bytes, length } = this.#out;
    const body = start + HEAD_BYTES;
    putUint32(bytes, start, length - body);
    putUint32(bytes, start + 4, crc32c(bytes, body, length));
  }

  /**
   * An operation that writes the collected records. The disk must take the bytes before the next
   * record begins.
   */
  #write(): WriteOp {
    const { bytes, length } = this.#out;
    const offset = this.#size;
    this.#size += length;
    this.#out.reset();
    return { op: "write", file: this.#file, bytes, start: 0, end: length, offset };
  }
}

/** Writes a number in big-endian order. */
function putUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value >>> 24;
  bytes[at + 1] = value >>> 16;
  bytes[at + 2] = value >>> 8;
  bytes[at + 3] = value;
}

/** Reads all complete records up to the first damaged one. Returns null when there is no file. */
function read(disk: Disk): PersistentState | null {
  if (!disk.existsSync(CURRENT)) return null;
  const file = disk.openSync(CURRENT, {});
  const bytes = new Uint8Array(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  const view = new DataView(bytes.buffer);
  let kept: PersistentState | null = null;
  for (let at = 0; at + HEAD_BYTES < bytes.length;) {
    const start = at + HEAD_BYTES;
    const end = start + view.getUint32(at);
    if (end === start || end > bytes.length) break;
    if (crc32c(bytes, start, end) !== view.getUint32(at + 4)) break;
    kept = readRecord(kept, bytes[start]!, new Reader(bytes, start + 1));
    at = end;
  }
  return kept;
}

function readRecord(
  kept: PersistentState | null,
  kind: number,
  from: Reader,
): PersistentState | null {
  if (kind === Kind.snapshot) {
    const snapshot = readSnapshot(from);
    const { term, index } = snapshot.metadata;
    return { snapshot, hardState: { term, vote: 0n, commit: index }, entries: [] };
  }
  if (kind === Kind.entry) {
    const entry = readEntry(from);
    const at = entry.index - kept!.snapshot.metadata.index - 1;
    if (at >= 0) {
      kept!.entries.length = at;
      kept!.entries.push(entry);
    }
    return kept;
  }
  const hardState = { term: from.number(), vote: idOf(from.number()), commit: from.number() };
  return { ...kept!, hardState };
}

function runSync(disk: Disk, op: DiskOp): void {
  if (op.op === "write") disk.writeSync(op.file, op.bytes.subarray(op.start, op.end), op.offset);
  else if (op.op === "sync") disk.syncSync(op.file);
  else if (op.op === "rename") disk.renameSync(op.from, op.to);
  else if (op.op === "syncDir") disk.syncDirSync(op.path);
}
