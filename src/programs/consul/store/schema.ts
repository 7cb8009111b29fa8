// Decoders for JSON from callers and from the cluster. They follow Go's rules, on which Consul's
// clients rely: names of fields ignore case, and a missing or null field has its zero value.

import { parseDurationMs } from "../../../base/go/go-number.ts";
import { HttpError } from "../../../edge/http/exchange.ts";

/** Checks the JSON value of the field `name`. @throws HttpError 400 */
export type Decoder<T> = (value: unknown, name: string) => T;

/** Consul's durations are in nanoseconds. */
export const NS_PER_MS = 1e6;
/** Items of a list or map. Traefik's configuration, the largest known use, takes dozens of tags. */
export const ITEMS_MAX = 512;

function refuse(name: string, expected: string): never {
  throw new HttpError(400, `Request decode failed: ${name} must be ${expected}`);
}

function entriesOf(value: unknown, name: string): [string, unknown][] {
  const given = value ?? {};
  if (typeof given !== "object" || Array.isArray(given)) refuse(name, "an object");
  const keys = Object.keys(given);
  if (keys.length > ITEMS_MAX) refuse(name, `at most ${ITEMS_MAX} fields long`);
  return keys.map((key) => [key, (given as Record<string, unknown>)[key]]);
}

function normalized(field: string): string {
  return field.toLowerCase().replaceAll("_", "");
}

/** Returns the search for a field's position in `names`. Most callers spell a name as we do. */
function finderOf(names: readonly string[]): (field: string) => number | undefined {
  const spellings = names.flatMap((name, at) => [
    [name, at] as const,
    [normalized(name), at] as const,
  ]);
  const positions = new Map(spellings);
  return (field) => positions.get(field) ?? positions.get(normalized(field));
}

/** Any value, or null. */
export const anything: Decoder<unknown> = (value) => value ?? null;

/** A string. A lone surrogate becomes U+FFFD, so that the string can be part of a key. */
export const text: Decoder<string> = (value, name) => {
  const given = value ?? "";
  return typeof given === "string" ? given.toWellFormed() : refuse(name, "a string");
};

/** A whole number, which may be negative. With more than 64 bits, Go's clients fail to read it. */
export const integer: Decoder<number> = (value, name) =>
  Number.isInteger(value ?? 0) && Math.abs(Number(value ?? 0)) < 2 ** 63
    ? Number(value ?? 0)
    : refuse(name, "an integer");

/** True or false. */
export const boolean: Decoder<boolean> = (value, name) =>
  typeof (value ?? false) === "boolean" ? value === true : refuse(name, "true or false");

/** An unsigned 64-bit integer, as a string of digits. */
export const uint64: Decoder<string> = (value, name) => {
  const digits = text(value ?? "0", name);
  const isValid = /^\d{1,20}$/.test(digits) && BigInt(digits) < 2n ** 64n;
  return isValid ? String(BigInt(digits)) : refuse(name, "an unsigned 64-bit integer");
};

/** A duration such as `10s`, or a number of nanoseconds. The result is in nanoseconds. */
export const duration: Decoder<number> = (value, name) => {
  if (typeof value !== "string") return integer(value, name);
  const parsed = parseDurationMs(value || "0", JSON.stringify(value));
  if ("error" in parsed) refuse(name, `a duration such as "10s": ${parsed.error}`);
  return Math.round(parsed.value * NS_PER_MS);
};

/** Keeps a missing value apart from an empty one. */
export function nullable<T>(decode: Decoder<T>): Decoder<T | null> {
  return (value, name) => (value === undefined || value === null ? null : decode(value, name));
}

/** An array of `item`. */
export function listOf<T>(item: Decoder<T>): Decoder<readonly T[]> {
  return (value, name) => {
    const given = value ?? [];
    if (!Array.isArray(given) || given.length > ITEMS_MAX) {
      refuse(name, `an array of at most ${ITEMS_MAX} items`);
    }
    return given.map((each) => item(each, name));
  };
}

/** An object with any names, or null. The names are sorted, so equal maps have equal JSON. */
export function mapOf<T>(item: Decoder<T>): Decoder<Readonly<Record<string, T>> | null> {
  return nullable((value, name) => {
    const entries = entriesOf(value, name).sort(([a], [b]) => (a < b ? -1 : 1));
    return Object.fromEntries(entries.map(([key, each]) => [key, item(each, name)]));
  });
}

/** An object with these fields, which may also be written in snake case. Ignores other fields. */
export function struct<T>(fields: { [Name in keyof T]: Decoder<T[Name]> }): Decoder<Readonly<T>> {
  const decoders = Object.entries<Decoder<unknown>>(fields);
  const find = finderOf(Object.keys(fields));
  return (value, name) => {
    const given: unknown[] = [];
    for (const [key, each] of entriesOf(value, name)) {
      const at = find(key);
      if (at !== undefined) given[at] = each;
    }
    // A copy has all the fields already, which is cheaper than adding them one by one.
    const record: Record<string, unknown> = { ...fields };
    for (const [at, [key, decode]] of decoders.entries()) record[key] = decode(given[at], key);
    return record as T;
  };
}

/** Like `struct`, but refuses another field that has a value, unless it is one of `ignored`. */
export function strictStruct<T>(
  fields: Parameters<typeof struct<T>>[0],
  ignored: readonly string[] = [],
): Decoder<Readonly<T>> {
  const decode = struct<T>(fields);
  const find = finderOf([...Object.keys(fields), ...ignored]);
  return (value, name) => {
    const other = entriesOf(value, name).find(([key, each]) => each && find(key) === undefined);
    if (other) throw new HttpError(400, `Request decode failed: json: unknown field "${other[0]}"`);
    return decode(value, name);
  };
}

/** Parses and checks a JSON text. An empty text counts as null. @throws HttpError 400 */
export function decodeJson<T>(decode: Decoder<T>, json: string): T {
  try {
    return decode(JSON.parse(json || "null"), "the body");
  } catch (error) {
    if (error instanceof SyntaxError) refuse("the body", "JSON");
    throw error;
  }
}
