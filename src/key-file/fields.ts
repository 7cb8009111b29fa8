// Keys and values as the fields of a JSON object.

import { byteText, rawBytes } from "../base/text.ts";
import type { ByteString } from "../remote-store/store.ts";

const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const ENCODER = new TextEncoder();
const NOT_ASCII = /[^\0-\x7f]/;
/** Bytes with a control character other than a tab or a line break are not text. */
const CONTROL = /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/;
/** JSON allows these, but they control a terminal, break a line or reorder the text around them. */
const INVISIBLE = /[\x80-\x9f\u2028-\u202e\u2066-\u2069\ufeff]/g;

/** A file that cannot be imported as asked. The message is text, with the cause and the remedy. */
export class KeyFileError extends Error {
  override readonly name = "KeyFileError";
}

/** A key of a file. */
export interface Entry {
  readonly key: ByteString;
  readonly value: ByteString;
  /** True if the key had a lease when it was exported. */
  readonly isLeased: boolean;
}

/** A JSON object whose fields have not been checked. */
export type Fields = Readonly<Record<string, unknown>>;

/** True for a JSON object, and false for an array or null. */
export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function textOf(bytes: ByteString): string | null {
  if (CONTROL.test(bytes)) return null;
  try {
    return NOT_ASCII.test(bytes) ? DECODER.decode(rawBytes(bytes)) : bytes;
  } catch {
    return null;
  }
}

/** A key or prefix in an error message. */
export function quoted(bytes: ByteString): string {
  const text = textOf(bytes);
  if (text === null) return `${btoa(bytes)} (base64)`;
  const escape = (each: string): string => `\\u${each.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(text).replace(INVISIBLE, escape);
}

/** The JSON field `name` if the bytes are text, and otherwise the field `name_base64`. */
export function fieldText(name: string, bytes: ByteString): string {
  if (textOf(bytes) === null) return `"${name}_base64":"${btoa(bytes)}"`;
  return `"${name}":${quoted(bytes)}`;
}

/** The UTF-8 bytes of a JSON string. `what` names it in the error. @throws KeyFileError */
export function fromText(text: unknown, what: string): ByteString {
  if (typeof text !== "string") throw new KeyFileError(`${what} must be a string in quotes`);
  if (!text.isWellFormed()) throw new KeyFileError(`${what} has half of a \\u surrogate pair`);
  return NOT_ASCII.test(text) ? byteText(ENCODER.encode(text)) : text;
}

/** Decodes base64 in the one form that encoders write. @throws KeyFileError */
export function fromBase64(text: unknown, what: string): ByteString {
  try {
    const bytes = atob(text as string);
    if (btoa(bytes) === text) return bytes;
  } catch {
    // It gets the same error as text that `atob` tolerates.
  }
  throw new KeyFileError(`${what} must be base64, with padding`);
}

/** Reads what `fieldText` has written. `place` begins the error. @throws KeyFileError */
export function fieldBytes(fields: Fields, name: string, place: string): ByteString {
  const binary = `${name}_base64`;
  if (name in fields === binary in fields) {
    throw new KeyFileError(`${place} must have either "${name}" or "${binary}"`);
  }
  if (name in fields) return fromText(fields[name], `${place}: "${name}"`);
  return fromBase64(fields[binary], `${place}: "${binary}"`);
}
