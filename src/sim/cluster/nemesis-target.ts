import type { Prng } from "../../base/prng.ts";
import type { VirtualClock } from "../world/clock.ts";
import type { VirtualSwitch } from "../world/network.ts";
import type { MessageFaults } from "../world/stream.ts";
import type { Machine } from "./machine.ts";

/** Returns settings under which every message arrives once and on time. */
export function noMessageFaults(): MessageFaults {
  return { lossChance: 0, duplicateChance: 0, lateChance: 0, lateMs: 0 };
}

/** The part of a machine that faults use. */
export type Victim<P> = Pick<
  Machine<P>,
  | ("name" | "running" | "isStalled" | "crash" | "start")
  | ("stall" | "resume" | "setRate" | "slowDisk")
>;

/** The cluster into which faults are injected. */
export interface NemesisTarget<P> {
  readonly clock: VirtualClock;
  readonly hub: VirtualSwitch;
  /** Current probabilities of message loss, duplication and delay. */
  readonly messageFaults: MessageFaults;
  /** The machines that take part; the list may change. */
  readonly machines: readonly Victim<P>[];
  /** The current leader, or null if unknown. */
  leader(): Victim<P> | null;
}

/** Chooses one of the machines; the leader more often than the others. */
export function victimOf<P>(cluster: NemesisTarget<P>, prng: Prng): Victim<P> {
  const leader = cluster.leader();
  if (leader !== null && prng.chance(0.4)) return leader;
  return cluster.machines[prng.below(cluster.machines.length)]!;
}

/** Ends all faults. */
export function calm<P>({ hub, messageFaults, machines }: NemesisTarget<P>): void {
  Object.assign(messageFaults, noMessageFaults());
  hub.heal();
  for (const machine of machines) {
    machine.setRate(1);
    machine.slowDisk(1);
    machine.resume();
    if (machine.running === null) machine.start();
    for (const { name } of machines) hub.slow(machine.name, name, 0);
  }
}
