/** `LiveMap`, and what every live value says about being current. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Client, Config, LiveMap, ops, Registry } from "../../../src/client/index.ts";
import { scenario } from "./scenario.ts";
import { NAMES, ThreeMembers } from "./three-members.ts";

async function openAll(client: Client) {
  return [
    await Config.open(client, "config", { defaults: { size: 1 }, onError: () => {} }),
    await new Registry(client).discover("web"),
    await LiveMap.open(client, "map"),
  ] as const;
}

scenario("map: reports whole transactions by key, and shows own writes", async ({ connect }) => {
  const client = connect().namespace("名/");
  await client.kv.put("users/ann", '{"age":1}');
  const users = await LiveMap.open(client, "users", { schema: z.object({ age: z.number() }) });
  const calls: unknown[] = [];
  users.on("change", (changes) => calls.push(changes));
  const success = [ops.delete("users/ann"), ops.put("users/鲍", '{"age":2}')];
  await users.waitFor((await client.kv.runTxn({ success })).header.revision);
  assert.equal(users.get("鲍")?.age, 2);
  assert.ok(Object.isFrozen(users.get("鲍")));
  await users.waitFor((await client.kv.put("users/鲍", '{"age":2}')).header.revision);
  const { header } = await client.kv.put("elsewhere", "");
  await users.waitFor(header.revision);
  assert.deepEqual(calls, [
    [
      { key: "ann", value: undefined, previous: { age: 1 } },
      { key: "鲍", value: { age: 2 }, previous: undefined },
    ],
  ]);
  const future = header.revision + 1;
  await assert.rejects(users.waitFor(future, { timeoutMs: 50 }), { code: "DeadlineExceeded" });
  const waiting = users.waitFor(future);
  users.close();
  await assert.rejects(waiting, { code: "Canceled" });
  assert.equal(users.isCurrent, false);
});

scenario("map: an invalid value is reported once, and blocks no other", async (scene) => {
  const { world, connect } = scene;
  const client = connect();
  const errors: string[] = [];
  await client.kv.put("m/a", "1");
  await client.kv.put("m/broken", "{hunter2");
  const onError = ({ message }: Error): void => void errors.push(message);
  const map = await LiveMap.open(client, "m", { schema: z.number(), onError });
  const success = [
    ops.put("m/a", '"hunter2"'),
    ops.put("m/large", "1234567890123456789"),
    ops.put("m/binary", Uint8Array.of(0xff)),
    ops.put("m/\ufffd", "2"),
    ops.put(Uint8Array.of(0x6d, 0x2f, 0xff), "3"),
  ];
  await client.kv.runTxn({ success });
  await world.restartMember();
  await world.sleep(5000);
  assert.deepEqual([...map], [["\ufffd", 2]]);
  assert.equal(map.invalid.size, 5);
  assert.equal(errors.length, 5);
  assert.doesNotMatch(errors.join(), /hunter2/);
  assert.equal(map.isCurrent, true);
  await map.waitFor((await client.kv.put("m/a", "4")).header.revision);
  assert.equal(map.get("a"), 4);
  assert.equal(map.invalid.has("a"), false);
  const texts = await LiveMap.open(client, "m", { text: true, onError });
  assert.equal(texts.get("broken")?.length, "{hunter2".length);
});

for (const seed of [1, 2, 3]) {
  const name = `map: equals the store at its revision under faults and restores, seed ${seed}`;
  scenario(
    name,
    async ({ world, connect }) => {
      const { prng } = world;
      const map = await LiveMap.open<number>(connect(), "m");
      const writer = connect();
      // A restore without a bump reuses revisions, so each history has its own list of states.
      const histories = [new Map([[map.revision, new Map<string, number>()]])];
      const shown: { revision: number; entries: Map<string, number> }[] = [];
      const replayed = new Map<string, number>();
      map.on("change", (changes) => {
        for (const { key, value, previous } of changes) {
          assert.equal(previous, replayed.get(key));
          if (value === undefined) replayed.delete(key);
          else replayed.set(key, value);
        }
      });
      world.onStep = () => {
        assert.deepEqual(new Map(map), replayed);
        if (shown.at(-1)?.revision === map.revision) return;
        shown.push({ revision: map.revision, entries: new Map(map) });
      };
      const record = async (): Promise<number> => {
        const { header, kvs } = await writer.kv.range("m/", { prefix: true });
        const entries = new Map(kvs.map((kv) => [kv.keyText().slice(2), kv.number()]));
        histories.at(-1)!.set(header.revision, entries);
        return header.revision;
      };
      let backup = world.backUp();
      for (let step = 0; step < 120; step++) {
        const success = [`m/a${prng.below(4)}`, `m/b${prng.below(4)}`].map((key) =>
          prng.below(3) === 0 ? ops.delete(key) : ops.put(key, step),
        );
        await writer.kv.runTxn({ success: prng.below(5) === 0 ? [ops.put("x", "")] : success });
        const revision = await record();
        const fault = prng.below(14);
        if (fault === 0) world.reset(1);
        if (fault === 1) world.isolate(1);
        if (fault === 2 || fault === 3) world.net.heal();
        if (fault === 4) await writer.kv.compact(revision).catch(() => {});
        if (fault === 5) backup = world.backUp();
        if (fault === 6 || fault === 7) {
          await world.restartMember(prng.below(2000), fault === 6 ? backup : undefined);
          if (fault === 6) backup = world.backUp();
          histories.push(new Map());
          await record();
        }
        await world.sleep(prng.below(1500));
      }
      world.net.heal();
      await world.sleep(30_000);
      assert.equal(map.revision, await record());
      assert.deepEqual(new Map(map), histories.at(-1)!.get(map.revision));
      assert.equal(map.isCurrent, true);
      assert.ok(shown.length > 20);
      const textOf = (entries?: Map<string, number>) =>
        entries && [...entries].map(String).sort().join(";");
      for (const { revision, entries } of shown) {
        const stored = histories.map((states) => textOf(states.get(revision)));
        assert.ok(stored.includes(textOf(entries)), `at revision ${revision}`);
      }
    },
    seed,
  );
}

scenario("live values are current while quiet, and stale in an outage", async (scene) => {
  const { world, connect } = scene;
  const client = connect();
  const values = await openAll(client);
  await world.sleep(100);
  world.onStep = () => assert.ok(values.every(({ isCurrent }) => isCurrent));
  await world.sleep(30_000);
  for (let second = 0; second < 30; second++) {
    await client.kv.put("elsewhere", "");
    await world.sleep(1000);
  }
  assert.equal(world.served("Watch"), 0, "no watch has ended");
  world.onStep = () => {};
  const restart = world.restartMember(26_000);
  await world.sleep(25_000);
  for (const { isCurrent, staleForMs, error } of values) {
    assert.equal(isCurrent, false);
    assert.ok(staleForMs >= 25_000 && staleForMs <= 31_000, String(staleForMs));
    assert.ok(error instanceof Error);
  }
  await restart;
  await world.sleep(10_000);
  for (const { staleForMs } of values) assert.equal(staleForMs, 0);

  await client.kv.put("config/size", "many");
  await world.sleep(20_000);
  assert.ok(values[0].staleForMs >= 20_000, "an ignored update leaves the value stale");
});

for (const fault of ["frozen", "cut off from its peers"]) {
  test(`live values are stale at a member that is ${fault}`, async () => {
    const world = new ThreeMembers();
    await world.until(Promise.all(NAMES.map((name) => world.start(name))));
    using client = world.connect("m0");
    const values = await world.until(openAll(client));
    if (fault === "frozen") {
      world.clocks.get("m0")!.stall();
      world.net.stall("m0");
    } else world.net.partition(["m0"], ["m1", "m2"]);
    await world.pass(7000);
    for (const { staleForMs } of values) assert.ok(staleForMs >= 7000);
  });
}

scenario("a watch that reports no progress is replaced by a read", async ({ world, connect }) => {
  const client = connect();
  const watch = client.watch.bind(client);
  // Like a watch at etcd's gRPC proxy.
  client.watch = (key, options) => watch(key, { ...options, progressIntervalMs: 1e9 });
  const map = await LiveMap.open(client, "m");
  world.onStep = () => assert.equal(map.error, null);
  for (let round = 0; round < 8; round++) {
    await map.waitFor((await client.kv.put("elsewhere", "")).header.revision);
  }
  world.onStep = () => {};
});
