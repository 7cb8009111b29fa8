/** The sizes of the large values that suites mix into their inputs. */
import type { Prng } from "../src/base/prng.ts";

const KIB = 1024;
/** One page of the database. */
export const LARGE_BYTES_MIN = 4 * KIB;
/** Sizes at which pages, HTTP/2 frames, windows and pooled buffers end. */
const BOUNDARIES = [4 * KIB, 16 * KIB, 64 * KIB, 256 * KIB, 1024 * KIB];
/** A key and the headers around a value take less, so their sum also falls on both sides. */
const BELOW_BOUNDARY_BYTES = 160;
const ABOVE_BOUNDARY_BYTES = 32;
/** Just above the last boundary. One such value fits into a request of the default limit. */
export const LARGE_BYTES_MAX = 1024 * KIB + ABOVE_BOUNDARY_BYTES;

/**
 * A size from about 4 KiB to `bytesMax`. Half of the sizes are close to a boundary, and the others
 * are spread on a logarithmic scale. Smaller sizes are more frequent: the default's mean is 130 KB.
 */
export function largeSize(prng: Prng, bytesMax = LARGE_BYTES_MAX): number {
  const fraction = prng.float() ** 2;
  const boundaries = BOUNDARIES.filter((bytes) => bytes + ABOVE_BOUNDARY_BYTES <= bytesMax);
  if (boundaries.length === 0 || prng.chance(0.5)) {
    return Math.floor(LARGE_BYTES_MIN * (bytesMax / LARGE_BYTES_MIN) ** fraction);
  }
  const boundary = boundaries[Math.floor(fraction * boundaries.length)]!;
  return boundary + prng.between(-BELOW_BOUNDARY_BYTES, ABOVE_BOUNDARY_BYTES);
}
