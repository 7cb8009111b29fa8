import { copyOfSpan, newSpan } from "../../base/span.ts";
import type { PlainBackend, BackendReader } from "../backend/backend.ts";
import { SchemaError } from "./error.ts";
import type { Place } from "./error.ts";

const NUMBER_BYTES = 8;
/** Buckets with fixed key names. No such name is a prefix of another. */
const OF_FIXED_KEYS: ReadonlySet<Place["bucket"]> = new Set(["auth", "cluster", "meta"] as const);

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * Returns a copy of the value; null if absent.
 * @throws SchemaError if corruption has lengthened the key.
 */
export function readEntry(reader: BackendReader, place: Place): Uint8Array | null {
  const found = newSpan();
  if (reader.get(place.bucket, keyBytes(place), found)) return copyOfSpan(found);
  if (OF_FIXED_KEYS.has(place.bucket)) refuseLongerKey(reader, place);
  return null;
}

/**
 * Detects a corrupt key length. If the length of a page's last key grows, the key absorbs the start
 * of its value, and the value absorbs trailing zeros. The page still looks valid, and the entry
 * appears to be missing.
 */
function refuseLongerKey(reader: BackendReader, place: Place): void {
  const wanted = keyBytes(place);
  const cursor = reader.cursor(place.bucket);
  cursor.seek(wanted);
  if (!cursor.next()) return;
  const next = copyOfSpan(cursor.key);
  if (!wanted.every((byte, at) => byte === next[at])) return;
  throw new SchemaError(place, `the key has ${next.length} bytes instead of ${wanted.length}`);
}

/** Puts the value into the open batch; a text as UTF-8. */
export function writeEntry(backend: PlainBackend, place: Place, value: Uint8Array | string): void {
  backend.put(place.bucket, keyBytes(place), toBytes(value));
}

/** Deletes the entry in the open batch; false when there was none. */
export function deleteEntry(backend: PlainBackend, place: Place): boolean {
  return backend.delete(place.bucket, keyBytes(place));
}

/** All keys of a bucket in bytewise order, copied. */
export function keysOf(reader: BackendReader, bucket: Place["bucket"]): Uint8Array[] {
  const keys: Uint8Array[] = [];
  const cursor = reader.cursor(bucket);
  while (cursor.next()) keys.push(copyOfSpan(cursor.key));
  return keys;
}

/**
 * Decodes UTF-8.
 * @throws SchemaError if it is invalid.
 */
export function textOf(place: Place, value: Uint8Array, remedy?: string): string {
  try {
    return UTF8.decode(value);
  } catch {
    throw new SchemaError(place, "the value is not UTF-8", remedy);
  }
}

/**
 * Decodes an 8-byte big-endian number.
 * @throws SchemaError for any other length, or a value of 2^53 or more.
 */
export function numberOf(place: Place, value: Uint8Array): number {
  if (value.length !== NUMBER_BYTES) {
    throw new SchemaError(place, `the value has ${value.length} bytes instead of ${NUMBER_BYTES}`);
  }
  const number = new DataView(value.buffer, value.byteOffset).getBigUint64(0);
  if (number <= BigInt(Number.MAX_SAFE_INTEGER)) return Number(number);
  throw new SchemaError(place, `${number} is beyond what a log can reach`);
}

/** The 8 bytes of `number`, which is in [0, 2^53). */
export function numberBytes(number: number): Uint8Array {
  const bytes = new Uint8Array(NUMBER_BYTES);
  new DataView(bytes.buffer).setBigUint64(0, BigInt(number));
  return bytes;
}

function keyBytes({ key }: Place): Uint8Array {
  return toBytes(key);
}

function toBytes(value: Uint8Array | string): Uint8Array {
  return typeof value === "string" ? new TextEncoder().encode(value) : value;
}
