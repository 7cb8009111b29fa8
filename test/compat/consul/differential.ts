// Random programs get the same answers as from Consul, and wake the same queries.
import assert from "node:assert/strict";
import { isDeepStrictEqual, parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import type { ConsulAnswer, Json } from "../../integration/consul/http.ts";
import {
  RandomClient,
  type RandomRequest,
  randomWrite,
  READS,
} from "../../integration/consul/random-requests.ts";
import { until } from "../../until.ts";
import { ProcessCluster } from "../cluster/processes.ts";
import { compareHardText } from "./hard-text.ts";
import { runSamples } from "./samples.ts";
import { startConsul, startOracle } from "./servers.ts";

const WRITES = 200;
const READS_PER_WRITE = 5;
const WATCHERS = 8;
/** Not by name: for a critical instance and one in maintenance, Consul reports either state. */
const AGENT_READS = ["services", "checks", "health/service/id/i1?format=text"].map(
  (each) => `GET agent/${each}`,
);
const UUID = /[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/g;

/** An answer without what differs by chance, and the indexes that were taken out of it. */
function normalise(line: string, answer: ConsulAnswer, { sessions }: RandomClient) {
  const text = answer.text
    .replace(UUID, (id) => `id ${sessions.indexOf(id)}`)
    .replace(/modify index -?\d+ != \d+/g, "modify index")
    .replace(/("Flags": ?)(\d+)/g, '$1"$2"');
  const body: Json = answer.body === answer.text ? text : JSON.parse(text);
  // Consul sorts sessions by their random ids, and does not sort these tags.
  if (line.startsWith("GET session"))
    body.sort((a: Json, b: Json) => a.CreateIndex - b.CreateIndex);
  if (line.startsWith("GET catalog/services"))
    for (const tags of Object.values<string[]>(body)) tags.sort();
  // Consul loses the order when it leaves out failing instances.
  const idOf = ({ Node, Service }: Json): string => Node.Node + Service.ID;
  if (line.endsWith("?passing")) body.sort((a: Json, b: Json) => idOf(a).localeCompare(idOf(b)));
  const indexes: number[] = [];
  const visit = (value: Json): void => {
    if (typeof value !== "object" || value === null) return;
    // For a write without effect, Consul 1.7.3 reports a new index that it does not store.
    if (line === "PUT txn" && "ModifyIndex" in value) value.ModifyIndex = value.CreateIndex;
    // Consul registers its own node in two steps.
    if ("ModifyIndex" in value && !(value.Node === "a" && "Address" in value))
      indexes.push(value.CreateIndex, value.ModifyIndex);
    // After a change of tags, Consul's agent and its catalog disagree about those of older checks.
    if (value.Node === "a" && "CheckID" in value) delete value.ServiceTags;
    delete value.CreateIndex;
    delete value.ModifyIndex;
    for (const key of Object.keys(value).sort()) visit(value[key]);
  };
  visit(body);
  return {
    shape: { status: answer.status, body, hasIndex: answer.index > 0 || line.includes("agent/") },
    indexes,
  };
}

/**
 * Returns a check to call after each write. Our blocking query must wake if Consul's answer has
 * changed. It must sleep while Consul's index stays, which is when Consul's query sleeps.
 */
async function watch(line: string, [oracle, ours]: readonly RandomClient[]) {
  const look = async () => {
    const answer = await oracle.send([line]);
    return { index: answer.index, shape: normalise(line, answer, oracle).shape };
  };
  // Unlike Consul, we show the new tags of an instance in its older checks; see `normalise`.
  const tagsOf = (text: string) => String(text.match(/"ServiceTags":\[.*?\]/g));
  const block = async () => {
    const { index, text } = await ours.send([line]);
    const query = { ...(await look()), tags: tagsOf(text), hasWoken: false };
    ours.send([`${line}${line.includes("?") ? "&" : "?"}index=${index}&wait=10m`]).then(
      () => (query.hasWoken = true),
      () => {},
    );
    return query;
  };
  let query = await block();
  return async (): Promise<void> => {
    const { index, shape } = await look();
    if (!isDeepStrictEqual(shape, query.shape)) {
      await until(async () => query.hasWoken).catch(() => assert.fail(`only Consul wakes ${line}`));
    } else if (query.hasWoken && index === query.index) {
      assert.notEqual(
        tagsOf((await ours.send([line])).text),
        query.tags,
        `only Skein wakes ${line}`,
      );
    }
    if (query.hasWoken) query = await block();
  };
}

/**
 * With `hasAgent`, indexes are not compared, because Consul's agent copies each change to the
 * catalog in several writes.
 */
async function compare(seed: number, endpoints: string[], hasAgent: boolean): Promise<void> {
  const random = new Prng(seed);
  using oracle = await startOracle('check_update_interval="0s"');
  using ours = await startConsul(
    endpoints,
    `--prefix=c${seed}`,
    `--registry-prefix=r${seed}`,
    "--check-update-interval=0s",
  );
  const clients = [new RandomClient(oracle.http), new RandomClient(ours.http)];
  /** Our index for each of Consul's. */
  const known = new Map<number, number>();
  const history: string[] = [];
  const send = async (request: RandomRequest): Promise<void> => {
    const [expected, actual] = await Promise.all(
      clients.map(async (each) => normalise(request[0], await each.send(request), each)),
    );
    if (!request[0].startsWith("GET")) history.push(JSON.stringify(request));
    try {
      assert.deepEqual(actual.shape, expected.shape);
      for (const [at, index] of hasAgent ? [] : expected.indexes.entries()) {
        const own = actual.indexes[at];
        const isInOrder = [...known].every(([a, b]) => Math.sign(index - a) === Math.sign(own - b));
        assert.ok(
          isInOrder,
          `index ${at} is out of order: ${JSON.stringify([expected, actual.indexes])}`,
        );
        known.set(index, own);
      }
    } catch (error) {
      throw new Error([...history.slice(-6), request[0], (error as Error).message].join("\n"), {
        cause: error,
      });
    }
  };
  const watchers = await Promise.all(
    Array.from({ length: WATCHERS }, () => watch(READS[random.below(READS.length)], clients)),
  );
  for (let step = 0; step < WRITES; step++) {
    await send(randomWrite(random, hasAgent));
    for (const line of hasAgent ? AGENT_READS : ["GET kv/?recurse", "GET health/state/any"])
      await send([line]);
    for (let read = 0; read < READS_PER_WRITE; read++)
      await send([READS[random.below(READS.length)]]);
    await Promise.all(watchers.map((check) => check())).catch((cause: Error) => {
      throw new Error([...history.slice(-6), cause.message].join("\n"), { cause });
    });
  }
}

/** `--etcd` and `--shards N` choose another store. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const options = { etcd: { type: "boolean" }, shards: { type: "string" } } as const;
  const { etcd, shards } = parseArgs({ args: [...args], options }).values;
  const cluster = await ProcessCluster.start([etcd ? "etcd" : "skein"], {
    flags: shards ? [`--shards=${shards}`] : [],
  });
  const result = { passed: 0, failed: 0 };
  const endpoints = [cluster.members[0].endpoint];
  const cases = new Map<string, () => Promise<void>>();
  for (const [name, start] of Object.entries({
    Consul: startOracle,
    Skein: () => startConsul(endpoints),
  })) {
    cases.set(`samples on ${name}`, async () => {
      using server = await start();
      await runSamples(server);
    });
  }
  cases.set("hard text", () => compareHardText(endpoints));
  for (let each = seed; each < seed + (size === "ci" ? 4 : 20); each++)
    cases.set(`seed ${each}`, () => compare(each, endpoints, each % 4 === 0));
  for (const [name, check] of cases) {
    try {
      await check();
      result.passed += 1;
    } catch (error) {
      console.log(`FAIL ${name}\n${(error as Error).message}`);
      result.failed += 1;
    }
  }
  await cluster.stop();
  return result;
}
