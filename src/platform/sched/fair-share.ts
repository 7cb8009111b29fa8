// Decides which client loses when a shared limit is reached. See docs/guides/tuning.md#memory.

import { hostOf } from "../../base/address.ts";
import { Heap } from "../../base/heap.ts";
import type { Clock, TimerHandle } from "../clock.ts";

/** What callers without a user hold counts this many times, so that they lose it first. */
const ANONYMOUS_WEIGHT = 8;
/** A loser holds more than this many times the winner's share, so equal clients evict nobody. */
const IMBALANCE_FACTOR = 2;
/** A ranking is used for at least this long, in ms. */
const RANKING_MS = 100;
/** A large ranking is used for this many times as long as it took to build. */
const RANKING_FACTOR = 10;
/** A ranking is out of date when this part of the use has come without it, as replies do. */
const UNRANKED_FRACTION = 1 / 4;

/** A client, as far as it is known. */
export interface Party {
  /** Null without a login, and for all clients while authentication is disabled. */
  readonly user: string | null;
  /** The remote address of its connection, with the port. */
  readonly address: string;
}

/** Names a client by its user, or by its host if it has no user. */
export function clientOf({ user, address }: Party): string {
  return user === null ? `host ${hostOf(address)}` : `user ${user}`;
}

/** A part of a shared limit that can be taken away, such as the memory of one call. */
export interface Holding extends Party {
  readonly amount: number;
  /** Frees the amount. It must do nothing if the holding has ended meanwhile. */
  evict(): void;
}

/**
 * Sums of holdings by user, then by host, then by connection.
 *
 *     all ─┬─ ann ─────── 10.0.0.1 ─┬─ 10.0.0.1:4001 ── watch stream, range
 *          │                        └─ 10.0.0.1:4002 ── range
 *          └─ no user ─── 10.0.0.2 ─── 10.0.0.2:4001 ── login
 */
class Group {
  amount = 0;
  readonly weight: number;
  readonly #parent: Group | null;
  readonly #children = new Map<string | null, Group>();
  /** Of a connection, the largest last. */
  readonly holdings: Holding[] = [];
  /** The children, the heaviest first. It is built when it is first needed. */
  #heap: Heap<Group> | null = null;
  #heapIndex = -1;
  /** Its position among its siblings, which decides between equal ones. */
  readonly #order: number;

  constructor(parent: Group | null, weight = 1) {
    this.#parent = parent;
    this.weight = weight;
    this.#order = parent === null ? 0 : parent.#children.size;
  }

  get load(): number {
    return this.amount * this.weight;
  }

  /** The first of the heaviest children. */
  get heaviest(): Group | undefined {
    if (this.#children.size === 0) return undefined;
    if (this.#heap === null) {
      this.#heap = new Heap<Group>(
        (a, b) => b.load - a.load || a.#order - b.#order,
        (child, index) => (child.#heapIndex = index),
      );
      for (const child of this.#children.values()) this.#heap.push(child);
    }
    return this.#heap.peek();
  }

  /** The groups of a party's user, host and connection. */
  pathOf({ user, address }: Party): [Group, Group, Group] {
    const ofUser = this.#child(user);
    const ofHost = ofUser.#child(hostOf(address));
    return [ofUser, ofHost, ofHost.#child(address)];
  }

  add(amount: number): void {
    const heap = this.#parent === null ? null : this.#parent.#heap;
    if (this.#heapIndex >= 0) heap!.removeAt(this.#heapIndex);
    this.amount += amount;
    heap?.push(this);
    this.#parent?.add(amount);
  }

  /**
   * Removes the largest holding of the heaviest connection; undefined if that has only requests.
   */
  pop(): Holding | undefined {
    if (this.heaviest !== undefined) return this.heaviest.pop();
    const holding = this.holdings.pop();
    this.add(-(holding ?? this).amount);
    return holding;
  }

  #child(key: string | null): Group {
    let child = this.#children.get(key);
    if (child === undefined) {
      child = new Group(this, key === null ? ANONYMOUS_WEIGHT : 1);
      this.#children.set(key, child);
    }
    return child;
  }
}

/** Yields holdings in the order in which they are lost. Of equal connections, the first loses. */
export function* heaviestFirst(holdings: readonly Holding[]): Generator<Holding> {
  for (const all = rank(holdings); all.amount > 0;) yield all.pop()!;
}

/**
 * Shares one limit. It does nothing until the limit is reached, so a lone client may use all of it.
 * From then on, a light client takes what it needs from the heaviest one.
 */
export class FairShare {
  readonly #clock: Clock;
  readonly #holdings: () => Iterable<Holding>;
  readonly #used: () => number;
  #ranking: Group | null = null;
  #timer: TimerHandle = 0;
  /** Evictions after which the ranking is out of date, however young it is. */
  #evictionsLeft = 0;
  /** The part of the use that the ranking did not have when it was built. */
  #unrankedAmount = 0;
  /** Holdings that are evicted at the end of this event-loop iteration, and their sum. */
  readonly #losers: Holding[] = [];
  #losersAmount = 0;

  /** `used` returns all that counts against the limit, if that can be more than the holdings. */
  constructor(clock: Clock, holdings: () => Iterable<Holding>, used = () => 0) {
    this.#clock = clock;
    this.#holdings = holdings;
    this.#used = used;
  }

  /**
   * Makes space for `amount`. `excess` is the present use minus the limit. Returns true if the
   * requester may exceed the limit, because enough will be evicted. Nothing is evicted in this
   * call.
   */
  reclaim(requester: Party, amount: number, excess: number): boolean {
    const all = this.#currentRanking();
    const path = all.pathOf(requester);
    while (this.#losersAmount < excess + amount) {
      const rival = rivalOf(all, path, amount);
      if (rival === undefined) return false;
      const loser = rival.pop();
      if (loser === undefined) continue;
      if (this.#losers.push(loser) === 1) this.#clock.defer(this.#evict);
      this.#losersAmount += loser.amount;
    }
    path[2].add(amount);
    return true;
  }

  /** True if a new client would find something to evict. */
  canReclaim(): boolean {
    return this.#currentRanking().amount > 0;
  }

  #currentRanking(): Group {
    const used = this.#used();
    if (this.#ranking !== null) {
      const growth = used - this.#ranking.amount - this.#losersAmount - this.#unrankedAmount;
      if (used === 0 || growth <= used * UNRANKED_FRACTION) return this.#ranking;
    }
    this.#ranking = this.#rank();
    this.#unrankedAmount = used - this.#ranking.amount;
    return this.#ranking;
  }

  #rank(): Group {
    const clock = this.#clock;
    const startMs = clock.monotonicMs();
    const holdings = [...this.#holdings()];
    const all = rank(holdings);
    const lifeMs = Math.ceil((clock.monotonicMs() - startMs) * RANKING_FACTOR);
    clock.cancelTimer(this.#timer);
    this.#timer = clock.startTimer(Math.max(RANKING_MS, lifeMs), () => (this.#ranking = null));
    this.#evictionsLeft = holdings.length / 4;
    // If something else has filled the limit, evictions would hit clients that are not the cause.
    return all.amount * IMBALANCE_FACTOR < this.#used() ? rank([]) : all;
  }

  readonly #evict = (): void => {
    this.#evictionsLeft -= this.#losers.length;
    if (this.#evictionsLeft < 0) this.#ranking = null;
    this.#losersAmount = 0;
    for (const loser of this.#losers.splice(0)) loser.evict();
  };
}

function rank(holdings: readonly Holding[]): Group {
  const all = new Group(null);
  for (const holding of holdings.toSorted((a, b) => a.amount - b.amount)) {
    const [, , connection] = all.pathOf(holding);
    connection.holdings.push(holding);
    connection.add(holding.amount);
  }
  return all;
}

/** A much heavier user; or else such a host of the requester's user, or connection of its host. */
function rivalOf(all: Group, path: readonly Group[], amount: number): Group | undefined {
  let parent = all;
  for (const own of path) {
    const { heaviest } = parent;
    const load = heaviest?.load ?? 0;
    if (load > own.load * IMBALANCE_FACTOR && load >= own.load + amount * own.weight) {
      return heaviest;
    }
    parent = own;
  }
  return undefined;
}
