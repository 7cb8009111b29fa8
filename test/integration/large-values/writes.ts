/** Every kind of write that takes or returns a value. */
import { compare, type OpResult, ops } from "../../../src/client/index.ts";
import { type Caller, KEYS_IN_DIRECTORY, type Operation } from "./caller.ts";
import { expectSame, type Pair } from "./history.ts";
import { identify, VALUE_BYTES_MAX } from "./values.ts";

/** The values that a response in a transaction has. */
export function pairsOf(response: OpResult | undefined): readonly Pair[] {
  if (response?.kind === "range") return response.result.kvs;
  if (response?.kind === "put") return listOf(response.result.prevKv);
  if (response?.kind === "txn") return response.result.responses.flatMap(pairsOf);
  return [];
}

function listOf(pair: Pair | undefined): Pair[] {
  return pair === undefined ? [] : [pair];
}

/** Puts a value, or is cancelled by `signal`. */
export async function put(caller: Caller, signal = new AbortController().signal): Promise<void> {
  const { world, member, client } = caller;
  const key = caller.key();
  const value = caller.value(key);
  const { header } = await client.kv.put(key, value, { signal });
  world.history.expectPut(key, header.revision, value);
  if (world.leader !== null && world.leader !== member) world.tally.count("forwarded put");
}

async function putWithPrevious(caller: Caller): Promise<void> {
  const { history } = caller.world;
  const key = caller.key();
  const value = caller.value(key);
  const { header, prevKv } = await caller.client.kv.put(key, value, { prevKv: true });
  history.expectPut(key, header.revision, value);
  history.expectState("prev_kv of a put", key, header.revision - 1, listOf(prevKv));
}

async function putIgnoringValue(caller: Caller): Promise<void> {
  const { history } = caller.world;
  const key = caller.key();
  const { revision } = (await caller.client.kv.put(key, "", { ignoreValue: true })).header;
  history.when(revision, () => {
    const expected = history.stateAt(key, revision - 1).map((old) => ({ ...old, revision }));
    expectSame("ignore_value", history.stateAt(key, revision), expected);
  });
}

async function deleteWithPrevious(caller: Caller): Promise<void> {
  const { history } = caller.world;
  const prefix = caller.prng.chance(0.15);
  const key = prefix ? caller.directory() : caller.key();
  const { header, deleted, prevKvs } = await caller.client.kv.delete(key, { prefix, prevKv: true });
  history.expectState("deletion", key, header.revision, []);
  if (deleted > 0) history.expectState("prev_kv of a deletion", key, header.revision - 1, prevKvs);
}

/** Compares a key with its value, or with a copy in which one bit differs. */
async function compareValue(caller: Caller): Promise<void> {
  const { client, prng, world } = caller;
  const key = caller.key();
  const compared = Buffer.from((await client.kv.get(key))?.value ?? []);
  const identity = identify(key, compared);
  const isChanged = compared.length > 100 && prng.chance(0.3);
  if (isChanged) compared[prng.below(compared.length)]! ^= 1;
  const value = caller.value(key, Math.max(VALUE_BYTES_MAX - compared.length, 1));
  const isWriting = compared.length + value.length <= VALUE_BYTES_MAX && prng.chance(0.7);
  const { header, succeeded, responses } = await client.kv.runTxn({
    compare: [compare.value(key, "=", compared)],
    success: isWriting ? [ops.put(key, value), ops.get(key)] : [ops.get(key)],
    failure: [ops.get(key)],
  });
  const { history } = world;
  const hasWritten = isWriting && succeeded;
  if (hasWritten) history.expectPut(key, header.revision, value);
  history.expectState("get after a compare", key, header.revision, responses.flatMap(pairsOf));
  const before = hasWritten ? header.revision - 1 : header.revision;
  history.when(before, () => {
    const isEqual = !isChanged && history.stateAt(key, before)[0]?.value === identity;
    expectSame(`compare of ${key} at ${before}`, [succeeded], [isEqual]);
  });
  world.tally.count(succeeded ? "equal compare" : "unequal compare");
}

/** Kubernetes' update, for which the server has a path of its own. */
async function update(caller: Caller): Promise<void> {
  const { history } = caller.world;
  const key = caller.key();
  const value = caller.value(key);
  const known = history.stateAt(key, history.revision)[0]?.revision ?? 0;
  const { header, succeeded, responses } = await caller.client.kv.runTxn({
    compare: [compare.modRevision(key, "=", known)],
    success: [ops.put(key, value)],
    failure: [ops.get(key)],
  });
  if (succeeded) history.expectPut(key, header.revision, value);
  else history.expectState("failed update", key, header.revision, pairsOf(responses[0]));
}

/** Lists a directory, replaces many of its values, and lists it again in a nested transaction. */
async function writeMany(caller: Caller): Promise<void> {
  const { history } = caller.world;
  const directory = caller.directory();
  const count = caller.prng.between(2, KEYS_IN_DIRECTORY);
  const puts = Array.from({ length: count }, (_, at) => {
    const key = `${directory}${at}`;
    return { key, value: caller.value(key, Math.floor(VALUE_BYTES_MAX / count)) };
  });
  const list = ops.get(directory, { prefix: true });
  const writes = puts.map(({ key, value }) => ops.put(key, value, { prevKv: true }));
  const success = [list, ...writes, ops.txn({ success: [list] })];
  const { header, responses } = await caller.client.kv.runTxn({ success });
  const { revision } = header;
  history.expectState("range before puts", directory, revision - 1, pairsOf(responses[0]));
  history.expectState("range after puts", directory, revision, pairsOf(responses.at(-1)));
  for (const [at, { key, value }] of puts.entries()) {
    history.expectPut(key, revision, value);
    history.expectState("prev_kv in a transaction", key, revision - 1, pairsOf(responses[at + 1]));
  }
}

/** The frames of these requests alternate on one connection, and their entries share a batch. */
async function putBurst(caller: Caller): Promise<void> {
  await Promise.all(Array.from({ length: caller.prng.between(2, 8) }, () => put(caller)));
}

/** By the name under which they are counted. */
export const WRITES: Readonly<Record<string, Operation>> = {
  put,
  "burst of puts": putBurst,
  "put with prev_kv": putWithPrevious,
  "put with ignore_value": putIgnoringValue,
  "delete with prev_kv": deleteWithPrevious,
  "value compare": compareValue,
  update,
  "transaction of many values": writeMany,
};
