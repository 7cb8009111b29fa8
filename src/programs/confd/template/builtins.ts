// The functions that Go's text/template predefines.

import { lossyText } from "../../../base/text.ts";
import { sprint, sprintf } from "./fmt.ts";
import {
  ArgumentError,
  func,
  type Functions,
  isNil,
  isTrue,
  lengthOf,
  runes,
  GoSlice,
  Struct,
  typeName,
  type Value,
} from "./values.ts";

const HTML_ESCAPES: Readonly<Record<string, string>> = {
  '"': "&#34;",
  "'": "&#39;",
  "&": "&amp;",
  "<": "&lt;",
  ">": "&gt;",
  "\0": "\xef\xbf\xbd",
};

/** By name. The evaluator ends `and` and `or` early, at the argument that decides. */
export const BUILTINS: Functions = {
  and: func(["any"], (...values) => values.at(-1), "any"),
  or: func(["any"], (...values) => values.at(-1), "any"),
  not: func(["any"], (value) => !isTrue(value)),
  len: func(["any"], (value) => BigInt(lengthOf(value) ?? refuse("take the length of", value))),
  index: func(["any"], (item, ...keys) => keys.reduce(index, item ?? refuse("index", item)), "any"),
  slice: func(["any"], slice, "any"),
  call: func(["any"], (value) => refuse("call", value), "any"),
  print: func([], (...values) => sprint(values), "any"),
  println: func([], (...values) => `${values.map((each) => sprint([each])).join(" ")}\n`, "any"),
  printf: func(["string"], (format, ...values) => sprintf(format, values), "any"),
  html: escaper((text) => text.replace(/["'&<>\0]/g, (char) => HTML_ESCAPES[char]!)),
  js: escaper((text) => runes(text).map(escapeForJs).join("")),
  urlquery: escaper((text) =>
    text.replace(/[^\w.~-]/g, (char) => (char === " " ? "+" : `%${hex(char.charCodeAt(0), 2)}`)),
  ),
  eq: func(["any", "any"], (a, ...others) => others.some((b) => isEqual(a, b)), "any"),
  ne: func(["any", "any"], (a, b) => !isEqual(a, b)),
  lt: func(["any", "any"], isLess),
  le: func(["any", "any"], (a, b) => isLess(a, b) || a === b),
  gt: func(["any", "any"], (a, b) => !isLess(a, b) && a !== b),
  ge: func(["any", "any"], (a, b) => !isLess(a, b)),
};

function refuse(action: string, value: Value): never {
  throw new ArgumentError(`can't ${action} a value of type ${typeName(value)}`);
}

function position(value: Value, max: number): number {
  if (typeof value !== "bigint") refuse("index with", value);
  if (value < 0 || value > max) throw new ArgumentError(`index out of range: ${value}`);
  return Number(value);
}

function index(item: Value, key: Value): Value {
  if (item instanceof GoSlice) return item.items[position(key, item.items.length - 1)];
  if (typeof item === "string") return BigInt(item.charCodeAt(position(key, item.length - 1)));
  if (!(item instanceof Map)) refuse("index", item);
  return typeof key === "string" ? (item.get(key) ?? null) : refuse("index a map with", key);
}

function slice(item: Value, ...bounds: Value[]): Value {
  if (typeof item !== "string" && !(item instanceof GoSlice)) refuse("slice", item);
  if (bounds.length > (item instanceof GoSlice ? 3 : 2))
    throw new ArgumentError("too many indexes");
  const length = lengthOf(item)!;
  const [start = 0, end = length, max = length] = bounds.map((each) => position(each, length));
  if (start > end || end > max) throw new ArgumentError("the indexes are not in ascending order");
  if (typeof item === "string") return item.slice(start, end);
  return new GoSlice(item.type, item.items.slice(start, end));
}

function isEqual(a: Value, b: Value): boolean {
  if (isNil(a) || isNil(b)) return isNil(a) && isNil(b);
  checkSameType(a, b);
  if (a instanceof Struct && b instanceof Struct) return sprint([a]) === sprint([b]);
  return typeof a === "object" ? refuse("compare", a) : a === b;
}

function isLess(a: Value, b: Value): boolean {
  checkSameType(a, b);
  if (isNil(a) || typeof a === "object" || typeof a === "boolean") refuse("order", a);
  return a < (b as typeof a);
}

function checkSameType(a: Value, b: Value): void {
  if (typeName(a) === typeName(b)) return;
  throw new ArgumentError(`incompatible types for comparison: ${typeName(a)} and ${typeName(b)}`);
}

function escaper(escape: (text: string) => string): Functions[string] {
  return func([], (...values) => escape(sprint(values.map((v) => v ?? "<no value>"))), "any");
}

function escapeForJs(rune: string): string {
  if ("\\'\"".includes(rune)) return `\\${rune}`;
  const char = lossyText(rune);
  const isSafe = /^(?![<>&=])[ \x7f\p{L}\p{M}\p{N}\p{P}\p{S}]/u.test(char);
  return isSafe ? rune : `\\u${hex(char.codePointAt(0)!, 4)}`;
}

function hex(code: number, digits: number): string {
  return code.toString(16).toUpperCase().padStart(digits, "0");
}
