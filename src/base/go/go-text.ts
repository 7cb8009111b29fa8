/**
 * Reads and writes text as Go does. In this tool a text is a byte string, which has one character
 * (0 to 255) for each byte. So keys that are not UTF-8 are not changed between command line and
 * output.
 */
import { toByteString } from "../text.ts";
import { durationText } from "../units.ts";

const REPLACEMENT = 0xfffd;
const HEX = "0123456789abcdef";
const SIMPLE_ESCAPES: Readonly<Record<string, string>> = {
  "\x07": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
  "\\": "\\\\",
  '"': '\\"',
};
const SIMPLE_UNESCAPES: Readonly<Record<string, string>> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  "\\": "\\",
  '"': '"',
};

/** One character of a byte string. `width` is in bytes; an invalid byte is U+FFFD with width 1. */
interface Rune {
  readonly code: number;
  readonly width: number;
}

/**
 * What the first byte of a sequence says: its length, the bits of the code point in it, and the
 * lowest code point allowed.
 */
function leadByte(byte: number): { width: number; bits: number; least: number } | null {
  if (byte >= 0xc2 && byte <= 0xdf) return { width: 2, bits: byte & 0x1f, least: 0x80 };
  if (byte >= 0xe0 && byte <= 0xef) return { width: 3, bits: byte & 0x0f, least: 0x800 };
  if (byte >= 0xf0 && byte <= 0xf4) return { width: 4, bits: byte & 0x07, least: 0x10000 };
  return null;
}

function runeAt(bytes: string, at: number): Rune {
  const first = bytes.charCodeAt(at);
  if (first < 0x80) return { code: first, width: 1 };
  const lead = leadByte(first);
  if (lead === null || at + lead.width > bytes.length) return { code: REPLACEMENT, width: 1 };
  let code = lead.bits;
  for (let i = 1; i < lead.width; i++) {
    const next = bytes.charCodeAt(at + i);
    if ((next & 0xc0) !== 0x80) return { code: REPLACEMENT, width: 1 };
    code = (code << 6) | (next & 0x3f);
  }
  const surrogate = code >= 0xd800 && code <= 0xdfff;
  if (code < lead.least || code > 0x10ffff || surrogate) return { code: REPLACEMENT, width: 1 };
  return { code, width: lead.width };
}

function isPrintable(code: number): boolean {
  // Compiling the expression takes over a millisecond, which every skeinctl command would pay.
  if (code < 0x80) return code >= 0x20 && code < 0x7f;
  return /[\p{L}\p{M}\p{N}\p{P}\p{S}]/u.test(String.fromCodePoint(code));
}

function hex(value: number, digits: number): string {
  return value.toString(16).padStart(digits, "0");
}

/**
 * Go's `%q`: the text in double quotes, with escapes for everything that is not printable or not
 * UTF-8.
 */
export function goQuote(bytes: string): string {
  // For printable ASCII, JSON has the same escapes.
  if (!/[^ -~]/.test(bytes)) return JSON.stringify(bytes);
  let out = '"';
  for (let at = 0; at < bytes.length;) {
    const { code, width } = runeAt(bytes, at);
    const raw = bytes.slice(at, at + width);
    at += width;
    const simple = SIMPLE_ESCAPES[raw];
    if (simple !== undefined) out += simple;
    else if (code === REPLACEMENT && width === 1) out += `\\x${hex(raw.charCodeAt(0), 2)}`;
    else if (isPrintable(code)) out += raw;
    else if (code < 0x20 || code === 0x7f) out += `\\x${hex(code, 2)}`;
    else if (code < 0x10000) out += `\\u${hex(code, 4)}`;
    else out += `\\U${hex(code, 8)}`;
  }
  return `${out}"`;
}

/** A text as Go's encoding/json writes it; characters with a meaning in HTML are escaped. */
export function goJsonString(bytes: string): string {
  let out = '"';
  for (let at = 0; at < bytes.length;) {
    const { code, width } = runeAt(bytes, at);
    const raw = bytes.slice(at, at + width);
    at += width;
    if (code === REPLACEMENT && width === 1) out += "\\ufffd";
    else if (raw === '"' || raw === "\\") out += `\\${raw}`;
    else if ("\b\f\n\r\t".includes(raw)) out += SIMPLE_ESCAPES[raw];
    else if (code < 0x20 || "<>&".includes(raw) || code === 0x2028 || code === 0x2029) {
      out += `\\u${hex(code, 4)}`;
    } else out += raw;
  }
  return `${out}"`;
}

/** The escape sequence whose backslash is before `at`; null when Go does not know it. */
function unescape(body: string, at: number): { text: string; next: number } | null {
  const kind = body[at];
  if (kind === undefined) return null;
  const simple = SIMPLE_UNESCAPES[kind];
  if (simple !== undefined) return { text: simple, next: at + 1 };
  const digits = { x: 2, u: 4, U: 8 }[kind];
  if (digits === undefined) {
    const octal = body.slice(at, at + 3);
    if (!/^[0-3][0-7]{2}$/.test(octal)) return null;
    return { text: String.fromCharCode(parseInt(octal, 8)), next: at + 3 };
  }
  const number = body.slice(at + 1, at + 1 + digits);
  if (number.length !== digits || !/^[0-9a-fA-F]+$/.test(number)) return null;
  const code = parseInt(number, 16);
  const next = at + 1 + digits;
  if (kind === "x") return { text: String.fromCharCode(code), next };
  if (code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff)) return null;
  return { text: toByteString(String.fromCodePoint(code)), next };
}

/** The contents of a Go string literal in double quotes; null when it is not valid. */
export function goUnquote(literal: string): string | null {
  if (literal.length < 2 || literal[0] !== '"' || literal.at(-1) !== '"') return null;
  const body = literal.slice(1, -1);
  let out = "";
  for (let at = 0; at < body.length;) {
    const char = body[at] as string;
    if (char === '"' || char === "\n") return null;
    if (char !== "\\") {
      out += char;
      at++;
      continue;
    }
    const escape = unescape(body, at + 1);
    if (escape === null) return null;
    out += escape.text;
    at = escape.next;
  }
  return out;
}

/** A text as etcdctl's `--hex` shows it: `\x66\x6f\x6f`. */
export function hexEscaped(bytes: string): string {
  let out = "";
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes.charCodeAt(at);
    out += `\\x${HEX[byte >> 4]}${HEX[byte & 15]}`;
  }
  return out;
}

/** A duration as Go prints it, as a byte string. */
export function goDuration(ms: number): string {
  return toByteString(durationText(ms));
}
