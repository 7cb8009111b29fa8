import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterId, memberId } from "../../../src/state/membership/identity.ts";
import { logWaits } from "../../../src/member/wait-log.ts";
import type { Logger } from "../../../src/platform/logger.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import { restore } from "../../../src/storage/restore/restore.ts";
import { clusterIdFor } from "../../../src/storage/restore/restored-ids.ts";
import { newDigest, writeSnapshot } from "../../../src/storage/restore/testing/rig.ts";
import { ClusterWorld, peerUrl } from "./world.ts";

const SNAPSHOT = "/snapshot";

/**
 * Restores a snapshot on each machine, as three calls of `skeinutl snapshot restore` do. The
 * machine `odd` gets the cluster id of another snapshot.
 */
function restoreAll({ machines, clock }: ClusterWorld, odd = ""): void {
  const members = machines
    .map(({ name }) => {
      const peerUrls = [peerUrl(name)];
      const id = memberId(nodeCrypto, peerUrls, "etcd-cluster");
      return { id, name, peerUrls, clientUrls: [], isLearner: false };
    })
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  const cluster = clusterId(
    nodeCrypto,
    members.map(({ id }) => id),
  );
  for (const { name, disk } of machines) {
    writeSnapshot(disk, SNAPSHOT, [
      { key: "old", value: "1" },
      { key: "gone", value: "2" },
      { key: "gone", value: null },
    ]);
    const own = members.find((member) => member.name === name)!;
    const id = name === odd ? clusterIdFor(new Uint8Array(4), cluster) : cluster;
    restore({
      disk,
      clock,
      newDigest,
      source: SNAPSHOT,
      dataDir: "data",
      walDir: "data/member/wal",
      cluster: { clusterId: id, memberId: own.id, members },
      skipDigest: false,
      bumpRevision: null,
      onProgress: () => {},
    });
  }
}

test("three members that were restored from one snapshot are one cluster", () => {
  const world = new ClusterWorld(51, 3);
  restoreAll(world);
  const [last, ...first] = world.machines;
  // Two members are a majority.
  world.start(first);
  const leader = world.newLeader();
  assert.equal(world.get(leader, "old"), "1");
  assert.equal(world.get(leader, "gone"), undefined);
  assert.ok(world.put(leader, "new", "3").ok);
  world.start([last!]);
  assert.equal(world.get(last!, "new"), "3");
  for (const machine of world.machines) world.kill(machine, "power");
  world.start();
  world.newLeader();
  for (const machine of world.machines) {
    assert.equal(world.get(machine, "new"), "3");
    assert.equal(machine.member!.replica.store.currentRevision, 5);
  }
  assert.deepEqual(world.fatal, []);
});

test("a member that was restored from its own snapshot logs that cause", () => {
  const world = new ClusterWorld(51, 3);
  const odd = world.machines[0]!;
  restoreAll(world, odd.name);
  for (const machine of world.machines) world.boot(machine);
  const remedies: unknown[] = [];
  const logger: Logger = {
    enabled: () => true,
    log: (_level, _message, fields) => void remedies.push(fields?.["remedy"]),
    with: () => logger,
  };
  const { host, transport, dispatcher } = odd.run!;
  const config = { clusterLayout: "", ...world.configOf(odd) };
  logWaits({ clock: world.clock, logger }, { config, host, transport, dispatcher });
  world.clock.runFor(10_000);
  assert.match(String(remedies.at(-1)), /not restored from the same snapshot/u);
});
