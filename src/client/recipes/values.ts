/** The values that recipes store and hand out: what is accepted reads back, and cannot change. */
import { describe, jsonText, toBytes } from "../arguments.ts";
import { parseJson } from "../key-value.ts";

/** Only a number with 16 digits or with an exponent of three can be too large for a double. */
const LARGE_NUMBER = /\d{16}|\de\+?\d{3}/i;

type Scalar = string | number | boolean | null | undefined;
type Callable = (...args: never[]) => unknown;

/** `T` with `never` for each part that JSON would lose or change, such as a Date or a Map. */
export type Json<T> = unknown extends T
  ? T
  : T extends Scalar
    ? T
    : T extends bigint | symbol | Callable
      ? never
      : T extends readonly (infer Element)[]
        ? readonly Json<Element>[]
        : { readonly [K in keyof T]: Json<T[K]> };

/** `T` with read-only objects and arrays at every depth. */
export type Immutable<T> = unknown extends T
  ? T
  : T extends Scalar | bigint | Callable
    ? T
    : T extends readonly (infer Element)[]
      ? Element[] extends T
        ? readonly Immutable<Element>[]
        : Readonly<T>
      : { readonly [K in keyof T]: Immutable<T[K]> };

/** Test runners such as Jest have their own `Object.prototype`, so it is recognized by position. */
function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (typeof value !== "object" || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

function isDate(value: unknown): boolean {
  return Object.prototype.toString.call(value) === "[object Date]";
}

/**
 * JSON that parses to `value` again. A property that is undefined counts as absent.
 * @throws TypeError that names the part which would come back as something else.
 */
export function exactJson(value: unknown, name = "value"): string {
  const encode = (part: unknown, path: string): string => {
    if (Object.is(part, -0)) return "-0";
    if (part === null || typeof part === "string" || typeof part === "boolean") {
      return JSON.stringify(part);
    }
    if (Number.isFinite(part)) return JSON.stringify(part);
    if (Array.isArray(part)) {
      return `[${Array.from(part, (each, at) => encode(each, `${path}[${at}]`)).join()}]`;
    }
    if (isPlainObject(part)) {
      const members = Object.entries(part)
        .filter(([, each]) => each !== undefined)
        .map(([key, each]) => `${JSON.stringify(key)}:${encode(each, `${path}.${key}`)}`);
      return `{${members.join()}}`;
    }
    const what = typeof part === "object" ? `a ${part.constructor?.name}` : describe(part);
    throw new TypeError(
      `${name} has ${what}${path && ` at ${path}`}, which would not read back from JSON; ` +
        "convert it to a string, a finite number, an array or a plain object",
    );
  };
  // This refuses a cycle, on which `encode` would not end.
  jsonText(value, name);
  return encode(value, "");
}

/**
 * Parses the value of `key`, but never rounds an integer. `onRounding` gets the digits of one that
 * a number cannot hold, and returns what stands in for it.
 * @throws SyntaxError if it is not JSON; by default, RangeError for such an integer.
 */
export function parseExactJson(
  text: string,
  key: string,
  onRounding = (_digits: string): unknown => {
    const remedy = "store it as a string, in double quotes";
    throw new RangeError(`the value of "${key}" has a number too large to read exactly; ${remedy}`);
  },
): unknown {
  const revive = (_name: string, value: unknown, context?: { source: string }): unknown =>
    typeof value === "number" && isRounded(value, context!.source)
      ? onRounding(context!.source)
      : value;
  try {
    return JSON.parse(text, LARGE_NUMBER.test(text) ? revive : undefined);
  } catch (error) {
    // The parser's own message would quote the value. `parseJson` throws one that does not.
    if (error instanceof SyntaxError) parseJson(toBytes(text), toBytes(key));
    throw error;
  }
}

/** Digits that `JSON.stringify` writes for a large number are not exact, but they read back. */
function isRounded(value: number, source: string): boolean {
  if (!Number.isFinite(value)) return true;
  const digits = /^(-?\d{16,})(\.0+)?$/.exec(source)?.[1];
  return digits !== undefined && digits !== String(value) && BigInt(digits) !== BigInt(value);
}

/** Copies and freezes plain objects and arrays, and copies dates. Other instances are shared. */
export function frozenCopy<T>(value: T): T {
  if (Array.isArray(value)) return Object.freeze(value.map(frozenCopy)) as T;
  if (!isPlainObject(value)) return isDate(value) ? structuredClone(value) : value;
  const entries = Object.entries(value).map(([key, each]) => [key, frozenCopy(each)]);
  return Object.freeze(Object.fromEntries(entries)) as T;
}

/** Compares what `frozenCopy` copies by content, and anything else by identity. */
export function isSameValue(a: unknown, b: unknown): boolean {
  if (isDate(a) && isDate(b)) return Number(a) === Number(b);
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((each, at) => isSameValue(each, b[at]));
  }
  if (!isPlainObject(a) || !isPlainObject(b)) return Object.is(a, b);
  const keys = Object.keys(a);
  return isSameValue(keys, Object.keys(b)) && keys.every((key) => isSameValue(a[key], b[key]));
}
