import { type Parsed, parseInt64 } from "../../../base/go/go-number.ts";
import { withoutUnit } from "../../common/size.ts";
import type { FlagKind, FlagSyntax } from "../flag-table/flag-spec.ts";
import { isLongGone, SETTINGS } from "../flag-table/flag-table.ts";
import { parseGoYaml, type YamlFile, type YamlValue } from "./go-yaml.ts";
import type { Note } from "./note.ts";
import type { Value } from "./values.ts";
import { parseValue } from "./values.ts";

/** The values in a file by flag, or why the file cannot be used. */
export type FileResult =
  | (Pick<YamlFile, "written"> & {
      readonly values: Map<string, Value>;
      readonly notes: readonly Note[];
    })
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
/** Ten times etcd's commented sample. The parser can take 500 bytes of memory for each byte. */
const FILE_KIB_MAX = 64;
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
 * nanoseconds or as in a flag, URLs as comma separated strings. Of a repeated key, the last counts.
 * An unknown key gets a warning. Errors begin with `name` and the line.
 */
export function readConfigFile(text: string, name = "the configuration file"): FileResult {
  if (text.length > FILE_KIB_MAX * 1024) {
    const remedy = "Check that --config-file names a configuration file";
    return { error: `${name} is larger than ${FILE_KIB_MAX} KiB. ${remedy}`, plain: false };
  }
  let file: YamlFile;
  try {
    file = parseGoYaml(text);
  } catch (error) {
    // The further lines quote the file, which may have a password.
    const reason = (error as Error).message.split(/:?\n/u)[0];
    const remedy = 'Write "key: value" lines, indent with spaces, and quote special characters';
    return { error: `${name} is not valid YAML: ${reason}. ${remedy}`, plain: false };
  }
  const { root, lines, written } = file;
  const refusal = (path: readonly string[], problem: string, plain = false): FileResult => {
    const keys = path.map((_, depth) =>
      path
        .slice(0, depth + 1)
        .join(".")
        .toLowerCase(),
    );
    const line = keys.map((key) => lines.get(key)).findLast(Boolean) ?? 1;
    return { error: `${name}, line ${line}: ${problem}`, plain };
  };
  const values = new Map<string, Value>();
  const unread = unknownKeys(root);
  const isKeySetting = (key: string): boolean => key.startsWith("encryption-key-");
  let blankKey: string | undefined;
  for (const flag of SETTINGS) {
    if (flag.fileKey === null || flag.name === "config-file") continue;
    const all = lookUp(root, flag.fileKey);
    if ("error" in all) return refusal(flag.fileKey, all.error);
    const isString = STRING_KINDS.has(flag.kind) || COMMA_STRINGS.has(flag.name);
    for (const found of all.value) {
      if (found === null && !isString && (flag.kind === "list" || flag.kind === "sortedList"))
        values.delete(flag.name);
      if (found === null && isKeySetting(flag.name)) blankKey = flag.name;
      if (found === null || (found === "" && flag.kind !== "string" && isString)) continue;
      const parsed = fileValue(flag, found);
      if ("value" in parsed) values.set(flag.name, parsed.value);
      else if (isLongGone(flag.name)) unread.push(flag.name);
      else if (flag.kind === "urls" && typeof found === "string") {
        const label = URL_LABELS[flag.name] ?? flag.name;
        return refusal(flag.fileKey, `unexpected error setting up ${label}: ${parsed.error}`, true);
      } else return refusal(flag.fileKey, parsed.error);
    }
  }
  // An unset variable of a template leaves a blank. It must not mean that nothing is encrypted.
  if (blankKey !== undefined && ![...values.keys()].some(isKeySetting)) values.set(blankKey, "");
  const restriction = unread.find((key) => GO_ACCESS_FIELD.test(key));
  if (restriction !== undefined) {
    const remedy =
      "Use the keys of client-transport-security and peer-transport-security, such as " +
      "allowed-cn, or cipher-suites, tls-min-version and host-whitelist.";
    const problem = `${restriction} is a field of etcd's Go structures. ${remedy}`;
    return refusal(restriction.split("."), problem);
  }
  const message = "ignored an unrecognized key of the configuration file";
  return {
    values,
    written,
    notes: unread.map((key) => ({ level: "warn", message, fields: { key } })),
  };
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
      const block = path.slice(0, depth).join(".") || "the file";
      return { error: `${block} must be a block of "key: value" lines` };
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

/** The kinds that etcd reads from a string. */
const STRING_KINDS: ReadonlySet<FlagKind> = new Set(["string", "size", "urls", "enum", "gates"]);

const COMMA_STRING = "one string with commas, not a list";
const SIGNED = "a whole number of up to 64 bits, without quotes";
const UNSIGNED = "a whole number from 0 to 2^64 - 1, without quotes";
const STRING = "a string; put a value such as 1 or no in quotes";
const LIST = 'a list of strings, such as ["a", "b"]';

/** How to write a value of each kind. */
const FORMS: Readonly<Record<FlagKind, string>> = {
  string: STRING,
  bool: "true or false, without quotes",
  uint: UNSIGNED,
  uint32: "a whole number from 0 to 2^32 - 1, without quotes",
  uint64: UNSIGNED,
  int: SIGNED,
  int64: SIGNED,
  duration: "a duration such as 5s or 1h30m, or a whole number of nanoseconds",
  size: "a size such as 512MiB",
  urls: COMMA_STRING,
  list: LIST,
  sortedList: LIST,
  enum: STRING,
  gates: COMMA_STRING,
};

/** The error for a value of the wrong form. It omits the value, which may be a password. */
function mismatch({ name, kind, fileKey }: FlagSyntax): { error: string } {
  const form = COMMA_STRINGS.has(name) ? COMMA_STRING : FORMS[kind];
  return { error: `${fileKey?.join(".")} must be ${form}` };
}

function fileValue(flag: FlagSyntax, found: unknown): Parsed<Value> {
  if (NUMERIC_STRINGS.has(flag.name) && isNumber(found)) return { value: String(found) };
  const wrong = mismatch(flag);
  switch (flag.kind) {
    case "bool":
      return typeof found === "boolean" ? { value: found } : wrong;
    case "size": {
      const parsed = parseValue(flag, String(found));
      return "value" in parsed ? parsed : { error: `${flag.name}: ${parsed.error}` };
    }
    case "duration":
      if (typeof found === "string" && /[a-z]$/u.test(found)) {
        const parsed = parseValue(flag, found);
        return "value" in parsed ? parsed : wrong;
      }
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
        return typeof found === "string" ? parseValue(flag, found) : wrong;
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
  if (items.some((item) => typeof item !== "string")) return mismatch(flag);
  return { value: flag.kind === "list" ? (items as string[]) : (items as string[]).sort() };
}

function isNumber(value: unknown): value is number | bigint {
  return typeof value === "number" || typeof value === "bigint";
}

function isInteger(value: unknown): boolean {
  return typeof value === "bigint" || Number.isInteger(value);
}
