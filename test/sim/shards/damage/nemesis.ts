import type { Prng } from "../../../../src/base/prng.ts";
import type { RepairCluster } from "../../repair/cluster.ts";
import { flipDatabase } from "../../repair/damage.ts";
import type { RepairHost } from "../../repair/host.ts";
import { Operator, type Volume } from "../../repair/operator.ts";
import { shardingOf } from "../world.ts";
import { copyOf, type FileCopy, NO_FILE, pathOf, replaceFile } from "./files.ts";

const FILE_FAULTS = [
  "flipped page",
  "deleted file",
  "older file",
  "file of another group",
  "file of another member",
  "file of another cluster",
] as const;
/** The kinds of faults. Each can be left out. */
export const DAMAGE_FAULTS = [...FILE_FAULTS, "wiped member", "older member"] as const;
type Kind = (typeof DAMAGE_FAULTS)[number];

/** The others elect leaders in this time. A member that was rolled back must not vote before. */
const ABSENCE_MS = 4000;

/** Damages a cluster whose members all run. One replica of each group stays intact. */
export class DamageNemesis {
  /** The hosts that have lost or rolled back a whole directory. Only they may change their ids. */
  readonly replaced = new Set<RepairHost>();
  readonly #cluster: RepairCluster;
  readonly #prng: Prng;
  readonly #operator: Operator;
  readonly #foreign: (group: number) => FileCopy;
  readonly #olderFiles = new Map<string, FileCopy>();
  readonly #olderVolumes = new Map<bigint, Volume>();

  /** `foreign` gives a file of another cluster with the same flags. */
  constructor(cluster: RepairCluster, prng: Prng, foreign: (group: number) => FileCopy) {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#operator = new Operator(cluster);
    this.#foreign = foreign;
  }

  /** Takes the copies to which later faults go back. */
  remember(): void {
    for (const host of this.#cluster.machines) {
      if (!this.#olderVolumes.has(host.id))
        this.#olderVolumes.set(host.id, this.#operator.copy(host));
      for (const group of raftOf(host).groups()) {
        const name = `${host.name}/${group}`;
        if (!this.#olderFiles.has(name)) this.#olderFiles.set(name, copyOf(host, group));
      }
    }
  }

  /** Returns the hosts that it has damaged. They run again. */
  inject(kind: Kind): RepairHost[] {
    const { machines } = this.#cluster;
    const first = this.#pick(machines.filter((host) => raftOf(host).groups().length > 0));
    if (kind === "wiped member" || kind === "older member") return [this.#replace(first, kind)];
    const group = this.#pick(raftOf(first).groups());
    const { leader, isMoving } = raftOf(first).status(group)!;
    const holders = machines.filter((host) => raftOf(host).status(group) !== undefined);
    const followers = holders.filter(({ id }) => id !== leader);
    const hitsMajority = !isMoving && followers.length < holders.length && this.#prng.chance(0.25);
    const victims = hitsMajority ? followers : [first];
    const peerFile = copyOf(holders.find((host) => !victims.includes(host)) ?? first, group);
    for (const host of victims) {
      const other =
        raftOf(host)
          .groups()
          .find((each) => each !== group) ?? group;
      const mayRun = kind === "flipped page" || kind === "deleted file";
      if (!mayRun || this.#prng.chance(0.5)) host.crash("kill");
      const copy = {
        "flipped page": () => null,
        "deleted file": () => NO_FILE,
        "older file": () => this.#olderFiles.get(`${host.name}/${group}`) ?? NO_FILE,
        "file of another group": () => copyOf(host, other),
        "file of another member": () => peerFile,
        "file of another cluster": () => this.#foreign(group),
      }[kind]();
      if (copy !== null) replaceFile(host, group, copy);
      // A file that was just received has no checksums yet.
      else if (copyOf(host, group)[1].length > 0)
        flipDatabase(host, this.#prng, pathOf(host, group));
      host.start();
    }
    return victims;
  }

  /** Follows the remedy of each member that has stopped on an older directory. */
  followRemedies(): void {
    for (const host of this.replaced) {
      const { remedy = "" } = (host.exit ?? {}) as { remedy?: string };
      if (host.flags.rejoin === true || !remedy.includes("--rejoin")) continue;
      host.exit = null;
      this.#operator.rejoin(host);
      host.start();
    }
  }

  #replace(host: RepairHost, kind: Kind): RepairHost {
    this.replaced.add(host);
    host.mayStop = true;
    if (kind === "wiped member") {
      host.lostIds.add(host.id);
      this.#operator.mount(host);
    } else {
      this.#operator.mount(host, this.#olderVolumes.get(host.id));
      this.#olderVolumes.delete(host.id);
      this.#cluster.run(ABSENCE_MS);
    }
    host.start();
    return host;
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)]!;
  }
}

/** The groups of a running member. */
export function raftOf({ machine }: RepairHost) {
  return shardingOf(machine.member!.host).node.raft;
}

/** True if all members serve, and each replica has its keys and knows a leader. */
export function isSound({ machines }: RepairCluster): boolean {
  return machines.every((host) => {
    if (!host.isServing || raftOf(host).groups().length === 0) return false;
    const raft = raftOf(host);
    return raft.groups().every((group) => {
      const { needsSnapshot, file } = raft.stateMachine(group)!;
      return (
        !needsSnapshot && host.disk.existsSync(file.path) && raft.status(group)!.leader !== null
      );
    });
  });
}
