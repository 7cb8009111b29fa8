import { parentOf } from "../../base/parent-of.ts";
import type { Disk } from "../../platform/disk.ts";
import { lockSegment } from "../wal/segments.ts";
import { checkFile, CONVERSION_TEMPORARY, databasePathOf, EncryptionError } from "./directory.ts";
import { segmentPaths } from "./directory.ts";
import { EncryptedDisk } from "./encrypted-disk.ts";
import { isZero, type MasterKeys } from "./header.ts";
import { type LinkedDirs, listOwnFiles } from "./own-files.ts";

/** Bytes copied at a time. */
const PIECE_BYTES = 1024 * 1024;

/** A directory to encrypt or decrypt. The caller holds the lock of its database. */
export interface Conversion extends LinkedDirs {
  /** The disk that holds the ciphertext. */
  readonly disk: Disk;
  readonly keys: MasterKeys;
  readonly direction: "encrypt" | "decrypt";
  readonly onProgress: (path: string, doneBytes: number, totalBytes: number) => void;
}

/**
 * Converts the files of a stopped member, each by a copy and a rename, and returns their number.
 * After a crash, a conversion in either direction finishes the work.
 *
 * Invariant: the WAL is converted first and the database last. So `checkMember` refuses a directory
 * that is half converted, and the caller's lock holds until the last rename.
 * @throws EncryptionError, WalError before anything is changed; DiskError.
 */
export function convertMember(conversion: Conversion): number {
  const { disk, keys, direction, walDir } = conversion;
  const segments = segmentPaths(disk, conversion);
  if (segments.length === 0) {
    throw new EncryptionError(`${walDir} has no log`, "Give the member's --wal-dir.");
  }
  // The WAL directory may belong to another member, which still runs.
  const last = disk.openSync(segments.at(-1)!, { write: true });
  try {
    lockSegment(disk, last, segments.at(-1)!);
  } finally {
    disk.closeSync(last);
  }
  const database = databasePathOf(disk, conversion);
  const { files, dirs, foreign } = listOwnFiles(disk, conversion);
  if (foreign.length > 0) {
    throw new EncryptionError(
      `${foreign[0]} was not made by the member, and must not be converted`,
      "Move it away, and run this command again.",
    );
  }
  // The rename would replace only the link, and the file behind it would stay as it is.
  const link = files.find((path) => conversion.isLink?.(path));
  if (link !== undefined) {
    throw new EncryptionError(
      `${link} is a link to a file, and must not be converted`,
      "Put the file itself in its place, and run this command again.",
    );
  }
  const others = files.filter((path) => path !== database && !segments.includes(path));
  const isLeftover = (path: string): boolean => path.endsWith(`/${CONVERSION_TEMPORARY}`);
  const isDue = (path: string): boolean =>
    (checkFile(disk, path, keys) === "open") === (direction === "decrypt");
  const due = [...segments, ...others.filter((path) => !isLeftover(path)), database].filter(isDue);
  for (const path of others.filter(isLeftover)) disk.removeTreeSync(path);
  // An earlier attempt may have been killed between a rename and its sync.
  for (const dir of dirs) disk.syncDirSync(dir);
  const encrypted = new EncryptedDisk(disk, keys);
  const [from, to] = direction === "encrypt" ? [disk, encrypted] : [encrypted, disk];
  let count = 0;
  for (const path of due) {
    // The WAL directory may be listed under two spellings of its path.
    if (!isDue(path)) continue;
    convertFile(from, to, path, conversion.onProgress);
    count += 1;
  }
  return count;
}

function convertFile(from: Disk, to: Disk, path: string, onProgress: Conversion["onProgress"]) {
  const temporary = `${parentOf(path)}/${CONVERSION_TEMPORARY}`;
  const source = from.openSync(path, {});
  try {
    const target = to.openSync(temporary, { write: true, create: true, exclusive: true });
    try {
      const size = from.sizeSync(source);
      const buffer = new Uint8Array(Math.min(size, PIECE_BYTES));
      for (let offset = 0; offset < size; offset += buffer.length) {
        const piece = buffer.subarray(0, from.readSync(source, buffer, offset));
        // The unused end of the database stays a hole.
        if (!isZero(piece)) to.writeSync(target, piece, offset);
        onProgress(path, offset + piece.length, size);
      }
      to.truncateSync(target, size);
      to.syncSync(target);
    } finally {
      to.closeSync(target);
    }
  } finally {
    from.closeSync(source);
  }
  to.renameSync(temporary, path);
  to.syncDirSync(parentOf(path));
}
