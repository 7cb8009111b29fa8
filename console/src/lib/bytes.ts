/** Keys and values, and their forms as text. */
import type { ByteString, KeyRange } from "../../../src/remote-store/store.ts";

export type { ByteString, KeyRange };

/** Stays well below the limit for the number of a call's arguments. */
const CHUNK_BYTES = 8192;
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** A valid UTF-8 sequence of several bytes (RFC 3629, section 4), or else any one byte. */
const SEQUENCE =
  /(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf]|(?:\xf0[\x90-\xbf]|\xf4[\x80-\x8f]|[\xf1-\xf3][\x80-\xbf])[\x80-\xbf])[\x80-\xbf]|[^]/g;
/** Characters that are invisible, or that change the direction of the text around them. */
const INVISIBLE = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

export function toArray(bytes: ByteString): Uint8Array<ArrayBuffer> {
  const array = new Uint8Array(bytes.length);
  for (let at = 0; at < bytes.length; at++) array[at] = bytes.charCodeAt(at);
  return array;
}

/** Encodes text as UTF-8. */
export function fromText(text: string): ByteString {
  const array = new TextEncoder().encode(text);
  let bytes = "";
  for (let at = 0; at < array.length; at += CHUNK_BYTES) {
    bytes += String.fromCharCode(...array.subarray(at, at + CHUNK_BYTES));
  }
  return bytes;
}

/** Decodes UTF-8; null if it is invalid. */
export function toText(bytes: ByteString): string | null {
  try {
    return DECODER.decode(toArray(bytes));
  } catch {
    return null;
  }
}

/** Like `toText`, but also null with control characters other than white space. */
export function toPlainText(bytes: ByteString): string | null {
  return /[\0-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(bytes) ? null : toText(bytes);
}

function hexOf(byte: string): string {
  return byte.charCodeAt(0).toString(16).padStart(2, "0");
}

/** Text in which invalid and invisible bytes are `\xNN`, and a backslash is `\\`. Reversible. */
export function escaped(bytes: ByteString): string {
  if (/^[ -[\]-~]*$/.test(bytes)) return bytes;
  return bytes.replace(SEQUENCE, (sequence) => {
    if (sequence === "\\") return "\\\\";
    // A key may have a million invalid bytes, and an exception for each would freeze the page.
    const text = sequence < "\x80" ? sequence : sequence.length === 1 ? null : toText(sequence);
    if (text !== null && !INVISIBLE.test(text)) return text;
    return sequence.replace(/[^]/g, (byte) => `\\x${hexOf(byte)}`);
  });
}

/** The inverse of `escaped`. Any other backslash stands for itself. */
export function unescaped(text: string): ByteString {
  return fromText(text).replace(/\\(?:\\|x([\da-f]{2}))/gi, (_, hex?: string) =>
    hex === undefined ? "\\" : String.fromCharCode(parseInt(hex, 16)),
  );
}

/** The name as a user types it without escapes; null if it has invalid or invisible bytes. */
export function literal(name: ByteString): string | null {
  const text = toText(name);
  return text === null || INVISIBLE.test(text) ? null : text;
}

/** For display: the literal name, unless that could be taken for another name's escaped form. */
export function displayed(name: ByteString): string {
  const text = name.includes("\\") ? literal(name) : null;
  return text === null || escaped(unescaped(text)) === text ? escaped(name) : text;
}

/** Sixteen bytes per line. */
export function toHex(bytes: ByteString): string {
  return bytes.replace(/[^]/g, (byte, at: number) => hexOf(byte) + (at % 16 === 15 ? "\n" : " "));
}

/** Ignores white space. Null unless the rest is pairs of hex digits. */
export function fromHex(text: string): ByteString | null {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^\da-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/** Lines with an offset, sixteen bytes, and their printable characters. */
export function hexDump(bytes: ByteString): string {
  return bytes.replace(/[^]{1,16}/g, (line, at: number) => {
    const offset = at.toString(16).padStart(6, "0");
    return `${offset}  ${toHex(line).trimEnd().padEnd(47)}  ${line.replace(/[^ -~]/g, ".")}\n`;
  });
}

/** The range of all keys that begin with `prefix`. */
export function prefixRange(prefix: ByteString): KeyRange {
  let length = prefix.length;
  while (prefix[length - 1] === "\xff") length--;
  if (length === 0) return { start: prefix, end: "" };
  const next = String.fromCharCode(prefix.charCodeAt(length - 1) + 1);
  return { start: prefix, end: prefix.slice(0, length - 1) + next };
}

export function singleKey(key: ByteString): KeyRange {
  return { start: key, end: `${key}\0` };
}

/** The parts of `range` that lie in any of `allowed`: sorted, and without overlap. */
export function intersect(range: KeyRange, allowed: readonly KeyRange[]): KeyRange[] {
  const parts: { start: ByteString; end: ByteString }[] = [];
  for (const each of allowed.toSorted((a, b) => (a.start < b.start ? -1 : 1))) {
    const start = each.start > range.start ? each.start : range.start;
    const end =
      range.end === "" || (each.end !== "" && each.end < range.end) ? each.end : range.end;
    if (end !== "" && start >= end) continue;
    const last = parts.at(-1);
    if (last === undefined || (last.end !== "" && last.end < start)) parts.push({ start, end });
    else if (last.end !== "" && (end === "" || end > last.end)) last.end = end;
  }
  return parts;
}

/** True if every key of `range` lies in one of `parts`. */
export function covers(parts: readonly KeyRange[], range: KeyRange): boolean {
  const [first] = intersect(range, parts);
  return first?.start === range.start && first.end === range.end;
}
