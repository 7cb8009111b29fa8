import { DiskError } from "../../platform/disk.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import { DAMAGED_FILE_REMEDY } from "../damage-remedy.ts";
import { parseSegmentName } from "./format.ts";
import type { SegmentName } from "./format.ts";
import { WalError } from "./types.ts";

/** The segments of a directory in order; other names are ignored. Empty when it does not exist. */
export function listSegments(disk: Disk, dir: string): SegmentName[] {
  if (!disk.existsSync(dir)) return [];
  const segments: SegmentName[] = [];
  for (const name of disk.listSync(dir)) {
    const parsed = parseSegmentName(name);
    if (parsed !== null) segments.push(parsed);
  }
  return segments;
}

/**
 * The position of the last segment whose index is ≤ `index`.
 * @throws WalError if there is none, or a later segment is missing.
 */
export function chooseSegment(
  dir: string,
  segments: readonly SegmentName[],
  index: number,
): number {
  const chosen = segments.findLastIndex((segment) => segment.index <= index);
  if (chosen < 0) throw missing(dir, "not-found", `for index ${index}`);
  requireGapless(dir, segments.slice(chosen));
  return chosen;
}

/**
 * Checks that the sequence numbers are consecutive.
 * @throws WalError.
 */
export function requireGapless(dir: string, segments: readonly SegmentName[]): void {
  for (let i = 1; i < segments.length; i++) {
    if (segments[i].sequence === segments[i - 1].sequence + 1) continue;
    throw missing(dir, "file-gap", `between ${segments[i - 1].name} and ${segments[i].name}`);
  }
}

function missing(dir: string, code: "not-found" | "file-gap", which: string): WalError {
  return new WalError({
    code,
    message: `wal: file not found: no segment ${which}`,
    file: dir,
    offset: -1,
    remedy: `If you have the missing segments, put them back. ${DAMAGED_FILE_REMEDY}`,
  });
}

/**
 * Locks a segment as etcd does: with an open-file-description lock, or flock if the system has
 * none. If we merely lack the tool for the former, we do not fall back. Another process may have
 * that tool, and the two kinds of lock do not exclude each other.
 * @throws WalError if another process holds the lock, or locking is impossible.
 */
export function lockSegment(disk: Disk, file: FileId, path: string): void {
  for (const kind of ["record", "flock"] as const) {
    try {
      if (disk.tryLockSync(file, kind)) return;
      throw new WalError({
        code: "locked",
        message: "wal: segment is locked by another process",
        file: path,
        offset: -1,
        remedy: "Stop the other member that uses this data directory.",
      });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code === "ENOLCK") break;
      if (error.code !== "ENOTSUP") throw error;
    }
  }
  throw new WalError({
    code: "locked",
    message: "wal: this machine offers no way to lock a file",
    file: path,
    offset: -1,
    remedy:
      "Use a file system that supports locks. If this one does, use a Node that has node:ffi, " +
      "or install the npm package fs-native-extensions.",
  });
}
