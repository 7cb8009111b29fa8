import { DiskError } from "../../platform/disk.ts";
import type { Digest } from "../../platform/crypto.ts";
import type { Disk, FileId } from "../../platform/disk.ts";

/** Length of the SHA-256 digest that follows the database in a snapshot file. */
export const DIGEST_BYTES = 32;
/** A database's size is a multiple of this, so any remainder must be the digest. */
const SNAPSHOT_UNIT_BYTES = 512;
/** Bytes per read or write: enough to amortize system calls with little memory. */
const PIECE_BYTES = 1024 * 1024;

/**
 * Called with how many bytes or pages are done; `total` does not change during one piece of work.
 */
export type OnProgress = (done: number, total: number) => void;

/** Thrown for a snapshot file that cannot be used; the message is etcd's where etcd has one. */
export class SnapshotFileError extends Error {
  override readonly name = "SnapshotFileError";
}

/** The size of the database in a snapshot file, and the stored digest (null if absent). */
export interface SnapshotShape {
  readonly snapshotBytes: number;
  readonly digest: Uint8Array | null;
}

/** Describes why the file's length is invalid; null if it is valid. */
export function lengthProblem({ snapshotBytes, digest }: SnapshotShape): string | null {
  if (digest !== null || snapshotBytes % SNAPSHOT_UNIT_BYTES === 0) return null;
  return `${snapshotBytes} bytes are neither whole pages nor pages and a digest`;
}

/** An open snapshot file to be hashed. */
export interface SnapshotScan {
  readonly disk: Disk;
  readonly file: FileId;
  /** Path of the file, for messages. */
  readonly path: string;
  readonly newDigest: () => Digest;
  readonly onProgress: OnProgress;
}

/**
 * Uses the file size to locate the database and the digest.
 * @throws DiskError.
 */
export function snapshotShape(disk: Disk, file: FileId): SnapshotShape {
  const sizeBytes = disk.sizeSync(file);
  if (sizeBytes % SNAPSHOT_UNIT_BYTES !== DIGEST_BYTES)
    return { snapshotBytes: sizeBytes, digest: null };
  const digest = new Uint8Array(DIGEST_BYTES);
  const snapshotBytes = sizeBytes - DIGEST_BYTES;
  disk.readSync(file, digest, snapshotBytes);
  return { snapshotBytes, digest };
}

/**
 * Returns the SHA-256 of the database part, and copies that part to `to` if given.
 * @throws DiskError; EIO if the file shrinks during the read.
 */
export function scanSnapshot(
  pass: SnapshotScan,
  snapshotBytes: number,
  to: FileId | null,
): Uint8Array {
  const { disk, file, path, newDigest, onProgress } = pass;
  const digest = newDigest();
  const buffer = new Uint8Array(PIECE_BYTES);
  for (let at = 0; at < snapshotBytes;) {
    const piece = buffer.subarray(0, Math.min(PIECE_BYTES, snapshotBytes - at));
    if (disk.readSync(file, piece, at) < piece.length) throw new DiskError("EIO", path, "read");
    digest.update(piece);
    if (to !== null) disk.writeSync(to, piece, at);
    at += piece.length;
    onProgress(at, snapshotBytes);
  }
  return digest.finish();
}

/** etcd's message for a digest mismatch; null if the digests are equal. */
export function digestProblem(wanted: Uint8Array, found: Uint8Array): string | null {
  if (wanted.every((byte, at) => byte === found[at])) return null;
  return `expected sha256 [${wanted.join(" ")}], got [${found.join(" ")}]`;
}
