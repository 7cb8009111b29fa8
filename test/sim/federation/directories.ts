/** What operators do to the data directories of a whole cluster. Each function stops it first. */
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import { httpUrl } from "../../../src/replica/config.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { clusterId, memberId } from "../../../src/state/membership/identity.ts";
import { restore } from "../../../src/storage/restore/restore.ts";
import { newDigest } from "../../../src/storage/restore/testing/rig.ts";
import { type Cluster, type FederationWorld, type Host, PEER_PORT } from "./world.ts";

const DATABASE = "data/member/snap/db";

/** Snapshots of all volumes of a cluster at one moment. */
export type Copy = ReadonlyMap<Host, VirtualDisk>;

/** The cluster keeps running. */
export function copyOf({ clock }: FederationWorld, { hosts }: Cluster): Copy {
  return new Map(hosts.map((host) => [host, host.disk.fork("kill", { clock, seed: 1 })]));
}

export function rollBack(world: FederationWorld, { hosts }: Cluster, copy: Copy): void {
  world.kill(hosts);
  for (const host of hosts)
    host.disk = copy.get(host)!.fork("kill", { clock: world.clock, seed: 2 });
}

export function wipe(world: FederationWorld, { hosts }: Cluster): void {
  world.kill(hosts);
  for (const host of hosts) world.wipe(host);
}

/** Loses all other members, and gives `survivor` the flag `--force-new-cluster`. */
export function force(world: FederationWorld, survivor: Host): void {
  const { cluster } = survivor;
  world.kill(cluster.hosts);
  cluster.hosts.splice(0, cluster.hosts.length, survivor);
  cluster.config = { ...cluster.config, forceNewCluster: true };
}

/** Sets `--standby-of` for the next start. */
export function setStandbyOf(cluster: Cluster, standbyOf: readonly string[]): void {
  cluster.config = { ...cluster.config, federation: { ...cluster.config.federation!, standbyOf } };
}

/** Restores each member from the database in `copy`, as `skeinutl snapshot restore` does. */
export function restoreFrom(world: FederationWorld, cluster: Cluster, copy: Copy): void {
  const database = readFile(copy.get(cluster.hosts[0]!)!, DATABASE);
  const members = cluster.hosts
    .map(({ name }) => {
      const peerUrls = [httpUrl(name, PEER_PORT).text];
      const id = memberId(nodeCrypto, peerUrls, "etcd-cluster");
      return { id, name, peerUrls, clientUrls: [], isLearner: false };
    })
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  const id = clusterId(
    nodeCrypto,
    members.map((member) => member.id),
  );
  wipe(world, cluster);
  // A member refuses to start with both the flag and data.
  setStandbyOf(cluster, []);
  for (const { name, disk } of cluster.hosts) {
    const file = disk.openSync("/snapshot", { write: true, create: true });
    disk.writeSync(file, database, 0);
    disk.closeSync(file);
    restore({
      disk,
      clock: world.clock,
      newDigest,
      source: "/snapshot",
      dataDir: "data",
      walDir: "data/member/wal",
      cluster: { clusterId: id, memberId: members.find((each) => each.name === name)!.id, members },
      skipDigest: true,
      bumpRevision: null,
      onProgress: () => {},
    });
  }
}

export function readFile(disk: VirtualDisk, path: string): Buffer {
  const file = disk.openSync(path, {});
  const bytes = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes;
}

/** Adds a cluster of one member with the flags of `original`, apart from its own address. */
export function addNamesake(world: FederationWorld, original: Cluster, primary: Cluster): Cluster {
  const cluster = world.add(`namesake${world.clusters.length}-`, 1, primary);
  cluster.config = { federation: { ...cluster.config.federation!, name: original.name } };
  return cluster;
}
