import type { Disk, FileId } from "../../platform/disk.ts";
import { PageFile } from "../backend/bolt-pages/page-file.ts";
import type { OnProgress } from "./image.ts";

/** Cache size for a program that reads each page about once: more memory would gain nothing. */
const CACHE_BYTES = 8 * 1024 * 1024;

/** A page file that reports how many pages were read. */
export class CountedPages extends PageFile {
  readonly #onProgress: OnProgress;
  #pagesRead = 0;

  /** @throws BoltError when the file is no database; DiskError. */
  constructor(disk: Disk, file: FileId, path: string, onProgress: OnProgress = () => {}) {
    super(disk, file, path, CACHE_BYTES);
    this.#onProgress = onProgress;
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
