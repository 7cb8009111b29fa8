// The files of a simulated member.

import type { Disk } from "../../../src/platform/disk.ts";

export const DATABASE = "data/member/snap/db";
export const WAL = "data/member/wal";
export const DIRECTORIES = { dataDir: "data", walDir: WAL } as const;

/** The bytes of a file; none if it is missing. */
export function contentOf(disk: Disk, path: string): Buffer {
  if (!disk.existsSync(path)) return Buffer.alloc(0);
  const file = disk.openSync(path, {});
  const bytes = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes;
}
