/** CRC-32C (Castagnoli), reflected, as in RFC 3720 appendix B.4 and Go's hash/crc32. */
const POLYNOMIAL = 0x82f63b78;

/** Bytes per step of the main loop; one table of 256 words for each (slicing by 16: 16 KiB). */
const SLICES = 16;

/**
 * The CRC lookup tables. They are filled only when the first checksum is computed, because filling
 * takes some milliseconds and most clients compute none.
 */
const TABLES = new Int32Array(SLICES * 256);
/** Table `TN` is for a byte followed by N more in its step. Separate names avoid offset adds. */
const [T0, T1, T2, T3, T4, T5, T6, T7, T8, T9, T10, T11, T12, T13, T14, T15] = Array.from(
  { length: SLICES },
  (_, at) => TABLES.subarray(at * 256, (at + 1) * 256),
);

function fillTables(): void {
  const t = TABLES;
  for (let i = 0; i < 256; i++) {
    let c = i;
    for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ POLYNOMIAL : c >>> 1;
    t[i] = c;
  }
  for (let i = 256; i < t.length; i++) t[i] = (t[i - 256] >>> 8) ^ t[t[i - 256] & 0xff];
}

/** A call of the native library costs as much as 300 bytes with the tables. */
const BLOCK_BYTES_MIN = 640;

/**
 * How this thread checksums large blocks; see `useHardwareCrcUnderLoad`. Members may share this
 * state, because both ways give the same results.
 */
export const CRC_BLOCKS = {
  inHardware: null as ((block: Uint8Array, crc: number) => number) | null,
  /** The same library's CRC-32 of IEEE 802.3, for `valueChecksum`. */
  ieeeInHardware: null as ((block: Uint8Array) => number) | null,
  /** Called with the length of each block for which the library was missing. */
  onSoftware: null as ((bytes: number) => void) | null,
};

/** The checksum of `bytes[start, end)`, an unsigned 32-bit number. Of "123456789": e3069283. */
export function crc32c(bytes: Uint8Array, start = 0, end = bytes.length): number {
  return crc32cUpdate(0, bytes, start, end);
}

/**
 * Continues a finished checksum `crc` over `bytes[start, end)` (Go: crc32.Update), so that
 * update(update(0, a), b) is the checksum of a followed by b. Returns an unsigned 32-bit number.
 */
export function crc32cUpdate(crc: number, bytes: Uint8Array, start: number, end: number): number {
  if (end - start >= BLOCK_BYTES_MIN) {
    const { inHardware } = CRC_BLOCKS;
    if (inHardware !== null) return inHardware(bytes.subarray(start, end), crc >>> 0);
    CRC_BLOCKS.onSoftware?.(end - start);
  }
  if (T0[1] === 0) fillTables();
  let c = ~crc;
  let i = start;
  // Terms that depend on the previous step come last, so the CPU can start on the others early.
  for (const stop = end - SLICES; i <= stop; i += SLICES) {
    c =
      T0[bytes[i + 15]] ^
      T1[bytes[i + 14]] ^
      T2[bytes[i + 13]] ^
      T3[bytes[i + 12]] ^
      T4[bytes[i + 11]] ^
      T5[bytes[i + 10]] ^
      T6[bytes[i + 9]] ^
      T7[bytes[i + 8]] ^
      T8[bytes[i + 7]] ^
      T9[bytes[i + 6]] ^
      T10[bytes[i + 5]] ^
      T11[bytes[i + 4]] ^
      T12[(c >>> 24) ^ bytes[i + 3]] ^
      T13[((c >>> 16) ^ bytes[i + 2]) & 0xff] ^
      T14[((c >>> 8) ^ bytes[i + 1]) & 0xff] ^
      T15[(c ^ bytes[i]) & 0xff];
  }
  for (; i < end; i++) c = T0[(c ^ bytes[i]) & 0xff] ^ (c >>> 8);
  return ~c >>> 0;
}

/** Element k is x^(8 * 2^k) modulo the polynomial: it moves a checksum past 2^k bytes. */
const SHIFTS = /* @__PURE__ */ buildShifts();

function buildShifts(): Int32Array {
  const shifts = new Int32Array(32);
  // In the reflected form, the highest bit is x^0.
  shifts[0] = 1 << (31 - 8);
  for (let k = 1; k < shifts.length; k++) shifts[k] = multiply(shifts[k - 1], shifts[k - 1]);
  return shifts;
}

/** The product of two polynomials over GF(2), modulo the polynomial of the CRC. */
function multiply(a: number, b: number): number {
  let product = 0;
  let shifted = b | 0;
  for (let bits = a | 0; bits !== 0; bits <<= 1) {
    product ^= shifted & (bits >> 31);
    shifted = (shifted >>> 1) ^ (POLYNOMIAL & -(shifted & 1));
  }
  return product;
}

/**
 * Continues `crc` over a block of which only the checksum and the length (below 2^32) are known.
 * The result is that of `crc32cUpdate` over the block's bytes, because a CRC is linear.
 */
export function crc32cCombine(crc: number, blockCrc: number, blockBytes: number): number {
  let shifted = crc;
  for (let k = 0, rest = blockBytes; rest !== 0; k++, rest >>>= 1) {
    if ((rest & 1) === 1) shifted = multiply(SHIFTS[k], shifted);
  }
  return (shifted ^ blockCrc) >>> 0;
}

/**
 * Like `crc32cUpdate`, but about 25% faster for callers that keep a DataView of the buffer. `start`
 * and `end` are relative to the view.
 */
export function crc32cOfView(crc: number, view: DataView, start: number, end: number): number {
  if (end - start >= BLOCK_BYTES_MIN && CRC_BLOCKS.inHardware !== null) {
    const block = new Uint8Array(view.buffer, view.byteOffset + start, end - start);
    return CRC_BLOCKS.inHardware(block, crc >>> 0);
  }
  if (T0[1] === 0) fillTables();
  let c = ~crc;
  let i = start;
  for (const stop = end - SLICES; i <= stop; i += SLICES) {
    const word0 = view.getInt32(i, true) ^ c;
    const word1 = view.getInt32(i + 4, true);
    const word2 = view.getInt32(i + 8, true);
    const word3 = view.getInt32(i + 12, true);
    c =
      T0[word3 >>> 24] ^
      T1[(word3 >>> 16) & 0xff] ^
      T2[(word3 >>> 8) & 0xff] ^
      T3[word3 & 0xff] ^
      T4[word2 >>> 24] ^
      T5[(word2 >>> 16) & 0xff] ^
      T6[(word2 >>> 8) & 0xff] ^
      T7[word2 & 0xff] ^
      T8[word1 >>> 24] ^
      T9[(word1 >>> 16) & 0xff] ^
      T10[(word1 >>> 8) & 0xff] ^
      T11[word1 & 0xff] ^
      T12[word0 >>> 24] ^
      T13[(word0 >>> 16) & 0xff] ^
      T14[(word0 >>> 8) & 0xff] ^
      T15[word0 & 0xff];
  }
  for (; i + 4 <= end; i += 4) {
    c ^= view.getInt32(i, true);
    c = T0[c >>> 24] ^ T1[(c >>> 16) & 0xff] ^ T2[(c >>> 8) & 0xff] ^ T3[c & 0xff];
  }
  for (; i < end; i++) c = T0[(c ^ view.getUint8(i)) & 0xff] ^ (c >>> 8);
  return ~c >>> 0;
}
