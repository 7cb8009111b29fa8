/**
 * An encoder that can write any number into any field, and a reader that prints every field. Both
 * are independent of Skein's codecs.
 */
import { createHash } from "node:crypto";
import { field, parse } from "../errors/proto-writer.ts";
import { type FieldType, MESSAGES } from "./messages.ts";

/** A number relative to the server's state when the request is sent. */
export interface Relative {
  readonly base: keyof Position;
  readonly delta: number;
}

/** A value of a field; a list for repeated fields. */
export type Value = bigint | boolean | Uint8Array | Relative | Fields | readonly Fields[];
/** The fields of a message by name. Fields that are missing are not written; zeros are. */
export interface Fields {
  readonly [name: string]: Value;
}

/** The numbers that `Relative` can refer to. */
export interface Position {
  /** The current revision of the store, and the compacted one. */
  readonly now: bigint;
  readonly compacted: bigint;
  /** Id of the last lease whose id the server has chosen; 0 before the first. */
  readonly chosen: bigint;
  /** Create revision of the key that won an election last; 0 before the first. */
  readonly elected: bigint;
}

/** The part that is equal on both servers. */
export type Revisions = Pick<Position, "now" | "compacted">;
/** For messages without relative numbers. */
export const NOWHERE: Position = { now: 1n, compacted: -1n, chosen: 0n, elected: 0n };

/** Names to print instead of ids that a server has chosen. */
export type Names = ReadonlyMap<bigint, string>;
/** Longer values are printed as their beginning and a digest. */
const WHOLE_MAX_BYTES = 400;
const NO_NAMES: Names = new Map();

/** True for a number that is relative to the server's state. */
export function isRelative(value: Value): value is Relative {
  return typeof value === "object" && "base" in value && "delta" in value;
}

/** Returns the number that a field has at `position`. */
export function resolve(value: bigint | Relative, position: Position): bigint {
  return typeof value === "bigint" ? value : position[value.base] + BigInt(value.delta);
}

/** Encodes the message called `name`. */
export function encode(name: string, fields: Fields, position: Position): Uint8Array {
  const parts: Uint8Array[] = [];
  for (const [number, [label, type, repeated]] of Object.entries(MESSAGES[name]!)) {
    const value = fields[label];
    if (value === undefined) continue;
    const values = repeated === undefined ? [value] : (value as readonly Fields[]);
    for (const each of values) parts.push(field(Number(number), encodeValue(type, each, position)));
  }
  return Buffer.concat(parts);
}

function encodeValue(
  type: FieldType,
  value: Value,
  position: Position,
): bigint | boolean | Uint8Array {
  if (typeof value === "bigint" || typeof value === "boolean") return value;
  if (value instanceof Uint8Array) return value;
  return isRelative(value) ? resolve(value, position) : encode(type, value as Fields, position);
}

/**
 * Bytes as text: printable ASCII unchanged, the rest in hexadecimal, and the middle of long values
 * left out.
 */
export function printBytes(bytes: Uint8Array, max = 40): string {
  const text = [...bytes.subarray(0, max)]
    .map((byte) =>
      byte >= 0x20 && byte < 0x7f && byte !== 0x22
        ? String.fromCharCode(byte)
        : `\\x${byte.toString(16).padStart(2, "0")}`,
    )
    .join("");
  return bytes.length <= max ? `"${text}"` : `"${text}…" (${bytes.length} bytes)`;
}

/**
 * Prints a message as lines: every field in the order of its number, including unknown ones. Two
 * servers agree when these lines are equal.
 */
export function print(name: string, bytes: Uint8Array, names = NO_NAMES, indent = ""): string[] {
  const spec = MESSAGES[name]!;
  const lines: string[] = [];
  const fields = [...parse(bytes)].sort(([a], [b]) => a - b);
  for (const [number, values] of fields) {
    const [label, type] = spec[number] ?? [`unknown field ${number}`, "int"];
    for (const value of values) {
      if (value instanceof Uint8Array && type in MESSAGES) {
        lines.push(`${indent}${label}:`, ...print(type, value, names, `${indent}  `));
      } else lines.push(`${indent}${label}: ${printValue(type, value, names)}`);
    }
  }
  return lines;
}

function printValue(type: FieldType, value: bigint | Uint8Array, names: Names): string {
  if (type === "any") return "set";
  if (value instanceof Uint8Array) {
    if (value.length <= WHOLE_MAX_BYTES) return printBytes(value, WHOLE_MAX_BYTES);
    return `${printBytes(value)}, ${createHash("sha1").update(value).digest("hex")}`;
  }
  if (type === "bool") return String(value !== 0n);
  const number = BigInt.asIntN(64, value);
  return (type === "id" ? names.get(number) : undefined) ?? String(number);
}
