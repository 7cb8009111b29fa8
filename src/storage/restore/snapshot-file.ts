import { DiskError } from "../../platform/disk.ts";
import type { Digest } from "../../platform/crypto.ts";
import type { Disk, FileId } from "../../platform/disk.ts";

/** Bytes of the SHA-256 that follows the image in a snapshot file. */
export const DIGEST_BYTES = 32;
/**
 * Images are whole pages, and no page is smaller than this: what is beyond a multiple of it is the
 * digest.
 */
const SNAPSHOT_UNIT_BYTES = 512;
/**
 * Bytes read or copied at a time: large enough that calls do not count, small enough for any
 * machine.
 */
const PIECE_BYTES = 1024 * 1024;

/**
 * Called with how many bytes or pages are done; `total` does not change during one piece of work.
 */
export type OnProgress = (done: number, total: number) => void;

/** Thrown for a snapshot file that cannot be used; the message is etcd's where etcd has one. */
export class SnapshotFileError extends Error {
  override readonly name = "ImageError";
}

/**
 * The size of the image in a file, and the digest that it should have; null when the file has none.
 */
export interface SnapshotShape {
  readonly snapshotBytes: number;
  readonly digest: Uint8Array | null;
}

/**
 * What is wrong with a file's length, if no program writes files of that length; null when nothing
 * is.
 */
export function lengthProblem({ snapshotBytes, digest }: SnapshotShape): string | null {
  if (digest !== null || snapshotBytes % SNAPSHOT_UNIT_BYTES === 0) return null;
  return `${snapshotBytes} bytes are neither whole pages nor pages and a digest`;
}

/** Options of `scanSnapshot`. */
export interface SnapshotScan {
  readonly disk: Disk;
  readonly file: FileId;
  /** Path of the file, for messages. */
  readonly path: string;
  readonly newDigest: () => Digest;
  readonly onProgress: OnProgress;
}

/** Tells image and digest apart by the file's size. @throws DiskError. */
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
 * Reads the image once: computes its SHA-256 and, when `to` is given, writes it there.
 * @throws DiskError; EIO when the file became shorter meanwhile.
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

/** What is wrong with the digest of an image, in etcd's words; null when it is right. */
export function digestProblem(wanted: Uint8Array, found: Uint8Array): string | null {
  if (wanted.every((byte, at) => byte === found[at])) return null;
  return `expected sha256 [${wanted.join(" ")}], got [${found.join(" ")}]`;
}
