import type { Prng } from "../../../src/base/prng.ts";
import { victimOf } from "../../../src/sim/cluster/nemesis-target.ts";
import { type Fault, fault } from "../../../src/sim/workload/nemeses.ts";
import { type Draw, mix } from "../../../src/sim/workload/timeline.ts";
import { type RepairCluster, replicaOf } from "./cluster.ts";
import { deleteDatabase, deleteLog, diverge, flipDatabase, flipLog } from "./damage.ts";
import type { RepairHost } from "./host.ts";

/** The kinds of faults. Each can be left out. */
export const REPAIR_FAULTS: readonly string[] = [
  ...["flipped page", "deleted database", "flipped log", "deleted log", "lost disk"],
  ...["wrong value", "wrong value spread", "kill", "power", "stall", "isolation", "blackout"],
  "damage before commit",
];

/** A power loss hits a repair within this time, which is about what a repair takes. */
const CUT_OFF_MS = 600;
/** A disk that is this much slower takes longer for one sync than a repair takes. */
const SLOW_DISK_FACTOR = 500;

/** Damages one member at a time. In a few runs it does not wait for a healthy majority. */
export class DamageFaults {
  /** True once a value was made wrong. That happens once in a run. */
  hasDiverged = false;
  readonly draw: Draw<Fault<object>>;
  readonly #cluster: RepairCluster;
  readonly #isReckless: boolean;

  constructor(cluster: RepairCluster, prng: Prng) {
    this.#cluster = cluster;
    const isReckless = prng.chance(0.1);
    this.#isReckless = isReckless;
    const restarts = (host: RepairHost, random: Prng): void => {
      if (random.chance(0.5)) host.crash("kill");
    };
    this.draw = mix(
      [
        4,
        this.#fault("flipped page", isReckless, (h, r) => {
          flipDatabase(h, r);
          restarts(h, r);
        }),
      ],
      [
        2,
        this.#fault("deleted database", isReckless, (h, r) => {
          deleteDatabase(h);
          restarts(h, r);
        }),
      ],
      [2, this.#fault("flipped log", false, flipAnySegment)],
      [
        1,
        this.#fault("deleted log", false, (host) => {
          host.crash("kill");
          deleteLog(host, false);
        }),
      ],
      [
        1,
        this.#fault("lost disk", false, (host) => {
          host.crash("kill");
          deleteLog(host, true);
        }),
      ],
      [2, this.#fault("wrong value", false, (host) => this.#diverge(host))],
      [1, this.#spread()],
      [1, this.#beforeCommit()],
    );
    for (const host of cluster.machines) {
      host.onRepair = () => {
        if (!prng.chance(0.3)) return;
        const repair = host.running;
        cluster.clock.startTimer(prng.float() * CUT_OFF_MS, () => {
          if (host.running !== repair || !host.isRepairing) return;
          host.crash("power");
          host.start();
        });
      };
    }
  }

  #fault(
    kind: string,
    isReckless: boolean,
    damage: (host: RepairHost, prng: Prng) => void,
  ): Draw<Fault<object>> {
    return fault(kind, (cluster, prng) => {
      const host = victimOf(cluster, prng) as RepairHost;
      if (!this.#isSound(host) || !(isReckless || this.#areAllSound())) return null;
      if (kind === "wrong value" && this.hasDiverged) return null;
      host.isDamaged = true;
      damage(host, prng);
      return () => host.start();
    });
  }

  /** A member with a wrong value becomes the leader, while another is away and falls behind. */
  #spread(): Draw<Fault<object>> {
    const cluster = this.#cluster;
    const draw = fault<object>("wrong value spread", (_cluster, prng) => {
      const leader = cluster.leader();
      if (leader === null || this.hasDiverged || !this.#areAllSound()) return null;
      const [away, wrong] = cluster.machines.filter((host) => host !== leader);
      away!.crash("kill");
      this.#diverge(wrong!);
      wrong!.start();
      cluster.clock.startTimer(prng.between(300, 600), () => {
        replicaOf(leader)?.group.transferLeadership(wrong!.id);
      });
      return () => away!.start();
    });
    return (prng) => ({ ...draw(prng), forMs: prng.between(700, 1500) });
  }

  /**
   * A follower loses its database while it has acknowledged entries that wait for a slow disk of
   * another follower. The new database lacks those entries, so the repair must keep the log.
   */
  #beforeCommit(): Draw<Fault<object>> {
    const cluster = this.#cluster;
    const draw = fault<object>("damage before commit", () => {
      const leader = cluster.leader();
      if (leader === null || !this.#areAllSound()) return null;
      const [host, ...slow] = cluster.machines.filter((each) => each !== leader);
      host!.isDamaged = true;
      for (const each of slow) each.slowDisk(SLOW_DISK_FACTOR);
      cluster.hub.block(host!.name, leader.name);
      return () => {
        host!.crash("kill");
        deleteDatabase(host!);
        cluster.hub.reset(host!.name, leader.name);
        cluster.hub.unblock(host!.name, leader.name);
        for (const each of slow) each.slowDisk(1);
        host!.start();
      };
    });
    return (prng) => ({ ...draw(prng), forMs: prng.between(50, 200) });
  }

  #diverge(host: RepairHost): void {
    this.hasDiverged = true;
    host.crash("kill");
    diverge(host);
  }

  #areAllSound(): boolean {
    const isConfirmed = (host: RepairHost): boolean =>
      this.#isReckless || !host.marks.has("copied");
    return this.#cluster.machines.every((host) => this.#isSound(host) && isConfirmed(host));
  }

  /** A voter without damage, whose checksums are on its disk. */
  #isSound(host: RepairHost): boolean {
    const replica = replicaOf(host);
    if (replica === null || host.isDamaged || host.isStalled) return false;
    const { membership, storage } = replica;
    const isVoter = membership.get(host.id)?.isLearner === false;
    const hasChecksums = storage.backend.durableBatch > 0;
    return isVoter && hasChecksums && this.#cluster.canaryOf(host) === "right";
  }
}

function flipAnySegment(host: RepairHost, prng: Prng): void {
  const isRunning = prng.chance(0.5);
  if (!isRunning) host.crash("kill");
  flipLog(host, prng, isRunning);
}
