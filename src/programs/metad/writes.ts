// Turns a write of the management API into the operations of one transaction.

import { trimAscii } from "../../base/text.ts";
import { canonicalIp } from "../../base/ip.ts";
import { type Op, ops, prefixEnd } from "../../client/index.ts";
import { CONTROL_PREFIX } from "./mirror.ts";
import { checkRules } from "./rules.ts";
import { DEPTH_MAX, parsePath, type Path } from "./tree.ts";
import { SELF } from "./view.ts";
import { HttpError } from "../../edge/http/exchange.ts";

/** The default `--max-request-bytes` of a cluster. */
export const BODY_BYTES_MAX = 1.5 * 1024 * 1024;
/** A transaction and one that is nested in it share the default `--max-txn-ops` of 128. */
const BRANCH_OPS_MAX = 64;
/** A replacement needs a put and a deletion for each key, and all must fit into nested branches. */
const KEYS_MAX = 2000;
/** Elements of one body, with its objects and arrays. Parsing takes hundreds of bytes for each. */
const ELEMENTS_MAX = 16 * KEYS_MAX;
/** The names of a mapping's key before the address: `mapping` and the group. */
const CONTROL_DEPTH = 2;

/** The canonical form of an IP address. @throws HttpError */
export function addressOf(text: string): string {
  const address = canonicalIp(trimAscii(text));
  if (address === null) throw new HttpError(400, `"${text}" is not an IP address`);
  return address;
}

/** The values of a JSON document at `path`, by their paths. Arrays become directories. */
function* leaves(json: unknown, path: Path): Generator<readonly [Path, unknown]> {
  if (path.length > DEPTH_MAX - CONTROL_DEPTH) throw new HttpError(400, "the path is too deep");
  if (typeof json !== "object" || json === null) {
    if (path.length === 0) throw new HttpError(400, "the root must be a JSON object");
    return yield [path, json];
  }
  for (const [name, child] of Object.entries(json)) {
    if (parsePath(name).length === 0) throw new HttpError(400, "a name must not be empty");
    yield* leaves(child, [...path, ...parsePath(name)]);
  }
}

/** `leaves`, within the limits of one request. @throws HttpError */
function limitedLeaves(json: unknown, path: Path): (readonly [Path, unknown])[] {
  const found = [];
  let keyChars = 0;
  for (const leaf of leaves(json, path)) {
    // A name is in the body once, but in the key of each value below it.
    keyChars += leaf[0].join("/").length;
    if (found.push(leaf) > KEYS_MAX) throw tooManyValues();
    if (keyChars > BODY_BYTES_MAX)
      throw new HttpError(413, "the keys are too long; split the body");
  }
  return found;
}

function tooManyValues(): HttpError {
  return new HttpError(413, `a request can change at most ${KEYS_MAX} values; split it`);
}

/** Refuses a body that would be costly to parse, by its commas and brackets. @throws HttpError */
function checkShape(json: string): void {
  let elements = 0;
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < json.length; at += 1) {
    const sign = json[at];
    if (sign === "\\") at += 1;
    else if (sign === '"') isInString = !isInString;
    if (isInString) continue;
    const opens = sign === "[" || sign === "{";
    if (sign === "]" || sign === "}") depth -= 1;
    if (opens && ++depth > DEPTH_MAX) throw new HttpError(400, "the path is too deep");
    if ((opens || sign === ",") && ++elements > ELEMENTS_MAX) throw tooManyValues();
  }
}

function parseJson(body: string, reviver?: Parameters<typeof JSON.parse>[1]): unknown {
  checkShape(body);
  try {
    return JSON.parse(body, reviver);
  } catch (error) {
    throw new HttpError(400, `the body is not valid JSON: ${(error as Error).message}`);
  }
}

/** Values to store, by their keys without the prefix. */
export type Values = ReadonlyMap<string, string>;

/** The values in a body for `/v1/data`. Numbers keep their digits. @throws HttpError */
export function dataValues(body: string, path: Path): Values {
  const asText = (_: string, value: unknown, context?: { source?: string }): unknown => {
    if (value === null) return "";
    return typeof value === "object" || typeof value === "string" ? value : context!.source;
  };
  const found = limitedLeaves(parseJson(body, asText), path);
  return new Map(found.map(([at, value]) => [at.join("/"), value as string]));
}

/** The links in a body for `/v1/mapping`. @throws HttpError */
export function mappingValues(body: string, path: Path): Values {
  const values = new Map<string, string>();
  for (const [[host, ...names], link] of limitedLeaves(parseJson(body), path)) {
    const address = addressOf(host!);
    if (names.length === 0 || typeof link !== "string" || !link.startsWith("/")) {
      throw new HttpError(400, `map ${address} to names and paths, such as {"node":"/nodes/1"}`);
    }
    values.set([address, ...names].join("/"), link);
  }
  return values;
}

/** The rules in a body for `/v1/rule`. @throws HttpError */
export function ruleValues(body: string): Values {
  const json = parseJson(body);
  const invalid = new HttpError(400, 'write rules as {"10.0.0.1":[{"path":"/a","mode":0 or 1}]}');
  if (typeof json !== "object" || json === null || Array.isArray(json)) throw invalid;
  const values = new Map<string, string>();
  for (const [host, given] of Object.entries(json)) {
    const rules = checkRules(given);
    if (rules === null) throw invalid;
    // Rules apply to the data that a mapping leads to, so this one would hide nothing.
    if (rules.some(({ path, mode }) => mode === 0 && parsePath(path)[0] === SELF))
      throw new HttpError(400, "rules do not apply to /self; forbid the path that it maps to");
    if (rules.some(({ path, mode }) => mode === 0 && /[^/]\*|\*[^/]/u.test(path)))
      throw new HttpError(400, "* stands only for a whole name; forbid each name on its own");
    values.set(addressOf(host), JSON.stringify(rules));
  }
  return values;
}

/**
 * Stores `values` under `prefix`, and deletes all other keys at or below the paths in `cleared`.
 * A transaction may not put a key that it also deletes, so the deletions cover the gaps between the
 * keys. @throws HttpError
 */
export function planWrite(prefix: string, values: Values, cleared: readonly Path[]): Op[] {
  if (values.size + cleared.length > KEYS_MAX) throw tooManyValues();
  const isData = !prefix.startsWith(CONTROL_PREFIX);
  const keyOf = (name: string): string => {
    if (isData && `${prefix}${name}/`.startsWith(CONTROL_PREFIX)) {
      throw new HttpError(400, `${CONTROL_PREFIX} is reserved; use /v1/mapping and /v1/rule`);
    }
    return prefix + name;
  };
  const writes = [...values].map(([name, value]) => ops.put(keyOf(name), value));
  const kept = [...values.keys()].map((name) => rangeOf(prefix + name, false));
  if (prefix === "/") kept.push(rangeOf(CONTROL_PREFIX, true));
  kept.sort((a, b) => Buffer.compare(a.start, b.start));
  for (const path of cleared) {
    const key = keyOf(path.join("/"));
    const whole = path.length === 0 ? [] : [rangeOf(key, false)];
    whole.push(rangeOf(path.length === 0 ? key : `${key}/`, true));
    writes.push(...whole.flatMap((range) => deleteExcept(range, kept)));
  }
  return Array.from({ length: Math.ceil(writes.length / BRANCH_OPS_MAX) }, (_, at) =>
    ops.txn({ success: writes.slice(at * BRANCH_OPS_MAX, (at + 1) * BRANCH_OPS_MAX) }),
  );
}

interface Range {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
}

function rangeOf(key: string, isPrefix: boolean): Range {
  return { start: Buffer.from(key), end: isPrefix ? prefixEnd(key) : Buffer.from(`${key}\0`) };
}

/** `kept` is sorted. Each of its ranges is inside `range` or outside it. */
function deleteExcept({ start, end }: Range, kept: readonly Range[]): Op[] {
  const isBefore = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) < 0;
  const inside = kept.filter((each) => !isBefore(each.start, start) && isBefore(each.start, end));
  const starts = [start, ...inside.map((each) => each.end)];
  return starts.flatMap((from, at) => {
    const rangeEnd = inside[at]?.start ?? end;
    return isBefore(from, rangeEnd) ? [ops.delete(from, { rangeEnd })] : [];
  });
}
