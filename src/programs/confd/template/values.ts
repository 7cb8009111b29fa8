// Go's values, as far as templates can see them.
//
// Invariant: every string is a byte string, with one character for each byte. So lengths, order and
// values that are not UTF-8 are as in Go.

import { lossyText } from "../../../base/text.ts";

/**
 * `bigint` is Go's `int`, and `number` is `float64`. `null` is a nil interface, such as JSON's
 * null. `undefined` is no value at all, such as a missing map entry.
 */
export type Value = undefined | null | boolean | bigint | number | string | GoSlice | Dict | Struct;

/** Go's `map[string]interface{}`. */
export type Dict = Map<string, Value>;

/** A Go slice. `type` is its name for `%T` and for errors, for example `[]string`. */
export class GoSlice {
  readonly type: string;
  readonly items: Value[];

  constructor(type: string, items: Value[]) {
    this.type = type;
    this.items = items;
  }
}

/**
 * A Go struct, or another named type with methods. A `String` method decides how it prints. A named
 * integer, such as a month, has its number in a field with the empty name.
 */
export class Struct {
  readonly type: string;
  readonly fields: ReadonlyMap<string, Value>;
  readonly methods: Functions;

  constructor(type: string, fields: Record<string, Value>, methods: Functions = {}) {
    this.type = type;
    this.fields = new Map(Object.entries(fields));
    this.methods = methods;
  }

  /** The result of its `String` method, if it has one. */
  text(): string | undefined {
    return this.methods["String"]?.call() as string | undefined;
  }
}

interface ParameterTypes {
  string: string;
  int: bigint;
  slice: GoSlice;
  any: Value;
}

/** The type of a function's parameter. */
export type Parameter = keyof ParameterTypes;

/** A function that templates can call. It reports a failure by throwing `ArgumentError`. */
export interface TemplateFunction {
  readonly parameters: readonly Parameter[];
  /** The type of further arguments, if it takes any number of them. */
  readonly rest: Parameter | undefined;
  call(...args: Value[]): Value | Promise<Value>;
}

/** Functions by name. */
export type Functions = Readonly<Record<string, TemplateFunction>>;

/** Declares a function. The evaluator checks the number and the types of its arguments. */
export function func<const P extends readonly Parameter[], R extends Parameter = never>(
  parameters: P,
  call: (
    ...args: [...{ [K in keyof P]: ParameterTypes[P[K]] }, ...ParameterTypes[NoInfer<R>][]]
  ) => Value | Promise<Value>,
  rest?: R,
): TemplateFunction {
  return { parameters, rest, call: call as TemplateFunction["call"] };
}

/** A function refuses its arguments. The message is a byte string. */
export class ArgumentError extends Error {
  override readonly name = "ArgumentError";
}

/** A template cannot be parsed or executed. The message starts with `NAME:LINE:`. */
export class TemplateError extends Error {
  override readonly name = "TemplateError";

  /** `template` is ordinary text, and `problem` is a byte string. */
  constructor(template: string, line: number, problem: string) {
    super(`${template}:${line}: ${lossyText(problem)}`);
  }
}

/** A `[]string`. */
export function strings(items: string[]): GoSlice {
  return new GoSlice("[]string", items);
}

/** True for both kinds of nil. */
export function isNil(value: Value): value is null | undefined {
  return value === null || value === undefined;
}

/** Go's name of the value's type. */
export function typeName(value: Value): string {
  if (isNil(value)) return "<nil>";
  if (value instanceof Map) return "map[string]interface {}";
  if (typeof value === "object") return value.type;
  if (typeof value === "bigint") return "int";
  if (typeof value === "number") return "float64";
  return typeof value === "boolean" ? "bool" : "string";
}

/** The length of a string, slice or map; undefined for other values. */
export function lengthOf(value: Value): number | undefined {
  if (typeof value === "string") return value.length;
  if (value instanceof GoSlice) return value.items.length;
  return value instanceof Map ? value.size : undefined;
}

/** What `if` makes of a value: zero and empty values are false. */
export function isTrue(value: Value): boolean {
  if (typeof value === "number") return value !== 0;
  return Boolean(lengthOf(value) ?? value);
}

/** The entries of a map in the order of their keys, in which Go ranges over it and prints it. */
export function sortedEntries(dict: Dict): [string, Value][] {
  return [...dict].sort(([a], [b]) => (a < b ? -1 : 1));
}

/** One valid UTF-8 sequence (RFC 3629), or else one byte. */
const RUNE = new RegExp(
  [
    "[\\xc2-\\xdf][\\x80-\\xbf]",
    "(?:\\xe0[\\xa0-\\xbf]|\\xed[\\x80-\\x9f]|[\\xe1-\\xec\\xee\\xef][\\x80-\\xbf])[\\x80-\\xbf]",
    "(?:\\xf0[\\x90-\\xbf]|\\xf4[\\x80-\\x8f]|[\\xf1-\\xf3][\\x80-\\xbf])[\\x80-\\xbf]{2}",
    "[^]",
  ].join("|"),
  "g",
);

/** Splits a byte string into characters. An invalid byte is a character of its own. */
export function runes(text: string): string[] {
  return text.match(RUNE) ?? [];
}
