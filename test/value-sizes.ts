/** The sizes of the large values that suites mix into their inputs. */
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";
import type { Prng } from "../src/base/prng.ts";

const KIB = 1024;
/** One page of the database. */
const LARGE_BYTES_MIN = 4 * KIB;
/** Sizes at which pages, HTTP/2 frames, windows and pooled buffers end. */
const BOUNDARIES = [4 * KIB, 16 * KIB, 64 * KIB, 256 * KIB, 1024 * KIB];
/** A key and the headers around a value take less, so their sum also falls on both sides. */
const BELOW_BOUNDARY_BYTES = 160;
const ABOVE_BOUNDARY_BYTES = 32;
/** Just above the last boundary. One such value fits into a request of the default limit. */
export const LARGE_BYTES_MAX = 1024 * KIB + ABOVE_BOUNDARY_BYTES;
/** Two such values fit into one request. */
export const PAIRED_BYTES_MAX = 750_000;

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

/** Random text. Unlike a repeated letter, it shows a page or a sector in the wrong place. */
const FILLER = createHash("shake128", { outputLength: LARGE_BYTES_MAX }).digest("base64");

/** Extends `text` to `bytes`, at most `LARGE_BYTES_MAX`, with ASCII that depends only on `text`. */
export function padText(text: string, bytes: number): string {
  const offset = crc32(text) % (FILLER.length - LARGE_BYTES_MAX);
  return text + FILLER.slice(offset + text.length, offset + bytes);
}

/** With probability `chance`, extends `text` to a `largeSize`. Otherwise returns it as it is. */
export function sometimesLarge(
  prng: Prng,
  chance: number,
  text: string,
  bytesMax?: number,
): string {
  return prng.chance(chance) ? padText(text, largeSize(prng, bytesMax)) : text;
}

/** A value of a `largeSize`, with random content. */
export function largeValue(prng: Prng, bytesMax?: number): Buffer {
  return Buffer.from(padText(String(prng.uint32()), largeSize(prng, bytesMax)), "latin1");
}
