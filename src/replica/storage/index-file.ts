import type { LeafOutlines } from "../../storage/bolt/values/leaf-outlines.ts";
import type { Sliced } from "../../base/sliced.ts";
import {
  readCheckpoint,
  readOutlines,
  readTable,
  writeCheckpoint,
} from "../../state/mvcc/store/checkpoint.ts";
import type { RestoredIndex } from "../../state/mvcc/store/restore.ts";
import { type Disk, DiskError, type FileId } from "../../platform/disk.ts";
import type { Logger } from "../../platform/logger.ts";

/** A smaller index (under about 40,000 keys) is rebuilt faster than the process starts. */
const INDEX_BYTES_MIN = 4 * 1024 * 1024;
/** An index with this ratio of allocated to used memory is rebuilt instead, which shrinks it. */
const SPARSE_FACTOR = 2;
/**
 * From this many pages of long leaves on, usually 1 GiB, their outlines are saved too, and the next
 * start does not read them. Below it, finding damage at the start is worth the few seconds.
 */
export const OUTLINED_PAGES_MIN = 256 * 1024;
/** The free disk space must be at least this multiple of the file's size. */
const FREE_PARTS = 4;

/**
 * `member/db.index`: a checkpoint of the key index, written at graceful shutdown to speed up the
 * next start. It is optional, so disk errors are only logged.
 */
export class IndexFile {
  readonly #disk: Disk;
  readonly #logger: Logger;
  readonly #dataDir: string;
  readonly #path: string;

  constructor({ disk, logger }: { disk: Disk; logger: Logger }, dataDir: string) {
    this.#disk = disk;
    this.#logger = logger;
    this.#dataDir = dataDir;
    this.#path = `${dataDir}/member/db.index`;
  }

  /** The fingerprint of the checkpoint's database; null without a valid checkpoint. */
  *fingerprint(): Sliced<string | null> {
    const disk = this.#disk;
    if (!disk.existsSync(this.#path)) return null;
    const table = yield* this.#using(false, (file) => readTable(disk, file));
    return table?.fingerprint ?? null;
  }

  /** The index of the database with this `fingerprint`; null when the file does not have it. */
  *read(fingerprint: string): Sliced<RestoredIndex | null> {
    const disk = this.#disk;
    const restored = yield* this.#using(false, function* (file) {
      const table = yield* readTable(disk, file);
      return table?.fingerprint === fingerprint ? yield* readCheckpoint(disk, file, table) : null;
    });
    const fields = { path: this.#path };
    if (restored !== null) this.#logger.log("info", "read the index from its checkpoint", fields);
    else this.#logger.log("warn", "the checkpoint is damaged; building the index anew", fields);
    return restored;
  }

  /** The outlines of the database with this `fingerprint`; null when the file has none. */
  *readOutlines(fingerprint: string | null): Sliced<LeafOutlines | null> {
    const disk = this.#disk;
    const outlines = yield* this.#using(false, function* (file) {
      const table = yield* readTable(disk, file);
      return table?.fingerprint === fingerprint ? yield* readOutlines(disk, file, table) : null;
    });
    if (outlines === null) return null;
    this.#logger.log("info", "large values are verified when they are read, and not at startup", {
      pages: outlines.pages,
      hint: `To verify them at startup, first delete ${this.#path}.`,
    });
    return outlines;
  }

  /** Writes a checkpoint if that is worthwhile. The database must be locked. */
  *write(restored: RestoredIndex, fingerprint: string, outlines: LeafOutlines): Sliced<void> {
    const disk = this.#disk;
    const { inUseBytes, capacityBytes } = restored.index;
    const isIndexWorthIt =
      inUseBytes >= INDEX_BYTES_MIN && capacityBytes <= inUseBytes * SPARSE_FACTOR;
    const savesOutlines = outlines.pages >= OUTLINED_PAGES_MIN;
    if (!isIndexWorthIt && !savesOutlines) return;
    if (disk.freeBytesSync(this.#dataDir) < capacityBytes * FREE_PARTS) return;
    const outcome = yield* this.#using(true, (file) =>
      writeCheckpoint(disk, file, restored, fingerprint, savesOutlines ? outlines : null),
    );
    if (outcome === null) this.remove();
  }

  /** Removes the file, which the first commit makes useless. The database must be locked. */
  remove(): void {
    try {
      if (this.#disk.existsSync(this.#path)) this.#disk.unlinkSync(this.#path);
    } catch (error) {
      this.#failed(error);
    }
  }

  /** Does `work` on the file, or on a new one; null after a fault of the disk. */
  *#using<T>(isNew: boolean, work: (file: FileId) => Sliced<T>): Sliced<T | null> {
    try {
      const options = { write: isNew, create: isNew, exclusive: isNew };
      const file = this.#disk.openSync(this.#path, options);
      try {
        return yield* work(file);
      } finally {
        this.#disk.closeSync(file);
      }
    } catch (error) {
      this.#failed(error);
      return null;
    }
  }

  #failed(error: unknown): void {
    if (!(error instanceof DiskError)) throw error;
    this.#logger.log("warn", "continuing without a checkpoint of the index", {
      error: error.message,
    });
  }
}
