import { SMALL_ARRAY_BYTES } from "./span.ts";

/** Arguments of one String.fromCharCode call; engines bound their number. */
const CHUNK = 4096;

/** What this module uses of Node's class. It also runs in the web console, which lacks it. */
declare const Buffer:
  | { from(of: ArrayBufferLike, start: number, length: number): { toString(as: "latin1"): string } }
  | undefined;

/**
 * Converts bytes to Latin-1 text, which has one character for each byte. It sorts like the bytes,
 * and can be the key of a Map. `TextDecoder` cannot do this: its "latin1" is Windows-1252.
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

/**
 * Unsigned bytewise order of two byte strings: negative, 0 or positive. Use it instead of
 * `Buffer.compare`, in which V8 can abort the process if an array is short (ADR 0096).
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

/** Go's `strings.TrimSpace`. Unlike JavaScript's `trim`, it removes U+0085 and keeps U+FEFF. */
export function trimSpace(text: string): string {
  return /\P{White_Space}(?:.*\P{White_Space})?/su.exec(text)?.[0] ?? "";
}
