// Asks Linux which parts of a file it has cached. Unlike a read with RWF_NOWAIT, mincore(2) starts
// no I/O on the calling thread, and works on overlayfs and tmpfs.

import * as fs from "node:fs";
import { ASSUMED_MS, ASSUMED_UNDER_LOAD_MS, REFETCHES_PER_SECOND } from "../../disk-reads.ts";
import { bindLibc } from "../libc.ts";

/** One query covers this much, and costs as much as four queries of a page, or as four reads. */
const REGION_BYTES = 512 * 1024;
/** Pages that were cached are queried again at most this often, all together. */
const REQUERY_GAP_MS = 1000 / REFETCHES_PER_SECOND;
/** A mapping grows in steps of this size. It takes address space only, and is never accessed. */
const MAPPING_STEP_BYTES = 256 * 1024 * 1024;
const PROT_NONE = 0;
const MAP_SHARED = 1;

type Libc = NonNullable<ReturnType<typeof bindLibc<"mmap" | "munmap" | "mincore" | "getpagesize">>>;

interface Mapping {
  readonly address: bigint;
  readonly bytes: number;
  /** By page: 1 if it was cached at the last query of its region. */
  readonly pages: Uint8Array;
  /** By region: the time of that query. */
  readonly queriedMs: Float64Array;
}

/** Returns null if this Node or this system has no means to ask. */
export function openSystemCache(): SystemCache | null {
  const libc = bindLibc("mmap", "munmap", "mincore", "getpagesize");
  return libc === null ? null : new SystemCache(libc);
}

/** The operating system's page cache. */
export class SystemCache {
  readonly #libc: Libc;
  readonly #pageBytes: number;
  /** The result of a query: a byte for each page of a region. */
  readonly #pages: Uint8Array;
  /** By descriptor; null for a file that cannot be mapped. */
  readonly #mappings = new Map<number, Mapping | null>();
  #requeriedMs = -Infinity;
  /** When a region was last found to have lost a page. Others may then have lost some too. */
  #evictedMs = -Infinity;

  constructor(libc: Libc) {
    this.#libc = libc;
    this.#pageBytes = Number(libc.getpagesize());
    this.#pages = new Uint8Array(REGION_BYTES / this.#pageBytes);
  }

  /** True if all bytes of `[start, end)` that the file has are cached. */
  has(fd: number, start: number, end: number, nowMs: number): boolean {
    const mapping = this.#mappingOf(fd, end);
    if (mapping === null) return false;
    const pageBytes = this.#pageBytes;
    for (let page = Math.floor(start / pageBytes); page * pageBytes < end; page += 1) {
      const region = Math.floor(page / this.#pages.length);
      if (mapping.pages[page] !== 0 && this.#stillHolds(mapping.queriedMs[region]!, nowMs))
        continue;
      if (!this.#query(mapping, region, nowMs)) return false;
      if (mapping.pages[page] === 0) return page * pageBytes >= sizeOf(fd);
    }
    return true;
  }

  /** Call before `fd` is closed: a mapping would keep the file, and its lock. */
  forget(fd: number): void {
    const mapping = this.#mappings.get(fd);
    this.#mappings.delete(fd);
    if (mapping) this.#libc.munmap(mapping.address, BigInt(mapping.bytes));
  }

  /** Under load, a sample of the regions is queried again, and speaks for the others. */
  #stillHolds(queriedMs: number, nowMs: number): boolean {
    const isSampled = nowMs - this.#requeriedMs < REQUERY_GAP_MS && queriedMs > this.#evictedMs;
    return nowMs - queriedMs < (isSampled ? ASSUMED_UNDER_LOAD_MS : ASSUMED_MS);
  }

  #query({ address, pages, queriedMs }: Mapping, region: number, nowMs: number): boolean {
    const result = this.#pages;
    const from = address + BigInt(region * REGION_BYTES);
    if (this.#libc.mincore(from, BigInt(REGION_BYTES), result) !== 0) return false;
    for (let at = 0, page = region * result.length; at < result.length; at += 1, page += 1) {
      if (pages[page] !== 0) this.#requeriedMs = nowMs;
      if (pages[page]! > result[at]!) this.#evictedMs = nowMs;
      pages[page] = result[at]!;
    }
    queriedMs[region] = nowMs;
    return true;
  }

  #mappingOf(fd: number, end: number): Mapping | null {
    const known = this.#mappings.get(fd);
    if (known === null || (known !== undefined && end <= known.bytes)) return known;
    this.forget(fd);
    const bytes = (Math.floor(end / MAPPING_STEP_BYTES) + 1) * MAPPING_STEP_BYTES;
    const address = BigInt(this.#libc.mmap(0n, BigInt(bytes), PROT_NONE, MAP_SHARED, fd, 0n));
    const pages = new Uint8Array(bytes / this.#pageBytes);
    const queriedMs = new Float64Array(bytes / REGION_BYTES);
    const mapping = address === -1n ? null : { address, bytes, pages, queriedMs };
    this.#mappings.set(fd, mapping);
    return mapping;
  }
}

function sizeOf(fd: number): number {
  try {
    return fs.fstatSync(fd).size;
  } catch {
    // The read that follows reports the error.
    return Infinity;
  }
}
