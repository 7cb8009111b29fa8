// Parses the parameters of `/v2/keys`, with etcd's errors in etcd's order. Texts are byte strings.

import { KeyError } from "./errors.ts";

/** A transaction has at most 128 operations by default, and one write creates all parents. */
const DEPTH_MAX = 100;
/** 100 years. In etcd, a TTL of 292 years overflows. */
const TTL_MAX_S = 100 * 365 * 86_400;
/** Go's limit on the parameters of a query. */
const PARAMETERS_MAX = 10_000;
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

/** Decodes percent escapes. @throws KeyError 210 for a malformed one. */
export function unescape(text: string): string {
  const bad = /%(?![0-9a-f]{2}).{0,2}/is.exec(text);
  if (bad !== null) throw new KeyError("invalidForm", `invalid URL escape "${bad[0]}"`);
  return text.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)));
}

/** The first value of each parameter in these URL-encoded forms. */
function parseForms(forms: readonly string[]): Map<string, string> {
  const values = new Map<string, string>();
  for (const form of forms) {
    const pairs = form.split("&", PARAMETERS_MAX + 1);
    if (pairs.length > PARAMETERS_MAX) throw new KeyError("invalidForm", "too many parameters");
    for (const pair of pairs) {
      if (pair.includes(";")) {
        throw new KeyError("invalidForm", "invalid semicolon separator in query");
      }
      const [, name, value] = /^([^=]*)=?(.*)$/s.exec(pair.replaceAll("+", " "))!.map(unescape);
      if (!values.has(name!)) values.set(name!, value!);
    }
  }
  return values;
}

/** `forms` are the body and the query, in order of precedence. @throws KeyError */
export function parseKeyRequest(method: string, path: string, forms: string[]): KeyRequest {
  const form = parseForms(forms);
  const number = (name: string, kind: "indexNotNumber" | "ttlNotNumber"): bigint => {
    const text = (form.get(name) ?? "0").replace(/^0+(?=\d)/, "");
    if (/^\d{1,20}$/.test(text) && BigInt(text) < UINT64_END) return BigInt(text);
    throw new KeyError(kind, `invalid value for "${name}"`);
  };
  const flag = (name: string, shown = `"${name}"`): boolean => {
    const text = form.get(name) ?? "0";
    if (/^(1|t|T|TRUE|true|True)$/.test(text)) return true;
    if (/^(0|f|F|FALSE|false|False)$/.test(text)) return false;
    throw new KeyError("invalidField", `invalid value for ${shown}`);
  };
  const prevIndex = number("prevIndex", "indexNotNumber");
  const waitIndex = Number(number("waitIndex", "indexNotNumber"));
  const recursive = flag("recursive");
  // Listings are always sorted.
  flag("sorted");
  const [wait, dir, quorum, stream] = [flag("wait"), flag("dir"), flag("quorum"), flag("stream")];
  if (wait && method !== "GET") {
    throw new KeyError("invalidField", '"wait" can only be used with GET requests');
  }
  if (form.get("prevValue") === "") {
    throw new KeyError("prevValueRequired", '"prevValue" cannot be empty');
  }
  const noValueOnSuccess = flag("noValueOnSuccess");
  const ttl = form.get("ttl") ? Math.min(Number(number("ttl", "ttlNotNumber")), TTL_MAX_S) : null;
  const prevExist = form.has("prevExist") ? flag("prevExist", "prevExist") : null;
  const refresh = flag("refresh", "refresh");
  const [value, prevValue] = [form.get("value") ?? "", form.get("prevValue") ?? ""];
  if (refresh && value !== "") {
    throw new KeyError("refreshValue", "A value was provided on a refresh");
  }
  if (refresh && ttl === null) throw new KeyError("refreshTtlRequired", "No TTL value set");
  if (path.split("/").length > DEPTH_MAX + 1) {
    throw new KeyError("invalidField", `a key can have at most ${DEPTH_MAX} path elements`);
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
