// Snapshots as sequences of blocks. A block is one frame in a file and one packet on the network:
// a byte that marks the last block, then chunks of the state machine with their lengths.

import { assert } from "../../../base/assert.ts";
import { ByteWriter } from "../../../base/byte-writer.ts";
import type { DiskOp, FileId } from "../../../platform/disk.ts";
import { Backlog } from "./backlog.ts";
import { Reader, writeBytes, written } from "../encoding.ts";
import { damaged, type Directory, HEADER_BYTES, readFrame, sealFrame } from "../files.ts";
import { PAYLOAD_BYTES_MAX, type SnapshotSink } from "../types.ts";

/** A block ends at this size. Making or restoring one takes a few milliseconds. */
const BLOCK_BYTES = 256 * 1024;
/** The log's syncs queue behind a snapshot's, which must therefore be short. */
const UNSYNCED_BYTES_MAX = 2 * 1024 * 1024;

/** True if no block follows this one. */
export function isLastBlock(block: Uint8Array): boolean {
  return block[0] === 1;
}

/** Cuts a state machine's snapshot into blocks. */
export class BlockSource {
  readonly #chunks: Iterator<Uint8Array>;
  /** The block that is being made. */
  #out = newBlock();

  constructor(chunks: Iterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.iterator]();
    // A generator captures its state only when it first runs.
    this.#addChunk();
  }

  /** May be repeated after a DiskWait. */
  next(): Uint8Array {
    const out = this.#out;
    while (out.length < BLOCK_BYTES && !isLastBlock(out.bytes)) this.#addChunk();
    this.#out = newBlock();
    return written(out);
  }

  close(): void {
    this.#chunks.return?.();
  }

  #addChunk(): void {
    const next = this.#chunks.next();
    if (next.done === true) {
      this.#out.bytes[0] = 1;
      return;
    }
    assert(next.value.length <= PAYLOAD_BYTES_MAX, "a snapshot's chunk is at most 16 MiB");
    writeBytes(this.#out, next.value);
  }
}

function newBlock(): ByteWriter {
  const out = new ByteWriter();
  out.byte(0);
  return out;
}

/** Writes one snapshot file. The file counts only once a record of the log names it. */
export class SnapshotWriter {
  readonly number: number;
  readonly #dir: Directory;
  #file: FileId | null = null;
  #offset = 0;
  #syncedOffset = 0;
  #isDiscarded = false;

  constructor(dir: Directory, number: number) {
    this.#dir = dir;
    this.number = number;
  }

  /** When `done` is called for the last block, the file is durable. */
  write(block: Uint8Array, done: () => void): void {
    const dir = this.#dir;
    const path = dir.pathOf(this.number, "snap");
    const file =
      this.#file ?? dir.runOrStop(() => dir.disk.openSync(path, { write: true, create: true }));
    if (file === undefined) return;
    const bytes = new Uint8Array(HEADER_BYTES + block.length);
    bytes.set(block, HEADER_BYTES);
    const offset = this.#offset;
    sealFrame(bytes, this.number, offset);
    const ops: DiskOp[] = [{ op: "write", file, bytes, start: 0, end: bytes.length, offset }];
    this.#offset += bytes.length;
    const isLast = isLastBlock(block);
    if (isLast || this.#offset - this.#syncedOffset >= UNSYNCED_BYTES_MAX) {
      ops.push({ op: "sync", file });
      this.#syncedOffset = this.#offset;
    }
    if (isLast) ops.push({ op: "close", file }, { op: "syncDir", path: dir.path });
    this.#file = isLast ? null : file;
    dir.submit(ops, () => {
      if (!this.#isDiscarded) done();
    });
  }

  /** Deletes the file, and cancels a pending `done`. */
  discard(): void {
    if (this.#isDiscarded || this.#offset === 0) return;
    this.#isDiscarded = true;
    const ops: DiskOp[] = this.#file === null ? [] : [{ op: "close", file: this.#file }];
    this.#dir.submit([...ops, { op: "unlink", path: this.#dir.pathOf(this.number, "snap") }]);
  }
}

/** Reads one snapshot file. It holds no file open between blocks. */
export class SnapshotReader {
  readonly #dir: Directory;
  readonly #number: number;
  #offset = 0;

  constructor(dir: Directory, number: number) {
    this.#dir = dir;
    this.#number = number;
  }

  /** Passes one block to `sink`. Returns true after the last. @throws DiskError, FormatError */
  readInto(sink: SnapshotSink): boolean {
    const { disk } = this.#dir;
    const path = this.#dir.pathOf(this.#number, "snap");
    const file = disk.openSync(path, {});
    let block: Uint8Array | null;
    try {
      block = readFrame(disk, file, this.#number, this.#offset);
    } finally {
      disk.closeSync(file);
    }
    if (block === null) throw damaged(path, `wrong checksum at offset ${this.#offset}`);
    this.#offset += HEADER_BYTES + block.length;
    for (const input = new Reader(block, 1); !input.isDone;) sink.write(input.bytes());
    return isLastBlock(block);
  }
}

/** The snapshot files of a node. */
export class SnapshotFiles {
  readonly #dir: Directory;
  #last = 0;

  /** Deletes the files that are not `inUse`: a crash has left them. @throws DiskError */
  constructor(dir: Directory, inUse: ReadonlySet<number>) {
    this.#dir = dir;
    for (const number of dir.list("snap")) {
      this.#last = number;
      if (!inUse.has(number)) dir.disk.unlinkSync(dir.pathOf(number, "snap"));
    }
    // A deleted file must not come back under a number that is in use again.
    dir.disk.syncDirSync(dir.path);
  }

  create(): SnapshotWriter {
    return new SnapshotWriter(this.#dir, ++this.#last);
  }

  /** A backlog is named like a snapshot that no record names, so a start deletes it. */
  createBacklog(termBefore: number): Backlog {
    return new Backlog(this.#dir, ++this.#last, termBefore);
  }

  /** Does nothing for number 0. */
  delete(number: number): void {
    if (number !== 0) this.#dir.submit([{ op: "unlink", path: this.#dir.pathOf(number, "snap") }]);
  }
}
