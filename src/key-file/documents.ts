// The formats that are a single JSON document: the output of `etcdctl get -w json`, an export of
// the console of Skein 0.1.0, and a flat object of keys and values.

import type { ByteString } from "../remote-store/store.ts";
import {
  type Entry,
  type Fields,
  fromBase64,
  fromText,
  isObject,
  KeyFileError,
  quoted,
} from "./fields.ts";

const STRING = String.raw`"[^"\\]*(?:\\.[^"\\]*)*"`;
/** A name in valid JSON, and its value or the start of it. */
const MEMBER = new RegExp(`(${STRING})[\t-\r ]*:[\t-\r ]*(${STRING}|[^\t-\r ,}]+)`, "g");
/** A field of one key, in an export or in the JSON of etcdctl or the client. */
const ENTRY_FIELD = /^((key|value)(_base64)?|leased?|version|(create|mod)_?revision)$/i;
const FORMATS = 'Use an export, the output of etcdctl get -w json, or {"KEY": "TEXT", ...}';

/** The contents of a file. */
export interface KeyDocument {
  /** Null if the file does not say which prefix it was made from. */
  readonly prefix: ByteString | null;
  readonly entries: readonly Entry[];
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    // The rest of the parser's message would quote the file.
    const place = /line \d+ column \d+/.exec(String(error))?.[0];
    const cause = place === undefined ? "" : ` at ${place}`;
    throw new KeyFileError(`the file is truncated, or is not JSON in UTF-8${cause}. ${FORMATS}`);
  }
}

/** Only the marks of the programs that write this shape prove that its strings are base64. */
function rangeResponse({ header, prefix, kvs = [], more, count, ...others }: Fields): KeyDocument {
  if (!Array.isArray(kvs) || !kvs.every(isObject) || Object.keys(others).length > 0) {
    throw new KeyFileError(`the file has nested values, but is not a list of keys. ${FORMATS}`);
  }
  const isFromConsole = isObject(header) && prefix !== undefined;
  if (!isFromConsole && !kvs.every((kv) => "mod_revision" in kv)) {
    const cause = 'the keys in "kvs" have no "mod_revision", so they could be text or base64';
    throw new KeyFileError(`the file is ambiguous: ${cause}. ${FORMATS}`);
  }
  // etcdctl omits an empty value, so a file of only empty values looks like one of --keys-only.
  const lacksValues = kvs.length > 0 ? !kvs.some((kv) => "value" in kv) : Number(count) > 0;
  if (lacksValues || more === true) {
    throw new KeyFileError(
      "the file lacks values or keys. Make it without --keys-only and --limit",
    );
  }
  const start = isFromConsole ? fromBase64(prefix, '"prefix"') : null;
  const entries = kvs.map(({ key, value = "", lease = 0 }, at): Entry => {
    const place = `entry ${at + 1} of "kvs"`;
    const name = fromBase64(key, `${place}: "key"`);
    if (!name.startsWith(start ?? "")) {
      throw new KeyFileError(`${place}: "key" must be base64, and within the file's "prefix"`);
    }
    const isLeased = Number(lease) !== 0;
    return { key: name, value: fromBase64(value, `${place}: "value"`), isLeased };
  });
  return { prefix: start, entries };
}

/** It reads the text, because `JSON.parse` hides duplicate names and rounds numbers. */
function flatObject(text: string): KeyDocument {
  const entries = Array.from(text.matchAll(MEMBER), ([, name, source]): Entry => {
    const key = fromText(JSON.parse(name!), "a key");
    const what = `the value of ${quoted(key)}`;
    if (/^([[{]|null)/.test(source!)) {
      const remedy = "Write it as a string, or give each of its parts a key";
      throw new KeyFileError(`${what} is an object, a list or null. ${remedy}`);
    }
    const value = source!.startsWith('"') ? fromText(JSON.parse(source!), what) : source!;
    return { key, value, isLeased: false };
  });
  return { prefix: null, entries };
}

/** Recognizes the format of a document, and reads it. @throws KeyFileError */
export function readDocument(text: string): KeyDocument {
  const fields = parse(text);
  if (!isObject(fields)) throw new KeyFileError(`the file is not a JSON object. ${FORMATS}`);
  const { header, kvs } = fields;
  if (Array.isArray(kvs) || (isObject(header) && "revision" in header)) {
    return rangeResponse(fields);
  }
  const names = Object.keys(fields).toSorted();
  const hasKey = "key" in fields || "key_base64" in fields;
  if (hasKey && names.length > 1 && names.every((name) => ENTRY_FIELD.test(name))) {
    const cause = `it could be one key with its value, or the keys ${names.join()}`;
    throw new KeyFileError(`the file is ambiguous: ${cause}. ${FORMATS}`);
  }
  return flatObject(text);
}
