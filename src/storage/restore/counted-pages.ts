import type { Disk, FileId } from "../../platform/disk.ts";
import { PageFile } from "../bolt/pages/page-file.ts";
import { loadChecksums, checksumsPathOf } from "../bolt/checksums/load-checksums.ts";
import { PageChecksums } from "../bolt/checksums/page-checksums.ts";
import type { OnProgress } from "./snapshot-file.ts";

/** Cache size for a program that reads each page about once: more memory would gain nothing. */
const CACHE_BYTES = 8 * 1024 * 1024;

/**
 * The pages of a database or snapshot for a tool: reports how many were read. Like a member, it
 * refuses a page that does not match the checksum which Skein left for it in the data directory.
 */
export class CountedPages extends PageFile {
  /** True when there are such checksums. */
  readonly hasChecksums: boolean;
  /** Why there are none although Skein wrote last; else null. */
  readonly checksumsProblem: string | null;
  readonly #onProgress: OnProgress;
  #pagesRead = 0;

  /** @throws BoltError when the file is no database; DiskError. */
  constructor(disk: Disk, file: FileId, path: string, onProgress: OnProgress = () => {}) {
    super(disk, file, path, CACHE_BYTES);
    this.#onProgress = onProgress;
    const checksums = new PageChecksums();
    const source = { disk, path: checksumsPathOf(path), checksums, isReadOnly: true };
    const loaded = loadChecksums(source, { ...this.meta, mark: this.mark });
    this.hasChecksums = loaded !== null && "file" in loaded;
    const isMissed = loaded !== null && "reason" in loaded && !loaded.isExpected;
    this.checksumsProblem = isMissed ? loaded.reason : null;
    if (loaded === null || "reason" in loaded) return;
    disk.closeSync(loaded.file);
    this.verifyWith(checksums);
  }

  /** To be called before another pass through the file. */
  countAnew(): void {
    this.#pagesRead = 0;
  }

  override glance(id: number): Uint8Array {
    const bytes = super.glance(id);
    this.#pagesRead += bytes.length / this.pageBytes;
    this.#onProgress(Math.min(this.#pagesRead, this.endPage), this.endPage);
    return bytes;
  }
}
