import assert from "node:assert/strict";
import { test } from "node:test";
import { SimZkClient } from "../../../../test/sim/zookeeper/client.ts";
import { PREFIX, ZkWorld } from "../../../../test/sim/zookeeper/world.ts";
import { utf8Text } from "../../../base/testing/bytes.ts";
import { sized } from "../../../base/testing/tier.ts";
import { EtcdError, GrpcCode, type KeyValue } from "../../../client/index.ts";
import { Code, CreateMode, Op } from "../protocol/codes.ts";
import { create } from "../testing/peer.ts";
import { StoreLink } from "./link.ts";
import { load } from "./load.ts";
import { repair } from "./repair.ts";

const FIRST_SEED = Number(process.env["SEED"] ?? 1);
const SEEDS = Number(process.env["SEEDS"] ?? sized({ quick: 2, full: 12 }));
const NODES = ["/a", "/a/b", "/a/b/c", "/queue", "/queue/n-0000000000", "/queue/n-0000000001"];

type Damage = (store: StoreLink["store"], kvs: readonly KeyValue[]) => Promise<unknown>;

/** What another program may write instead of a value; null deletes the key. */
const GARBLINGS: readonly ((value: Buffer) => string | Buffer | null)[] = [
  () => null,
  () => null,
  () => "",
  () => "some text",
  () => "null",
  () => "{}",
  (value) => value.subarray(0, value.length >> 1),
  (value) => value.toString("latin1").replace(/:\d+/, ':"x"'),
  (value) => value.toString("latin1").replace(/"(acl|gaps)":\[/, '"$1":[7,'),
  (value) => value.toString("latin1").replace(/"(timeoutMs|zxid)"/, '"other"'),
];

/** Leaves keys of every kind: an unfinished checkpoint, and a log behind it. */
async function fill(world: ZkWorld, client: SimZkClient, hasDelta: boolean): Promise<void> {
  const { kv } = world.admin.namespace(PREFIX);
  const count = async (start: string) => (await kv.range(start, { prefix: true })).count;
  for (const path of NODES.slice(0, 4)) await client.call(create(path, 0, path));
  for (const path of NODES.slice(4))
    await client.call(create("/queue/n-", CreateMode.sequential, path));
  await client.call(create("/a/lock", CreateMode.ephemeral));
  await world.until(async () => (await count("log/")) === 0);
  await client.call(create("/queue/n-", CreateMode.sequential));
  if (hasDelta) {
    let steps = 0;
    world.onTxn = (send, { compare: [first] = [] }) => {
      const isStep = first !== undefined && utf8Text(first.key) === "checkpoint";
      const lost = new EtcdError(GrpcCode.unavailable, "lost");
      return isStep && ++steps > 3 ? Promise.reject(lost) : send();
    };
    await world.until(() => steps > 3);
  }
  await client.call(create("/queue/n-", CreateMode.sequential));
}

/** Damages and compacts the prefix, repairs it, and uses the tree. Returns the findings. */
async function repairAfter(world: ZkWorld, hasDelta: boolean, damage: Damage): Promise<string[]> {
  const link = new StoreLink(world.admin.namespace(PREFIX), world.clock);
  const { kv } = link.store;
  const [machine] = world.instances;
  machine.start();
  const client = new SimZkClient(world, "c", 3000, [machine.name]);
  await world.until(() => client.isConnected);
  await fill(world, client, hasDelta);
  machine.crash("kill");
  world.onTxn = (send) => send();
  const [{ lease }] = (await kv.range("instances/", { prefix: true })).kvs;
  await world.admin.lease.revoke(lease);
  const { kvs } = await kv.range("", { prefix: true });
  await damage(link.store, kvs);
  const { revision } = (await kv.put("other", "")).header;
  await kv.compact(revision);
  const isIntact = async (path: string): Promise<boolean> => {
    const stored = (await kv.range(`tree${path}`)).kvs.at(0);
    return (
      stored !== undefined && stored.modRevision <= Math.max(...kvs.map((each) => each.modRevision))
    );
  };
  const intact: string[] = [];
  for (const path of NODES) if (await isIntact(path)) intact.push(path);

  await assert.rejects(repair(link, { revision: 2, onDamage: undefined }), /only --accept-damage/);
  const findings: string[] = [];
  await repair(link, { revision: 0, onDamage: (finding) => findings.push(finding) });
  machine.start();
  // The client has seen the zxids of the lost writes, and must be let in all the same.
  await world.until(() => client.tally.counts.has("expired") && client.isConnected);
  for (const path of intact) {
    assert.equal((await client.call([Op.getData, path, false]))!.body.string(), path);
  }
  await client.call(create("/queue"));
  const next = await client.call(create("/queue/n-", CreateMode.sequential));
  assert.equal(next!.code, Code.ok, "the next sequential name is free");
  const isGone = async () =>
    (await client.call([Op.exists, "/a/lock", false]))!.code === Code.noNode;
  await world.until(isGone);
  await world.until(async () => (await kv.range("log/", { prefix: true })).count === 0);
  assert.equal((await kv.range("sessions/", { prefix: true })).count, 1);
  assert.equal(machine.running!.problem(), null);
  return findings;
}

for (const [key, hasDelta, finding] of [
  ["checkpoint", false, /no checkpoint; the stored nodes are kept[^]*last seconds .* may be lost/],
  ["checkpoint", true, /no checkpoint; the stored nodes are kept/],
  ["tree/queue", false, /node \/queue is missing/],
  ["delta/000000000000", true, /missing from `delta\/`; .* may be lost/],
] as const) {
  test(`a repair without ${key} serves, and names the loss (delta: ${hasDelta})`, () => {
    const world = new ZkWorld(1, 1);
    return world.run(async () => {
      const findings = await repairAfter(world, hasDelta, ({ kv }) => kv.delete(key));
      assert.match(findings.join("\n"), finding);
    });
  });
}

test("a repair to an old revision stays above the zxids of an earlier repair", () => {
  const world = new ZkWorld(1, 1);
  return world.run(async () => {
    const link = new StoreLink(world.admin.namespace(PREFIX), world.clock);
    const { kv } = link.store;
    await world.until(() => load(link, true).then(Boolean, () => false));
    const stored = (await kv.get("checkpoint"))!;
    await kv.put("checkpoint", JSON.stringify({ ...JSON.parse(stored.text()), base: 2 ** 40 }));
    await repair(link, { revision: stored.modRevision, onDamage: undefined });
    assert.ok(JSON.parse((await kv.getText("checkpoint"))!).base > 2 ** 40);
  });
});

for (let seed = FIRST_SEED; seed < FIRST_SEED + SEEDS; seed++) {
  test(`a repair after random damage serves, with all intact nodes (SEED=${seed})`, () => {
    const world = new ZkWorld(seed, 1);
    const { prng } = world;
    const damage: Damage = async ({ kv }, kvs) => {
      const share = prng.pick([0.1, 0.3, 0.7]);
      for (const { key, value } of kvs.filter(() => prng.chance(share))) {
        const garbled = prng.pick(GARBLINGS)(Buffer.from(value));
        await (garbled === null ? kv.delete(key) : kv.put(key, garbled));
      }
    };
    return world.run(async () => {
      await repairAfter(world, prng.chance(0.5), damage);
    });
  });
}

test("a repair leaves alone the keys of another program, and an unfinished import", () => {
  const world = new ZkWorld(1, 1);
  const link = new StoreLink(world.admin.namespace(PREFIX), world.clock);
  const options = { revision: 0, onDamage: () => {} };
  return world.run(async () => {
    await assert.rejects(repair(link, options), /has no keys/);
    for (const key of ["settings", "head", "log/level", "sessions/abc", "tree/a"])
      await link.store.kv.put(key, "of another program");
    await assert.rejects(repair(link, options), /has no node/);
    await link.store.kv.put("import", "");
    await assert.rejects(repair(link, options), /import was interrupted/);
  });
});
