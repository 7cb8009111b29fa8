// The template functions for JSON, YAML and base64.

import { goJsonString } from "../../base/go/go-text.ts";
import { lossyText, toByteString } from "../../base/text.ts";
import {
  ArgumentError,
  func,
  type Functions,
  isNil,
  GoSlice,
  sortedEntries,
  Struct,
  typeName,
  type Value,
} from "./template/values.ts";

/** By name. */
export const ENCODING_FUNCTIONS: Functions = {
  json: func(["string"], (text) => parseJson(text, new Map())),
  jsonArray: func(["string"], (text) => parseJson(text, new GoSlice("[]interface {}", []))),
  toJson: func(["any"], toJson),
  toYaml: func(["any"], toYaml),
  base64Encode: func(["string"], (text) => btoa(text)),
  base64Decode: func(["string"], (text) => {
    const digits = text.replace(/[\r\n]/g, "");
    if (digits.length % 4 === 0 && /^[A-Za-z0-9+/]*={0,2}$/.test(digits)) return atob(digits);
    throw new ArgumentError("illegal base64 data");
  }),
};

/** `empty` gives the expected type, and is the result for `null`. */
function parseJson(text: string, empty: Value): Value {
  let parsed: unknown;
  try {
    parsed = JSON.parse(lossyText(text));
  } catch {
    // V8's message quotes the text, which may be a secret.
    throw new ArgumentError("the text is not valid JSON");
  }
  const value = fromJson(parsed) ?? empty;
  if (typeName(value) === typeName(empty)) return value;
  throw new ArgumentError(`cannot unmarshal ${typeName(value)} into ${typeName(empty)}`);
}

function fromJson(json: unknown): Value {
  if (typeof json === "string") return toByteString(json);
  if (typeof json !== "object" || json === null) return json as Value;
  if (Array.isArray(json)) return new GoSlice("[]interface {}", json.map(fromJson));
  return new Map(Object.entries(json).map(([key, item]) => [toByteString(key), fromJson(item)]));
}

function toJson(value: Value): string {
  if (isNil(value)) return "null";
  if (typeof value === "string") return goJsonString(value);
  if (typeof value !== "object") return Object.is(value, -0) ? "-0" : String(value);
  if (value instanceof GoSlice) return `[${value.items.map(toJson).join(",")}]`;
  if (value instanceof Struct && value.text() !== undefined) return toJson(scalarOf(value));
  const entries = value instanceof Struct ? [...value.fields] : sortedEntries(value);
  return `{${entries.map(([key, item]) => `${toJson(key)}:${toJson(item)}`).join(",")}}`;
}

/** Go encodes a month as its number, and a time in the format of RFC 3339. */
function scalarOf({ fields, methods }: Struct): Value {
  return (
    fields.get("") ?? (methods["Format"]!.call("2006-01-02T15:04:05.999999999Z07:00") as Value)
  );
}

/** In the style of Go's yaml.v2: YAML 1.1, sorted keys, and lists that are not indented. */
async function toYaml(value: Value): Promise<string> {
  const { stringify } = await import("yaml");
  const options = { version: "1.1", indentSeq: false, lineWidth: 0 } as const;
  return toByteString(stringify(toPlain(value), options));
}

function toPlain(value: Value): unknown {
  if (isNil(value)) return null;
  if (typeof value === "string") return lossyText(value);
  if (typeof value !== "object") return value;
  if (value instanceof GoSlice) return value.items.map(toPlain);
  if (value instanceof Struct && value.text() !== undefined) return toPlain(scalarOf(value));
  const entries =
    value instanceof Struct
      ? [...value.fields].map(([key, item]) => [key.toLowerCase(), item] as const)
      : sortedEntries(value);
  // The library would tag a Map as an ordered map.
  return Object.fromEntries(entries.map(([key, item]) => [lossyText(key), toPlain(item)]));
}
