// One encrypted file on the disk:
//
//   | header | contents, in blocks of 16 bytes | trailer |
//
// Invariant: the size on disk is HEADER_BYTES + the size of the contents + TRAILER_BYTES.
//
// A crash can keep a write and lose the new file size, or the reverse. The trailer makes the last
// block complete under either size. So an append never makes synced bytes unreadable, although it
// encrypts their block again.

import { compareBytes } from "../../base/text.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Disk, DiskOp, FileId } from "../../platform/disk.ts";
import { BLOCK_BYTES, BlockCipher, blockEnd, blockStart } from "./block-cipher.ts";
import { HEADER_BYTES, isZero, type MasterKeys, readHeader } from "./header.ts";

/** Bytes on the disk after the last byte of the contents. */
export const TRAILER_BYTES = BLOCK_BYTES;
/** The unit that a disk writes completely or not at all. */
const SECTOR_BYTES = 512;
/** Bytes that are searched for stale blocks at a time. */
const ERASE_BYTES = 1024 * 1024;

/** An operation that changes the contents of a file. Offsets refer to the contents. */
export type Change = Extract<DiskOp, { op: "write" | "truncate" | "allocate" }>;

/** Collects the operations for the disk below, and provides memory for their ciphertext. */
export interface Plan {
  readonly ops: DiskOp[];
  take(sizeBytes: number): Uint8Array;
}

/** The most memory that `change` takes from a plan. */
export function planBytesMax(change: Change): number {
  if (change.op === "allocate") return 0;
  return (change.op === "write" ? change.end - change.start : SECTOR_BYTES) + 2 * BLOCK_BYTES;
}

/** Blocks that a planned operation sets. `bytes` is their ciphertext, or null for a truncation. */
interface Pending {
  readonly plan: Plan;
  readonly start: number;
  readonly bytes: Uint8Array | null;
}

/** What the writer of a file knows about it, including changes that are only planned. */
interface WriterState {
  /** The contents are at least this long, even if planned operations fail. */
  sizeMin: number;
  /** The contents are zero from here on, and later blocks are zero on the disk. */
  dataEnd: number;
  /** Blocks from here on are taken for zero, and not read. Invariant: readEnd <= dataEnd. */
  readEnd: number;
  header: "untouched" | "attempted" | "written";
  /** The plaintext of the last block that was written in part. Saves a read in each append. */
  lastBlock: { readonly start: number; readonly bytes: Uint8Array } | null;
}

/** Translates reads and changes of one open file. All methods throw DiskError. */
export class EncryptedFile {
  readonly #disk: Disk;
  readonly #file: FileId;
  readonly #path: string;
  readonly #keys: () => MasterKeys;
  #key: { readonly bytes: Uint8Array; readonly cipher: BlockCipher } | null = null;
  /** Loaded at the first change, because only then does the caller hold the file's lock. */
  #writer: WriterState | null = null;
  /** Oldest first. */
  #pending: Pending[] = [];
  #hasFailed = false;

  constructor(disk: Disk, file: FileId, path: string, keys: () => MasterKeys) {
    this.#disk = disk;
    this.#file = file;
    this.#path = path;
    this.#keys = keys;
  }

  size(): number {
    if (!this.#loadKey()) throw this.#noKey("stat");
    return Math.max(0, this.#disk.sizeSync(this.#file) - HEADER_BYTES - TRAILER_BYTES);
  }

  /** Decrypts whole blocks in place. A file that has no header yet contains only zeros. */
  decrypt(bytes: Uint8Array, offset: number): void {
    if (!this.#loadKey()) throw this.#noKey("decrypt");
    if (this.#key === null) bytes.fill(0);
    else this.#key.cipher.decrypt(bytes, offset);
  }

  /** Adds the operations that carry out `change` to `plan`. Call `settle` when they are over. */
  plan(change: Change, plan: Plan): void {
    const isEmptied = change.op === "truncate" && change.lengthBytes === 0;
    const writer = (this.#writer ??= this.#beginWriting(isEmptied));
    if (change.op === "write") this.#planWrite(writer, change, plan);
    else if (change.op === "truncate") this.#planTruncate(writer, change.lengthBytes, plan);
    else plan.ops.push(this.#resize("allocate", change.lengthBytes));
  }

  /** See `Disk.prepareAppendSync`. */
  prepareAppend(offset: number): void {
    const writer = (this.#writer ??= this.#beginWriting(false));
    const start = blockStart(offset);
    writer.lastBlock = { start, bytes: this.#block(writer, start) };
    writer.readEnd = Math.min(writer.readEnd, offset);
  }

  /** Forgets the operations of `plan`. After a failure, the next change looks at the disk again. */
  settle(plan: Plan, hasFailed: boolean): void {
    this.#pending = this.#pending.filter((each) => each.plan !== plan);
    this.#hasFailed ||= hasFailed;
    if (!this.#hasFailed || this.#pending.length > 0) return;
    this.#hasFailed = false;
    this.#writer = null;
  }

  #planWrite(writer: WriterState, write: Change & { op: "write" }, plan: Plan): void {
    const { offset } = write;
    const end = offset + write.end - write.start;
    if (end === offset) return;
    const cipher = this.#writeHeader(writer);
    const start = blockStart(offset);
    const last = blockStart(end);
    const bytes = plan.take(blockEnd(end) - start);
    if (start < offset) bytes.set(this.#block(writer, start));
    if (last < end) bytes.set(this.#block(writer, last), last - start);
    bytes.set(write.bytes.subarray(write.start, write.end), offset - start);
    writer.lastBlock = last < end ? { start: last, bytes: bytes.slice(last - start) } : null;
    writer.dataEnd = Math.max(writer.dataEnd, end);
    writer.readEnd = Math.max(writer.readEnd, end);
    cipher.encrypt(bytes, start);
    this.#planBlocks(plan, start, bytes);
    if (end > writer.sizeMin && this.#pending.every((each) => each.bytes !== null)) {
      writer.sizeMin = this.size();
    }
    if (end > writer.sizeMin) plan.ops.push(this.#resize("allocate", end));
  }

  /**
   * The new end of the file on disk may cut a block in two. If a crash then restores the old size,
   * that block would decrypt to noise. So the cut bytes are first zeroed, to the end of the sector.
   */
  #planTruncate(writer: WriterState, length: number, plan: Plan): void {
    if (length < writer.dataEnd) {
      const sectorEnd = Math.ceil((length + TRAILER_BYTES) / SECTOR_BYTES) * SECTOR_BYTES;
      const start = blockStart(length);
      const bytes = plan.take(Math.min(sectorEnd, blockEnd(writer.dataEnd)) - start);
      this.#encodeEnd(writer, length, bytes);
      this.#planBlocks(plan, start, bytes);
      writer.dataEnd = length;
      writer.readEnd = Math.min(writer.readEnd, length);
      writer.lastBlock = null;
    }
    writer.sizeMin = Math.min(writer.sizeMin, length);
    this.#pending.push({ plan, start: blockEnd(length), bytes: null });
    plan.ops.push(this.#resize("truncate", length));
  }

  /** Fills `bytes` with what the disk holds from the last block on, if the file has this length. */
  #encodeEnd(writer: WriterState, length: number, bytes: Uint8Array): void {
    const start = blockStart(length);
    bytes.fill(0);
    if (start === length || this.#key === null) return;
    bytes.set(this.#block(writer, start).subarray(0, length - start));
    this.#key.cipher.encrypt(bytes.subarray(0, BLOCK_BYTES), start);
  }

  #planBlocks(plan: Plan, start: number, bytes: Uint8Array): void {
    const offset = HEADER_BYTES + start;
    plan.ops.push({ op: "write", file: this.#file, bytes, start: 0, end: bytes.length, offset });
    this.#pending.push({ plan, start, bytes });
  }

  #resize(op: "truncate" | "allocate", length: number): DiskOp {
    return { op, file: this.#file, lengthBytes: HEADER_BYTES + length + TRAILER_BYTES };
  }

  /** The plaintext of the block at `start`, as it will be after all planned operations. */
  #block(writer: WriterState, start: number): Uint8Array {
    if (writer.lastBlock?.start === start) return writer.lastBlock.bytes;
    const block = new Uint8Array(BLOCK_BYTES);
    if (start >= writer.readEnd) return block;
    const newest = this.#pending.findLast(
      (each) => each.start <= start && start < each.start + (each.bytes?.length ?? Infinity),
    );
    if (newest === undefined) this.#disk.readSync(this.#file, block, HEADER_BYTES + start);
    else if (newest.bytes !== null) {
      block.set(newest.bytes.subarray(start - newest.start, start - newest.start + BLOCK_BYTES));
    }
    this.decrypt(block, start);
    return block;
  }

  #beginWriting(isEmptied: boolean): WriterState {
    const disk = this.#disk;
    if (!this.#loadKey()) {
      // A temporary file is emptied and used again, whatever it contained.
      if (!isEmptied) throw this.#noKey("encrypt");
      disk.truncateSync(this.#file, 0);
    }
    const size = this.size();
    const writer: WriterState = {
      sizeMin: size,
      dataEnd: size,
      readEnd: size,
      header: "untouched",
      lastBlock: null,
    };
    const diskBytes = disk.sizeSync(this.#file);
    // Now, because a queued allocation would fill the header with zeros while we write it.
    if (diskBytes < HEADER_BYTES) disk.allocateSync(this.#file, HEADER_BYTES);
    else if (this.#key === null) this.#eraseOrphans(diskBytes);
    else this.#cleanTrailer(writer, diskBytes);
    return writer;
  }

  /**
   * A crash before the first sync can keep blocks and lose the header. They read as zeros, and
   * would turn into noise under a new data key.
   */
  #eraseOrphans(diskBytes: number): void {
    const buffer = new Uint8Array(Math.min(diskBytes - HEADER_BYTES, ERASE_BYTES));
    let hasErased = false;
    for (let offset = HEADER_BYTES; offset < diskBytes; offset += buffer.length) {
      const piece = buffer.subarray(0, this.#disk.readSync(this.#file, buffer, offset));
      if (isZero(piece)) continue;
      this.#disk.writeSync(this.#file, piece.fill(0), offset);
      hasErased = true;
    }
    if (hasErased) this.#disk.syncSync(this.#file);
  }

  /**
   * A crash can leave bytes of a lost append in the trailer. They must be gone before the file
   * grows over them. They are written in any case, for the same reason as the header.
   */
  #cleanTrailer(writer: WriterState, diskBytes: number): void {
    const offset = HEADER_BYTES + blockStart(writer.dataEnd);
    const found = new Uint8Array(diskBytes - offset);
    const clean = new Uint8Array(found.length);
    this.#disk.readSync(this.#file, found, offset);
    this.#encodeEnd(writer, writer.dataEnd, clean);
    this.#disk.writeSync(this.#file, clean, offset);
    if (compareBytes(found, clean) !== 0) this.#disk.syncSync(this.#file);
  }

  /**
   * Writes the header before the first write, so that the sync of the data covers it. An existing
   * header is written again: after a failed sync it may exist only in the page cache.
   *
   * Invariant: the data key of a file with a readable header never changes.
   */
  #writeHeader(writer: WriterState): BlockCipher {
    if (writer.header === "written") return this.#key!.cipher;
    // A failed attempt may have written one copy of the header, with a key that must be kept.
    if (writer.header === "attempted") this.#loadKey();
    writer.header = "attempted";
    const dataKey = this.#key?.bytes ?? this.#keys().newDataKey();
    this.#disk.writeSync(this.#file, this.#keys().encodeHeader(dataKey), 0);
    writer.header = "written";
    return this.#useKey(dataKey);
  }

  /** Loads the data key, if there is one yet. False if the file is plain or no master key fits. */
  #loadKey(): boolean {
    if (this.#key !== null) return true;
    const header = readHeader(this.#disk, this.#file, this.#keys());
    if (header.kind === "open") this.#useKey(header.dataKey);
    return header.kind === "open" || header.kind === "blank";
  }

  #useKey(bytes: Uint8Array): BlockCipher {
    this.#key ??= { bytes, cipher: new BlockCipher(this.#keys().ciphers.xts(bytes)) };
    return this.#key.cipher;
  }

  #noKey(operation: string): DiskError {
    return new DiskError("ENOKEY", this.#path, operation);
  }
}
