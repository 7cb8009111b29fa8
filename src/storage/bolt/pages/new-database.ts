import { type Disk, DiskError, type FileId } from "../../../platform/disk.ts";
import { PageFlag, writeU64 } from "./format.ts";
import { writeMeta } from "./meta.ts";

/** Page size of new databases: the page size of memory on nearly all machines. */
const PAGE_BYTES = 4096;
const FREE_LIST_PAGE = 2;
const ROOT_PAGE = 3;
const PAGES = 4;

/**
 * Makes an empty database as bbolt does: two meta pages, an empty list of free pages, an empty root
 * leaf. The file is written under another name and then renamed, so that a crash never leaves an
 * incomplete one. If another process is quicker, its file stays, and with it its lock.
 */
export function newDatabase(disk: Disk, path: string): void {
  const { temporary, file } = newTemporary(disk, path);
  try {
    fillDatabase(disk, file);
  } finally {
    disk.closeSync(file);
  }
  try {
    disk.renameExclusiveSync(temporary, path);
  } catch (error) {
    if (!disk.existsSync(path)) throw error;
    disk.removeTreeSync(temporary);
  }
  disk.syncDirSync(path.slice(0, path.lastIndexOf("/")) || "/");
}

/** A file that nobody else writes. Members remove such names when a crash has left them. */
function newTemporary(disk: Disk, path: string): { temporary: string; file: FileId } {
  for (let number = 0; ; number++) {
    const temporary = `${path}.tmp.${number}`;
    try {
      const file = disk.openSync(temporary, { write: true, create: true, exclusive: true });
      return { temporary, file };
    } catch (error) {
      if (!(error instanceof DiskError) || error.code !== "EEXIST") throw error;
    }
  }
}

/**
 * Makes a database of an empty file that the caller has locked. bbolt leaves such a file when it is
 * killed between locking and writing. The file is not replaced by a new one: a process that waits
 * for the lock would get the old file, which has no name any more.
 */
export function fillDatabase(disk: Disk, file: FileId): void {
  const bytes = new Uint8Array(PAGES * PAGE_BYTES);
  for (const page of [0, 1]) {
    const place = bytes.subarray(page * PAGE_BYTES, (page + 1) * PAGE_BYTES);
    writeMeta(place, page, {
      pageBytes: PAGE_BYTES,
      rootPage: ROOT_PAGE,
      freeListPage: FREE_LIST_PAGE,
      endPage: PAGES,
      txid: page,
    });
  }
  pageHeader(bytes, FREE_LIST_PAGE, PageFlag.freeList);
  pageHeader(bytes, ROOT_PAGE, PageFlag.leaf);
  disk.writeSync(file, bytes, 0);
  disk.syncSync(file);
}

function pageHeader(bytes: Uint8Array, page: number, flag: number): void {
  writeU64(bytes, page * PAGE_BYTES, page);
  bytes[page * PAGE_BYTES + 8] = flag;
}
