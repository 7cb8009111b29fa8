/** Gives results a JSON form. `JSON.stringify` throws on a bigint, and lists bytes one by one. */
import { byteText } from "../base/text.ts";

const STRICT_DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
/** Not enumerable, so that spreading and comparing a result see only its data. */
const TO_JSON: PropertyDescriptor = { value: toJSON, configurable: true, writable: true };
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
const TO_STRING: PropertyDescriptor = { value: toString, configurable: true, writable: true };
const TEXT_FORMS = { areAdded: true };

/** Turns `withText` off in this process. It is a third of the cost of printing a long list. */
export function omitTextForms(): void {
  TEXT_FORMS.areAdded = false;
}

/** Decodes UTF-8. Invalid bytes become U+FFFD. */
export function toText(bytes: Uint8Array): string {
  return DECODER.decode(bytes);
}

function toString(this: Uint8Array, encoding = "utf8"): string {
  if (/^utf-?8$/i.test(encoding)) return toText(this);
  throw new RangeError(`this is not a Buffer; use Buffer.from(bytes).toString("${encoding}")`);
}

/**
 * Makes `String(bytes)` the text instead of "104,101,…". Changes `bytes` in place, because an
 * instance of a subclass would not be deeply equal to a Uint8Array.
 */
export function withText(bytes: Uint8Array): Uint8Array {
  // Decoders share one empty array.
  if (bytes.length === 0 || !TEXT_FORMS.areAdded) return bytes;
  return Object.defineProperty(bytes, "toString", TO_STRING);
}

/** Bytes in JSON: a string if they are valid UTF-8, otherwise Base64. */
export type JsonBytes = string | { readonly base64: string };

/** The JSON form of a key or value. It loses nothing. */
export function jsonBytes(bytes: Uint8Array): JsonBytes {
  try {
    return STRICT_DECODER.decode(bytes);
  } catch {
    return { base64: btoa(byteText(bytes)) };
  }
}

function jsonField(value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  return value instanceof Uint8Array ? jsonBytes(value) : value;
}

function toJSON(this: object): unknown {
  if (Array.isArray(this)) return this.map(jsonField);
  return Object.fromEntries(Object.entries(this).map(([name, each]) => [name, jsonField(each)]));
}

/**
 * Lets `result` and every part of it pass through `JSON.stringify`: ids become decimal strings, and
 * bytes become `JsonBytes`. Changes `result` in place.
 */
export function withJson<T extends object>(result: T): T {
  let isPlain = true;
  for (const field of Object.values(result) as unknown[]) {
    if (field instanceof Uint8Array) withText(field);
    if (typeof field === "bigint" || field instanceof Uint8Array) isPlain = false;
    else if (typeof field === "object" && field !== null) withJson(field);
  }
  return isPlain ? result : Object.defineProperty(result, "toJSON", TO_JSON);
}
