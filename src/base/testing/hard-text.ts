// The one list of hard text, for keys, values, names, passwords and arguments. Each entry is a byte
// string. This file does not use the conversions of `text.ts`, because it tests them.

import { isUtf8 } from "node:buffer";
import { latin1, latin1Text, utf8 } from "./bytes.ts";

const encoded = (text: string): string => latin1Text(utf8(text));
const range = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, at) => first + at);

/** Valid UTF-8 that some rule for text would change. */
export const HARD_WORDS: readonly string[] = [
  // These contain the byte A0 or 85, which is a space in Latin-1.
  ...["你好", "张三", "voilà", "Рим", "Åх", "😠"],
  ...["世界", "密码"],
  // Spaces and line ends of Unicode. JavaScript's list has U+FEFF, and lacks U+0085.
  ...["\u0085", "\u00a0", "\u1680", "\u2003", "\u2028", "\u2029", "\u202f", "\u3000", "\ufeff"],
  // A change of case or of the normal form alters these.
  ...["İ", "ß", "ſ", "\u212a", "e\u0301", "ﬁ"],
  // A real replacement character, an invisible one, and the ends of the planes.
  ...["\ufffd", "\u200b", "\uffff", "\u{10ffff}"],
].map(encoded);

/** Sequences that are not UTF-8. */
export const BROKEN_WORDS: readonly string[] = [
  // 密码 in GBK, and voilà in Latin-1.
  ...["\xc3\xdc\xc2\xeb", "voil\xe0"],
  // A cut character, an overlong slash, a surrogate, and a code above U+10FFFF.
  ...["\xe4\xbd", "\xc0\xaf", "\xed\xa0\x80", "\xf4\x90\x80\x80"],
];

/** A character for each byte that can continue a UTF-8 character, or can begin one. */
const CHARACTERS: readonly string[] = [
  ...range(0x80, 0xbf).map((byte) => [0xe4, 0xbd, byte]),
  ...range(0xc2, 0xdf).map((byte) => [byte, 0xa0]),
  ...range(0xe0, 0xef).map((byte) => [byte, byte === 0xed ? 0x85 : 0xa0, 0x85]),
  ...range(0xf0, 0xf4).map((byte) => [byte, byte === 0xf4 ? 0x85 : 0xa0, 0x85, 0xa0]),
].map((bytes) => String.fromCharCode(...bytes));

/** All words, each byte alone, and each byte inside a UTF-8 character. */
export const HARD_TEXT: readonly string[] = [
  ...new Set([
    ...HARD_WORDS,
    ...BROKEN_WORDS,
    ...range(0, 0xff).map((byte) => String.fromCharCode(byte)),
    ...CHARACTERS,
  ]),
];

/** The entries that are not ASCII, so that no syntax gives them a meaning. */
export const HIGH_TEXT: readonly string[] = HARD_TEXT.filter((bytes) => /[\x80-\xff]/.test(bytes));

/** A word that has `bytes` at its start, in its middle and at its end. */
export function around(bytes: string): string {
  return `${bytes}x${bytes}y${bytes}`;
}

/** Whether a byte string is UTF-8. */
export function isValidText(bytes: string): boolean {
  return isUtf8(latin1(bytes));
}

/** Writes each byte as `%NN`. */
export function percentEscaped(bytes: string): string {
  return Buffer.from(latin1(bytes)).toString("hex").replace(/../g, "%$&");
}
