/** CRC-32C (Castagnoli), reflected, as in RFC 3720 appendix B.4 and Go's hash/crc32. */
const POLYNOMIAL = 0x82f63b78;

/** Bytes per step of the main loop; one table of 256 words for each (slicing by 16: 16 KiB). */
const SLICES = 16;

/** `tN` is for a byte that N more follow in its step. With a name for each, V8 adds no offsets. */
const [t0, t1, t2, t3, t4, t5, t6, t7, t8, t9, t10, t11, t12, t13, t14, t15] = buildTables();

function buildTables(): Int32Array[] {
  const t = new Int32Array(SLICES * 256);
  for (let i = 0; i < 256; i++) {
    let c = i;
    for (let bit = 0; bit < 8; bit++) c = c & 1 ? (c >>> 1) ^ POLYNOMIAL : c >>> 1;
    t[i] = c;
  }
  for (let i = 256; i < t.length; i++) t[i] = (t[i - 256] >>> 8) ^ t[t[i - 256] & 0xff];
  return Array.from({ length: SLICES }, (_, at) => t.subarray(at * 256, (at + 1) * 256));
}

/** The checksum of `bytes[start, end)`, an unsigned 32-bit number. Of "123456789": e3069283. */
export function crc32c(bytes: Uint8Array, start = 0, end = bytes.length): number {
  return crc32cUpdate(0, bytes, start, end);
}

/**
 * Continues a finished checksum `crc` over `bytes[start, end)` (Go: crc32.Update), so that
 * update(update(0, a), b) is the checksum of a followed by b. Returns an unsigned 32-bit number.
 */
export function crc32cUpdate(crc: number, bytes: Uint8Array, start: number, end: number): number {
  let c = ~crc;
  let i = start;
  // What depends on the step before comes last, so that the processor need not wait for it.
  for (const stop = end - SLICES; i <= stop; i += SLICES) {
    c =
      t0[bytes[i + 15]] ^
      t1[bytes[i + 14]] ^
      t2[bytes[i + 13]] ^
      t3[bytes[i + 12]] ^
      t4[bytes[i + 11]] ^
      t5[bytes[i + 10]] ^
      t6[bytes[i + 9]] ^
      t7[bytes[i + 8]] ^
      t8[bytes[i + 7]] ^
      t9[bytes[i + 6]] ^
      t10[bytes[i + 5]] ^
      t11[bytes[i + 4]] ^
      t12[(c >>> 24) ^ bytes[i + 3]] ^
      t13[((c >>> 16) ^ bytes[i + 2]) & 0xff] ^
      t14[((c >>> 8) ^ bytes[i + 1]) & 0xff] ^
      t15[(c ^ bytes[i]) & 0xff];
  }
  for (; i < end; i++) c = t0[(c ^ bytes[i]) & 0xff] ^ (c >>> 8);
  return ~c >>> 0;
}

/**
 * `crc32cUpdate` for many pieces of the same bytes, of which `view` is a view: a quarter less time.
 * `start` and `end` count from where the view begins.
 */
export function crc32cOfView(crc: number, view: DataView, start: number, end: number): number {
  let c = ~crc;
  let i = start;
  for (const stop = end - SLICES; i <= stop; i += SLICES) {
    const word0 = view.getInt32(i, true) ^ c;
    const word1 = view.getInt32(i + 4, true);
    const word2 = view.getInt32(i + 8, true);
    const word3 = view.getInt32(i + 12, true);
    c =
      t0[word3 >>> 24] ^
      t1[(word3 >>> 16) & 0xff] ^
      t2[(word3 >>> 8) & 0xff] ^
      t3[word3 & 0xff] ^
      t4[word2 >>> 24] ^
      t5[(word2 >>> 16) & 0xff] ^
      t6[(word2 >>> 8) & 0xff] ^
      t7[word2 & 0xff] ^
      t8[word1 >>> 24] ^
      t9[(word1 >>> 16) & 0xff] ^
      t10[(word1 >>> 8) & 0xff] ^
      t11[word1 & 0xff] ^
      t12[word0 >>> 24] ^
      t13[(word0 >>> 16) & 0xff] ^
      t14[(word0 >>> 8) & 0xff] ^
      t15[word0 & 0xff];
  }
  for (; i + 4 <= end; i += 4) {
    c ^= view.getInt32(i, true);
    c = t0[c >>> 24] ^ t1[(c >>> 16) & 0xff] ^ t2[(c >>> 8) & 0xff] ^ t3[c & 0xff];
  }
  for (; i < end; i++) c = t0[(c ^ view.getUint8(i)) & 0xff] ^ (c >>> 8);
  return ~c >>> 0;
}
