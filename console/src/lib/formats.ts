/** Recognizes and reformats values. */
import { type Bytes, toPlainText, toText } from "./bytes.ts";

/** Parsing more than this would freeze the page. */
export const PARSED_BYTES_MAX = 512 * 1024;
/** Indentation makes deeply nested text quadratic in size. */
const INDENT_LEVELS_MAX = 40;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Parses a JSON object or array; null for anything else. */
export function parseJson(bytes: Bytes): Record<string, unknown> | null {
  if (bytes.length > PARSED_BYTES_MAX || !/^\s*[{[]/.test(bytes)) return null;
  try {
    return JSON.parse(toText(bytes) ?? "") as Record<string, unknown>;
  } catch {
    return null;
  }
}

/** Indents valid JSON. Unlike `JSON.stringify`, it keeps 64-bit numbers and the order of keys. */
export function indentJson(json: string): string {
  let depth = 0;
  const newLine = (): string => `\n${"  ".repeat(Math.min(depth, INDENT_LEVELS_MAX))}`;
  const tokens = (json.match(JSON_TOKEN) ?? []).map((token) => {
    if (token === "{" || token === "[") return (depth++, token + newLine());
    if (token === "}" || token === "]") return (depth--, newLine() + token);
    return token === "," ? token + newLine() : token === ":" ? ": " : token;
  });
  return tokens.join("");
}

/** A value as readable text, indented if it is JSON; null if it is binary. */
export function readable(bytes: Bytes): string | null {
  const text = toPlainText(bytes);
  return text !== null && parseJson(bytes) !== null ? indentJson(text) : text;
}

export interface KubernetesObject {
  readonly apiVersion: string;
  readonly kind: string;
  /** `namespace/name`, or `name` for an object without a namespace. */
  readonly name: string;
}

/** Identifies an object that Kubernetes stored as protobuf (`runtime.Unknown`) or as JSON. */
export function kubernetesObject(bytes: Bytes): KubernetesObject | null {
  if (bytes.startsWith("k8s\0")) {
    const envelope = bytes.slice(4);
    const text = (message: Bytes, number: number) => toText(field(message, number)) ?? "";
    const [type, metadata] = [field(envelope, 1), field(field(envelope, 2), 1)];
    return identity(text(type, 1), text(type, 2), [text(metadata, 3), text(metadata, 1)]);
  }
  const json = parseJson(bytes);
  const metadata = json?.["metadata"] as Record<string, unknown> | null | undefined;
  return identity(json?.["apiVersion"], json?.["kind"], [
    metadata?.["namespace"],
    metadata?.["name"],
  ]);
}

function identity(apiVersion: unknown, kind: unknown, names: unknown[]): KubernetesObject | null {
  if (typeof apiVersion !== "string" || typeof kind !== "string" || kind === "") return null;
  const name = names.filter((each) => typeof each === "string" && each !== "").join("/");
  return { apiVersion, kind, name };
}

/** A length-delimited field of a protobuf message; empty if it is absent or malformed. */
function field(message: Bytes, wanted: number): Bytes {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let scale = 1; at < message.length; scale *= 128) {
      const byte = message.charCodeAt(at++);
      value += (byte & 127) * scale;
      if (byte < 128) break;
    }
    return value;
  };
  while (at < message.length) {
    const tag = varint();
    const size = varint();
    if (tag % 8 === 0) continue;
    if (tag % 8 !== 2) break;
    if (tag === wanted * 8 + 2) return message.slice(at, at + size);
    at += size;
  }
  return "";
}
