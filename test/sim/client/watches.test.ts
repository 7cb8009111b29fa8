import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, WatchCompactedError, type WatchEvent } from "../../../src/client/index.ts";
import { ClientWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_220);
const ROUNDS = Number(process.env["ROUNDS"] ?? 5);
const CHANGES = 300;
const KEYS = 8;

const line = ({ type, kv }: WatchEvent): string =>
  `${kv.modRevision} ${type} ${Buffer.from(kv.key).toString()} ${Buffer.from(kv.value).toString()}`;

/**
 * Writes and deletes keys at random. Returns the events that a watch of all keys must report, in
 * order.
 */
async function change(world: ClientWorld, client: Client): Promise<readonly string[]> {
  const { prng } = world;
  const expected: string[] = [];
  for (let at = 0; at < CHANGES; at += 1) {
    const key = `k/${prng.below(KEYS)}`;
    const isDeletion = prng.below(4) === 0;
    const { header, ...rest } = isDeletion
      ? await client.kv.delete(key)
      : await client.kv.put(key, String(at));
    const { revision } = header;
    if (!isDeletion) expected.push(`${revision} put ${key} ${at}`);
    else if ("deleted" in rest && rest.deleted === 1) expected.push(`${revision} delete ${key} `);
    if (prng.below(5) === 0) await world.sleep(prng.below(200));
  }
  await client.kv.put("k/end", "");
  return expected;
}

async function follow(world: ClientWorld, client: Client): Promise<readonly string[]> {
  const told: string[] = [];
  const watch = client.watch("k/", { prefix: true, startRevision: 2 });
  for await (const { events } of watch) {
    for (const event of events) {
      if (Buffer.from(event.kv.key).toString() === "k/end") return told;
      told.push(line(event));
    }
    if (world.prng.below(10) === 0) await world.sleep(world.prng.below(300));
  }
  return told;
}

test(`a watch tells each change once and in order, whatever breaks (seed ${SEED})`, async () => {
  for (let seed = SEED; seed < SEED + ROUNDS; seed += 1) {
    const world = await ClientWorld.start(seed);
    // The first client keeps its connection, so that it knows the result of each write.
    const clients = [world.connect(), world.connect(), world.connect()];
    const following = Promise.all(clients.map((client) => follow(world, client)));
    const changing = change(world, clients[0]!);
    let isOver = false;
    const harm = (async () => {
      while (!isOver) {
        await world.sleep(world.prng.below(400));
        const client = 2 + world.prng.below(2);
        if (world.prng.below(3) > 0) world.reset(client);
        else world.isolate(client);
        await world.sleep(world.prng.below(1500));
        world.net.heal();
      }
    })();
    const expected = await world.until(changing);
    const told = await world.until(following);
    isOver = true;
    await world.until(harm);
    for (const each of told) assert.deepEqual(each, expected, `SEED=${seed} ROUNDS=1`);
    for (const client of clients) client.close();
  }
});

test("what a watch missed while it was cut off, and what was compacted then", async () => {
  const world = await ClientWorld.start(SEED);
  const writer = world.connect();
  const reader = world.connect();
  const watch = reader.watch("k", { createdNotify: true });
  assert.equal((await world.until(watch.next())).value?.revision, 1);
  const next = watch.next();
  world.isolate(2);
  await world.until(writer.kv.put("k", "1"));
  const { header } = await world.until(writer.kv.put("k", "2"));
  world.reset(2);
  await world.until(writer.kv.compact(header.revision));
  world.net.heal();
  await assert.rejects(
    world.until(next),
    (error) => error instanceof WatchCompactedError && error.compactRevision === header.revision,
  );
  for (const client of [writer, reader]) client.close();
});

test("a loop over a backlog lets timers and sockets run", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  const { platform } = client;
  const { monotonicMs } = platform;
  let busyMs = 0;
  platform.monotonicMs = () => monotonicMs() + busyMs;
  const loop = async (): Promise<number> => {
    const batches = client.watch("k", { createdNotify: true });
    await batches.next();
    for (let at = 0; at < 100; at += 1) await client.kv.put("k", at);
    await world.sleep(100);
    let turns = 0;
    let isPending = false;
    const countTurn = (): void => {
      isPending = false;
      turns += 1;
    };
    for await (const { events } of batches) {
      busyMs += 2;
      if (!isPending) platform.defer(countTurn);
      isPending = true;
      if (events.at(-1)!.kv.number() === 99) break;
    }
    return turns;
  };
  assert.ok((await world.until(loop())) >= 10);
  client.close();
});

test("a loop gets none of its backlog after its signal has fired", async () => {
  const world = await ClientWorld.start(SEED);
  const client = world.connect();
  const stop = new AbortController();
  const loop = async (): Promise<void> => {
    const batches = client.watch("k", { createdNotify: true, signal: stop.signal });
    await batches.next();
    for (let at = 0; at < 5; at += 1) await client.kv.put("k", at);
    await batches.next();
    stop.abort();
    await assert.rejects(batches.next(), { code: "Canceled" });
  };
  await world.until(loop());
  client.close();
});
