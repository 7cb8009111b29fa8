// The node's directory, and the checksummed frames that its log and snapshot files consist of.
//
// A frame: length of the body, checksum of the body, checksum of these 8 bytes, body. The numbers
// are 32 bits, little-endian. The second checksum also covers the frame's place, so that a search
// for frames behind a damaged one does not find one inside a command.

import { crc32c, crc32cUpdate } from "../../base/crc32c.ts";
import { type Disk, DiskError, type DiskOp, type FileId } from "../../platform/disk.ts";
import { syncParentIfAllowed } from "../../platform/disk.ts";
import { FormatError } from "./encoding.ts";

/** The size of a frame's header. */
export const HEADER_BYTES = 12;

/** Fills in the header of `frame`, which will be at `offset` of the file with this number. */
export function sealFrame(frame: Uint8Array, number: number, offset: number): void {
  const view = new DataView(frame.buffer, frame.byteOffset);
  view.setUint32(0, frame.length - HEADER_BYTES, true);
  view.setUint32(4, crc32c(frame, HEADER_BYTES), true);
  view.setUint32(8, crc32cUpdate((number + offset) >>> 0, frame, 0, 8), true);
}

/** The length of the body if `bytes` has a valid header at `at`; otherwise 0. */
export function bodyLength(bytes: Uint8Array, at: number, number: number, offset: number): number {
  if (at + HEADER_BYTES > bytes.length) return 0;
  const checksum = crc32cUpdate((number + offset) >>> 0, bytes, at, at + 8);
  return checksum === uint32At(bytes, at + 8) ? uint32At(bytes, at) : 0;
}

/** The body of the frame at `offset`; null if it is incomplete or damaged. @throws DiskError */
export function readFrame(
  disk: Disk,
  file: FileId,
  number: number,
  offset: number,
): Uint8Array | null {
  const header = new Uint8Array(HEADER_BYTES);
  if (disk.readSync(file, header, offset) < HEADER_BYTES) return null;
  const length = bodyLength(header, 0, number, offset);
  if (length === 0) return null;
  const body = new Uint8Array(length);
  if (disk.readSync(file, body, offset + HEADER_BYTES) < length) return null;
  return crc32c(body) === uint32At(header, 4) ? body : null;
}

/** Reads a little-endian number. */
export function uint32At(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0
  );
}

/** A file of the node has lost or changed data. */
export class DamagedFileError extends FormatError {
  /** The message without its remedy. */
  readonly reason: string;

  constructor(reason: string) {
    const remedy =
      "Start a node with a new id and an empty directory, and move this node's replicas to it.";
    super(`${reason}. ${remedy}`);
    this.reason = reason;
  }
}

/** The error for a file that cannot be used. */
export function damaged(path: string, why: string): DamagedFileError {
  return new DamagedFileError(`${path} is damaged: ${why}`);
}

/** Another node has proof that this node has had state which its directory lacks. */
export class StateLostError extends Error {}

type Extension = "log" | "snap";

/** A locked directory of numbered files. The first error of the disk ends all callbacks. */
export class Directory {
  readonly disk: Disk;
  readonly path: string;
  readonly #lock: FileId;
  readonly #onFailure: (error: Error) => void;
  #isStopped = false;

  /** @throws DiskError, or Error if the directory is in use. */
  constructor(disk: Disk, path: string, onFailure: (error: Error) => void) {
    this.disk = disk;
    this.path = path;
    this.#onFailure = onFailure;
    disk.mkdirSync(path);
    syncParentIfAllowed(disk, path);
    this.#lock = disk.openSync(`${path}/lock`, { write: true, create: true });
    if (disk.tryLockSync(this.#lock)) return;
    disk.closeSync(this.#lock);
    throw new Error(`${path} is in use; give each node a directory of its own`);
  }

  pathOf(number: number, extension: Extension): string {
    return `${this.path}/${String(number).padStart(12, "0")}.${extension}`;
  }

  /** The numbers of the files of one kind, ascending. @throws DiskError */
  list(extension: Extension): number[] {
    const names = this.disk.listSync(this.path);
    return names.filter((name) => name.endsWith(`.${extension}`)).map((name) => parseInt(name, 10));
  }

  submit(ops: readonly DiskOp[], done?: () => void): void {
    this.disk.submit(ops, (error) => {
      if (error !== null) this.#fail(error);
      else if (!this.#isStopped) done?.();
    });
  }

  /** Runs blocking calls. Returns undefined if they failed, which has stopped the node. */
  runOrStop<T>(work: () => T): T | undefined {
    try {
      return work();
    } catch (error) {
      if (!(error instanceof DiskError || error instanceof FormatError)) throw error;
      this.#fail(error);
      return undefined;
    }
  }

  /** Releases the lock after all submitted operations. */
  close(done: () => void): void {
    this.#isStopped = true;
    this.disk.submit([{ op: "close", file: this.#lock }], done);
  }

  /** Releases the lock at once, when the start has failed. */
  abandon(): void {
    this.#isStopped = true;
    this.disk.closeSync(this.#lock);
  }

  #fail(error: Error): void {
    if (!this.#isStopped) this.#onFailure(error);
  }
}
