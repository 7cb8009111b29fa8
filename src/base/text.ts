// The one module that converts between bytes and strings (docs/design/process.md#bytes-and-text).
//
// A byte string has one character, from 0 to 255, for each byte. It is not text: JavaScript's `\s`
// and `trim` take its byte A0 for a space, and that byte is a part of many UTF-8 characters.

import { SMALL_ARRAY_BYTES } from "./span.ts";
import { Exit, ToolError } from "./terminal/exit.ts";

/** Arguments of one String.fromCharCode call; engines bound their number. */
const CHUNK = 4096;
const ASCII_SPACES = " \t\n\v\f\r";

/** The web console lacks Node's class, so it may call only the functions that test for it. */
declare const Buffer: {
  from(of: ArrayBufferLike, start: number, length: number): Buffer;
  from(text: string, as: "latin1" | "utf8"): Buffer;
};

/**
 * Converts bytes to a byte string, which sorts like the bytes, and can be the key of a Map.
 * `TextDecoder` cannot do this: its "latin1" is Windows-1252.
 */
export function byteText(bytes: Uint8Array): string {
  const { length } = bytes;
  if (length > SMALL_ARRAY_BYTES && typeof Buffer !== "undefined") {
    return Buffer.from(bytes.buffer, bytes.byteOffset, length).toString("latin1");
  }
  if (length <= CHUNK) return String.fromCharCode.apply(null, bytes as unknown as number[]);
  let text = "";
  for (let at = 0; at < length; at += CHUNK) text += byteText(bytes.subarray(at, at + CHUNK));
  return text;
}

/** The byte string of `buffer[start, end)`. Unlike `byteText`, it needs no view of that part. */
export function bufferText(buffer: Buffer, start?: number, end?: number): string {
  return buffer.toString("latin1", start, end);
}

/** The bytes of a byte string, in a Buffer that may share its memory with others. */
export function byteBuffer(bytes: string): Buffer {
  return Buffer.from(bytes, "latin1");
}

/** The bytes of a byte string, in an array of their own. */
export function rawBytes(bytes: string): Uint8Array {
  if (typeof Buffer !== "undefined") return new Uint8Array(byteBuffer(bytes));
  return Uint8Array.from(bytes, (byte) => byte.charCodeAt(0));
}

/** Copies a byte string into `buffer` at the offset `at`. @returns the number of bytes copied. */
export function writeByteString(buffer: Buffer, bytes: string, at: number): number {
  return buffer.write(bytes, at, "latin1");
}

/** The UTF-8 bytes of `text` as a byte string. */
export function toByteString(text: string): string {
  return bufferText(Buffer.from(text, "utf8"));
}

/**
 * Decodes a byte string as UTF-8, with U+FFFD for invalid bytes. Different bytes can give the same
 * text, so use it for display, and never to name or to store something.
 */
export function lossyText(bytes: string): string {
  return byteBuffer(bytes).toString("utf8");
}

/** Decodes a byte string as UTF-8; null if it is invalid. A BOM and a real U+FFFD are kept. */
export function exactText(bytes: string): string | null {
  const text = lossyText(bytes);
  return !text.includes("\ufffd") || toByteString(text) === bytes ? text : null;
}

/** Decodes an argument of a tool, given as a byte string. @throws ToolError unless it is UTF-8. */
export function fromByteString(bytes: string): string {
  const text = exactText(bytes);
  if (text !== null) return text;
  const shown = bytes.replace(/[^ -~]/g, (byte) => `\\x${byteBuffer(byte).toString("hex")}`);
  const remedy = "Set the terminal to UTF-8. If this names a file, rename it or use a link to it.";
  throw new ToolError(Exit.error, `"${shown}" is not valid UTF-8. ${remedy}`);
}

/**
 * Why a server refuses the setting `name`; null if its `text` has no U+FFFD. Node has decoded the
 * settings before the server starts, so a real U+FFFD cannot be told from a replaced byte.
 */
export function undecodedProblem(name: string, text: string): string | null {
  if (!text.includes("\ufffd")) return null;
  return (
    `${name} is not valid UTF-8, or contains U+FFFD, so Skein cannot use it unchanged. ` +
    "Write it in UTF-8. If it names a file or a directory, rename that, or use a link to it."
  );
}

/** Removes ASCII white space from the end of a text or a byte string. */
export function trimAsciiEnd(text: string): string {
  let end = text.length;
  while (end > 0 && ASCII_SPACES.includes(text[end - 1]!)) end--;
  return text.slice(0, end);
}

/** Removes ASCII white space from both ends of a text or a byte string. */
export function trimAscii(text: string): string {
  return trimAsciiEnd(text.replace(/^[\t-\r ]+/, ""));
}

/**
 * Unsigned bytewise order of two byte strings: negative, 0 or positive. Use it instead of
 * `Buffer.compare`, in which V8 can abort the process if an array is short
 * (docs/design/process.md#garbage-collection).
 */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const shorter = a.length < b.length ? a.length : b.length;
  for (let i = 0; i < shorter; i += 1) {
    const difference = a[i]! - b[i]!;
    if (difference !== 0) return difference;
  }
  return a.length - b.length;
}

const DAY_MS = 86_400_000;

/**
 * Formats Unix milliseconds as RFC 3339 in UTC: `2026-11-21T09:48:51.729Z`. For layers that may not
 * use `Date`.
 */
export function utcText(wallMs: number): string {
  const days = Math.floor(wallMs / DAY_MS);
  const ms = Math.floor(wallMs - days * DAY_MS);
  // Count years from March, so the leap day falls at the end of a year and of a 400-year era.
  const sinceEra = days + 719_468;
  const era = Math.floor(sinceEra / 146_097);
  const day = sinceEra - era * 146_097;
  const leaps = Math.floor(day / 1460) - Math.floor(day / 36_524) + Math.floor(day / 146_096);
  const year = Math.floor((day - leaps) / 365);
  const dayOfYear = day - (365 * year + Math.floor(year / 4) - Math.floor(year / 100));
  const month = Math.floor((5 * dayOfYear + 2) / 153);
  const two = (value: number): string => String(value).padStart(2, "0");
  const date = [
    String(era * 400 + year + (month < 10 ? 0 : 1)).padStart(4, "0"),
    two(month < 10 ? month + 3 : month - 9),
    two(dayOfYear - Math.floor((153 * month + 2) / 5) + 1),
  ];
  const time = [ms / 3_600_000, (ms / 60_000) % 60, (ms / 1000) % 60].map(Math.floor).map(two);
  return `${date.join("-")}T${time.join(":")}.${String(ms % 1000).padStart(3, "0")}Z`;
}

const TIME = /^(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d(?:\.\d+)?)(?:Z|([+-])(\d\d):(\d\d))$/u;

/**
 * Parses an RFC 3339 time to Unix milliseconds; null if malformed. Field ranges are not checked.
 */
export function wallMsOf(text: string): number | null {
  const match = TIME.exec(text);
  if (match === null) return null;
  const part = (at: number): number => Number(match[at] ?? 0);
  // Years that begin in March, as above.
  const year = part(1) - (part(2) < 3 ? 1 : 0);
  const dayOfYear = Math.floor((153 * ((part(2) + 9) % 12) + 2) / 5) + part(3) - 1;
  const leaps = Math.floor(year / 4) - Math.floor(year / 100) + Math.floor(year / 400);
  const days = 365 * year + leaps + dayOfYear - 719_468;
  const zoneMinutes = (match[7] === "-" ? -1 : 1) * (part(8) * 60 + part(9));
  return days * DAY_MS + (part(4) * 60 + part(5) - zoneMinutes) * 60_000 + part(6) * 1000;
}

/** Go's `strings.TrimSpace` for text. Unlike `trim`, it removes U+0085 and keeps U+FEFF. */
export function trimSpace(text: string): string {
  return /\P{White_Space}(?:.*\P{White_Space})?/su.exec(text)?.[0] ?? "";
}

/** Go's `strings.TrimSpace` for a byte string. It removes only whole characters. */
export function trimSpaceBytes(bytes: string): string {
  const text = lossyText(bytes);
  const kept = trimSpace(text);
  const start = text.indexOf(kept);
  const endBytes = toByteString(text.slice(start + kept.length)).length;
  return bytes.slice(toByteString(text.slice(0, start)).length, bytes.length - endBytes);
}
