import { trimAscii } from "../base/text.ts";
import type * as pb from "../proto/gen/mvccpb.ts";
import { type JsonBytes, jsonBytes, toText, withText } from "./json.ts";

export { toText };

const INSPECT = Symbol.for("nodejs.util.inspect.custom");
/** `Number` alone would also take empty text, hex and `Infinity`. */
const DECIMAL = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

/** Parses the value of `key`. @throws SyntaxError that names the key. */
export function parseJson(value: Uint8Array, key: Uint8Array): unknown {
  try {
    return JSON.parse(toText(value));
  } catch (error) {
    // The rest of the parser's message would quote the value, which may be a secret.
    const place = / at position \d+/.exec(String(error))?.[0] ?? "";
    throw new SyntaxError(`the value of "${toText(key)}" is not JSON${place}`);
  }
}

/** Parses the value of `key`. @throws SyntaxError that names the key. */
export function parseNumber(value: Uint8Array, key: Uint8Array): number {
  const text = trimAscii(toText(value));
  if (!DECIMAL.test(text)) throw new SyntaxError(`the value of "${toText(key)}" is not a number`);
  return Number(text);
}

/** A `KeyValue` in JSON. The lease id is decimal. */
export interface KeyValueJson {
  readonly key: JsonBytes;
  readonly value: JsonBytes;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly lease: string;
}

/**
 * One key as stored. `key` and `value` are views into the response's buffer, and their `toString`
 * decodes UTF-8. Copy them if you keep them for long.
 *
 * In `JSON.stringify`, bytes become a string, or `{ "base64": "…" }` if they are not valid UTF-8.
 */
export class KeyValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** The revision that created the key. */
  readonly createRevision: number;
  /** The revision that last changed the key. */
  readonly modRevision: number;
  /** The number of puts since the key was created. */
  readonly version: number;
  /** The id of the key's lease; 0n if it has none. */
  readonly lease: bigint;

  constructor(fields: Readonly<pb.KeyValue>) {
    this.key = withText(fields.key);
    this.value = withText(fields.value);
    this.createRevision = fields.createRevision;
    this.modRevision = fields.modRevision;
    this.version = fields.version;
    this.lease = fields.lease;
  }

  /** The key as text. */
  keyText(): string {
    return toText(this.key);
  }

  /** The value as text. */
  text(): string {
    return toText(this.value);
  }

  /** The value as JSON. `T` is not checked. @throws SyntaxError that names the key. */
  json<T = unknown>(): T {
    return parseJson(this.value, this.key) as T;
  }

  /** The value as a decimal number. @throws SyntaxError that names the key. */
  number(): number {
    return parseNumber(this.value, this.key);
  }

  toJSON(): KeyValueJson {
    const { createRevision, modRevision, version } = this;
    const key = jsonBytes(this.key);
    const value = jsonBytes(this.value);
    return { key, value, createRevision, modRevision, version, lease: String(this.lease) };
  }

  /** The value as text, so that a template string does not show "[object Object]". */
  toString(): string {
    return this.text();
  }

  [INSPECT](): unknown {
    const key = inspectable(this.key);
    const value = inspectable(this.value);
    return { ...this.toJSON(), key, value, lease: this.lease };
  }
}

/** `console.log` shows the text of the bytes, and also that they are not a string. */
function inspectable(bytes: Uint8Array): object {
  const text = jsonBytes(bytes);
  if (typeof text !== "string") return bytes;
  type Inspect = (value: unknown, options: object) => string;
  return {
    [INSPECT]: (_depth: number, options: object, inspect: Inspect) =>
      `Uint8Array ${inspect(text, options)}`,
  };
}

/** Wraps a decoded key that may be absent. */
export function optionalKeyValue(fields: pb.KeyValue | undefined): KeyValue | undefined {
  return fields === undefined ? undefined : new KeyValue(fields);
}
