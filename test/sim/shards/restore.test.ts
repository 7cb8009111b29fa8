import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterOf } from "../../../src/cli/utl/initial-cluster.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import { Routing } from "../../../src/shards/protocol/routing.ts";
import { restoreSharded } from "../../../src/shards/snapshot/restore.ts";
import { listGroupFiles } from "../../../src/storage/member-dirs.ts";
import { ClusterWorld, type Machine, peerUrl } from "../cluster/world.ts";
import { saveSnapshot } from "./snapshots.ts";
import { shardedWorld, groupsOf } from "./world.ts";

const LIMIT_MS = 60_000;
const SHARDS = 4;
const KEYS = Array.from({ length: 12 }, (_, at) => `k${at}`);

/** Members with a restored snapshot of KEYS. They are not started yet. */
function restoredWorld(members = 4): ClusterWorld {
  const plain = new ClusterWorld(1, 1);
  plain.start();
  for (const key of KEYS) assert.ok(plain.put(plain.newLeader(), key, key).ok);
  let file: Uint8Array | string = "";
  saveSnapshot(plain.newLeader().member!, (result) => (file = result));
  assert.ok(plain.clock.runUntil(() => typeof file !== "string", LIMIT_MS));
  const world = shardedWorld(1, {
    members,
    config: { shards: SHARDS, shardReplaceAfterMs: 3000 },
  });
  const initialCluster = world.machines.map(({ name }) => `${name}=${peerUrl(name)}`).join();
  for (const { name, disk } of world.machines) {
    const id = disk.openSync("snapshot", { write: true, create: true });
    disk.writeSync(id, Buffer.from(file), 0);
    disk.closeSync(id);
    const flags = { name, initialCluster, token: "restored", peerUrls: peerUrl(name) };
    const work = {
      disk,
      clock: world.clock,
      newDigest: () => nodeCrypto.newSha256(),
      onProgress: () => {},
      source: "snapshot",
      dataDir: "data",
      walDir: "data/member/wal",
      cluster: clusterOf(nodeCrypto, flags),
      skipDigest: false,
      bumpRevision: null,
    };
    restoreSharded(work, { routing: Routing.even(SHARDS, SHARDS), replicas: 3 });
  }
  return world;
}

test("a restore survives a loss of power, and a rebuilt replica gets the restored keys", () => {
  const world = restoredWorld();
  for (const machine of world.machines) world.kill(machine, "power");
  world.start();
  const [lost, ...others] = world.machines as [Machine, Machine];
  const held = ({ member }: Machine): number =>
    [...groupsOf(member!).values()].reduce((sum, { keys }) => sum + keys.store.keyCount, 0);
  assert.ok(others.some((machine) => held(machine) < KEYS.length));
  world.clock.runFor(2000);
  world.kill(lost, "power");
  assert.ok(
    world.clock.runUntil(() => others.every((each) => held(each) === KEYS.length), LIMIT_MS),
  );
  for (const key of KEYS) assert.equal(world.get(world.newLeader(), key), key);
});

test("the shards do not start the control group of a restored member before its checks", () => {
  const world = restoredWorld(1);
  const [machine] = world.machines as [Machine];
  let term = 0;
  world.boot(machine, { onOpen: () => (term = machine.member!.replica.group.term) });
  world.publish(machine);
  assert.equal(term, 1);
  assert.equal(world.get(machine, "k0"), "k0");
});

test("a first member of a restored cluster does not start without the restored keys", () => {
  const world = restoredWorld();
  const [machine] = world.machines as [Machine];
  const { path } = listGroupFiles(machine.disk, "data/shards/groups")[0]!;
  machine.disk.unlinkSync(`${path}.sums`);
  // An empty file becomes a new database.
  const file = machine.disk.openSync(path, { write: true });
  machine.disk.truncateSync(file, 0);
  machine.disk.closeSync(file);
  assert.throws(() => world.start([machine]), /db.* lacks the keys of the restored snapshot/u);
});
