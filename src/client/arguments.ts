/** Checks of what callers pass in. Every error names the argument and what it was. */
import { redactUrls } from "../base/secrets.ts";
import type { Bytes, Id, LeaseRef, Value } from "./types.ts";

const ENCODER = new TextEncoder();
/** Longest part of a wrong string that an error message quotes. */
const QUOTE_LENGTH_MAX = 40;
/** Lease ids are signed, and member ids are unsigned. */
const ID_MIN = -(2n ** 63n);
const ID_MAX = 2n ** 64n - 1n;

/** Describes a value for an error message. */
export function describe(value: unknown): string {
  if (typeof value === "string") {
    const text = redactUrls(value);
    const isLong = text.length > QUOTE_LENGTH_MAX;
    return JSON.stringify(isLong ? `${text.slice(0, QUOTE_LENGTH_MAX)}…` : text);
  }
  if (typeof value === "bigint") return `${value}n`;
  if (typeof value === "function") return "a function";
  if (value instanceof Promise) return "a promise (is an await missing?)";
  if (value instanceof AbortSignal) return "an AbortSignal";
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" && value !== null ? "an object" : String(value);
}

/** The error for an argument of the wrong type. */
export function wrongType(name: string, expected: string, value: unknown): TypeError {
  return new TypeError(`${name} must be ${expected}, but is ${describe(value)}`);
}

/**
 * UTF-8 has no form for a lone surrogate, and U+FFFD in its place would make different keys equal.
 * The message does not quote the text, which may be a password. @throws TypeError
 */
function wellFormed(text: string, name: string): string {
  if (text.isWellFormed()) return text;
  throw new TypeError(
    `${name} has a lone surrogate, which UTF-8 cannot store; was it cut inside a character?`,
  );
}

/** Text as UTF-8; bytes as they are. @throws TypeError for anything else. */
export function toBytes(bytes: Bytes, name = "key"): Uint8Array {
  if (typeof bytes === "string") return ENCODER.encode(wellFormed(bytes, name));
  if (isBytes(bytes)) return bytes;
  throw wrongType(name, "a string or a Uint8Array", bytes);
}

/** Like `toBytes`, and numbers as decimal text. */
export function valueBytes(value: Value): Uint8Array {
  if (typeof value === "string") return ENCODER.encode(wellFormed(value, "value"));
  if (isBytes(value)) return value;
  if (typeof value === "bigint" || Number.isFinite(value)) return ENCODER.encode(String(value));
  const error = wrongType("value", "a string, a finite number or a Uint8Array", value);
  if (typeof value === "object" || typeof value === "boolean") {
    error.message += "; use putJson or JSON.stringify to store it as JSON";
  }
  throw error;
}

/** Test runners such as Jest have their own `Uint8Array`, of which a Buffer is no instance. */
function isBytes(value: unknown): value is Uint8Array {
  if (value instanceof Uint8Array) return true;
  return ArrayBuffer.isView(value) && Reflect.get(value, Symbol.toStringTag) === "Uint8Array";
}

/** A replacer that refuses the objects whose contents JSON drops silently. */
function refuseOpaque(_key: string, value: unknown): unknown {
  if (value instanceof Promise) throw new Error("a promise would become {} (is an await missing?)");
  if (value instanceof Map || value instanceof Set) {
    throw new Error("a Map or Set would become {}; convert it to an object or an array");
  }
  return value;
}

/** @throws TypeError if `value` has no JSON form. */
export function jsonText(value: unknown, name = "value"): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value, refuseOpaque);
  } catch (cause) {
    throw new TypeError(`${name} cannot be stored as JSON: ${(cause as Error).message}`, { cause });
  }
  if (text === undefined) throw wrongType(name, "a JSON value", value);
  return text;
}

/** @throws TypeError unless `value` is a whole number. The server judges its range. */
export function integer(value: number, name: string): number {
  if (!Number.isInteger(value)) throw wrongType(name, "a whole number", value);
  return value;
}

/** @throws TypeError or RangeError unless `value` is a whole number above 0. */
export function positive(value: number, name: string): number {
  if (integer(value, name) < 1) throw new RangeError(`${name} must be at least 1, but is ${value}`);
  return value;
}

/** @throws TypeError unless `value` is a string. */
export function string(value: string, name: string): string {
  if (typeof value !== "string") throw wrongType(name, "a string", value);
  return wellFormed(value, name);
}

/** @throws TypeError unless `value` is a string that is not empty. */
export function nonEmpty(value: string, name: string): string {
  if (typeof value !== "string" || value === "") throw wrongType(name, "a non-empty string", value);
  return wellFormed(value, name);
}

/**
 * Reads an id. A number is refused, because it would have lost digits. So is a leading zero, which
 * only the hexadecimal ids of the tools have. @throws TypeError, or RangeError beyond 64 bits.
 */
export function id64(id: Id, name: string, expected = "a bigint or a decimal string"): bigint {
  const value = typeof id === "string" && /^(0|-?[1-9]\d*)$/.test(id) ? BigInt(id) : id;
  if (typeof value !== "bigint") throw wrongType(name, expected, id);
  if (value < ID_MIN || value > ID_MAX) throw new RangeError(`${name} ${value} exceeds 64 bits`);
  return value;
}

/** The id of a lease or session. Throws like `id64`. */
export function leaseId(lease: LeaseRef, name = "lease"): bigint {
  const id = (typeof lease === "object" ? (lease?.id ?? lease) : lease) as Id;
  return id64(id, name, "a lease or its id (a bigint or a decimal string)");
}

/** Looks `choice` up in `table`. @throws RangeError that lists the choices. */
export function oneOf<K extends string, V>(
  table: Readonly<Record<K, V>>,
  choice: K,
  name: string,
): V {
  if (Object.hasOwn(table, choice)) return table[choice];
  const choices = Object.keys(table).map(describe).join(", ");
  throw new RangeError(`${name} must be one of ${choices}, but is ${describe(choice)}`);
}

/** Checks the options that every call takes. @throws TypeError. */
export function checkLimits(options: { timeoutMs?: unknown; signal?: unknown }): void {
  if (typeof options !== "object" || options === null) {
    throw wrongType("options", "an object", options);
  }
  const { timeoutMs, signal } = options;
  if (timeoutMs !== undefined && (typeof timeoutMs !== "number" || Number.isNaN(timeoutMs))) {
    throw wrongType("timeoutMs", "a number of milliseconds", timeoutMs);
  }
  if (signal !== undefined && typeof (signal as AbortSignal | null)?.aborted !== "boolean") {
    throw wrongType("signal", "an AbortSignal", signal);
  }
}
