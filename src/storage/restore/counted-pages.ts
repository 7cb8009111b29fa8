import type { Disk, FileId } from "../../platform/disk.ts";
import { PageFlag, pageFlags } from "../bolt/pages/format.ts";
import { reserved, type ScanBuffer } from "../bolt/pages/scan-buffer.ts";
import { PageFile } from "../bolt/pages/page-file.ts";
import { loadChecksums } from "../bolt/checksums/load-checksums.ts";
import { PageChecksums } from "../bolt/checksums/page-checksums.ts";
import { checksumsPathOf } from "../member-dirs.ts";
import type { OnProgress } from "./snapshot-file.ts";

/** Cache size for a program that reads each page about once: more memory would gain nothing. */
const CACHE_BYTES = 8 * 1024 * 1024;

/**
 * A PageFile for offline tools that reports progress as pages are read. If the data directory has
 * Skein's page checksums, pages are verified against them.
 */
export class CountedPages extends PageFile {
  /** True if page checksums were loaded. */
  readonly hasChecksums: boolean;
  /** Why the checksums are unusable although Skein was the last writer; otherwise null. */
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

  /** Resets the progress count before another pass over the file. */
  resetProgress(): void {
    this.#pagesRead = 0;
  }

  override viewRaw(id: number, buffer?: ScanBuffer): Uint8Array {
    const bytes = super.viewRaw(id, buffer);
    this.#pagesRead += bytes.length / this.pageBytes;
    this.#onProgress(Math.min(this.#pagesRead, this.endPage), this.endPage);
    return bytes;
  }
}

/**
 * For one pass over all changes: a cursor gets each leaf in its own buffer, and not from a cache.
 * V8 lets some 150 MiB of dropped leaves pile up before it frees them.
 */
export class ScannedPages extends CountedPages {
  override pageForScan(id: number, buffer: ScanBuffer): Uint8Array {
    const view = this.viewRaw(id, buffer);
    const problem = this.problem(id, view);
    if (problem !== null) throw this.damaged(id, problem);
    // A cursor keeps the branches of its path.
    if (pageFlags(view, 0) === PageFlag.branch) return view.slice();
    if (view.length > this.pageBytes) return view;
    const leaf = reserved(buffer, view.length);
    leaf.set(view);
    return leaf;
  }
}
