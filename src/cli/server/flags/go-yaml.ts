// Reads YAML as etcd's parser (go-yaml 2) does. The library finds the structure; the types of plain
// scalars and the order of merges follow no version of the standard, so they are decided here.

import type * as Yaml from "yaml";
import { loadModule } from "../../../platform/node/assets.ts";
import { parseInt64, parseUint64 } from "../../../base/go/go-number.ts";

/** A YAML value. Integers are bigints. */
export type YamlValue =
  | null
  | boolean
  | bigint
  | number
  | string
  | YamlValue[]
  | Map<string, YamlValue>;

/** A YAML document. */
export interface YamlFile {
  readonly root: YamlValue;
  /** The line of each key, by its path with dots and in lower case. Merged keys have none. */
  readonly lines: ReadonlyMap<string, number>;
  /** The path and value of each written key, even if it is replaced or in a later document. */
  readonly written: readonly (readonly [path: string, value: YamlValue])[];
}

const TAG_PREFIX = "tag:yaml.org,2002:";
const FLOAT = /^[-+]?(?:\.\d+|\d+(?:\.\d*)?)(?:[eE][-+]?\d+)?$/u;
/** The library's errors for a line inside quotes or brackets that is not indented. */
const NEEDS_INDENT = /^Missing closing .quote|must be sufficiently indented/u;
/** Deeper than any key of a configuration file. */
const INDENT = " ".repeat(40);
/** Each line that must be indented costs another parse. This allows 100 in a file of 5 kB. */
const PARSED_LENGTH_MAX = 1_000_000;

/** The first document of `text`. @throws Error if it is malformed. */
export function parseGoYaml(text: string): YamlFile {
  // Loaded lazily: the parser's seventy modules would slow down every start.
  const yaml = loadModule("yaml") as typeof Yaml;
  const { documents, lineCounter } = parseDocuments(
    yaml,
    text.replace(/^\ufeff/u, "").replace(/\r\n?/gu, "\n"),
  );
  const anchors = new Map<string, YamlValue>();
  const lines = new Map<string, number>();
  const written: [string, YamlValue][] = [];
  const lineOf = (node: Yaml.Node): number => lineCounter.linePos(node.range![0]).line;
  const convertPair = ({ key, value }: Yaml.Pair, prefix: string): [string, YamlValue][] => {
    const name = convert(key, prefix);
    const path = prefix + (typeof name === "string" ? name.toLowerCase() : "");
    if (yaml.isNode(key)) lines.set(path, lineOf(key));
    const converted = convert(value, `${path}.`);
    written.push([path, converted]);
    return entries(name, converted);
  };
  const convert = (node: unknown, prefix: string): YamlValue => {
    if (yaml.isAlias(node)) {
      if (anchors.has(node.source)) return anchors.get(node.source)!;
      throw new Error(`unknown anchor at line ${lineOf(node)}; quote a value that begins with *`);
    }
    let value: YamlValue;
    if (yaml.isScalar(node)) value = scalarValue(node);
    else if (yaml.isSeq(node)) value = node.items.map((item) => convert(item, prefix));
    else if (yaml.isMap(node)) {
      value = new Map(node.items.flatMap((pair) => convertPair(pair, prefix)));
    } else return null;
    if (node.anchor !== undefined) anchors.set(node.anchor, value);
    return value;
  };
  const [first, ...later] = documents;
  const file = { root: convert(first?.contents, ""), lines: new Map(lines), written };
  // etcd reads only the first document, so a malformed later one is no error.
  for (const { contents, errors } of later) if (errors.length === 0) convert(contents, "");
  return file;
}

/**
 * Go needs no space before a comment, and no indentation inside quotes or brackets. Indentation has
 * no meaning there, so it is added where the library misses it.
 */
function parseDocuments(
  yaml: typeof Yaml,
  text: string,
): { documents: readonly Yaml.Document[]; lineCounter: Yaml.LineCounter } {
  for (let parsedLength = text.length; ; parsedLength += text.length) {
    const lineCounter = new yaml.LineCounter();
    const options = { schema: "failsafe", uniqueKeys: false, lineCounter };
    const documents = yaml.parseAllDocuments(text, options);
    const error = documents[0]?.errors.find(
      ({ message }) => !message.startsWith("Comments must be"),
    );
    if (error === undefined) return { documents, lineCounter };
    if (parsedLength > PARSED_LENGTH_MAX) throw error;
    text = withIndent(text, error);
  }
}

/** Indents the line that `error` is about. @throws `error` if that would not cure it. */
function withIndent(text: string, error: Yaml.YAMLError): string {
  // The error is at the start of that line, or at the end of an earlier one.
  const next = error.pos[0] + text.slice(error.pos[0]).search(/[^ \t\n]|$/u);
  const before = text.slice(0, next);
  if (!NEEDS_INDENT.test(error.message) || !/\n[ \t]*$/u.test(before)) throw error;
  const lineStart = before.lastIndexOf("\n") + 1;
  if (next === text.length || text.startsWith(INDENT, lineStart)) throw error;
  return before.slice(0, lineStart) + INDENT + text.slice(next);
}

/** A merge overrides the keys above it. In a list of merges, the first map wins. */
function entries(key: YamlValue, value: YamlValue): [string, YamlValue][] {
  if (key !== "<<") return typeof key === "string" ? [[key, value]] : [];
  return (Array.isArray(value) ? value.toReversed() : [value]).flatMap((map) => {
    if (map instanceof Map) return [...map];
    throw new Error("map merge requires map or sequence of maps as the value");
  });
}

function scalarValue({ source = "", type, tag }: Yaml.Scalar): YamlValue {
  const name = tag?.replace(TAG_PREFIX, "");
  // Text: this is YAML's tag, and no encoding.
  if (name === "binary") return String(Buffer.from(source, "base64"));
  const isTyped = name === undefined ? type === "PLAIN" : /^(?:null|bool|int|float)$/u.test(name);
  return isTyped ? plainValue(source) : source;
}

/** Dates and times such as `2024-01-01` and `1:30` remain strings. */
function plainValue(text: string): YamlValue {
  if (/^(?:|~|[nN]ull|NULL)$/u.test(text)) return null;
  if (/^(?:[yY]|[yY]es|YES|[tT]rue|TRUE|[oO]n|ON)$/u.test(text)) return true;
  if (/^(?:[nN]|[nN]o|NO|[fF]alse|FALSE|[oO]ff|OFF)$/u.test(text)) return false;
  const digits = /^[-+\d]/u.test(text)
    ? text.replaceAll("_", "")
    : text.replace(/(?<=\d)_(?=\d)/gu, "");
  for (const parsed of [parseInt64(digits, 0, ""), parseUint64(digits, 0, "")]) {
    if ("value" in parsed) return parsed.value;
  }
  return FLOAT.test(digits) && Number.isFinite(Number(digits)) ? Number(digits) : text;
}
