// The template functions that read keys. All keys and values are byte strings.

import { posix } from "node:path";
import { lossyText, toByteString } from "../../base/text.ts";
import {
  ArgumentError,
  func,
  type Functions,
  GoSlice,
  strings,
  Struct,
} from "./template/values.ts";

/** A wildcard, a character class, an escaped character or a plain one. */
const PATTERN_PART = /\[(?:\\[^]|[^\]\\])*\]|\\?[^]/gu;
const CLASS_RANGE = /(\\[^]|[^\\-])(?:-(\\[^]|[^\\-]))?/guy;

/** Go's `path.Clean`. */
export function cleanPath(path: string): string {
  return posix.normalize(path).replace(/(?<=[^])\/$/, "");
}

/** Go's `path.Base`. */
export function baseName(path: string): string {
  return path === "" ? "." : posix.basename(path) || "/";
}

/** `exists`, `get`, `gets`, `getv`, `getvs`, `ls` and `lsdir` over `values`. */
export function keyFunctions(values: ReadonlyMap<string, string>): Functions {
  const keys = [...values.keys()].sort();
  const valueOf = (key: string): string => {
    const value = values.get(key);
    if (value === undefined) throw new ArgumentError(`key does not exist: ${key}`);
    return value;
  };
  const pair = (key: string): Struct =>
    new Struct("memkv.KVPair", { Key: key, Value: valueOf(key) });
  const matching = (pattern: string): string[] => {
    const expression = compilePattern(pattern);
    const candidates = startingWith(keys, pattern.split(/[*?[\\]/, 1)[0]!);
    return candidates.filter((key) => expression.test(lossyText(key)));
  };
  const below = (path: string): string[][] => {
    const prefix = cleanPath(path).replace(/\/?$/, "/");
    return startingWith(keys, prefix).map((key) => key.slice(prefix.length).split("/"));
  };
  const names = (paths: string[][]): GoSlice =>
    strings([...new Set(paths.map(([name]) => name!))].sort());
  return {
    exists: func(["string"], (key) => values.has(key)),
    get: func(["string"], pair),
    gets: func(["string"], (pattern) => new GoSlice("memkv.KVPairs", matching(pattern).map(pair))),
    getv: func(
      ["string"],
      (key, fallback) => values.get(key) ?? fallback ?? valueOf(key),
      "string",
    ),
    // confd sorts by value here, not by key.
    getvs: func(["string"], (pattern) => strings(matching(pattern).map(valueOf).sort())),
    // As in a shell, a key that has a value lists itself.
    ls: func(["string"], (path) =>
      names([...below(path), ...(values.has(path) ? [[baseName(path)]] : [])]),
    ),
    lsdir: func(["string"], (path) => names(below(path).filter((parts) => parts.length > 1))),
  };
}

/** A binary search, so that a template that lists each of many directories is not quadratic. */
function startingWith(sorted: readonly string[], prefix: string): string[] {
  let start = 0;
  for (let limit = sorted.length; start < limit;) {
    const middle = (start + limit) >>> 1;
    if (sorted[middle]! < prefix) start = middle + 1;
    else limit = middle;
  }
  let end = start;
  while (sorted[end]?.startsWith(prefix)) end++;
  return sorted.slice(start, end);
}

/** Translates a pattern of Go's `path.Match`. */
function compilePattern(pattern: string): RegExp {
  const refuse = (): never => {
    throw new ArgumentError(`syntax error in pattern: ${pattern}`);
  };
  const literal = (char: string): string =>
    `\\u{${char.codePointAt(char.startsWith("\\") ? 1 : 0)!.toString(16)}}`;
  const source = lossyText(pattern).replace(PATTERN_PART, (part) => {
    if (part === "*") return "[^/]*";
    if (part === "?") return "[^/]";
    if (part === "[" || part === "\\") refuse();
    if (!part.startsWith("[")) return literal(part);
    const negation = part[1] === "^" ? "^" : "";
    const body = part.slice(1 + negation.length, -1);
    if (body === "" || body.replace(CLASS_RANGE, "") !== "") refuse();
    const ranges = body.replace(CLASS_RANGE, (_, low: string, high: string = low) => {
      return `${literal(low)}-${literal(high)}`;
    });
    return `[${negation}${ranges}]`;
  });
  return compileRegExp(`^${source}$`, "u");
}

/** @throws CallError for an invalid expression. */
export function compileRegExp(source: string, flags: string): RegExp {
  try {
    return new RegExp(source, flags);
  } catch (error) {
    throw new ArgumentError(toByteString((error as Error).message));
  }
}
