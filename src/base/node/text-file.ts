// How all programs read the text files that people write, whichever editor or shell made them.

import { readFileSync } from "node:fs";

/** True if the file `name` ends with `extension`, such as `.toml`, in any letter case. */
export function hasExtension(name: string, extension: string): boolean {
  return name.toLowerCase().endsWith(extension);
}

/**
 * The text of a file in UTF-8, or in UTF-16 with a byte order mark, as PowerShell writes it. The
 * mark is dropped. Invalid bytes become U+FFFD, or with `fatal` a TypeError.
 */
export function decodeTextFile(bytes: Buffer, fatal = false): string {
  const mark = bytes.toString("hex", 0, 2);
  return new TextDecoder({ fffe: "utf-16le", feff: "utf-16be" }[mark], { fatal }).decode(bytes);
}

/** Like `decodeTextFile`, but it replaces nothing. @throws RangeError for another encoding. */
export function exactFileText(bytes: Buffer, name = "the file"): string {
  try {
    const text = decodeTextFile(bytes, true);
    // UTF-32, and UTF-16 without a mark, can pass for text with NUL characters.
    if (!text.includes("\0")) return text;
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  throw new RangeError(`${name} is not valid UTF-8 text. Convert it, for example with iconv`);
}

/** The text of the file at `path`; see `exactFileText`. */
export function readTextFile(path: string): string {
  return exactFileText(readFileSync(path), path);
}

/** The password in a file, without its line ending. @throws Error, which never quotes the file. */
export function readPasswordFile(path: string): string {
  const password = readTextFile(path).replace(/\r?\n$/, "");
  if (password === "") throw new RangeError(`${path} is empty. Write the password to it`);
  return password;
}
