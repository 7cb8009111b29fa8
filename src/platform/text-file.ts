// Small text files, read and written with blocking calls.

import { parentOf } from "../base/parent-of.ts";
import type { Disk } from "./disk.ts";

/** The content of a file that exists. @throws DiskError. */
export function readTextFile(disk: Disk, path: string): string {
  const file = disk.openSync(path, {});
  try {
    const bytes = new Uint8Array(disk.sizeSync(file));
    disk.readSync(file, bytes, 0);
    return new TextDecoder().decode(bytes);
  } finally {
    disk.closeSync(file);
  }
}

/** Creates or replaces a file, atomically and durably. @throws DiskError. */
export function writeTextFile(disk: Disk, path: string, text: string): void {
  const temporary = `${path}.tmp`;
  const file = disk.openSync(temporary, { write: true, create: true });
  try {
    disk.truncateSync(file, 0);
    if (text !== "") disk.writeSync(file, new TextEncoder().encode(text), 0);
    disk.syncSync(file);
  } finally {
    disk.closeSync(file);
  }
  disk.renameSync(temporary, path);
  disk.syncDirSync(parentOf(path));
}
