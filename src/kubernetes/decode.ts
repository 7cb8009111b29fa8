// Decodes a stored Kubernetes object to the form that the API server gives it in JSON.

import { KINDS, MESSAGES } from "./gen/schemas.ts";
import { type KubernetesObject, textOf, wireFields, type WireValue } from "./recognize.ts";
import type { ByteString } from "../remote-store/store.ts";

/** A JSON object, in which an integer may be a bigint. */
export type Tree = Record<string, unknown>;

/** Real objects are about half as deep. Deeper unknown fields are shown in base64. */
const UNKNOWN_DEPTH_MAX = 24;
/** All that is known of a kind without a schema. */
const UNKNOWN_KIND = "1:metadata:meta/v1.ObjectMeta";
/** A field of a schema; `scripts/generate/kubernetes-schemas.ts` describes the notation. */
const FIELD = /(\d+):([^:?]*)(\??):(\[\]|\{\}|)([^ \n]+)/g;

function grouped(message: WireValue): Map<number, WireValue[]> {
  const fields = new Map<number, WireValue[]>();
  for (const [number, value] of wireFields(bytesOf(message))) {
    if (!fields.has(number)) fields.set(number, []);
    fields.get(number)!.push(value);
  }
  return fields;
}

function bytesOf(value: WireValue = ""): ByteString {
  if (typeof value !== "string") throw new SyntaxError("a protobuf field has the wrong type");
  return value;
}

/** Keeps integers that a `number` would round. */
function parseJson(json: ByteString): unknown {
  return JSON.parse(textOf(json), (_, value: unknown, context?: { source?: string }) =>
    /^-?\d{16,}$/.test(context?.source ?? "") ? BigInt(context!.source!) : value,
  );
}

/** Decodes a scalar, a type that has its own JSON form, or a message. */
function decodeValue(type: string, value: WireValue): unknown {
  const part = (number: number) => grouped(value).get(number)?.at(-1);
  switch (type) {
    case "int":
      return value;
    case "bool":
      return value === 1n;
    case "string":
      return textOf(bytesOf(value));
    case "bytes":
      return btoa(bytesOf(value));
    case "strings":
      return (grouped(value).get(1) ?? []).map((each) => decodeValue("string", each));
    case "Quantity":
      return part(1);
    case "IntOrString":
      return part(1) === 1n ? textOf(bytesOf(part(3))) : (part(2) ?? 0n);
    case "FieldsV1":
    case "RawExtension":
      return parseJson(bytesOf(part(1)) || "null");
    case "Time":
    case "MicroTime": {
      if (value === "") return null;
      const seconds = new Date(Number(part(1) ?? 0) * 1000).toISOString().replace(".000Z", "");
      const micros = String(part(2) ?? 0)
        .padStart(9, "0")
        .slice(0, 6);
      return type === "Time" ? `${seconds}Z` : `${seconds}.${micros}Z`;
    }
    default:
      return decodeMessage(MESSAGES[type]!, value);
  }
}

function decodeField(shape: string, type: string, values: readonly WireValue[]): unknown {
  if (shape === "") return decodeValue(type, values.at(-1)!);
  if (shape === "[]") return values.map((each) => decodeValue(type, each));
  const entries = values.map(grouped).map((entry) => {
    const [key = ""] = entry.get(1) ?? [];
    const [value = ""] = entry.get(2) ?? [];
    return [textOf(bytesOf(key)), decodeValue(type, value)] as const;
  });
  return Object.fromEntries(entries);
}

function isZero(value: unknown): boolean {
  return value === "" || value === 0n || value === false || value === null;
}

/** Without a schema, printable bytes are taken for text, and other bytes for a message. */
function guess(value: WireValue, depth: number): unknown {
  if (typeof value !== "string") return value;
  if (!/[\p{Cc}\ufffd]/u.test(textOf(value))) return textOf(value);
  try {
    return depth < UNKNOWN_DEPTH_MAX ? decodeMessage("", value, depth + 1) : btoa(value);
  } catch {
    return btoa(value);
  }
}

function decodeMessage(schema: string, message: WireValue, unknownDepth = 0): Tree {
  const fields = grouped(message);
  const tree: Tree = {};
  for (const [, number, name, omitsZero, shape, type] of schema.matchAll(FIELD)) {
    const values = fields.get(Number(number));
    if (values === undefined) continue;
    fields.delete(Number(number));
    const value = decodeField(shape!, type!, values);
    if (name === "") Object.assign(tree, value);
    else if (omitsZero === "" || !isZero(value)) tree[name!] = value;
  }
  for (const [number, values] of fields) {
    // Kubernetes also encodes fields that are not set.
    if (values.every(isZero)) continue;
    const guesses = values.map((each) => guess(each, unknownDepth));
    tree[`field ${number}`] = guesses.length === 1 ? guesses[0] : guesses;
  }
  return tree;
}

/**
 * A field that the schemas lack is named by its number, such as `field 7`.
 * @throws SyntaxError or RangeError if the object is damaged.
 */
export function decodeObject({ apiVersion, kind, encoding, body }: KubernetesObject): Tree {
  if (encoding === "json") return parseJson(body) as Tree;
  if (body === "") throw new SyntaxError("the envelope has no object");
  const type = KINDS[`${apiVersion} ${kind}`];
  const schema = type === undefined ? UNKNOWN_KIND : MESSAGES[type]!;
  return { apiVersion, kind, ...decodeMessage(schema, body) };
}
