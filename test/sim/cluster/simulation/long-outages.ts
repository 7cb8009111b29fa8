// Outages that outlast a member's time-out for a request, so that clients repeat their calls. Each
// begins in two steps, which leave writes in the leader's log without their members' knowledge.
import type { Prng } from "../../../../src/base/prng.ts";
import type { FaultTarget, Host } from "./fault-target.ts";

/** Takes the first step, and returns the second. The end of the run's faults heals both. */
type Outage = (target: FaultTarget, leader: Host, follower: Host) => () => void;

const OUTAGES: Readonly<Record<string, Outage>> = {
  "quorum lost": (_target, leader, follower) => {
    follower.crash("kill");
    leader.slowDisk(10);
    return () => leader.crash("kill");
  },
  "deaf, then cut off": ({ hub, machines }, _leader, follower) => {
    const others = machines.filter((host) => host !== follower);
    for (const { name } of others) hub.block(name, follower.name);
    return () => others.forEach(({ name }) => hub.block(follower.name, name));
  },
  "deaf leader": ({ hub, machines }, leader) => {
    const others = machines.filter((host) => host !== leader);
    for (const { name } of others) hub.block(name, leader.name);
    return () => others.forEach(({ name }) => hub.block(leader.name, name));
  },
};

/** The kinds of faults that `beginLongOutage` causes. */
export const LONG_OUTAGES: readonly string[] = Object.keys(OUTAGES);

/** Begins the outage `kind` within a second. The cluster must have a leader. */
export function beginLongOutage(target: FaultTarget, prng: Prng, kind: string): void {
  const leader = target.leader()!;
  const follower = target.machines.find((host) => host !== leader)!;
  const later = (delayMs: number, step: () => void): void => {
    target.clock.startTimer(delayMs, () => {
      if (!target.isCalm) step();
    });
  };
  later(prng.between(300, 1000), () => {
    later(prng.between(300, 2500), OUTAGES[kind]!(target, leader, follower));
  });
}
