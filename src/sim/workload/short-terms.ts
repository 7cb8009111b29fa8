import type { Prng } from "../../base/prng.ts";
import type { NemesisTarget, Victim } from "../cluster/nemesis-target.ts";
import { type Fault, fault } from "./nemeses.ts";
import type { Draw } from "./timeline.ts";

/** Polling interval for a new leader; usually shorter than the delivery of its first messages. */
const POLL_MS = 2;
/** Maximum time before a new leader is deposed. */
const TERM_MS_MAX = 150;
/** Factors for all clock rates and one disk's latency, so that leaders change during a write. */
const MODERATE = { rateMin: 4, rateMax: 12, slowdownMin: 30, slowdownMax: 300 };
/** Factors at which an entry can be overwritten and appended again during its first write. */
const EXTREME = { rateMin: 10, rateMax: 25, slowdownMin: 300, slowdownMax: 600 };
/** Probability of using `EXTREME`, which is expensive because the clocks tick so often. */
const EXTREME_CHANCE = 0.3;

/**
 * Isolates or crashes each leader soon after its election, and restores it when the next leader is
 * deposed. This leaves uncommitted log tails on members that may later lead again.
 */
export function shortTerms<P>(): Draw<Fault<P>> {
  return fault("short terms", (cluster, prng) => {
    const churn = new LeaderChurn(cluster, prng);
    return () => churn.end();
  });
}

class LeaderChurn<P> {
  readonly #cluster: NemesisTarget<P>;
  readonly #prng: Prng;
  /** The last deposed leader; `#restore` brings it back. */
  #deposed: Victim<P> | null = null;
  #restore: () => void = () => {};
  readonly #slow: Victim<P>;
  #isOver = false;

  constructor(cluster: NemesisTarget<P>, prng: Prng) {
    this.#cluster = cluster;
    this.#prng = prng;
    this.#slow = cluster.machines[prng.below(cluster.machines.length)]!;
    const factors = prng.chance(EXTREME_CHANCE) ? EXTREME : MODERATE;
    this.#slow.slowDisk(prng.between(factors.slowdownMin, factors.slowdownMax));
    this.#setClockRates(prng.between(factors.rateMin, factors.rateMax));
    this.#poll();
  }

  end(): void {
    this.#isOver = true;
    this.#restore();
    this.#slow.slowDisk(1);
    this.#setClockRates(1);
  }

  #setClockRates(rate: number): void {
    for (const machine of this.#cluster.machines) machine.setRate(rate);
  }

  #poll(): void {
    if (this.#isOver) return;
    const leader = this.#cluster.leader();
    const isNew = leader !== null && leader !== this.#deposed;
    this.#cluster.clock.startTimer(isNew ? this.#termMs() : POLL_MS, () => {
      if (isNew && !this.#isOver) this.#depose(leader);
      this.#poll();
    });
  }

  /** Half of the leaders are deposed immediately, with only their first entry appended. */
  #termMs(): number {
    return this.#prng.chance(0.5) ? 0 : this.#prng.float() ** 2 * TERM_MS_MAX;
  }

  #depose(leader: Victim<P>): void {
    this.#restore();
    this.#deposed = leader;
    this.#restore = this.#prng.chance(0.3) ? this.#crash(leader) : this.#cutOff(leader);
  }

  #crash(leader: Victim<P>): () => void {
    if (leader.running === null) return () => {};
    leader.crash(this.#prng.chance(0.5) ? "kill" : "power");
    return () => {
      if (leader.running === null) leader.start();
    };
  }

  /** Isolates the leader. Usually one follower stays connected and receives the log tail. */
  #cutOff({ name }: Victim<P>): () => void {
    const { hub, machines } = this.#cluster;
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
