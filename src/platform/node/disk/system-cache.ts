// Asks Linux which parts of a file it has cached. Unlike a read with RWF_NOWAIT, mincore(2) starts
// no I/O on the calling thread, and works on overlayfs and tmpfs.

import * as fs from "node:fs";
import { bindLibc } from "../libc.ts";

/** One query covers this much, which costs about twice as much as a query of one page. */
const REGION_BYTES = 512 * 1024;
/** For how long a wholly cached region is not queried again. A query costs as much as two reads. */
const REGION_VALID_MS = 200;
/** A mapping grows in steps of this size. It takes address space only, and is never accessed. */
const MAPPING_STEP_BYTES = 256 * 1024 * 1024;
const PROT_NONE = 0;
const MAP_SHARED = 1;

type Libc = NonNullable<ReturnType<typeof bindLibc<"mmap" | "munmap" | "mincore" | "getpagesize">>>;

interface Mapping {
  readonly address: bigint;
  readonly bytes: number;
  /** By region: until when it counts as cached. */
  readonly validUntilMs: Float64Array;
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

  constructor(libc: Libc) {
    this.#libc = libc;
    this.#pageBytes = Number(libc.getpagesize());
    this.#pages = new Uint8Array(REGION_BYTES / this.#pageBytes);
  }

  /** True if all bytes of `[start, end)` that the file has are cached. */
  has(fd: number, start: number, end: number, nowMs: number): boolean {
    const mapping = this.#mappingOf(fd, end);
    if (mapping === null) return false;
    const pages = this.#pages;
    for (let base = start - (start % REGION_BYTES); base < end; base += REGION_BYTES) {
      if (nowMs < mapping.validUntilMs[base / REGION_BYTES]!) continue;
      const address = mapping.address + BigInt(base);
      if (this.#libc.mincore(address, BigInt(REGION_BYTES), pages) !== 0) return false;
      if (!pages.includes(0)) mapping.validUntilMs[base / REGION_BYTES] = nowMs + REGION_VALID_MS;
      const missing = pages.indexOf(0, Math.floor(Math.max(0, start - base) / this.#pageBytes));
      const offset = base + missing * this.#pageBytes;
      if (missing >= 0 && offset < end) return offset >= sizeOf(fd);
    }
    return true;
  }

  /** Call before `fd` is closed: a mapping would keep the file, and its lock. */
  forget(fd: number): void {
    const mapping = this.#mappings.get(fd);
    this.#mappings.delete(fd);
    if (mapping) this.#libc.munmap(mapping.address, BigInt(mapping.bytes));
  }

  #mappingOf(fd: number, end: number): Mapping | null {
    const known = this.#mappings.get(fd);
    if (known === null || (known !== undefined && end <= known.bytes)) return known;
    this.forget(fd);
    const bytes = (Math.floor(end / MAPPING_STEP_BYTES) + 1) * MAPPING_STEP_BYTES;
    const address = BigInt(this.#libc.mmap(0n, BigInt(bytes), PROT_NONE, MAP_SHARED, fd, 0n));
    const validUntilMs = new Float64Array(bytes / REGION_BYTES);
    const mapping = address === -1n ? null : { address, bytes, validUntilMs };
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
