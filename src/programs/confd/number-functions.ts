// Arithmetic and comparison. yunify's fork of confd converts strings to numbers in both.

import { parseInt64 } from "../../base/go/go-number.ts";
import { goQuote } from "../../base/go/go-text.ts";
import { BUILTINS } from "./template/builtins.ts";
import { sprint, sprintf } from "./template/fmt.ts";
import {
  ArgumentError,
  func,
  type Functions,
  lengthOf,
  type TemplateFunction,
  type Value,
} from "./template/values.ts";

/** Decides the few calls that confd and the fork both accept, but answer differently. */
export type Dialect = "confd" | "yunify";

const DECIMAL = /^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$/;

/** Arithmetic, and the six comparisons. */
export function numberFunctions(dialect: Dialect): Functions {
  const comparison = (name: string, lenient: (a: Value, b: Value) => boolean): TemplateFunction => {
    const strict = BUILTINS[name]!;
    const call = (a: Value, ...others: Value[]): boolean =>
      others.some((b) => (dialect === "yunify" ? lenient(a, b) : strictOr(strict, lenient, a, b)));
    return { ...strict, call };
  };
  return {
    add: arithmetic((a, b) => a + b),
    sub: arithmetic((a, b) => a - b),
    mul: arithmetic((a, b) => a * b),
    div: arithmetic((a, b) => a / divisor(b)),
    mod: arithmetic((a, b) => {
      if (typeof a !== "bigint") throw new ArgumentError("both arguments must be integers");
      return a % divisor(b);
    }),
    max: func(["any", "any"], (a, b) => Math.max(Number(operand(a)), Number(operand(b)))),
    min: func(["any", "any"], (a, b) => Math.min(Number(operand(a)), Number(operand(b)))),
    eq: comparison("eq", isEqual),
    ne: comparison("ne", (a, b) => !isEqual(a, b)),
    lt: comparison("lt", (a, b) => order(a, b) < 0),
    le: comparison("le", (a, b) => order(a, b) <= 0),
    gt: comparison("gt", (a, b) => order(a, b) > 0),
    ge: comparison("ge", (a, b) => order(a, b) >= 0),
  };
}

/** Go's answer if it has one, else the fork's. */
function strictOr(
  strict: TemplateFunction,
  lenient: (a: Value, b: Value) => boolean,
  a: Value,
  b: Value,
): boolean {
  try {
    return strict.call(a, b) as boolean;
  } catch (error) {
    if (!(error instanceof ArgumentError)) throw error;
    return lenient(a, b);
  }
}

/** A string with a decimal point is a float, and one without is an integer. */
function toNumber(value: Value): bigint | number | undefined {
  if (typeof value === "bigint" || typeof value === "number") return value;
  if (typeof value !== "string") return undefined;
  if (value.includes(".")) return DECIMAL.test(value) ? Number(value) : undefined;
  const parsed = parseInt64(value, 10, "");
  return "value" in parsed ? parsed.value : undefined;
}

function operand(value: Value): bigint | number {
  const number = toNumber(value);
  if (number === undefined) throw new ArgumentError(`${goQuote(sprint([value]))} is not a number`);
  return number;
}

function divisor(value: bigint): bigint {
  if (Number(value) === 0) throw new ArgumentError("division by zero");
  return value;
}

/** `operator` gets two integers or two floats. TypeScript has no type for that. */
function arithmetic(operator: (a: bigint, b: bigint) => bigint): TemplateFunction {
  return func(["any", "any"], (left, right) => {
    const a = operand(left);
    const b = operand(right);
    if (typeof a === "bigint" && typeof b === "bigint") return BigInt.asIntN(64, operator(a, b));
    return operator(Number(a) as never, Number(b) as never);
  });
}

function isEqual(a: Value, b: Value): boolean {
  const x = toNumber(a);
  const y = toNumber(b);
  if (x !== undefined && y !== undefined) return Number(x) === Number(y);
  return sprintf("%#v", [a]) === sprintf("%#v", [b]);
}

/** Two texts compare as strings. Otherwise a collection counts as its length, and a text as 0. */
function order(a: Value, b: Value): number {
  const isText = (value: Value): value is string =>
    typeof value === "string" && !DECIMAL.test(value);
  if (isText(a) && isText(b)) return a < b ? -1 : Number(a > b);
  const size = (value: Value): number => {
    if (typeof value === "object") return lengthOf(value) ?? 0;
    return isText(value) || typeof value === "boolean" ? 0 : Number(value ?? 0);
  };
  return size(a) - size(b);
}
