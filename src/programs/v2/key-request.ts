// Parses the parameters of `/v2/keys`, with etcd's errors in etcd's order. Texts are byte strings.

import { bufferText, byteBuffer } from "../../base/text.ts";
import { V2KeyError } from "./errors.ts";
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { DEPTH_MAX, isTooDeep } from "./layout.ts";

/** 100 years. In etcd, a TTL of 292 years overflows. */
const TTL_MAX_S = 100 * 365 * 86_400;
/** Go's limit on the parameters of a query. */
const PARAMETERS_MAX = 10_000;
/** No parameter has a longer name. Very long strings of one length would collide in a map. */
const NAME_BYTES_MAX = 32;
/** What is decoded in one step, in about a millisecond at most. */
const SLICE_BYTES = 32 * 1024;
const SLICE_PARAMETERS = 16;
const SPACE = 0x20;
const PERCENT = 0x25;
const PLUS = 0x2b;
/** By byte; NaN unless it is a hexadecimal digit. */
const HEX_VALUES = Array.from({ length: 256 }, (_, byte) =>
  parseInt(String.fromCharCode(byte), 16),
);
const UINT64_END = 2n ** 64n;

/** The name of an operation, as responses report it. */
export type Action =
  | "get"
  | "set"
  | "create"
  | "update"
  | "compareAndSwap"
  | "delete"
  | "compareAndDelete";

/** A valid request. `prevValue` is empty and indexes are 0 if they were not given. */
export interface KeyRequest {
  readonly method: string;
  readonly action: Action;
  readonly path: string;
  readonly value: string;
  /** Seconds; null for a permanent node. */
  readonly ttl: number | null;
  readonly prevValue: string;
  readonly prevIndex: bigint;
  readonly waitIndex: number;
  readonly dir: boolean;
  readonly recursive: boolean;
  readonly quorum: boolean;
  readonly wait: boolean;
  readonly stream: boolean;
  readonly refresh: boolean;
  readonly noValueOnSuccess: boolean;
}

/** Decodes the percent escapes of a path. @throws KeyError 210 for a malformed one. */
export function unescape(text: string): string {
  return text.includes("%") ? inOneGo(unescapeInPlace(byteBuffer(text), PLUS)) : text;
}

/** `plus` is the byte that a plus sign stands for. */
function* unescapeInPlace(bytes: Buffer, plus: number): Sliced<string> {
  let at = 0;
  let length = 0;
  const decodeUpTo = (end: number): void => {
    while (at < end) {
      const byte = bytes[at]!;
      bytes[length++] = byte === PERCENT ? escapedByte(bytes, at) : byte === PLUS ? plus : byte;
      at += byte === PERCENT ? 3 : 1;
    }
  };
  while (at + SLICE_BYTES < bytes.length) {
    decodeUpTo(at + SLICE_BYTES);
    yield;
  }
  decodeUpTo(bytes.length);
  return bufferText(bytes, 0, length);
}

function escapedByte(bytes: Buffer, at: number): number {
  const byte = 16 * HEX_VALUES[bytes[at + 1] ?? 0]! + HEX_VALUES[bytes[at + 2] ?? 0]!;
  if (!Number.isNaN(byte)) return byte;
  throw new V2KeyError("invalidForm", `invalid URL escape "${bufferText(bytes, at, at + 3)}"`);
}

/**
 * The first value of each parameter in these URL-encoded forms, which are overwritten.
 * @throws KeyError 210
 */
export function* parseForms(forms: readonly Buffer[]): Sliced<Map<string, string>> {
  const values = new Map<string, string>();
  for (const form of forms) {
    for (let start = 0, count = 1; start < form.length; count++) {
      if (count > PARAMETERS_MAX) throw new V2KeyError("invalidForm", "too many parameters");
      const pair = before("&", form.subarray(start));
      start += pair.length + 1;
      if (pair.includes(";")) {
        throw new V2KeyError("invalidForm", "invalid semicolon separator in query");
      }
      const escapedName = before("=", pair);
      const name = yield* unescapeInPlace(escapedName, SPACE);
      const value = yield* unescapeInPlace(pair.subarray(escapedName.length + 1), SPACE);
      if (name.length <= NAME_BYTES_MAX && !values.has(name)) values.set(name, value);
      if (count % SLICE_PARAMETERS === 0) yield;
    }
  }
  return values;
}

/** The bytes before the first `separator`; all of them if there is none. */
function before(separator: string, bytes: Buffer): Buffer {
  const at = bytes.indexOf(separator);
  return at < 0 ? bytes : bytes.subarray(0, at);
}

/** `form` has the parameters of the body and the query. @throws KeyError */
export function parseKeyRequest(
  method: string,
  path: string,
  form: ReadonlyMap<string, string>,
): KeyRequest {
  const number = (name: string, kind: "indexNotNumber" | "ttlNotNumber"): bigint => {
    const text = (form.get(name) ?? "0").replace(/^0+(?=\d)/, "");
    if (/^\d{1,20}$/.test(text) && BigInt(text) < UINT64_END) return BigInt(text);
    throw new V2KeyError(kind, `invalid value for "${name}"`);
  };
  const flag = (name: string, shown = `"${name}"`): boolean => {
    const text = form.get(name) ?? "0";
    if (/^(1|t|T|TRUE|true|True)$/.test(text)) return true;
    if (/^(0|f|F|FALSE|false|False)$/.test(text)) return false;
    throw new V2KeyError("invalidField", `invalid value for ${shown}`);
  };
  const prevIndex = number("prevIndex", "indexNotNumber");
  const waitIndex = Number(number("waitIndex", "indexNotNumber"));
  const recursive = flag("recursive");
  // Listings are always sorted.
  flag("sorted");
  const wait = flag("wait");
  const dir = flag("dir");
  const quorum = flag("quorum");
  const stream = flag("stream");
  if (wait && method !== "GET") {
    throw new V2KeyError("invalidField", '"wait" can only be used with GET requests');
  }
  if (form.get("prevValue") === "") {
    throw new V2KeyError("prevValueRequired", '"prevValue" cannot be empty');
  }
  const noValueOnSuccess = flag("noValueOnSuccess");
  const ttl = form.get("ttl") ? Math.min(Number(number("ttl", "ttlNotNumber")), TTL_MAX_S) : null;
  const prevExist = form.has("prevExist") ? flag("prevExist", "prevExist") : null;
  const refresh = flag("refresh", "refresh");
  const value = form.get("value") ?? "";
  const prevValue = form.get("prevValue") ?? "";
  if (refresh && value !== "") {
    throw new V2KeyError("refreshValue", "A value was provided on a refresh");
  }
  if (refresh && ttl === null) throw new V2KeyError("refreshTtlRequired", "No TTL value set");
  // A POST creates its key one level below `path`.
  if (isTooDeep(method === "POST" ? `${path}/name` : path)) {
    throw new V2KeyError("invalidField", `a key can have at most ${DEPTH_MAX} path elements`);
  }
  const action = actionOf(method, prevExist, prevValue !== "" || prevIndex !== 0n);
  const flags = {
    dir,
    recursive,
    quorum,
    wait: wait && !quorum,
    stream,
    refresh,
    noValueOnSuccess,
  };
  return { method, action, path, value, ttl, prevValue, prevIndex, waitIndex, ...flags };
}

function actionOf(method: string, prevExist: boolean | null, compares: boolean): Action {
  if (method === "GET" || method === "HEAD") return "get";
  if (method === "DELETE") return compares ? "compareAndDelete" : "delete";
  if (method === "POST" || prevExist === false) return "create";
  if (compares) return "compareAndSwap";
  return prevExist === true ? "update" : "set";
}
