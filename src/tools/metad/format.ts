// Responses as text, JSON or YAML.

import { stringify } from "yaml";
import { PIECE_CHARACTERS, piecesOf, quoted } from "../common/pieces.ts";

/** A call of the library has a high fixed cost, which this many entries share. */
const YAML_BATCH_ENTRIES = 16;
const NOT_PRINTABLE_IN_YAML = /[\u007f-\u009f\u2028\u2029\ufffe\uffff]/g;

/** A response body. Maps keep their order, and can hold any name. */
export type Document = string | number | readonly Document[] | ReadonlyMap<string, Document>;

/** The content types of responses. */
export type Format = "text/plain" | "application/json" | "application/yaml";

/** The format that an `Accept` header prefers. A named type beats a wildcard of the same weight. */
export function negotiate(accept = ""): Format {
  let best: { format: Format; weight: number } = { format: "text/plain", weight: 0 };
  for (const entry of accept.toLowerCase().split(",")) {
    const type = entry.split(";")[0]!.trim();
    const quality = Number(/;\s*q=([\d.]+)/.exec(entry)?.[1] ?? 1);
    // Qualities have three decimals.
    const weight = quality - (type.endsWith("*") ? 0.0001 : 0);
    const format = formatOf(type);
    if (format !== null && weight > best.weight) best = { format, weight };
  }
  return best.format;
}

function formatOf(type: string): Format | null {
  if (/^(text\/plain|text\/\*|\*\/\*)$/.test(type)) return "text/plain";
  if (/^application\/(json|\*)$/.test(type)) return "application/json";
  return /^(application|text)\/(x-)?yaml$/.test(type) ? "application/yaml" : null;
}

/** Text has one line for each value: its path, a tab and the value. `isPretty` indents JSON. */
export function render(document: Document, format: Format, isPretty = false): Iterable<string> {
  if (format === "application/json") return json(document, isPretty ? "\n" : "");
  if (format === "application/yaml") return yaml(document, "");
  return typeof document === "object" ? lines(document, "") : piecesOf(String(document));
}

function* lines(document: Document, path: string): Generator<string> {
  if (typeof document === "object") {
    for (const [name, each] of document.entries()) yield* lines(each, `${path}/${name}`);
  } else for (const text of [path, "\t", String(document), "\n"]) yield* piecesOf(text);
}

/** `margin` is a line break with the current indentation, or empty for compact output. */
function* json(document: Document, margin: string): Generator<string> {
  if (typeof document === "number") return yield String(document);
  if (typeof document === "string") return yield* quoted(document);
  const inner = margin && `${margin}  `;
  let separator = "";
  yield Array.isArray(document) ? "[" : "{";
  for (const [name, each] of document.entries()) {
    yield separator + inner;
    if (typeof name === "string") {
      yield* quoted(name);
      yield margin === "" ? ":" : ": ";
    }
    yield* json(each, inner);
    separator = ",";
  }
  yield (separator && margin) + (Array.isArray(document) ? "]" : "}");
}

/** The library writes a few entries at a time. A long text is quoted as in JSON. */
function* yaml(document: Document, indent: string): Generator<string> {
  // `compat` quotes strings such as `no`, which older parsers read as booleans.
  const whole = (part: Document): string =>
    stringify(part, { compat: "yaml-1.1", lineWidth: 0 }).replace(/(?<=^|\n)(?=[^\n])/g, indent);
  if (isLong(document)) {
    yield indent;
    yield* quoted(document as string, NOT_PRINTABLE_IN_YAML);
    return yield "\n";
  }
  if (!hasEntries(document)) return yield whole(document);
  const batch = new Map<string, Document>();
  for (const [name, each] of document) {
    const isShort = !isLong(name) && !isLong(each) && !hasEntries(each);
    if (batch.size >= (isShort ? YAML_BATCH_ENTRIES : 1)) {
      yield whole(batch);
      batch.clear();
    }
    if (isShort) batch.set(name, each);
    else if (isLong(name)) {
      yield `${indent}? `;
      yield* quoted(name, NOT_PRINTABLE_IN_YAML);
      yield `\n${indent}: `;
      yield* json(each, "");
      yield "\n";
    } else {
      yield whole(new Map([[name, 0]])).replace(/ 0\n$/, "\n");
      yield* yaml(each, `${indent}  `);
    }
  }
  if (batch.size > 0) yield whole(batch);
}

function isLong(document: Document): boolean {
  return typeof document === "string" && document.length > PIECE_CHARACTERS;
}

function hasEntries(document: Document): document is ReadonlyMap<string, Document> {
  return document instanceof Map && document.size > 0;
}
