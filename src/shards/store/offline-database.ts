import { COMMIT_BYTES_MAX } from "../../storage/backend/backend.ts";
import { type BoltBackend, openBolt } from "../../storage/bolt/tree/bolt-backend.ts";
import { checksumsPathOf } from "../../storage/member-dirs.ts";
import type { BlockingDisk } from "../../storage/restore/blocking-disk.ts";

/** A database that a tool writes in batches, with blocking calls. */
export class OfflineDatabase implements Disposable {
  readonly backend: BoltBackend;
  readonly #disk: BlockingDisk;

  /** Opens or creates the file. @throws BoltError, DiskError */
  constructor(disk: BlockingDisk, path: string, hasChecksums: boolean) {
    const onFailure = (error: Error): never => {
      throw error;
    };
    const checksums = { path: checksumsPathOf(path), tuning: { partPages: Infinity } };
    this.#disk = disk;
    this.backend = openBolt({ disk, path, onFailure, ...(hasChecksums ? { checksums } : {}) });
  }

  commitIfLarge(): void {
    if (this.backend.pendingBytes >= COMMIT_BYTES_MAX) this.commit();
  }

  commit(): void {
    this.backend.commit();
    this.#disk.settle();
    while (this.backend.maintain(Infinity));
  }

  [Symbol.dispose](): void {
    if (this.backend.isIdle) this.backend.close();
  }
}
