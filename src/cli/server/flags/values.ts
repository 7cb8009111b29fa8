import { toByteString, trimAscii, trimSpace } from "../../../base/text.ts";
import type { FeatureGates, MemberUrl } from "../../../replica/config.ts";
import { DEFAULT_FEATURE_GATES } from "../../../replica/config.ts";
import type { Parsed } from "../../../base/go/go-number.ts";
import {
  parseBool,
  parseFlagDurationMs,
  parseInt64,
  parseUint64,
} from "../../../base/go/go-number.ts";
import type { FlagKind, FlagSyntax } from "../flag-table/flag-spec.ts";
import { parseSize, withoutUnit } from "../../common/size.ts";
import { parseUrls } from "../../common/urls.ts";

/** The value of a flag. Durations are milliseconds, and feature gates are their checked text. */
export type Value = string | number | boolean | readonly string[] | readonly MemberUrl[];

/** The largest value of each unsigned type; signed ones have 64 bits. */
const UNSIGNED_MAX: Readonly<Partial<Record<FlagKind, bigint>>> = {
  uint: (1n << 64n) - 1n,
  uint64: (1n << 64n) - 1n,
  uint32: (1n << 32n) - 1n,
};

const GATE_STAGES: Readonly<Record<keyof FeatureGates, "alpha" | "beta">> = {
  CompactHashCheck: "alpha",
  FastLeaseKeepAlive: "beta",
  InitialCorruptCheck: "alpha",
  LeaseCheckpoint: "alpha",
  LeaseCheckpointPersist: "alpha",
  NonBlockingDefrag: "beta",
  PriorityRequest: "alpha",
  SetMemberLocalAddr: "alpha",
  StopGRPCServiceOnDefrag: "alpha",
  TxnModeWriteWithSharedBuffer: "beta",
};

/** Parses the value of a flag; an error has the text that Go's flag package shows. */
export function parseValue(flag: FlagSyntax, text: string): Parsed<Value> {
  switch (flag.kind) {
    case "string":
      return { value: text };
    case "bool":
      return "value" in parseBool(text, text) ? parseBool(text, text) : { error: "parse error" };
    case "int":
    case "int64":
    case "uint":
    case "uint32":
    case "uint64":
      return parseInteger(flag.kind, withoutUnit(flag.name, text));
    case "duration": {
      const parsed = parseFlagDurationMs(toByteString(text), text);
      return "value" in parsed ? parsed : { error: "parse error" };
    }
    case "size":
      return parseSize(text);
    case "urls":
      return parseUrls(text);
    case "list":
      return { value: splitList(flag, text) };
    case "sortedList":
      return { value: [...new Set(splitList(flag, text))].sort() };
    case "enum":
      if (flag.choices.includes(text)) return { value: text };
      return { error: choiceError(flag, text) };
    case "gates": {
      const parsed = parseGates(text);
      return "error" in parsed ? parsed : { value: text };
    }
  }
}

/** etcd 3.5 has the stage `not-yet`, which keeps its v2 store. Later releases refuse it too. */
function choiceError({ name }: FlagSyntax, text: string): string {
  if (name !== "v2-deprecation") return "invalid value";
  const remedy = "; Skein has no v2 store: remove this flag, and see skeinctl migrate plan";
  return `invalid value "${text}"${text === "not-yet" ? remedy : ""}`;
}

/** The value of a flag that is not set. */
export function defaultValue(flag: FlagSyntax): Value {
  if (flag.kind === "list" && flag.defaultText === "") return [];
  const parsed = parseValue(flag, flag.defaultText);
  if ("error" in parsed) throw new Error(`default of --${flag.name}: ${parsed.error}`);
  return parsed.value;
}

/**
 * The text that counts for a flag that may have been given before. In etcd, feature gates add up,
 * and a list of URLs is not replaced by an empty text or by one of its own URLs.
 */
export function afterEarlier(flag: FlagSyntax, earlier: string | undefined, text: string): string {
  if (earlier === undefined) return text;
  if (flag.kind === "gates") return `${earlier},${text}`;
  const urls = flag.kind === "urls" ? parseUrls(earlier) : null;
  if (urls === null || "error" in urls) return text;
  return text === "" || urls.value.some((url) => url.text === text) ? earlier : text;
}

/** An allow list is taken literally, as in etcd: to drop a space or an entry would allow more. */
function splitList({ name }: FlagSyntax, text: string): readonly string[] {
  if (name.includes("-allowed-") || name === "host-whitelist") return text.split(",");
  return text
    .split(",")
    .map(trimAscii)
    .filter((part) => part !== "");
}

function parseInteger(kind: FlagKind, text: string): Parsed<number> {
  const max = UNSIGNED_MAX[kind];
  const parsed = (max === undefined ? parseInt64 : parseUint64)(text, 0, "");
  let cause: string | null = null;
  if ("error" in parsed) cause = /range/.test(parsed.error) ? "range" : "syntax";
  else if (max !== undefined && parsed.value > max) cause = "range";
  if (cause === null && "value" in parsed) return { value: Number(parsed.value) };
  if (kind === "uint32") {
    const what = cause === "range" ? "value out of range" : "invalid syntax";
    return { error: `strconv.ParseUint: parsing "${text}": ${what}` };
  }
  return { error: cause === "range" ? "value out of range" : "parse error" };
}

/** The state of every gate, given the text of `--feature-gates`. */
export function parseGates(text: string): Parsed<FeatureGates> {
  const named: Partial<Record<keyof FeatureGates, boolean>> = {};
  const stages: { alpha?: boolean; beta?: boolean } = {};
  for (const part of text.split(",").filter((each) => each !== "")) {
    // Text: the server's flags are decoded.
    const [name, given] = part.split(/=(.*)/su, 2).map(trimSpace) as [string, string?];
    const known = name === "AllAlpha" || name === "AllBeta" || Object.hasOwn(GATE_STAGES, name);
    if (given === undefined) return { error: `missing bool value for ${name}` };
    if (!known) return { error: `unrecognized feature gate: ${name}` };
    const parsed = parseBool(given, `"${given}"`);
    if ("error" in parsed) return { error: `invalid value of ${part}, err: ${parsed.error}` };
    if (name === "AllAlpha") stages.alpha = parsed.value;
    else if (name === "AllBeta") stages.beta = parsed.value;
    else named[name as keyof FeatureGates] = parsed.value;
  }
  const gates = { ...DEFAULT_FEATURE_GATES } as Record<keyof FeatureGates, boolean>;
  for (const name of Object.keys(gates) as (keyof FeatureGates)[]) {
    gates[name] = named[name] ?? stages[GATE_STAGES[name]] ?? gates[name];
  }
  return { value: gates };
}
