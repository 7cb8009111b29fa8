import { newSpan } from "../../../src/base/span.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import type { Replica } from "../../../src/replica/replica.ts";
import { type NemesisTarget, noMessageFaults } from "../../../src/sim/cluster/nemesis-target.ts";
import { BoltError } from "../../../src/storage/bolt/pages/error.ts";
import type { ClusterWorld } from "../cluster/world.ts";
import { Tally } from "../seeds/tally.ts";
import { Violation } from "../seeds/violation.ts";
import { RepairHost } from "./host.ts";
import { CANARY } from "./damage.ts";

/** A simulated cluster whose members repair themselves. */
export class RepairCluster implements NemesisTarget<object> {
  readonly world: ClusterWorld;
  readonly tally = new Tally();
  readonly problems: string[] = [];
  readonly messageFaults = noMessageFaults();
  readonly machines: readonly RepairHost[];
  /** The revision at which the canary was written. */
  canaryRevision = 0;
  /** A hash of the times of all steps, which two runs of one plan must share. */
  hash = 0;

  constructor(world: ClusterWorld) {
    const { tally, problems } = this;
    this.world = world;
    this.machines = world.machines.map((each) => new RepairHost({ world, tally, problems }, each));
    world.onFatal = (machine, error) =>
      this.machines[world.machines.indexOf(machine)]!.failed(error);
  }

  get clock(): ClusterWorld["clock"] {
    return this.world.clock;
  }

  get hub(): ClusterWorld["network"] {
    return this.world.network;
  }

  get quorum(): number {
    return Math.floor(this.machines.length / 2) + 1;
  }

  /** Runs the world for `limitMs`, or until `isDone`. @throws Violation at the first problem. */
  run(limitMs: number, isDone = (): boolean => false): void {
    const { clock, problems } = this;
    const untilMs = clock.monotonicMs() + limitMs;
    while (!isDone() && clock.step(untilMs)) {
      const whenUs = Math.round(clock.monotonicMs() * 1000);
      this.hash = (Math.imul(this.hash, 31) + whenUs + clock.waiting) | 0;
      if (problems.length > 0) throw new Violation("crash", problems[0]!);
    }
  }

  leader(): RepairHost | null {
    return this.machines.find((host) => replicaOf(host)?.group.isLeader === true) ?? null;
  }

  /** What the member of `host` has for the canary; `unknown` while it cannot be read. */
  canaryOf(host: RepairHost): "right" | "wrong" | "unknown" {
    const out = newSpan();
    try {
      if (!replicaOf(host)?.store.readChange(this.canaryRevision, 0, out)) return "unknown";
    } catch (error) {
      if (error instanceof BoltError) return "unknown";
      throw error;
    }
    const { value } = decodeKeyValue(out.bytes, out.start, out.end);
    return Buffer.from(value).toString() === CANARY.value ? "right" : "wrong";
  }

  /** True if all members run as voters, with the same entries applied. */
  isWhole(): boolean {
    const leader = this.leader();
    if (leader === null) return false;
    const { group, membership } = replicaOf(leader)!;
    const { voters } = membership.confState();
    if (voters.length !== this.machines.length) return false;
    return this.machines.every((host) => {
      return voters.includes(host.id) && replicaOf(host)?.group.appliedIndex === group.commitIndex;
    });
  }
}

/** The replica that runs on `host`, or null. */
export function replicaOf({ machine: { member } }: RepairHost): Replica | null {
  return member?.host.isOpen === true ? member.replica : null;
}
