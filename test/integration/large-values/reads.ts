/** Every kind of read that returns a value. */
import { setTimeout as sleep } from "node:timers/promises";
import { type CallOptions, ops, prefixEnd, type RangeOptions } from "../../../src/client/index.ts";
import type { Caller, Operation } from "./caller.ts";
import { expectSame, type Pair } from "./history.ts";
import { pairsOf, put } from "./writes.ts";

/** A large call takes about this long, so a cancellation meets it at any of its steps. */
const CANCEL_MS_MAX = 20;

/** Lists the keys with `prefix` in one reply. */
export async function list(
  { client, world }: Caller,
  prefix: string,
  options: RangeOptions & CallOptions = {},
): Promise<void> {
  const { header, kvs } = await client.kv.range(prefix, { prefix: true, ...options });
  world.history.expectState("list", prefix, options.revision ?? header.revision, kvs);
}

async function get(caller: Caller, serializable: boolean): Promise<void> {
  const key = caller.key();
  const { header, kvs } = await caller.client.kv.range(key, { serializable });
  caller.world.history.expectState("get", key, header.revision, kvs);
}

async function listInPages(caller: Caller): Promise<void> {
  const prefix = caller.prefix();
  const options = { rangeEnd: prefixEnd(Buffer.from(prefix)), limit: caller.prng.between(1, 7) };
  let page = await caller.client.kv.range(prefix, options);
  const { revision } = page.header;
  const pairs = [...page.kvs];
  while (page.more) {
    page = await caller.client.kv.range(`${pairs.at(-1)!.keyText()}\0`, { ...options, revision });
    pairs.push(...page.kvs);
  }
  caller.world.history.expectState("pages", prefix, revision, pairs);
}

const ORDERS = {
  key: (a: Pair, b: Pair) => Buffer.compare(a.key, b.key),
  value: (a: Pair, b: Pair) => Buffer.compare(a.value, b.value),
  mod: (a: Pair, b: Pair) => a.modRevision - b.modRevision,
};

async function listSorted(caller: Caller): Promise<void> {
  const prefix = caller.prefix();
  const sortTarget = caller.prng.pick(["key", "value", "mod"] as const);
  const options = { prefix: true, sortTarget, sortOrder: "descend" } as const;
  const { header, kvs } = await caller.client.kv.range(prefix, options);
  const { history } = caller.world;
  history.expectState("sorted list", prefix, header.revision, kvs.toSorted(ORDERS.key));
  const keys = kvs.map((kv) => kv.keyText());
  const sorted = kvs.toSorted((a, b) => ORDERS[sortTarget](b, a)).map((kv) => kv.keyText());
  expectSame(`order by ${sortTarget}`, keys, sorted);
}

function listOld(caller: Caller): Promise<void> {
  const { compacted, history } = caller.world;
  const revision = caller.prng.between(compacted, history.revision);
  return list(caller, caller.prefix(), { revision });
}

async function listAsStream(caller: Caller): Promise<void> {
  const prefix = caller.prefix();
  const pairs: Pair[] = [];
  let revision = 0;
  for await (const { header, kvs } of caller.client.kv.rangeStream(prefix, { prefix: true })) {
    pairs.push(...kvs);
    revision = header?.revision ?? revision;
  }
  caller.world.history.expectState("RangeStream", prefix, revision, pairs);
}

async function readMany(caller: Caller): Promise<void> {
  const prefixes = [caller.key(), caller.directory(), caller.key(), caller.directory()];
  const success = prefixes.map((prefix) => ops.get(prefix, { prefix: true }));
  const { header, responses } = await caller.client.kv.runTxn({ success });
  for (const [at, prefix] of prefixes.entries()) {
    const pairs = pairsOf(responses[at]);
    caller.world.history.expectState("read-only transaction", prefix, header.revision, pairs);
  }
}

/** Cancels `call`, while another list on the same connection must stay right. */
async function cancel(
  caller: Caller,
  what: string,
  call: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const controller = new AbortController();
  const cancelled = call(controller.signal).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "Canceled") throw error;
    caller.world.tally.count(`cancelled ${what}`);
  });
  const delayMs = CANCEL_MS_MAX * caller.prng.float() ** 2;
  const aborted = sleep(delayMs).then(() => controller.abort());
  await Promise.all([cancelled, aborted, list(caller, caller.directory())]);
}

/** By the name under which they are counted. */
export const READS: Readonly<Record<string, Operation>> = {
  get: (caller) => get(caller, false),
  "serializable get": (caller) => get(caller, true),
  list: (caller) => list(caller, caller.prefix()),
  "serializable list": (caller) => list(caller, caller.prefix(), { serializable: true }),
  "paged list": listInPages,
  "sorted list": listSorted,
  "list at an old revision": listOld,
  RangeStream: listAsStream,
  "read-only transaction": readMany,
  "list beside a cancelled list": (caller) =>
    cancel(caller, "list", (signal) => list(caller, caller.prefix(), { signal })),
  "list beside a cancelled put": (caller) => cancel(caller, "put", (signal) => put(caller, signal)),
};
