import { admitRead, type Disk, type FileId } from "../../../platform/disk.ts";
import { WRONG_CHECKSUM } from "../pages/error.ts";
import { META_PAGES, pageOverflow, readU32 } from "../pages/format.ts";
import type { PageFile } from "../pages/page-file.ts";
import { pageChecksum } from "./page-checksum.ts";
import { type PageChecksums, UNKNOWN_CHECKSUM } from "./page-checksums.ts";

/** Bytes that one `verify` reads: about a third of a millisecond. */
const STEP_BYTES = 256 * 1024;

export interface PageScrubOptions {
  readonly disk: Disk;
  readonly file: FileId;
  readonly pages: Pick<PageFile, "pageBytes" | "endPage" | "damaged" | "damage">;
  readonly checksums: PageChecksums;
  readonly isFree: (id: number) => boolean;
  /** The pages that are not on the disk yet. */
  readonly unwritten: ReadonlyMap<number, Uint8Array>;
}

/**
 * Reads a database that is in use against its checksums, again and again, and bypasses the page
 * caches. It pins no pages, so a pass may take hours.
 *
 * Between two steps, the position may come to lie inside a page with overflow, where no checksum
 * applies. A step therefore begins at a page that the last step has passed, and ignores mismatches
 * until it has met a page boundary.
 */
export class PageScrub {
  readonly #options: PageScrubOptions;
  #position = META_PAGES;

  constructor(options: PageScrubOptions) {
    this.#options = options;
  }

  /** True before the first step of a pass. */
  get isAtStart(): boolean {
    return this.#position === META_PAGES;
  }

  /**
   * Verifies the next pages, and returns their bytes.
   * @throws BoltError for a damaged page, which the next call reports again; DiskError; DiskWait.
   */
  verify(): number {
    const { disk, file, pages, checksums, isFree, unwritten } = this.#options;
    const { pageBytes, endPage } = pages;
    this.#verifyDamaged();
    const first = this.#startOfUnwritten(this.#position);
    // One wait for the whole step, instead of one for each page.
    admitRead(disk, file, first * pageBytes, Math.min(STEP_BYTES, (endPage - first) * pageBytes));
    const stepEnd = first + STEP_BYTES / pageBytes;
    const buffer = new Uint8Array(pageBytes);
    let isAtBoundary = first === META_PAGES;
    let id = first;
    let passed = first;
    while (id < endPage && (id < stepEnd || passed <= this.#position)) {
      const bytes = isFree(id)
        ? pageBytes
        : (unwritten.get(id)?.length ?? this.#intact(id, buffer));
      if (bytes === 0 && isAtBoundary && checksums.get(id) !== UNKNOWN_CHECKSUM) {
        throw pages.damaged(id, WRONG_CHECKSUM);
      }
      isAtBoundary = bytes > 0;
      if (isAtBoundary) passed = id;
      id += Math.max(1, bytes / pageBytes);
    }
    this.#position = id < endPage ? passed : META_PAGES;
    return (id - first) * pageBytes;
  }

  /** Reads the pages again that any read has found damaged, and forgets those that are intact. */
  #verifyDamaged(): void {
    const { pages, isFree, unwritten } = this.#options;
    for (const [id, error] of pages.damage) {
      const isInFile = id < pages.endPage && !isFree(id) && !unwritten.has(id);
      if (isInFile && this.#intact(id, new Uint8Array(pages.pageBytes)) === 0) throw error;
      pages.damage.delete(id);
    }
  }

  /** The disk still has older pages below an unwritten one, and their checksums may match. */
  #startOfUnwritten(id: number): number {
    const { pages, unwritten } = this.#options;
    for (const [start, { length }] of unwritten) {
      if (start < id && id < start + length / pages.pageBytes) return start;
    }
    return id;
  }

  /** The bytes of page `id` with its overflow; 0 unless the disk has it with the right checksum. */
  #intact(id: number, buffer: Uint8Array): number {
    const { disk, file, pages, checksums } = this.#options;
    const { pageBytes, endPage } = pages;
    const read = (into: Uint8Array): boolean =>
      disk.readSync(file, into, id * pageBytes) === into.length;
    if (!read(buffer) || readU32(buffer, 0) !== id) return 0;
    const count = 1 + pageOverflow(buffer, 0);
    if (id + count > endPage) return 0;
    const page = count === 1 ? buffer : new Uint8Array(count * pageBytes);
    if (count > 1 && !read(page)) return 0;
    return pageChecksum(page) === checksums.get(id) ? page.length : 0;
  }
}
