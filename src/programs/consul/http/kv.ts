// `/v1/kv` and `/v1/txn`.

import { parseUint64 } from "../../../base/go/go-number.ts";
import { bufferText, byteBuffer, lossyText, toByteString } from "../../../base/text.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { jsonBodyText } from "../../common/query.ts";
import { notSupported } from "../model/definitions.ts";
import {
  applyKeyOp,
  type KeyOp,
  type KeyOutcome,
  needOf,
  type Pair,
  pairOf,
  refusalOf,
} from "../model/keys.ts";
import { PENDING, type WritePlan } from "../store/plan.ts";
import {
  decodeJson,
  integer,
  listOf,
  nullable,
  strictStruct,
  struct,
  text,
  uint64,
} from "../store/schema.ts";
import type { KeyMeta } from "../store/records.ts";
import { type Stored, TOPICS } from "../store/state.ts";
import { type Key, KEY_METAS, keyIn, VALUES } from "../store/tables.ts";
import { replyBytes, ROW_BYTES, serveQuery } from "./query.ts";
import { items, json, NOT_FOUND, plain, type Reply, streamed } from "./replies.ts";
import { type ConsulRequest, type Endpoints } from "./request.ts";

/** Consul's limits. */
const BODY_BYTES_MAX = 512 * 1024;
const TXN_OPS_MAX = 128;
/** The end of a session names dozens of keys five times each, and must fit into one request. */
const KEY_BYTES_MAX = 2048;
/** A transaction is planned in one step, which takes some 20 ms for this many keys. */
const TXN_RESULTS_MAX = 10_000;
/** The memory for each key of `get-tree`, in the plan and in the result, without its value. */
const TREE_KEY_BYTES = 1024;
const TXN = listOf(
  struct({
    KV: nullable(
      strictStruct(
        { Verb: text, Key: text, Value: text, Flags: uint64, Index: integer, Session: text },
        ["Namespace", "Partition"],
      ),
    ),
  }),
);
/** Flags have 64 bits, which a number cannot hold. TypeScript's library lacks this function. */
const { rawJSON } = JSON as unknown as { rawJSON: (json: string) => unknown };

/** Ends a plan without a write. */
class RolledBack extends Error {
  readonly errors: { OpIndex: number; What: string }[];
  /** False if the operations were valid, and only a condition did not hold. */
  readonly isInvalid: boolean;

  constructor(errors: RolledBack["errors"], isInvalid: boolean) {
    super(errors[0].What);
    this.errors = errors;
    this.isInvalid = isInvalid;
  }
}

/** @throws RolledBack if an operation has failed. */
function rollBackFor(outcomes: readonly KeyOutcome[]): void {
  const errors = outcomes.flatMap((each, OpIndex) =>
    Array.isArray(each) ? [] : { OpIndex, What: typeof each === "string" ? each : each.invalid },
  );
  const isInvalid = errors.some(({ OpIndex }) => typeof outcomes[OpIndex] !== "string");
  if (errors.length > 0) throw new RolledBack(errors, isInvalid);
}

/** `revision` is that of the transaction that has written the key. */
function pairView(pair: Pair, revision = 0) {
  return {
    LockIndex: pair.LockIndex,
    Key: lossyText(pair.Key),
    Flags: rawJSON(pair.Flags),
    Value: btoa(pair.Value) || null,
    Session: pair.Holder?.ID,
    CreateIndex: pair.CreateIndex === PENDING ? revision : pair.CreateIndex,
    ModifyIndex: pair.ModifyIndex === PENDING ? revision : pair.ModifyIndex,
  };
}

function getKeys(request: ConsulRequest): Promise<Reply> {
  const { params, paramBytes, nameBytes } = request;
  const prefix = params.has("keys") || params.has("recurse");
  if (!prefix) request.required("key name");
  const key = keyIn(VALUES, nameBytes);
  const separator = paramBytes.get("separator") ?? paramBytes.get("seperator") ?? "";
  const shortened = (name: string): string => {
    const at = separator === "" ? -1 : name.indexOf(separator, nameBytes.length);
    return at < 0 ? name : name.slice(0, at + separator.length);
  };
  type Row = readonly [value: Stored<string>, meta: Stored<KeyMeta> | undefined];
  const nameOf = (value: Stored): string => value.key.slice(VALUES.dir.length);
  const view = ([value, meta]: Row) => pairView(pairOf(value, meta));
  return serveQuery(request, {
    scope: [{ action: "get", key, prefix }],
    isRefusable: !prefix,
    topics: [prefix ? key : TOPICS.key(key)],
    index: (state) => (prefix ? undefined : state.get(key)?.modRevision),
    rows(state) {
      const list = <T>(at: Key<T>): Stored<T>[] => (prefix ? state.under(at) : state.only(at));
      // Few keys have flags or a lock, so this builds far fewer strings than a lookup for each key.
      const metas = new Map(
        list(keyIn(KEY_METAS, nameBytes)).map((meta) => [
          VALUES.dir + meta.key.slice(KEY_METAS.dir.length),
          meta,
        ]),
      );
      return list(key).map((value): Row => [value, metas.get(value.key)]);
    },
    entryOf: ([value]) => value,
    view,
    reply(rows) {
      if (params.has("keys") && (rows.length > 0 || nameBytes === "")) {
        return streamed(items(new Set(rows.map(([value]) => shortened(nameOf(value)))), lossyText));
      }
      if (rows.length === 0) return NOT_FOUND;
      if (!prefix && params.has("raw")) return plain(200, byteBuffer(rows[0][0].record));
      return streamed(items(rows, view));
    },
  });
}

/** Runs all operations or none. Returns the keys for the answer. @throws RolledBack */
async function runOps(request: ConsulRequest, ops: readonly KeyOp[]) {
  if (ops.some(({ Key }) => Key.length > KEY_BYTES_MAX)) {
    throw new HttpError(413, `A key is longer than ${KEY_BYTES_MAX} bytes`);
  }
  const needs = ops.map(needOf);
  const puts = needs.filter(({ action }) => action === "put");
  const [mayRead] = await Promise.all([request.mayRead(puts), request.authorize(needs)]);
  let chargedCount = 0;
  const planner = (plan: WritePlan): Pair[] => {
    plan.writesUnchangedKeys = !mayRead;
    let count = 0;
    for (const { Verb, Key } of ops) {
      if (Verb === "get-tree") count += plan.state.under(keyIn(VALUES, Key)).length;
      if (count > TXN_RESULTS_MAX) {
        throw new HttpError(413, `A transaction may read ${TXN_RESULTS_MAX} keys; use ?recurse`);
      }
    }
    request.exchange.charge((count - chargedCount) * TREE_KEY_BYTES);
    chargedCount = count;
    rollBackFor(ops.map((op) => refusalOf(plan, op) ?? []));
    const outcomes = ops.map((op) => applyKeyOp(plan, op));
    rollBackFor(outcomes);
    return (outcomes as Pair[][]).flatMap((pairs, at) =>
      ops[at].Verb.startsWith("get") ? pairs : pairs.map((pair) => ({ ...pair, Value: "" })),
    );
  };
  return request.write(planner);
}

function numberParam({ params }: ConsulRequest, name: string): bigint {
  const given = params.get(name) ?? "0";
  const parsed = parseUint64(given, 10, JSON.stringify(given));
  if ("error" in parsed) throw new HttpError(500, parsed.error);
  return parsed.value;
}

/** `verbs` has the verb for each parameter that replaces `plainVerb`. */
async function writeKey(
  request: ConsulRequest,
  plainVerb: string,
  verbs: Readonly<Record<string, string>>,
): Promise<Reply> {
  const { params } = request;
  const chosen = Object.keys(verbs).filter((name) => params.has(name));
  params.delete("token");
  params.sort();
  if (chosen.length > 1) throw new HttpError(400, `Conflicting flags: ${params.toString()}`);
  if (chosen[0] !== "recurse" && request.nameBytes === "") request.required("key name");
  const op: KeyOp = {
    Verb: verbs[chosen[0]] ?? plainVerb,
    Key: request.nameBytes,
    Flags: String(numberParam(request, "flags")),
    Index: Number(numberParam(request, "cas")),
    Session: params.get("acquire") ?? params.get("release") ?? "",
    Value: bufferText(await request.body(BODY_BYTES_MAX)),
  };
  try {
    await runOps(request, [op]);
    return json(true);
  } catch (error) {
    if (!(error instanceof RolledBack)) throw error;
    // A condition that does not hold is an answer, but a wrong session is an error.
    return error.isInvalid ? plain(500, error.message) : json(false);
  }
}

function parseTxn(body: Buffer): KeyOp[] {
  const given = decodeJson(
    TXN,
    jsonBodyText(body).replace(/("flags"[ \t\r\n]*:[ \t\r\n]*)(\d+)/gi, '$1"$2"'),
  );
  if (given.length > TXN_OPS_MAX) {
    throw new HttpError(
      413,
      `Transaction contains too many operations (${given.length} > ${TXN_OPS_MAX})`,
    );
  }
  return given.map(({ KV }) => {
    if (KV === null) throw notSupported("Transactions on nodes, services, checks and sessions");
    if (KV.Index < 0 || KV.Value.length % 4 !== 0 || !/^[A-Za-z\d+/]*={0,2}$/.test(KV.Value)) {
      throw new HttpError(
        400,
        "Failed to parse body: Value must be base64, and Index not negative",
      );
    }
    return { ...KV, Key: toByteString(KV.Key), Value: atob(KV.Value) };
  });
}

async function transact(request: ConsulRequest): Promise<Reply> {
  const body = await request.body(BODY_BYTES_MAX);
  const ops = await request.step(() => parseTxn(body));
  const isRead = ops.every((op) => needOf(op).action === "get");
  const meta = isRead ? { Index: 0, LastContact: 0, KnownLeader: true, ConsistencyLevel: "" } : {};
  const headers = [
    ["Content-Type", "application/json"],
    ["X-Consul-Knownleader", "true"],
    ["X-Consul-Lastcontact", "0"],
  ] as const;
  try {
    const { result, revision } = await runOps(request, ops);
    request.exchange.charge(replyBytes(result.map(({ Value }) => ROW_BYTES + Value.length)));
    const results = items(result, (pair) => ({ KV: pairView(pair, revision) }));
    const rest = JSON.stringify({ Errors: null, ...meta }).slice(1);
    return { ...streamed('{"Results":', results, ",", rest), headers };
  } catch (error) {
    if (!(error instanceof RolledBack)) throw error;
    return { ...json({ Results: null, Errors: error.errors, ...meta }, 409), headers };
  }
}

/** A write of one key is a transaction with one operation. */
export const KV_ENDPOINTS: Endpoints = {
  "GET kv/": getKeys,
  "PUT kv/": (request) =>
    writeKey(request, "set", { cas: "cas", acquire: "lock", release: "unlock" }),
  "DELETE kv/": (request) =>
    writeKey(request, "delete", { cas: "delete-cas", recurse: "delete-tree" }),
  "PUT txn": transact,
};
