// The template functions of confd and of yunify's fork. All strings are byte strings.

import { lookup, resolveSrv } from "node:dns/promises";
import { existsSync } from "node:fs";
import { parseBool, type Parsed, parseInt64 } from "../../base/go/go-number.ts";
import { goQuote } from "../../base/go/go-text.ts";
import { byteBuffer, lossyText, toByteString } from "../../base/text.ts";
import { ENCODING_FUNCTIONS } from "./encodings.ts";
import { baseName, cleanPath, compileRegExp, keyFunctions } from "./key-functions.ts";
import { type Dialect, numberFunctions } from "./number-functions.ts";
import {
  ArgumentError,
  func,
  type Functions,
  runes,
  GoSlice,
  strings,
  Struct,
  type TemplateFunction,
  typeName,
  type Value,
} from "./template/values.ts";
import { timeValue } from "./time.ts";

/** The bounds of `seq` often come from a key, whose value must not be able to exhaust memory. */
const SEQUENCE_LENGTH_MAX = 1_000_000;
const POSIX_CLASSES: Readonly<Record<string, string>> = {
  alnum: "0-9A-Za-z",
  alpha: "A-Za-z",
  blank: " \\t",
  digit: "0-9",
  lower: "a-z",
  punct: "!-/:-@\\[-`{-~",
  space: "\\t-\\r ",
  upper: "A-Z",
  word: "\\w",
  xdigit: "0-9A-Fa-f",
};

const ENCRYPTED = func(["string"], () => {
  throw new ArgumentError("PGP-encrypted values are not supported; protect the keys with a role");
});

const COMMON: Functions = {
  base: func(["string"], baseName),
  dir: func(["string"], (path) => cleanPath(path.slice(0, path.lastIndexOf("/") + 1))),
  split: func(["string", "string"], (text, by) =>
    strings(by === "" ? runes(text) : text.split(by)),
  ),
  join: func(["slice", "string"], (list, by) => list.items.map(asString).join(by)),
  toUpper: caseMapper((char) => char.toUpperCase()),
  toLower: caseMapper((char) => char.toLowerCase()),
  contains: func(["string", "string"], (text, part) => text.includes(part)),
  replace: func(["string", "string", "string", "int"], replace),
  trimSuffix: func(["string", "string"], (text, suffix) =>
    text.endsWith(suffix) ? text.slice(0, text.length - suffix.length) : text,
  ),
  atoi: func(["string"], (text) => unwrap(parseInt64(text, 10, goQuote(text)))),
  parseBool: func(["string"], (text) => unwrap(parseBool(text, goQuote(text)))),
  map: func([], makeMap, "any"),
  seq: func(["int", "int"], sequence),
  filter: func(["string", "slice"], filter),
  // As in confd, these three change their argument.
  reverse: func(["any"], (list) => {
    if (list instanceof GoSlice) list.items.reverse();
    return list;
  }),
  sortByLength: lengthSorter(asString),
  sortKVByLength: lengthSorter((item) => asString(fieldOf(item, "Key"))),
  getenv: func(
    ["string"],
    (name, fallback) => toByteString(process.env[lossyText(name)] ?? "") || (fallback ?? ""),
    "string",
  ),
  fileExists: func(["string"], (path) => existsSync(byteBuffer(path))),
  datetime: func([], () => timeValue(Date.now())),
  lookupIPV4: addressLookup(4),
  lookupIPV6: addressLookup(6),
  lookupSRV: func(["string", "string", "string"], lookupServices),
  cget: ENCRYPTED,
  cgets: ENCRYPTED,
  cgetv: ENCRYPTED,
  cgetvs: ENCRYPTED,
};

/** All functions for one rendering of `values`. */
export function templateFunctions(
  values: ReadonlyMap<string, string>,
  dialect: Dialect,
): Functions {
  return {
    ...COMMON,
    ...ENCODING_FUNCTIONS,
    ...numberFunctions(dialect),
    ...keyFunctions(values),
    lookupIP: addressLookup(dialect === "yunify" ? 4 : 0),
  };
}

function unwrap<T>(parsed: Parsed<T>): T {
  if ("error" in parsed) throw new ArgumentError(parsed.error);
  return parsed.value;
}

function asString(value: Value): string {
  if (typeof value !== "string") throw new ArgumentError(`expected string; got ${typeName(value)}`);
  return value;
}

function fieldOf(item: Value, name: string): Value {
  return item instanceof Struct ? item.fields.get(name) : item;
}

/** Go maps one character to one character, so ß stays. */
function caseMapper(convert: (char: string) => string): TemplateFunction {
  const convertOne = (char: string): string =>
    convert(char).length === char.length ? convert(char) : char;
  return func(["string"], (text) => toByteString(lossyText(text).replace(/./gu, convertOne)));
}

function lengthSorter(textOf: (item: Value) => string): TemplateFunction {
  return func(["slice"], (list) => {
    list.items.sort((a, b) => textOf(a).length - textOf(b).length);
    return list;
  });
}

/** A negative `count` replaces all. An empty `old` matches around each character. */
function replace(text: string, old: string, replacement: string, count: bigint): string {
  const parts = old === "" ? ["", ...runes(text), ""] : text.split(old);
  const changed = parts.splice(0, count < 0n ? parts.length : Number(count) + 1);
  return [changed.join(replacement), ...parts].join(old);
}

function makeMap(...pairs: Value[]): Value {
  if (pairs.length % 2 !== 0) throw new ArgumentError("every key needs a value");
  const dict = new Map<string, Value>();
  for (let at = 0; at < pairs.length; at += 2) dict.set(asString(pairs[at]), pairs[at + 1] ?? null);
  return dict;
}

function sequence(first: bigint, last: bigint): GoSlice {
  const length = Math.max(0, Number(last - first) + 1);
  if (length > SEQUENCE_LENGTH_MAX)
    throw new ArgumentError(`more than ${SEQUENCE_LENGTH_MAX} numbers`);
  const numbers = Array.from({ length }, (_, index) => first + BigInt(index));
  return new GoSlice("[]int", numbers);
}

/** Keeps the strings that match, and the pairs whose value matches. */
function filter(pattern: string, list: GoSlice): GoSlice {
  const expression = translateRegExp(lossyText(pattern));
  const kept = list.items.filter((item) => {
    const text = fieldOf(item, "Value");
    return typeof text === "string" && expression.test(lossyText(text));
  });
  return new GoSlice("[]interface {}", kept);
}

/** Rewrites the parts of Go's syntax that JavaScript lacks. */
function translateRegExp(pattern: string): RegExp {
  const [, flags = "", body] = /^(?:\(\?([ims]+)\))?([^]*)$/.exec(pattern)!;
  const parts = /\\[pP](?:\{\w+\}|\w)|\\.|\[:(\w+):\]|\(\?P</g;
  const source = body!.replace(parts, (part, name: string | undefined) => {
    if (name !== undefined) return POSIX_CLASSES[name] ?? part;
    if (part === "(?P<") return "(?<";
    if (part === "\\A") return "(?<![^])";
    if (part === "\\z") return "(?![^])";
    if (/^\\[pP]\w$/.test(part)) return `\\${part[1]}{${part[2]}}`;
    return /^\\[\W_]$/.test(part) ? `\\u{${part.charCodeAt(1).toString(16)}}` : part;
  });
  return compileRegExp(source, `${flags}u`);
}

/** Sorted, so that a DNS server's shuffling causes no reload. As in confd, a failure gives none. */
function addressLookup(family: 0 | 4 | 6): TemplateFunction {
  return func(["string"], async (host) => {
    if (!/^[^\0]+$/.test(host)) return strings([]);
    const found = await lookup(lossyText(host), { all: true }).catch(() => []);
    const wanted = found.filter((each) => family === 0 || each.family === family);
    return strings([...new Set(wanted.map((each) => each.address))].sort());
  });
}

async function lookupServices(service: string, protocol: string, domain: string): Promise<GoSlice> {
  const name = service === "" && protocol === "" ? domain : `_${service}._${protocol}.${domain}`;
  const records = await resolveSrv(lossyText(name)).catch(() => []);
  const sortKey = (record: (typeof records)[number]): string =>
    `${record.name}.${record.port}${record.priority}${record.weight}`;
  records.sort((a, b) => (sortKey(a) < sortKey(b) ? -1 : 1));
  const items = records.map(
    (record) =>
      new Struct("*net.SRV", {
        Target: `${toByteString(record.name)}.`,
        Port: BigInt(record.port),
        Priority: BigInt(record.priority),
        Weight: BigInt(record.weight),
      }),
  );
  return new GoSlice("[]*net.SRV", items);
}
