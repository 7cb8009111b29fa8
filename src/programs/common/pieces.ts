// Long texts as short pieces, for streamed replies. JSON makes a text up to six times as long.

/** Escaping this much takes less than a millisecond. */
export const PIECE_CHARACTERS = 8192;

/** The consecutive parts of `text`. No part ends within a surrogate pair. */
export function* piecesOf(text: string): Generator<string> {
  for (let start = 0; start < text.length;) {
    const last = start + PIECE_CHARACTERS - 1;
    const end = last + ((text.codePointAt(last) ?? 0) > 0xffff ? 2 : 1);
    yield text.slice(start, end);
    start = end;
  }
}

/** `text` as a JSON string, in which the characters that match `escaped` are escaped too. */
export function* quoted(text: string, escaped?: RegExp): Generator<string> {
  yield '"';
  for (const piece of piecesOf(text)) {
    const json = JSON.stringify(piece).slice(1, -1);
    yield escaped === undefined ? json : json.replace(escaped, unicodeEscape);
  }
  yield '"';
}

/** The `\uXXXX` form of one character. */
export function unicodeEscape(sign: string): string {
  return `\\u${sign.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
