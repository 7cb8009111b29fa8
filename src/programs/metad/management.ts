// The management API: `/v1/data`, `/v1/mapping` and `/v1/rule`.

import { trimAscii } from "../../base/text.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Client, TxnResult } from "../../client/index.ts";
import type { Document } from "./format.ts";
import { CONTROL_PREFIX, type Mirror } from "./mirror.ts";
import { Access, type Charge, storedRules } from "./rules.ts";
import { onSnapshot, type Path, Tree, type Trees } from "./tree.ts";
import { addressOf, dataValues, mappingValues, planWrite, ruleValues } from "./writes.ts";
import type { Values } from "./writes.ts";
import { type Exchange, HttpError } from "../../edge/http/exchange.ts";

/** etcd's request timeout, with its default election timeout. */
const TIMEOUT_MS = 7000;
/** Rules as maps take this many times the memory of their JSON. */
const PARSED_JSON_FACTOR = 12;

/** What the management API works on. */
export interface Managed {
  readonly client: Client;
  readonly mirror: Mirror;
  /** Of the data; ends with a slash. */
  readonly prefix: string;
  readonly group: string;
}

/** A complete request. */
export interface ManagementRequest {
  readonly method: string;
  readonly path: Path;
  readonly query: URLSearchParams;
  readonly body: string;
  readonly exchange: Exchange;
}

/** Resolves with the result of a read, or with null after a write. @throws HttpError, EtcdError */
export async function manage(
  managed: Managed,
  request: ManagementRequest,
): Promise<Document | null> {
  const { method, query, body, exchange } = request;
  const [version, area, ...path] = request.path;
  const isKnown = area === "data" || area === "mapping" || (area === "rule" && path.length === 0);
  if (version !== "v1" || !isKnown) throw new HttpError(404, "Not found");
  if (area === "mapping" && path.length > 0) path[0] = addressOf(path[0]!);
  const { mirror, group } = managed;
  const hosts = listOf(query, "hosts")?.map(addressOf);
  if (method === "GET") {
    const charge: Charge = (bytes) => exchange.charge(bytes);
    const get = ({ data, control }: Trees): Sliced<Document> => {
      const root = area === "data" ? data : (control.find([area, group]) ?? new Tree());
      return area === "rule" ? rulesOf(root, hosts, charge) : read(root, path, charge);
    };
    return exchange.run(onSnapshot(mirror, get));
  }
  const prefix = area === "data" ? managed.prefix : `${CONTROL_PREFIX}${area}/${group}/`;
  let values: Values = new Map();
  let cleared: Path[] = [];
  if (method === "DELETE") {
    if (area !== "rule") cleared = childrenOf(path, query) ?? [path];
    else if (hosts !== undefined) cleared = hosts.map((host) => [host]);
    else throw new HttpError(400, "name the addresses in ?hosts=");
  } else if (area === "rule") values = ruleValues(body);
  else {
    values = (area === "data" ? dataValues : mappingValues)(body, path);
    if (method === "POST") cleared = [path];
  }
  const success = planWrite(prefix, values, cleared);
  const result = await managed.client.kv.runTxn({ success }, { timeoutMs: TIMEOUT_MS });
  if (hasChanged(result)) await untilSeen(managed, prefix, result.header.revision);
  return null;
}

function listOf(query: URLSearchParams, name: string): string[] | undefined {
  const items = query.get(name)?.split(",");
  return items?.map(trimAscii).filter((each) => each !== "");
}

/** An empty `subs` names no child, so that a script with an empty list deletes nothing. */
function childrenOf(path: Path, query: URLSearchParams): Path[] | undefined {
  return listOf(query, "subs")?.map((name) => {
    if (name.includes("/")) throw new HttpError(400, "subs must be names, not paths");
    return [...path, name];
  });
}

function* read(root: Tree, path: Path, charge: Charge): Sliced<Document> {
  const value = yield* new Access([{ path: "/", mode: 1 }], charge).read(root, path);
  if (value === undefined && path.length > 0) throw new HttpError(404, "Not found");
  return value ?? new Map();
}

function* rulesOf(
  root: Tree,
  hosts: readonly string[] | undefined,
  charge: Charge,
): Sliced<Document> {
  const result = new Map<string, Document>();
  for (const host of hosts?.length ? hosts : [...(root.children?.keys() ?? [])].sort()) {
    const text = root.find([host])?.value;
    if (text === undefined) continue;
    charge(PARSED_JSON_FACTOR * text.length);
    const rules = storedRules(text).map((rule) => new Map<string, Document>(Object.entries(rule)));
    result.set(host, rules);
    yield;
  }
  return result;
}

function hasChanged({ responses }: TxnResult): boolean {
  return responses.some((each) => {
    if (each.kind === "txn") return hasChanged(each.result);
    return each.kind === "delete" ? each.result.deleted > 0 : true;
  });
}

/** Invariant: this server answers a write only when it serves the result, or enforces the rule. */
function untilSeen({ client, mirror }: Managed, prefix: string, revision: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = client.platform.startTimer(TIMEOUT_MS, () => {
      mirror.listeners.delete(check);
      reject(new HttpError(503, "the change is stored, but this server does not serve it yet"));
    });
    const check = (): void => {
      if (!mirror.hasSeen(prefix, revision)) return;
      mirror.listeners.delete(check);
      client.platform.cancelTimer(timer);
      resolve();
    };
    mirror.listeners.add(check);
    check();
  });
}
