// Responses as text, JSON or YAML.

import { trimAscii } from "../../base/text.ts";
import { PIECE_CHARACTERS, piecesOf, quoted } from "../common/pieces.ts";

/** A text that needs no quotes in YAML: words, a path, a URL, an IP address or a version. */
const PLAIN_IN_YAML = /^([a-z/]|\d+\.\d+\.\d)([ :]?[\w/.,=@+-])*$/i;
/** Of those, the ones that some parsers read as a boolean, null or a number. */
const TYPED_IN_YAML = /^(y|n|yes|no|on|off|true|false|null|e[-+]?\d+)$/i;
/** A YAML key without a `?` has at most 1,024 characters, and an escape takes six. */
const SIMPLE_KEY_CHARACTERS_MAX = 170;
const NOT_PRINTABLE_IN_YAML = /[\u007f-\u009f\u2028\u2029\ufffe\uffff]/g;
/** Further types in an `Accept` header are ignored. Browsers send fewer than ten. */
const ACCEPTED_TYPES_MAX = 64;

/** A response body. Maps keep their order, and can hold any name. */
export type Document = string | number | readonly Document[] | ReadonlyMap<string, Document>;

/** The content types of responses. */
export type Format = "text/plain" | "application/json" | "application/yaml";

/** The format that an `Accept` header prefers. A named type beats a wildcard of the same weight. */
export function negotiate(accept = ""): Format {
  let best: { format: Format; weight: number } = { format: "text/plain", weight: 0 };
  for (const entry of accept.toLowerCase().split(",", ACCEPTED_TYPES_MAX)) {
    const type = trimAscii(entry.split(";")[0]!);
    const quality = Number(/;[ \t]*q=([\d.]+)/.exec(entry)?.[1] ?? 1);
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

/**
 * Writes block style from the current column on; further lines begin with `indent`. The `yaml`
 * package cannot stream, and makes kilobytes of garbage for each value.
 */
function* yaml(document: Document, indent: string): Generator<string> {
  if (!hasEntries(document)) {
    yield* typeof document === "string" ? yamlText(document) : json(document, "");
    return yield "\n";
  }
  const inner = `${indent}  `;
  let margin = "";
  for (const [name, each] of document.entries()) {
    if (typeof name === "number") yield `${margin}- `;
    else {
      const isSimple = name.length <= SIMPLE_KEY_CHARACTERS_MAX;
      yield isSimple ? margin : `${margin}? `;
      yield* yamlText(name);
      yield (isSimple ? ":" : `\n${indent}:`) + (hasEntries(each) ? `\n${inner}` : " ");
    }
    yield* yaml(each, inner);
    margin = indent;
  }
}

function yamlText(text: string): Iterable<string> {
  const isPlain =
    text.length <= PIECE_CHARACTERS && PLAIN_IN_YAML.test(text) && !TYPED_IN_YAML.test(text);
  return isPlain ? [text] : quoted(text, NOT_PRINTABLE_IN_YAML);
}

function hasEntries(document: Document): document is Exclude<Document, string | number> {
  return typeof document === "object" && document.keys().next().done !== true;
}
