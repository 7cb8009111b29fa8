import type { Disk, FileId } from "../../../platform/disk.ts";
import { BoltError } from "./error.ts";
import type { PageFile } from "./page-file.ts";

/**
 * Makes the commit found at open durable. The previous process may have been killed before it
 * synced the meta page or the file's rename. We would then overwrite pages of an older commit that
 * a power loss could bring back. bbolt does not guard against this.
 *
 * The meta page is rewritten, because after a failed sync the kernel may consider it clean. The
 * pages it references were synced before it.
 */
export function makeDurable(disk: Disk, path: string, file: FileId, pages: PageFile): void {
  pages.rewriteMeta();
  disk.syncSync(file);
  disk.syncDirSync(path.slice(0, path.lastIndexOf("/")) || "/");
}

/** The error for a database that another process has open. */
export function lockedError(file: string): BoltError {
  return new BoltError({
    code: "locked",
    message: "the database is locked by another process",
    file,
    remedy: "Stop the other member, etcd or Skein, that uses this data directory.",
  });
}
