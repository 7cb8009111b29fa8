// Measures text in the columns of a terminal. A Chinese character or an emoji takes two columns,
// and a combining accent takes none.

import type stringWidth from "string-width";
import { loadModule } from "../../platform/node/assets.ts";

const PRINTABLE_ASCII = /^[ -~]*$/;

/** The loaded `string-width` module. In the bundle, the module is the function itself. */
type Library = typeof stringWidth | { default: typeof stringWidth };

/** The number of columns that `text` takes. */
export function widthOf(text: string): number {
  if (PRINTABLE_ASCII.test(text)) return text.length;
  // The library is loaded only here, because its Unicode tables would delay each start.
  const library = loadModule("string-width") as Library;
  return "default" in library ? library.default(text) : library(text);
}

/** Adds spaces before `text`, until it takes `columns`. */
export function alignRight(text: string, columns: number): string {
  return " ".repeat(Math.max(0, columns - widthOf(text))) + text;
}

/** Breaks `text` at spaces into lines of at most `columns`. A longer word gets its own line. */
export function wrapWords(text: string, columns: number): string[] {
  const lines: string[] = [];
  for (const [spaceAndWord] of text.matchAll(/ *[^ ]+/g)) {
    const last = lines.at(-1);
    if (last !== undefined && widthOf(last + spaceAndWord) <= columns)
      lines[lines.length - 1] += spaceAndWord;
    else lines.push(spaceAndWord.replace(/^ +/, ""));
  }
  return lines;
}
