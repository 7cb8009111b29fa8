import { type Disk, DiskError, type FileId } from "../../../platform/disk.ts";
import { PageFlag, writeU64 } from "./format.ts";
import { writeMeta } from "./meta.ts";

/** Page size of new databases: the page size of memory on nearly all machines. */
const PAGE_BYTES = 4096;
const FREE_LIST_PAGE = 2;
const ROOT_PAGE = 3;
const PAGES = 4;

/**
 * Creates an empty database as bbolt does: two meta pages, an empty freelist and an empty root
 * leaf. It is written under a temporary name, so a crash never leaves a partial file. If another
 * process wins the race, its file and lock are left intact.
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

/** Creates a unique temporary file. Startup removes any that a crash leaves behind. */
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
 * Initializes an empty file that the caller has locked. bbolt leaves such a file if it is killed
 * between locking and writing. We write in place: after a rename, a process waiting for the lock
 * would acquire it on the unlinked file.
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
