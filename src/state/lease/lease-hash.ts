/**
 * Unsigned 32-bit hash of a lease id. The halves are mixed one after the other with separate seeds,
 * so clients cannot choose ids whose differences cancel out.
 */
export function leaseHash(high: number, low: number, seedLow: number, seedHigh: number): number {
  return mix(mix(low ^ seedLow) ^ high ^ seedHigh) >>> 0;
}

/** Murmur's finaliser (fmix32). */
function mix(word: number): number {
  let h = Math.imul(word ^ (word >>> 16), 0x85eb_ca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2_ae35);
  return h ^ (h >>> 16);
}
