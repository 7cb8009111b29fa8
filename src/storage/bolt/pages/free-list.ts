import { META_PAGES, PAGE_HEADER_BYTES, readU32 } from "./format.ts";

/**
 * Page numbers in a stored list of free pages, ascending; null when the page is not such a list.
 */
export function readFreeList(page: Uint8Array): Float64Array | null {
  let count = page[10]! | (page[11]! << 8);
  let at = PAGE_HEADER_BYTES;
  if (count === 0xffff) {
    count = readU32(page, at);
    at += 8;
  }
  if (at + count * 8 > page.length) return null;
  const free = new Float64Array(count);
  for (let i = 0; i < count; i++, at += 8) {
    free[i] = readU32(page, at + 4) * 2 ** 32 + readU32(page, at);
    if (free[i]! < META_PAGES || (i > 0 && free[i]! <= free[i - 1]!)) return null;
  }
  return free;
}
