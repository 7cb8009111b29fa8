import type { Prng } from "../../base/prng.ts";
import type { Arena, Victim } from "../cluster/arena.ts";
import { type Fault, fault } from "./nemeses.ts";
import type { Draw } from "./timeline.ts";

/** How often to look for a new leader, ms: mostly before its first messages arrive. */
const LOOK_MS = 2;
/** A leader leads for this long at most, ms. */
const TERM_MS_MAX = 150;
/**
 * How much faster clocks run, and how much slower one disk is. So leaders change while it writes.
 */
const HURRIED = { hasteMin: 4, hasteMax: 12, slownessMin: 30, slownessMax: 300 };
/**
 * So extreme that an entry can be replaced, and added again, while it is written for the first
 * time.
 */
const FRANTIC = { hasteMin: 10, hasteMax: 25, slownessMin: 300, slownessMax: 600 };
/** How often the second values are used; they cost much, as clocks tick so often. */
const FRANTIC_CHANCE = 0.3;

/**
 * Each leader is cut off or crashed soon after its election, and comes back when the next one
 * leads. So logs end with entries that few members have, and members that wrote such entries lead
 * again.
 */
export function shortTerms<P>(): Draw<Fault<P>> {
  return fault("short terms", (arena, prng) => {
    const turmoil = new Turmoil(arena, prng);
    return () => turmoil.end();
  });
}

class Turmoil<P> {
  readonly #arena: Arena<P>;
  readonly #prng: Prng;
  /** The last leader, and a function that brings it back. */
  #fallen: Victim<P> | null = null;
  #restore: () => void = () => {};
  readonly #slow: Victim<P>;
  #isOver = false;

  constructor(arena: Arena<P>, prng: Prng) {
    this.#arena = arena;
    this.#prng = prng;
    this.#slow = arena.machines[prng.below(arena.machines.length)]!;
    const pace = prng.chance(FRANTIC_CHANCE) ? FRANTIC : HURRIED;
    this.#slow.slowDisk(prng.between(pace.slownessMin, pace.slownessMax));
    this.#hurry(prng.between(pace.hasteMin, pace.hasteMax));
    this.#look();
  }

  end(): void {
    this.#isOver = true;
    this.#restore();
    this.#slow.slowDisk(1);
    this.#hurry(1);
  }

  #hurry(rate: number): void {
    for (const machine of this.#arena.machines) machine.setRate(rate);
  }

  #look(): void {
    if (this.#isOver) return;
    const leader = this.#arena.leader();
    const isNew = leader !== null && leader !== this.#fallen;
    this.#arena.clock.startTimer(isNew ? this.#termMs() : LOOK_MS, () => {
      if (isNew && !this.#isOver) this.#overthrow(leader);
      this.#look();
    });
  }

  /** Half of the leaders last no time at all: their log only gets its first entry. */
  #termMs(): number {
    return this.#prng.chance(0.5) ? 0 : this.#prng.float() ** 2 * TERM_MS_MAX;
  }

  #overthrow(leader: Victim<P>): void {
    this.#restore();
    this.#fallen = leader;
    this.#restore = this.#prng.chance(0.3) ? this.#crash(leader) : this.#cutOff(leader);
  }

  #crash(leader: Victim<P>): () => void {
    if (leader.running === null) return () => {};
    leader.crash(this.#prng.chance(0.5) ? "kill" : "power");
    return () => {
      if (leader.running === null) leader.start();
    };
  }

  /** Mostly one follower stays connected, so that two members have the end of the log. */
  #cutOff({ name }: Victim<P>): () => void {
    const { hub, machines } = this.#arena;
    const kept = this.#prng.chance(0.7) ? this.#slow.name : name;
    const names = machines.map((machine) => machine.name);
    const others = names.filter((other) => other !== name && other !== kept);
    hub.partition([name], others);
    return () => {
      for (const other of others) {
        hub.unblock(name, other);
        hub.unblock(other, name);
      }
    };
  }
}
