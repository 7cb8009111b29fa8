import { type Parsed, parseInt64 } from "../../../base/go/go-number.ts";
import { withoutUnit } from "../../common/size.ts";
import type { FlagKind, FlagSyntax } from "../flag-table/flag-spec.ts";
import { isLongGone, SETTINGS } from "../flag-table/flag-table.ts";
import { parseGoYaml, type YamlValue } from "./go-yaml.ts";
import type { Note } from "./note.ts";
import type { Value } from "./values.ts";
import { parseValue } from "./values.ts";

/** The values in a file by flag, or why the file cannot be used. */
export type FileResult =
  | { readonly values: Map<string, Value>; readonly notes: readonly Note[] }
  /** `plain`: the error is written to standard error without the logger, as etcd does for URLs. */
  | { readonly error: string; readonly plain: boolean };

/** The paths of all keys, with dots and in lower case. */
const FILE_KEYS = SETTINGS.flatMap(({ fileKey }) => fileKey?.join(".").toLowerCase() ?? []);
/**
 * etcd also fills the fields of its Go structures from keys with their names. Before 3.5.14 that
 * was the only way to name allowed certificates in a file. To ignore these could admit strangers.
 */
const GO_ACCESS_FIELD = /^(?:(?:Client|Peer)TLSInfo\.|HostWhitelist$)/iu;
const NS_PER_MS = 1e6;
/** Lists that are one comma separated string in the file. */
const COMMA_STRINGS: ReadonlySet<string> = new Set(["cors", "host-whitelist"]);
/** Strings that YAML parses as numbers unless they are quoted. etcd demands the quotes. */
const NUMERIC_STRINGS: ReadonlySet<string> = new Set([
  "auto-compaction-retention",
  "io-threads",
  "max-cluster-version",
]);
/** In one error etcd names the wrong flag; so do we. */
const URL_LABELS: Readonly<Record<string, string>> = {
  "advertise-client-urls": "advertise-peer-urls",
};

/**
 * Reads etcd's configuration file: YAML (or JSON), keys in any case, durations as integer
 * nanoseconds, URLs as comma separated strings. Of a repeated key, the last counts. An unknown key
 * gets a warning.
 */
export function readConfigFile(text: string): FileResult {
  let root: YamlValue;
  try {
    root = parseGoYaml(text);
  } catch (error) {
    const reason = error instanceof Error ? error.message.split("\n")[0] : String(error);
    return { error: `error converting YAML to JSON: yaml: ${reason}`, plain: false };
  }
  const values = new Map<string, Value>();
  const unread = unknownKeys(root);
  const isKeySetting = (name: string): boolean => name.startsWith("encryption-key-");
  let blankKey: string | undefined;
  for (const flag of SETTINGS) {
    if (flag.fileKey === null || flag.name === "config-file") continue;
    const all = lookUp(root, flag.fileKey);
    if ("error" in all) return { error: all.error, plain: false };
    const isString = GO_TYPES[flag.kind] === "string" || COMMA_STRINGS.has(flag.name);
    for (const found of all.value) {
      if (found === null && !isString && GO_TYPES[flag.kind] === "[]string")
        values.delete(flag.name);
      if (found === null && isKeySetting(flag.name)) blankKey = flag.name;
      if (found === null || (found === "" && flag.kind !== "string" && isString)) continue;
      const parsed = fileValue(flag, found);
      if ("value" in parsed) values.set(flag.name, parsed.value);
      else if (isLongGone(flag.name)) unread.push(flag.name);
      else if (flag.kind === "urls" && typeof found === "string") {
        const label = URL_LABELS[flag.name] ?? flag.name;
        return { error: `unexpected error setting up ${label}: ${parsed.error}`, plain: true };
      } else return { error: parsed.error, plain: false };
    }
  }
  // An unset variable of a template leaves a blank. It must not mean that nothing is encrypted.
  if (blankKey !== undefined && ![...values.keys()].some(isKeySetting)) values.set(blankKey, "");
  const restriction = unread.find((key) => GO_ACCESS_FIELD.test(key));
  if (restriction !== undefined) {
    const remedy =
      "Use the keys of client-transport-security and peer-transport-security, such as " +
      "allowed-cn, or cipher-suites, tls-min-version and host-whitelist.";
    return { error: `${restriction} is a field of etcd's Go structures. ${remedy}`, plain: false };
  }
  const message = "ignored an unrecognized key of the configuration file";
  return { values, notes: unread.map((key) => ({ level: "warn", message, fields: { key } })) };
}

/** The paths, with dots, of the keys below `prefix` that have a value but belong to no setting. */
function unknownKeys(block: YamlValue, prefix = ""): string[] {
  if (!(block instanceof Map)) return [];
  return [...block].flatMap(([key, value]) => {
    const path = `${prefix}${key}`.toLowerCase();
    if (value === null || value === "" || FILE_KEYS.includes(path)) return [];
    const isBlock = FILE_KEYS.some((known) => known.startsWith(`${path}.`));
    return isBlock ? unknownKeys(value, `${prefix}${key}.`) : [`${prefix}${key}`];
  });
}

/**
 * The values at `path`. etcd applies keys that differ only in case in the order of their bytes. A
 * block of the wrong type is an error: to ignore it could turn off a check of certificates.
 */
function lookUp(root: YamlValue, path: readonly string[]): Parsed<YamlValue[]> {
  let found = [root];
  for (const [depth, step] of path.entries()) {
    const wrong = found.find((each) => each !== null && !(each instanceof Map));
    if (wrong !== undefined) {
      if (depth === 0) return { error: mismatch(wrong, null, "embed.configYAML") };
      return { error: `${path.slice(0, depth).join(".")} must be a block of "key: value" lines` };
    }
    found = found
      .filter((each) => each instanceof Map)
      .flatMap((block) => {
        const keys = [...block.keys()].filter((key) => key.toLowerCase() === step.toLowerCase());
        return keys.sort().map((key) => block.get(key)!);
      });
  }
  return { value: found };
}

const GO_TYPES: Readonly<Record<FlagKind, string>> = {
  string: "string",
  bool: "bool",
  uint: "uint",
  uint32: "uint32",
  uint64: "uint64",
  int: "int",
  int64: "int64",
  duration: "time.Duration",
  size: "string",
  urls: "string",
  list: "[]string",
  sortedList: "[]string",
  enum: "string",
  gates: "string",
};

/** Keys that are in a separate structure in etcd, whose name appears in its errors. */
const JSON_BLOCK: ReadonlySet<string> = new Set([
  "listen-peer-urls",
  "listen-client-urls",
  "listen-client-http-urls",
  "initial-advertise-peer-urls",
  "advertise-client-urls",
  "cors",
  "host-whitelist",
  "feature-gates",
]);

/** Go's name of a field, as its errors show it. */
function fieldOf(key: readonly string[]): string {
  const path = key.join(".");
  if (path.includes("-transport-security.")) return `securityConfig.configJSON.${path}`;
  if (key[0] === "socket-options") return `SocketOpts.Config.${path}`;
  if (key[0] === "discovery-config") return `DiscoveryConfig.Config.${path}`;
  return `configYAML.${JSON_BLOCK.has(path) ? "configJSON" : "Config"}.${path}`;
}

/** Go's error for a value of the wrong type; `key` is null for the whole file. */
function mismatch(value: unknown, key: readonly string[] | null, type: string): string {
  let what: string = typeof value;
  if (Array.isArray(value)) what = "array";
  else if (typeof value === "boolean") what = "bool";
  else if (isNumber(value)) what = /int/.test(type) ? `number ${value}` : "number";
  const where = key === null ? "value" : `struct field ${fieldOf(key)}`;
  const text = `cannot unmarshal ${what} into Go ${where} of type ${type}`;
  return `error unmarshaling JSON: while decoding JSON: json: ${text}`;
}

function fileValue(flag: FlagSyntax, found: unknown): Parsed<Value> {
  if (NUMERIC_STRINGS.has(flag.name) && isNumber(found)) return { value: String(found) };
  const wrong = { error: mismatch(found, flag.fileKey, GO_TYPES[flag.kind]) };
  switch (flag.kind) {
    case "bool":
      return typeof found === "boolean" ? { value: found } : wrong;
    case "size": {
      const parsed = parseValue(flag, String(found));
      return "value" in parsed ? parsed : { error: `${flag.name}: ${parsed.error}` };
    }
    case "duration":
      return isInteger(found) && "value" in parseInt64(String(found), 10, "")
        ? { value: Number(found) / NS_PER_MS }
        : wrong;
    case "uint":
    case "uint32":
    case "uint64":
    case "int":
    case "int64":
      if (typeof found === "string" && withoutUnit(flag.name, found) !== found)
        return parseValue(flag, found);
      if (!isInteger(found)) return wrong;
      return "value" in parseValue(flag, String(found)) ? { value: Number(found) } : wrong;
    case "list":
    case "sortedList":
      if (COMMA_STRINGS.has(flag.name)) {
        return typeof found === "string"
          ? parseValue(flag, found)
          : { error: mismatch(found, flag.fileKey, "string") };
      }
      return Array.isArray(found) ? listValue(flag, found) : wrong;
    case "enum":
      return typeof found === "string" ? { value: found } : wrong;
    case "string":
    case "urls":
    case "gates":
      return typeof found === "string" ? parseValue(flag, found) : wrong;
  }
}

/** Go reads an empty item as an empty string. */
function listValue(flag: FlagSyntax, found: readonly unknown[]): Parsed<Value> {
  const items = found.map((item) => item ?? "");
  const wrong = items.find((item) => typeof item !== "string");
  if (wrong !== undefined) return { error: mismatch(wrong, flag.fileKey, "string") };
  return { value: flag.kind === "list" ? (items as string[]) : (items as string[]).sort() };
}

function isNumber(value: unknown): value is number | bigint {
  return typeof value === "number" || typeof value === "bigint";
}

function isInteger(value: unknown): boolean {
  return typeof value === "bigint" || Number.isInteger(value);
}
