// What operators do to data directories. The member always uses the directory `data`, so another
// --data-dir or volume is a directory that is renamed to that.

import { hash } from "node:crypto";
import type { Disk } from "../../../src/platform/disk.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { makeDurableDirectory } from "../../../src/replica/storage/directories.ts";
import { clusterId, memberId } from "../../../src/state/membership/identity.ts";
import { listMember } from "../../../src/storage/encryption/directory.ts";
import { restore } from "../../../src/storage/restore/restore.ts";
import { clusterIdFor } from "../../../src/storage/restore/restored-ids.ts";
import { ADVISED_BUMP } from "../../../src/storage/restore/restored-revisions.ts";
import { newDigest } from "../../../src/storage/restore/testing/rig.ts";
import { peerUrl } from "../cluster/world.ts";
import { Violation } from "../seeds/violation.ts";
import type { RepairCluster } from "./cluster.ts";
import { contentOf, DATABASE, DIRECTORIES } from "./files.ts";
import type { RepairHost } from "./host.ts";

/** The limit for each step of a join. The strict checks refuse an addition for five seconds. */
const JOIN_MS = 20_000;
const RETRY_MS = 500;

/** The flags of `snapshot restore`: none, an explicit `--bump-revision`, and `--no-bump`. */
export const BUMPS = ["default", ADVISED_BUMP, null] as const;
type Bump = "default" | number | null;

/** A data directory, and what the checks know about it. */
export interface Volume {
  /** Its path while it is not in use. */
  readonly path: string;
  /** What an operator has made it from; `used` once a replica has run on it since. */
  origin: "empty" | "restored" | "older" | "used";
  /** Its keys, by revision. Only keys that have had time to reach the database are listed. */
  keys: string[];
  /** True if its files were damaged, or a repair was requested on it. */
  mayRepair: boolean;
  /** How many databases its repairs have set aside. */
  databasesAside: number;
}

/** Each method that changes a directory stops the member first, and does not start it again. */
export class Operator {
  readonly #cluster: RepairCluster;
  readonly #mounted = new Map<RepairHost, Volume>();
  #volumes = 0;

  constructor(cluster: RepairCluster) {
    this.#cluster = cluster;
    for (const host of cluster.machines) this.#mounted.set(host, this.#newVolume("used"));
  }

  volumeOf(host: RepairHost): Volume {
    return this.#mounted.get(host)!;
  }

  /**
   * Starts the first member alone, and adds the others as kubeadm does: each joins as a learner,
   * and its flags name only the members before it. Calls `onStep` before each change.
   * @throws Violation
   */
  grow(onStep: () => void): void {
    const cluster = this.#cluster;
    const { machines, world } = cluster;
    const change = (method: string, request: Uint8Array): void => {
      onStep();
      for (let waitedMs = 0; waitedMs < JOIN_MS; waitedMs += RETRY_MS) {
        if (world.call(machines[0]!.machine, `Cluster/${method}`, request).ok) return;
        cluster.run(RETRY_MS);
      }
      throw new Violation("liveness", `${method} is refused`);
    };
    for (const [at, host] of machines.entries()) {
      const addition = { peerURLs: [peerUrl(host.name)], isLearner: true };
      host.machine.cluster = machines.slice(0, at + 1).map(({ name }) => name);
      host.machine.state = at === 0 ? "new" : "existing";
      if (at > 0) change("MemberAdd", pb.encodeMemberAddRequestToBytes(addition));
      host.start();
      cluster.run(JOIN_MS, () => host.isServing);
      if (at > 0) change("MemberPromote", pb.encodeMemberPromoteRequestToBytes({ id: host.id }));
    }
    cluster.tally.count("grown from one member");
  }

  /** Gives `host` another directory, by default an empty one. Returns the one that it had. */
  mount(host: RepairHost, volume = this.#newVolume("empty")): Volume {
    host.crash("kill");
    host.forgetDirectory();
    host.flags = {};
    const { disk } = host.machine;
    const old = this.volumeOf(host);
    if (disk.existsSync("data")) disk.renameSync("data", old.path);
    if (disk.existsSync(volume.path)) disk.renameSync(volume.path, "data");
    disk.syncDirSync(".");
    this.#mounted.set(host, volume);
    return old;
  }

  /** Follows the remedy: moves the directory aside, and sets --rejoin. */
  rejoin(host: RepairHost): void {
    this.mount(host);
    this.volumeOf(host).mayRepair = true;
    host.flags = { rejoin: true };
  }

  /** Sets --force-new-cluster deliberately, and so deletes the mark of an earlier force first. */
  force(host: RepairHost): void {
    host.crash("kill");
    if (host.marks.has("forced")) host.marks.clear("forced");
    host.flags = { forceNewCluster: true };
  }

  /** Follows the remedy for a member that is not listed. Returns false if the cluster refuses. */
  add(host: RepairHost): boolean {
    const { machines, world } = this.#cluster;
    const via = machines.find((other) => other !== host && other.isServing);
    const addition = { peerURLs: [peerUrl(host.name)], isLearner: false };
    const request = pb.encodeMemberAddRequestToBytes(addition);
    return via !== undefined && world.call(via.machine, "Cluster/MemberAdd", request).ok;
  }

  /** Copies the directory at one moment, as a snapshot of a volume does. */
  copy(host: RepairHost): Volume {
    const { disk } = host.machine;
    const { keys, mayRepair, origin, databasesAside } = this.volumeOf(host);
    const copy = this.#newVolume(origin === "used" ? "older" : origin);
    const { dirs, files } = listMember(disk, DIRECTORIES);
    const inCopy = (path: string): string => path.replace("data", copy.path);
    for (const dir of dirs) makeDurableDirectory(disk, inCopy(dir));
    for (const file of files) writeFile(disk, inCopy(file), contentOf(disk, file));
    for (const dir of dirs) disk.syncDirSync(inCopy(dir));
    return { ...copy, keys: [...keys], mayRepair, databasesAside };
  }

  /** The database of a member, for `restore`. */
  snapshot(host: RepairHost): Uint8Array {
    return contentOf(host.disk, DATABASE);
  }

  /** Restores `snapshot`. The default token is that of the first start, and gives the same ids. */
  restore(host: RepairHost, snapshot: Uint8Array, bump: Bump = null, token = "etcd-cluster"): void {
    this.mount(host, this.#newVolume("restored"));
    const idOf = (name: string): bigint => memberId(nodeCrypto, [peerUrl(name)], token);
    const names = host.machine.cluster.toSorted((a, b) => (idOf(a) < idOf(b) ? -1 : 1));
    const members = names.map((name) => {
      return { id: idOf(name), name, peerUrls: [peerUrl(name)], clientUrls: [], isLearner: false };
    });
    const ids = { clusterId: clusterId(nodeCrypto, names.map(idOf)), memberId: idOf(host.name) };
    const isDefault = bump === "default";
    if (isDefault) ids.clusterId = clusterIdFor(hash("sha256", snapshot, "buffer"), ids.clusterId);
    const source = `snapshot-${this.#volumes}`;
    writeFile(host.disk, source, snapshot);
    restore({
      ...DIRECTORIES,
      disk: host.disk,
      clock: this.#cluster.clock,
      newDigest,
      source,
      cluster: { ...ids, members },
      skipDigest: true,
      bumpRevision: isDefault ? ADVISED_BUMP : bump,
      onProgress: () => {},
    });
  }

  #newVolume(origin: Volume["origin"]): Volume {
    const path = `volume-${(this.#volumes += 1)}`;
    return { path, origin, keys: [], mayRepair: false, databasesAside: 0 };
  }
}

/** Writes `bytes` at the start of a file, and syncs it. */
export function writeFile(disk: Disk, path: string, bytes: Uint8Array): void {
  const file = disk.openSync(path, { write: true, create: true });
  if (bytes.length > 0) disk.writeSync(file, bytes, 0);
  disk.syncSync(file);
  disk.closeSync(file);
}
