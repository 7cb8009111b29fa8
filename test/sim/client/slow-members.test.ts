// A client with default options, while one of three members is slow for 20 s.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, type EtcdError, Mutex, ops } from "../../../src/client/index.ts";
import { collect } from "./scenario.ts";
import { NAMES, ThreeMembers } from "./three-members.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";

const FAULT_MS = 20_000;
/** Each makes a member slow, and returns the repair. */
const FAULTS: Record<string, (world: ThreeMembers, name: string) => () => void> = {
  frozen({ clocks, net }, name) {
    clocks.get(name)!.stall();
    net.stall(name);
    return () => {
      clocks.get(name)!.resume();
      net.resume(name);
    };
  },
  "cut off from its peers"({ net }, name) {
    net.partition(
      [name],
      NAMES.filter((each) => each !== name),
    );
    return () => net.heal();
  },
  "behind a slow link"({ net }, name) {
    net.slow(name, "busy", 3000);
    return () => net.slow(name, "busy", 0);
  },
};

async function useCluster(world: ThreeMembers, fault: () => () => void, readMsMax: number) {
  const { clock } = world;
  const sleep = (ms: number) => new Promise<void>((done) => clock.startTimer(ms, done));
  const connect = (host: string) =>
    new Client({ endpoints: NAMES, platform: virtualPlatform(world, host) });
  using client = connect("busy");
  // These clients make no other calls that could reveal the fault.
  using watcher = connect("watcher");
  const holders = [...NAMES, ...NAMES].map((_, at) => connect(`holder-${at}`));
  await sleep(100);
  const watches = NAMES.map(() => collect(watcher.watch("k/", { prefix: true })));
  const locks = await Promise.all(
    holders.map((each, at) => new Mutex(each, `lock-${at}`, { ttl: 10 }).lock()),
  );
  await sleep(3500 + world.prng.float() * 3500);

  const repair = fault();
  const calls: Promise<unknown>[] = [];
  const outcomes = new Map<string, boolean>();
  const limit = { timeoutMs: readMsMax };
  const seenBy = ({ seen }: (typeof watches)[0]) =>
    seen.flatMap(({ events }) => events.map(({ kv }) => kv.keyText()));
  for (let ms = 0; ms < FAULT_MS; ms += 500) {
    const key = `k/${ms}`;
    const onError = (error: EtcdError) => error.mayHaveApplied || outcomes.set(key, false);
    calls.push(client.kv.put(key, "v").then(() => outcomes.set(key, true), onError));
    const reads = [
      client.kv.get("a", limit),
      client.kv.runTxn({ success: [ops.get("a")] }, limit),
      client.kv.rangeStream("a", limit).next(),
    ];
    calls.push(...reads);
    await sleep(500);
    if (ms >= 5000) assert.ok(outcomes.get(key), `the write at ${ms} ms avoids the slow member`);
    if (ms >= 8000) for (const watch of watches) assert.ok(seenBy(watch).includes(key), key);
  }
  repair();
  await Promise.all(calls);
  await sleep(8000);

  const stored = await client.kv.getAll("k/", { sortTarget: "mod", sortOrder: "ascend" });
  const keys = stored.map((kv) => kv.keyText());
  for (const kv of stored) assert.equal(kv.version, 1, "no write was repeated");
  for (const [key, isStored] of outcomes) assert.equal(keys.includes(key), isStored, key);
  for (const watch of watches) assert.deepEqual(seenBy(watch), keys);
  for (const lock of locks) assert.ok(!lock.signal.aborted && (await client.kv.exists(lock.key)));
  const answers = await Promise.all(NAMES.map(() => client.kv.range("a")));
  assert.equal(new Set(answers.map(({ header }) => header.memberId)).size, 3, "all are in use");
  for (const each of holders) each.close();
}

for (const [kind, fault] of Object.entries(FAULTS)) {
  for (const role of ["follower", "leader"]) {
    test(`reads, writes, watches and locks go on while a ${role} is ${kind}`, async () => {
      const world = new ThreeMembers();
      const members = await world.until(Promise.all(NAMES.map((name) => world.start(name))));
      const isLeader = members.map((each) => each.status().leader === each.status().memberId);
      const name = NAMES[isLeader.indexOf(role === "leader")]!;
      await world.until(
        useCluster(world, () => fault(world, name), role === "leader" ? 5000 : 1000),
      );
    });
  }
}

test("an idle watch stays at a frozen member if its revision is compacted", async () => {
  const world = new ThreeMembers();
  await world.until(Promise.all(NAMES.map((name) => world.start(name))));
  using client = new Client({ endpoints: NAMES, platform: virtualPlatform(world, "client") });
  await world.pass(100);
  // Each member gets one watch of each kind.
  const watches = NAMES.map(() => collect(client.watch("k")));
  watches.push(...NAMES.map(() => collect(client.watch("k", { startRevision: 1 }))));
  for (const _ of NAMES) await world.until(client.kv.put("other", ""));
  const { header } = await world.until(client.kv.put("other", ""));
  await world.until(client.kv.compact(header.revision));
  await world.pass(100);
  const repair = FAULTS["frozen"]!(world, "m0");
  await world.pass(10_000);
  repair();
  await world.pass(3000);
  await world.until(client.kv.put("k", ""));
  await world.pass(1000);
  for (const { seen } of watches) assert.equal(seen.length, 1);
});

test("a watch on a distant member sees the write that follows it", async () => {
  const world = new ThreeMembers();
  await world.until(Promise.all(NAMES.map((name) => world.start(name))));
  using client = new Client({ endpoints: NAMES, platform: virtualPlatform(world, "client") });
  await world.pass(100);
  world.net.slow("client", "m0", 100);
  for (const value of NAMES) {
    const watch = client.watch("k");
    await world.until(client.kv.put("k", value));
    assert.equal(String((await world.until(watch.next())).value?.events[0]?.kv.value), value);
    const pending = watch.next();
    await world.until(watch.return());
    assert.equal((await pending).done, true);
    await world.pass(100);
  }
});
