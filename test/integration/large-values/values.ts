/**
 * Values that check themselves. A value begins with its label, which has its key, writer, sequence
 * number and length. The rest is a part of one block of noise, from an offset that the label gives.
 */
import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";

/** With its key, this is just below the default of `--max-request-bytes`. */
export const VALUE_BYTES_MAX = 1_570_000;
/** A label is padded to this length. A shorter value has no room for a label. */
const LABEL_BYTES = 40;
/** So many that two values in flight next to never have the same bytes at the same place. */
const OFFSETS = 1_000_003;
/** How many bytes a failure shows. */
const SHOWN_BYTES = 24;
const NOISE = createHash("shake128", { outputLength: OFFSETS + VALUE_BYTES_MAX }).digest();

/** A member has given a wrong answer or has crashed. Only this shows that a mutant was found. */
export class WrongAnswer extends Error {
  override readonly name = "WrongAnswer";
}

function noiseOf(label: string, length: number): Buffer {
  const offset = crc32(label) % OFFSETS;
  return NOISE.subarray(offset, offset + length);
}

/** The value of `length` bytes that `writer` puts to `key` as its value number `sequence`. */
export function makeValue(key: string, writer: string, sequence: number, length: number): Buffer {
  const label = `${key} ${writer} ${sequence} ${length}`.padEnd(LABEL_BYTES);
  const value = Buffer.from(noiseOf(label, length));
  if (length >= LABEL_BYTES) value.write(label, "latin1");
  return value;
}

/**
 * Checks every byte, and returns a short text that identifies the value: its label, or all its
 * bytes if it has none. @throws WrongAnswer if it is not an intact value of `key`.
 */
export function identify(key: string, bytes: Uint8Array): string {
  const value = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (value.length < LABEL_BYTES) return `0x${value.toString("hex")}`;
  const label = value.toString("latin1", 0, LABEL_BYTES);
  if (!label.startsWith(`${key} `) || !label.trimEnd().endsWith(` ${value.length}`)) {
    throw new WrongAnswer(`${key} has ${value.length} bytes that begin ${JSON.stringify(label)}`);
  }
  const noise = noiseOf(label, value.length);
  if (value.subarray(LABEL_BYTES).equals(noise.subarray(LABEL_BYTES))) return label.trimEnd();
  const isWrong = (byte: number, at: number): boolean => at >= LABEL_BYTES && byte !== noise[at];
  const first = value.findIndex(isWrong);
  const last = value.findLastIndex(isWrong);
  const shown = value.toString("hex", first, first + SHOWN_BYTES);
  throw new WrongAnswer(`"${label.trimEnd()}" is wrong from byte ${first} to ${last}: ${shown}`);
}
