import { crc32 } from "node:zlib";
import { META_PAGES, PageFlag, readU32 } from "../../storage/bolt/pages/format.ts";

/** The header and the first element of a page, and what follows. No useful page is shorter. */
const COMPARED_BYTES = 48;
/** The offset of the type in a page's header, behind the page number. */
const TYPE_AT = 8;
/** Bounds the memory. */
const IMITATIONS_MAX = 1_000_000;

/** The bytes in clients' requests that look like the start of a page of the database. */
export class Imitations {
  readonly #hashes = new Set<number>();

  /** True if the search has stopped at its limit. */
  get isIncomplete(): boolean {
    return this.#hashes.size >= IMITATIONS_MAX;
  }

  /** Searches the bytes of a WAL segment. */
  addFrom(bytes: Buffer): void {
    for (const type of [PageFlag.branch, PageFlag.leaf]) {
      const pattern = Buffer.of(type, 0);
      for (let at = bytes.indexOf(pattern, TYPE_AT); at >= 0; at = bytes.indexOf(pattern, at + 1)) {
        if (this.isIncomplete) return;
        const start = at - TYPE_AT;
        const hasNumber = readU32(bytes, start + 4) === 0 && readU32(bytes, start) >= META_PAGES;
        if (hasNumber) this.#hashes.add(hashOf(bytes.subarray(start)));
      }
    }
  }

  /** True if a client has sent the bytes with which `page` begins. */
  has(page: Uint8Array): boolean {
    return this.#hashes.size > 0 && this.#hashes.has(hashOf(page));
  }
}

function hashOf(page: Uint8Array): number {
  return readU32(page, 0) * 2 ** 32 + crc32(page.subarray(0, COMPARED_BYTES));
}
