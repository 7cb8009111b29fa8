import type { Prng } from "../../base/prng.ts";
import {
  type NemesisTarget,
  noMessageFaults,
  type Victim,
  victimOf,
} from "../cluster/nemesis-target.ts";
import type { MessageFaults } from "../world/stream.ts";
import type { Draw } from "./timeline.ts";

/** Maximum extra delay of a message. The delay can outlast the fault that caused it. */
export const LATE_MS_MAX = 3000;

/** A fault that lasts for some time. */
export interface Fault<P> {
  readonly kind: string;
  readonly forMs: number;
  /**
   * Begins the fault, and returns a function that ends it; null when there was nothing to break.
   */
  readonly begin: (cluster: NemesisTarget<P>) => (() => void) | null;
}

/** Long enough for elections, and short enough for progress in between. */
const FAULT_MS = { min: 100, max: 4000 } as const;

/**
 * Defines a fault with a random duration. Each fault has its own forked generator, so omitting one
 * does not change the others.
 */
export function fault<P>(
  kind: string,
  begin: (cluster: NemesisTarget<P>, prng: Prng) => (() => void) | null,
): Draw<Fault<P>> {
  return (prng) => {
    const own = prng.fork();
    const forMs = FAULT_MS.min + own.float() ** 2 * (FAULT_MS.max - FAULT_MS.min);
    return { kind, forMs, begin: (cluster) => begin(cluster, own) };
  };
}

/** Ends a process and starts it again. With `power` it loses everything that was not synced. */
export function crash<P>(mode: "kill" | "power"): Draw<Fault<P>> {
  return fault(mode, (cluster, prng) => crashAll([victimOf(cluster, prng)], mode));
}

/** Several machines, perhaps all, lose power at the same moment. */
export function blackout<P>(): Draw<Fault<P>> {
  return fault("blackout", (cluster, prng) => {
    const chance = prng.chance(0.5) ? 1 : 0.5;
    return crashAll(
      cluster.machines.filter(() => prng.chance(chance)),
      "power",
    );
  });
}

function crashAll<P>(machines: readonly Victim<P>[], mode: "kill" | "power"): (() => void) | null {
  const running = machines.filter(({ running }) => running !== null);
  if (running.length === 0) return null;
  for (const machine of running) machine.crash(mode);
  return () => {
    for (const machine of running) if (machine.running === null) machine.start();
  };
}

/** A process stops working for a while, and its sockets fill up. */
export function stall<P>(): Draw<Fault<P>> {
  return fault("stall", (cluster, prng) => {
    const victim = victimOf(cluster, prng);
    if (victim.running === null || victim.isStalled) return null;
    victim.stall();
    return () => victim.resume();
  });
}

/** A clock runs up to twice as fast or as slow. */
export function skew<P>(): Draw<Fault<P>> {
  return fault("skew", (cluster, prng) => {
    const victim = victimOf(cluster, prng);
    victim.setRate(2 ** (prng.float() * 2 - 1));
    return () => victim.setRate(1);
  });
}

/** A disk takes up to 50 times as long as usual. */
export function slowDisk<P>(): Draw<Fault<P>> {
  return slowerDisk("slow disk", { min: 5, max: 50 });
}

/** A disk takes so long that the leader changes while it writes. */
export function hangingDisk<P>(): Draw<Fault<P>> {
  return slowerDisk("hanging disk", { min: 100, max: 400 });
}

function slowerDisk<P>(
  kind: string,
  times: { readonly min: number; readonly max: number },
): Draw<Fault<P>> {
  return fault(kind, (cluster, prng) => {
    const victim = victimOf(cluster, prng);
    victim.slowDisk(prng.between(times.min, times.max));
    return () => victim.slowDisk(1);
  });
}

/** Returns true when messages from one machine to another are cut off. */
type Shape = (from: number, to: number) => boolean;

function cut<P>(
  kind: string,
  shape: (prng: Prng, count: number, victim: number) => Shape,
): Draw<Fault<P>> {
  return fault(kind, (cluster, prng) => {
    const names = cluster.machines.map(({ name }) => name);
    const victim = names.indexOf(victimOf(cluster, prng).name);
    const isCut = shape(prng, names.length, victim);
    const links: (readonly [string, string])[] = [];
    for (const [from, name] of names.entries()) {
      for (const [to, other] of names.entries()) {
        if (from !== to && isCut(from, to)) links.push([name, other]);
      }
    }
    if (links.length === 0) return null;
    for (const [from, to] of links) cluster.hub.block(from, to);
    return () => {
      for (const [from, to] of links) cluster.hub.unblock(from, to);
    };
  });
}

/** One machine is cut off from all others. */
export function isolate<P>(): Draw<Fault<P>> {
  return cut(
    "isolation",
    (_prng, _count, victim) => (from, to) => from === victim || to === victim,
  );
}

/** The machines are in two groups that cannot reach each other. */
export function partition<P>(): Draw<Fault<P>> {
  return cut("partition", (prng, count) => {
    const sides = Array.from({ length: count }, () => prng.chance(0.5));
    return (from, to) => sides[from] !== sides[to];
  });
}

/** One machine loses either all outgoing or all incoming traffic. */
export function oneWay<P>(): Draw<Fault<P>> {
  return cut("one-way cut", (prng, _count, victim) => {
    const isMute = prng.chance(0.5);
    return (from, to) => (isMute ? from : to) === victim;
  });
}

/** Two groups, and one machine that can reach both. */
export function bridge<P>(): Draw<Fault<P>> {
  return cut("bridge", (prng, count, victim) => {
    const sides = Array.from({ length: count }, () => prng.chance(0.5));
    return (from, to) => from !== victim && to !== victim && sides[from] !== sides[to];
  });
}

/** Connections between machines are cut at random, each direction on its own. */
export function randomCuts<P>(): Draw<Fault<P>> {
  return cut("random cuts", (prng, count) => {
    const chance = prng.float() * 0.6;
    const isCut = Array.from({ length: count * count }, () => prng.chance(chance));
    return (from, to) => isCut[from * count + to]!;
  });
}

/** Everything to and from one machine is slow, by up to a large part of an election timeout. */
export function slowLink<P>(): Draw<Fault<P>> {
  return fault("slow link", (cluster, prng) => {
    const { name } = victimOf(cluster, prng);
    const moreMs = prng.between(20, 300);
    const slow = (ms: number): void => {
      for (const other of cluster.machines) {
        cluster.hub.slow(name, other.name, ms);
        cluster.hub.slow(other.name, name, ms);
      }
    };
    slow(moreMs);
    return () => slow(0);
  });
}

function messageFault<P>(
  kind: string,
  draw: (prng: Prng) => Partial<MessageFaults>,
): Draw<Fault<P>> {
  return fault(kind, ({ messageFaults }, prng) => {
    const changed = draw(prng);
    const before = Object.keys(changed) as (keyof MessageFaults)[];
    Object.assign(messageFaults, changed);
    return () => {
      const still = noMessageFaults();
      for (const key of before) messageFaults[key] = still[key];
    };
  });
}

/** Messages between members are lost. */
export function loss<P>(): Draw<Fault<P>> {
  return messageFault("loss", (prng) => ({ lossChance: prng.float() * 0.5 }));
}

/** Messages arrive twice or more often. */
export function duplication<P>(): Draw<Fault<P>> {
  return messageFault("duplication", (prng) => ({ duplicateChance: prng.float() * 0.5 }));
}

/** Some messages arrive late, by up to seconds, after others that were sent later. */
export function reorder<P>(): Draw<Fault<P>> {
  return messageFault("reorder", (prng) => ({
    lateChance: prng.float() * 0.5,
    lateMs: prng.chance(0.5) ? 50 : LATE_MS_MAX,
  }));
}
