/** Values through the JSON gateway. */
import { EtcdError, GrpcCode, prefixEnd } from "../../../src/client/index.ts";
import type { Caller } from "./caller.ts";
import type { Pair } from "./history.ts";
import { checkEvents, recentRevision } from "./watches.ts";

interface JsonPair {
  readonly key: string;
  readonly value?: string;
  readonly mod_revision: string;
  readonly version?: string;
}

interface JsonReply {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly JsonPair[];
  readonly prev_kv?: JsonPair;
}

interface JsonWatchReply {
  readonly result?: {
    readonly canceled?: boolean;
    readonly events?: readonly { readonly kv: JsonPair; readonly prev_kv?: JsonPair }[];
  };
}

function pairOf(json: JsonPair): Pair {
  return {
    key: Buffer.from(json.key, "base64"),
    value: Buffer.from(json.value ?? "", "base64"),
    modRevision: Number(json.mod_revision),
    version: Number(json.version ?? 0),
  };
}

function rangeOf(prefix: string): object {
  const end = Buffer.from(prefixEnd(Buffer.from(prefix)));
  return { key: btoa(prefix), range_end: end.toString("base64") };
}

async function call(caller: Caller, path: string, body: object): Promise<JsonReply> {
  for await (const reply of caller.gateway<JsonReply>(path, body)) return reply;
  throw new Error(`the reply to ${path} is empty`);
}

/** A put with prev_kv. */
export async function gatewayPut(caller: Caller): Promise<void> {
  const { history } = caller.world;
  const key = caller.key();
  const value = caller.value(key);
  const body = { key: btoa(key), value: value.toString("base64"), prev_kv: true };
  const reply = await call(caller, "/v3/kv/put", body);
  const revision = Number(reply.header.revision);
  history.expectPut(key, revision, value);
  const pairs = reply.prev_kv === undefined ? [] : [pairOf(reply.prev_kv)];
  history.expectState("prev_kv in JSON", key, revision - 1, pairs);
}

/** A list in one reply. */
export async function gatewayList(caller: Caller): Promise<void> {
  const prefix = caller.prefix();
  const reply = await call(caller, "/v3/kv/range", rangeOf(prefix));
  const pairs = (reply.kvs ?? []).map(pairOf);
  caller.world.history.expectState("list in JSON", prefix, Number(reply.header.revision), pairs);
}

/** A watch that catches up, and ends with the first new event. */
export async function gatewayWatch(caller: Caller): Promise<void> {
  const { world } = caller;
  const watcher = { prefix: caller.directory(), prevKv: true, next: recentRevision(world) };
  const last = world.history.revision + 1;
  const creation = { ...rangeOf(watcher.prefix), start_revision: watcher.next, prev_kv: true };
  const replies = caller.gateway<JsonWatchReply>("/v3/watch", { create_request: creation });
  for await (const { result } of replies) {
    if (result === undefined || result.canceled === true) break;
    const events = (result.events ?? []).map((event) => {
      return { kv: pairOf(event.kv), prevKv: event.prev_kv && pairOf(event.prev_kv) };
    });
    checkEvents(world, watcher, events);
    if (watcher.next > last) return;
  }
  throw new EtcdError(GrpcCode.canceled, "the member ended a watch");
}
