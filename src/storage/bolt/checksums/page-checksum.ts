/**
 * Each sector has a checksum of its own, so that a part of a page can be read and checked without
 * the rest.
 */
export const SECTOR_BYTES = 512;
const SECTOR_WORDS = SECTOR_BYTES / 4;

/** The primes of XXH32. */
const PRIME_1 = 0x9e37_79b1 | 0;
const PRIME_2 = 0x85eb_ca77 | 0;
const PRIME_3 = 0xc2b2_ae3d | 0;
/** XXH32 processes four independent lanes, which the CPU multiplies in parallel. */
const LANES = 4;

/**
 * Process-wide scratch state: the sector checksums of the last page, for `copySectorChecksums`, and
 * a cached view of that page's buffer, which the next page usually shares.
 */
const SCRATCH: Record<"sectors" | "words", Int32Array> = {
  sectors: new Int32Array(8),
  words: new Int32Array(0),
};

/**
 * The checksum of a page with its overflow pages: XXH32 (seed 0) over the XXH32 of each sector,
 * padded with zeros to a multiple of 16 bytes; 0 becomes 1. A CRC would take several times as long,
 * and this is computed for every page that is read. Damage within one aligned word of four bytes is
 * always noticed; other damage is missed in one of 2^32 cases. The length of `page` must be a
 * multiple of 16 bytes.
 */
export function pageChecksum(page: Uint8Array): number {
  const { buffer, byteOffset, length } = page;
  if (byteOffset % 4 !== 0) return pageChecksum(new Uint8Array(page));
  if (SCRATCH.words.buffer !== buffer)
    SCRATCH.words = new Int32Array(buffer, 0, buffer.byteLength >>> 2);
  return wordsChecksum(SCRATCH.words, byteOffset >>> 2, (byteOffset + length) >>> 2);
}

/** `pageChecksum` of the words [start, end). */
export function wordsChecksum(words: Int32Array, start: number, end: number): number {
  const count = Math.ceil((end - start) / SECTOR_WORDS);
  const filled = Math.ceil(count / LANES) * LANES;
  if (filled > SCRATCH.sectors.length) SCRATCH.sectors = new Int32Array(filled * 2);
  const { sectors } = SCRATCH;
  let sector = 0;
  for (let at = start; at < end; at += SECTOR_WORDS, sector += 1) {
    sectors[sector] = sectorChecksum(words, at, Math.min(at + SECTOR_WORDS, end));
  }
  for (; sector < filled; sector += 1) sectors[sector] = 0;
  const sum = sectorChecksum(sectors, 0, filled) >>> 0;
  return sum === 0 ? 1 : sum;
}

/**
 * XXH32 of `words[start, end)`, as a signed number. The number of words must be a multiple of four.
 */
export function sectorChecksum(words: Int32Array, start: number, end: number): number {
  let a = (PRIME_1 + PRIME_2) | 0;
  let b = PRIME_2;
  let c = 0;
  let d = -PRIME_1 | 0;
  // Without each `| 0` V8 checks the sum for overflow, which takes a third longer.
  for (let i = start | 0; i < end; i = (i + 4) | 0) {
    a = round(a, words[i]!);
    b = round(b, words[(i + 1) | 0]!);
    c = round(c, words[(i + 2) | 0]!);
    d = round(d, words[(i + 3) | 0]!);
  }
  const lanes = rotateLeft(a, 1) + rotateLeft(b, 7) + rotateLeft(c, 12) + rotateLeft(d, 18);
  return avalanche((lanes + (end - start) * 4) | 0);
}

/** Copies the first `count` sector checksums of the most recently checksummed page. */
export function copySectorChecksums(into: Int32Array, at: number, count: number): void {
  for (let i = 0; i < count; i++) into[at + i] = SCRATCH.sectors[i]!;
}

/** Mixes one word into a lane. */
function round(lane: number, word: number): number {
  const sum = (lane + Math.imul(word, PRIME_2)) | 0;
  return Math.imul((sum << 13) | (sum >>> 19), PRIME_1);
}

function rotateLeft(lane: number, bits: number): number {
  return (lane << bits) | (lane >>> (32 - bits));
}

/** The last step of XXH32: makes every bit of the sum depend on every bit of the lanes. */
function avalanche(sum: number): number {
  let mix = Math.imul(sum ^ (sum >>> 15), PRIME_2);
  mix = Math.imul(mix ^ (mix >>> 13), PRIME_3);
  return mix ^ (mix >>> 16);
}
