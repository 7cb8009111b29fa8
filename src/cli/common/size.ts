// Sizes on the command line, in variables and in configuration files, for all programs.

import type { Parsed } from "../../base/go/go-number.ts";

/** The endings of the names of integer flags that are sizes. */
const SIZE_FLAG = /-(?:bytes|megabytes|size)$/;
/** etcd's megabyte. */
const MIB = 2 ** 20;

/** Bytes, with an optional decimal (`M`, `MB`) or binary (`Mi`, `MiB`) unit. */
export function parseSize(text: string): Parsed<number> {
  const match = /^(\d+(?:\.\d+)?) ?(?:([KMGT])(I)?)?B?$/.exec(text.toUpperCase());
  if (match === null) return { error: "expected a size such as 512MiB, 2GB or 1073741824" };
  const [, amount, unit, binary] = match;
  const power = unit === undefined ? 0 : "KMGT".indexOf(unit) + 1;
  return { value: Math.floor(Number(amount) * (binary === undefined ? 1000 : 1024) ** power) };
}

/**
 * If `flag` is a size and `text` has a unit, returns the integer that etcd expects in its place.
 * Other texts are returned unchanged, so that they keep Go's syntax and errors.
 */
export function withoutUnit(flag: string, text: string): string {
  if (!SIZE_FLAG.test(flag) || !/[a-z]$/i.test(text)) return text;
  const size = parseSize(text);
  if ("error" in size) return text;
  return String(flag.endsWith("-megabytes") ? Math.ceil(size.value / MIB) : size.value);
}
