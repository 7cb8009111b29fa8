// The mark `separate-wal` of a data directory names the member whose WAL belongs to it.

import type { Disk } from "../platform/disk.ts";
import { readTextFile } from "../platform/text-file.ts";
import { walPlaceFileOf } from "./member-dirs.ts";

/** The text of the mark. */
export function walOwnerText(memberId: bigint): string {
  return `member ${memberId.toString(16)}`;
}

/** The id in the mark; null if there is no mark, or it has none. @throws DiskError */
export function walOwnerOf(disk: Disk, dataDir: string): bigint | null {
  const path = walPlaceFileOf(dataDir);
  const id = disk.existsSync(path) && /^member ([0-9a-f]+)$/u.exec(readTextFile(disk, path))?.[1];
  return id ? BigInt(`0x${id}`) : null;
}
