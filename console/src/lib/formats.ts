/** Recognizes and reformats values. */
import { type ByteString, toPlainText, toText } from "./bytes.ts";

/** Parsing more than this would freeze the page. */
export const PARSED_BYTES_MAX = 512 * 1024;
/** Indentation makes deeply nested text quadratic in size. */
const INDENT_LEVELS_MAX = 40;
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/** Parses a JSON object or array; null for anything else. */
export function parseJson(bytes: ByteString): Record<string, unknown> | null {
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
    if (token === "{" || token === "[") {
      depth++;
      return token + newLine();
    }
    if (token === "}" || token === "]") {
      depth--;
      return newLine() + token;
    }
    return token === "," ? token + newLine() : token === ":" ? ": " : token;
  });
  return tokens.join("");
}

/** A value as readable text, indented if it is JSON; null if it is binary. */
export function readable(bytes: ByteString): string | null {
  const text = toPlainText(bytes);
  return text !== null && parseJson(bytes) !== null ? indentJson(text) : text;
}
