/** The names of options. An ignored misspelling could mean a key without its TTL, or no TLS. */
import { checkLimits, wrongType } from "../arguments.ts";
import type { DeleteOptions, KeySelector, PutOptions, RangeOptions } from "../types.ts";

/** The type of each option of `T`. The code that reads an `other` option checks its value. */
export type OptionTypes<T = Record<string, unknown>> = {
  readonly [Name in keyof T]-?: "boolean" | "number" | "string" | "function" | "other";
};

/** The options that every call, stream and recipe takes. */
const LIMIT_OPTIONS = { timeoutMs: "other", signal: "other" } as const;

/** The options that every unary call takes. */
export const CALL_OPTIONS = {
  ...LIMIT_OPTIONS,
  token: "string",
  traceparent: "string",
  tracestate: "string",
  forwardedFor: "string",
  admitsResponse: "function",
} as const;

/** The options that turn a key into a range. */
export const SELECTOR_OPTIONS: OptionTypes<KeySelector> = {
  rangeEnd: "other",
  prefix: "other",
  fromKey: "boolean",
};

/** The options of a read, alone or in a transaction. */
export const RANGE_OPTIONS: OptionTypes<RangeOptions> = {
  ...SELECTOR_OPTIONS,
  limit: "other",
  revision: "other",
  sortOrder: "other",
  sortTarget: "other",
  serializable: "boolean",
  keysOnly: "boolean",
  countOnly: "boolean",
  minModRevision: "other",
  maxModRevision: "other",
  minCreateRevision: "other",
  maxCreateRevision: "other",
};

/** The options of a put, alone or in a transaction. */
export const PUT_OPTIONS: OptionTypes<PutOptions> = {
  lease: "other",
  ttl: "other",
  prevKv: "boolean",
  ignoreValue: "boolean",
  ignoreLease: "boolean",
};

/** The options of a deletion, alone or in a transaction. */
export const DELETE_OPTIONS: OptionTypes<DeleteOptions> = {
  ...SELECTOR_OPTIONS,
  prevKv: "boolean",
};

/** The option of locks and recipes that open a session of their own. */
export const TTL_OPTIONS: OptionTypes = { ttl: "other" };

const NONE: Readonly<OptionTypes> = {};

/**
 * Returns `options`. An option whose value is undefined counts as absent.
 * @throws TypeError for an option that is in neither table, or that has another type.
 */
export function checkOptions<T extends object>(options: T, own: OptionTypes, shared = NONE): T {
  // A promise, a signal or an array in the place of the options has no names that would be refused.
  if (Object.prototype.toString.call(options) !== "[object Object]") {
    throw wrongType("options", "an object of named options", options);
  }
  for (const name in options) {
    const value = options[name];
    if (value === undefined) continue;
    const type = own[name] ?? shared[name];
    if (type === undefined) {
      const known = Object.keys({ ...own, ...shared }).join(", ");
      throw new TypeError(`unknown option "${name}"; the options are ${known}`);
    }
    // The message does not quote the value, which may be a password or a private key.
    if (type !== "other" && typeof value !== type) throw new TypeError(`${name} must be a ${type}`);
  }
  return options;
}

/** `checkOptions` for a call, which takes `CALL_OPTIONS` besides its `own`. */
export function checkCallOptions<T extends object>(options: T, own = NONE): T {
  checkLimits(options);
  return checkOptions(options, own, CALL_OPTIONS);
}

/** `checkCallOptions` for a stream or a recipe, which would not pass a `token` on. */
export function checkLimitOptions<T extends object>(options: T, own = NONE): T {
  checkLimits(options);
  return checkOptions(options, own, LIMIT_OPTIONS);
}

/** `callOptionsOf` for a stream or a recipe. */
export const limitOptionsOf: typeof callOptionsOf = (options, own) =>
  callOptionsOf(checkLimitOptions(options, own), own);

/** Checks like `checkCallOptions`, and returns the options without `own`, to pass them on. */
export function callOptionsOf<T extends object>(
  options: T,
  own: OptionTypes,
): Pick<T, keyof T & keyof typeof CALL_OPTIONS> {
  const entries = Object.entries(checkCallOptions(options, own));
  return Object.fromEntries(entries.filter(([name]) => name in CALL_OPTIONS)) as T;
}
