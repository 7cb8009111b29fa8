import type { Prng } from "../../base/prng.ts";
import { type Arena, calmWeather, type Victim, victimOf } from "../cluster/arena.ts";
import type { Weather } from "../world/stream.ts";
import type { Draw } from "./timeline.ts";

/** The longest time by which a message comes late, also when its fault has ended meanwhile. */
export const LATE_MS_MAX = 3000;

/** A fault that lasts for some time. */
export interface Fault<P> {
  readonly kind: string;
  readonly forMs: number;
  /**
   * Begins the fault, and returns a function that ends it; null when there was nothing to break.
   */
  readonly begin: (arena: Arena<P>) => (() => void) | null;
}

/** Long enough for elections, and short enough for progress in between. */
const FAULT_MS = { min: 100, max: 4000 } as const;

/**
 * Makes a fault of `kind` that lasts a random time. All random numbers are drawn now, so that
 * faults can be left out without changing the others.
 */
export function fault<P>(
  kind: string,
  begin: (arena: Arena<P>, prng: Prng) => (() => void) | null,
): Draw<Fault<P>> {
  return (prng) => {
    const own = prng.fork();
    const forMs = FAULT_MS.min + own.float() ** 2 * (FAULT_MS.max - FAULT_MS.min);
    return { kind, forMs, begin: (arena) => begin(arena, own) };
  };
}

/** Ends a process and starts it again. With `power` it loses everything that was not synced. */
export function crash<P>(mode: "kill" | "power"): Draw<Fault<P>> {
  return fault(mode, (arena, prng) => crashAll([victimOf(arena, prng)], mode));
}

/** Several machines, perhaps all, lose power at the same moment. */
export function blackout<P>(): Draw<Fault<P>> {
  return fault("blackout", (arena, prng) => {
    const chance = prng.chance(0.5) ? 1 : 0.5;
    return crashAll(
      arena.machines.filter(() => prng.chance(chance)),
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
  return fault("stall", (arena, prng) => {
    const victim = victimOf(arena, prng);
    if (victim.running === null || victim.isStalled) return null;
    victim.stall();
    return () => victim.resume();
  });
}

/** A clock runs up to twice as fast or as slow. */
export function skew<P>(): Draw<Fault<P>> {
  return fault("skew", (arena, prng) => {
    const victim = victimOf(arena, prng);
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
  return fault(kind, (arena, prng) => {
    const victim = victimOf(arena, prng);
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
  return fault(kind, (arena, prng) => {
    const names = arena.machines.map(({ name }) => name);
    const victim = names.indexOf(victimOf(arena, prng).name);
    const isCut = shape(prng, names.length, victim);
    const ways: (readonly [string, string])[] = [];
    for (const [from, name] of names.entries()) {
      for (const [to, other] of names.entries()) {
        if (from !== to && isCut(from, to)) ways.push([name, other]);
      }
    }
    if (ways.length === 0) return null;
    for (const [from, to] of ways) arena.hub.block(from, to);
    return () => {
      for (const [from, to] of ways) arena.hub.unblock(from, to);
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

/** Either nobody hears from one machine, or it hears from nobody. */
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
export function tatters<P>(): Draw<Fault<P>> {
  return cut("tatters", (prng, count) => {
    const chance = prng.float() * 0.6;
    const isCut = Array.from({ length: count * count }, () => prng.chance(chance));
    return (from, to) => isCut[from * count + to]!;
  });
}

/** Everything to and from one machine is slow, by up to a large part of an election timeout. */
export function slowLink<P>(): Draw<Fault<P>> {
  return fault("slow link", (arena, prng) => {
    const { name } = victimOf(arena, prng);
    const moreMs = prng.between(20, 300);
    const slow = (ms: number): void => {
      for (const other of arena.machines) {
        arena.hub.slow(name, other.name, ms);
        arena.hub.slow(other.name, name, ms);
      }
    };
    slow(moreMs);
    return () => slow(0);
  });
}

function badWeather<P>(kind: string, draw: (prng: Prng) => Partial<Weather>): Draw<Fault<P>> {
  return fault(kind, ({ weather }, prng) => {
    const changed = draw(prng);
    const before = Object.keys(changed) as (keyof Weather)[];
    Object.assign(weather, changed);
    return () => {
      const still = calmWeather();
      for (const key of before) weather[key] = still[key];
    };
  });
}

/** Messages between members are lost. */
export function loss<P>(): Draw<Fault<P>> {
  return badWeather("loss", (prng) => ({ lossChance: prng.float() * 0.5 }));
}

/** Messages arrive twice or more often. */
export function duplication<P>(): Draw<Fault<P>> {
  return badWeather("duplication", (prng) => ({ duplicateChance: prng.float() * 0.5 }));
}

/** Some messages arrive late, by up to seconds, after others that were sent later. */
export function reorder<P>(): Draw<Fault<P>> {
  return badWeather("reorder", (prng) => ({
    lateChance: prng.float() * 0.5,
    lateMs: prng.chance(0.5) ? 50 : LATE_MS_MAX,
  }));
}
