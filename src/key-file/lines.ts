// Our own format, with one JSON object on each line:
//
//   {"format":"skein-keys","version":1,"prefix":"app/"}
//   {"key":"app/logo","value_base64":"iVBORw=="}
//   {"key":"app/owner","value":"web-1","leased":true}
//   {"end":true}

import { trimAscii } from "../base/text.ts";
import type { ByteString, Kv } from "../remote-store/store.ts";
import {
  type Entry,
  fieldBytes,
  type Fields,
  fieldText,
  isObject,
  KeyFileError,
} from "./fields.ts";

/** Matches the start of a file in this format. */
export const SIGNATURE = /^[^{]*\{(?:[\t-\r ]*|.*, *)"format" *: *"skein-keys"/;
const VERSION = 1;
const END = '{"end":true}';
const ENTRY_FIELDS: readonly string[] = ["key", "key_base64", "value", "value_base64", "leased"];
/** Lines are written in pieces of about this many characters, to save system calls. */
const PIECE_LENGTH = 64 * 1024;

/**
 * Passes the text of a file to `write` in pieces, with the number of keys so far, and resolves with
 * their total. If `kvs` fails, the file lacks its last line, and so cannot be imported.
 */
export async function writeKeyFile(
  prefix: ByteString,
  kvs: Iterable<Kv> | AsyncIterable<Kv>,
  write: (text: string, count: number) => void,
): Promise<number> {
  let piece = `{"format":"skein-keys","version":${VERSION},${fieldText("prefix", prefix)}}\n`;
  let count = 0;
  for await (const { key, value, lease } of kvs) {
    const mark = lease === null ? "" : ',"leased":true';
    piece += `{${fieldText("key", key)},${fieldText("value", value)}${mark}}\n`;
    count++;
    if (piece.length < PIECE_LENGTH) continue;
    write(piece, count);
    piece = "";
  }
  write(`${piece}${END}\n`, count);
  return count;
}

/** Yields the lines that each piece of text completes. */
async function* linesOf(pieces: AsyncIterable<string>): AsyncGenerator<string[]> {
  let rest = "";
  for await (const piece of pieces) {
    const lines = piece.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop()!;
    yield lines;
  }
  yield [rest];
}

function parseLine(line: string, place: string): Fields {
  try {
    const fields: unknown = JSON.parse(line);
    if (isObject(fields)) return fields;
  } catch {
    // The parser's message would quote the line.
  }
  throw new KeyFileError(`${place} is not a complete JSON object. Correct it, or export again`);
}

function entryOf(fields: Fields, place: string): Entry {
  if (Object.keys(fields).some((name) => !ENTRY_FIELDS.includes(name))) {
    throw new KeyFileError(`${place} may have only the fields ${ENTRY_FIELDS.join(", ")}`);
  }
  const { leased = false } = fields;
  if (typeof leased !== "boolean") throw new KeyFileError(`${place}: "leased" must be a boolean`);
  const key = fieldBytes(fields, "key", place);
  return { key, value: fieldBytes(fields, "value", place), isLeased: leased };
}

/** Yields the keys of a file, after passing its prefix to `onPrefix`. @throws KeyFileError */
export async function* readLines(
  pieces: AsyncIterable<string>,
  onPrefix: (prefix: ByteString) => void,
): AsyncGenerator<Entry> {
  let part: "header" | "keys" | "ended" = "header";
  let number = 0;
  for await (const lines of linesOf(pieces)) {
    for (const line of lines) {
      const place = `line ${++number}`;
      if (trimAscii(line) === "") continue;
      if (part === "ended") throw new KeyFileError(`${place} follows ${END}, which must be last`);
      const fields = parseLine(line, place);
      if (part === "header") {
        if (fields["version"] !== VERSION) {
          throw new KeyFileError(`the file's version is not ${VERSION}. Use a newer Skein`);
        }
        onPrefix(fieldBytes(fields, "prefix", place));
        part = "keys";
      } else if (fields["end"] === true && Object.keys(fields).length === 1) part = "ended";
      else yield entryOf(fields, place);
    }
  }
  if (part === "ended") return;
  throw new KeyFileError(`the file is truncated: its last line must be ${END}. Export it again`);
}
