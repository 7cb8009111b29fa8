// Shares one memory account among the requests of a program beside the core.

import type { Clock } from "../clock.ts";
import type { MemoryAccount } from "./memory-budget.ts";
import { hostOf } from "../../base/address.ts";

/** A claim up to this size is never refused, so that a new caller can always log in and write. */
export const SMALL_CLAIM_BYTES = 64 * 1024;
/** The group of all callers that have not logged in. */
export const ANONYMOUS = "";
/** Their memory counts this many times, so together they keep a third of one user's share. */
const ANONYMOUS_WEIGHT = 3;
/** A large claim without progress for this long gives way to any other owner. */
const STALLED_MS = 2000;
/** Eviction frees this part of the account more than it must, so that it runs rarely. */
const SLACK_FRACTION = 1 / 16;

/** Whose memory a claim is: a user and its address, or an address and its connection. */
export type Claimant = readonly [group: string, owner: string];

/** The claimant of a caller that is known only by its `host:port`. */
export function connectionOf(address: string): Claimant {
  return [hostOf(address), address];
}

interface Total {
  readonly key: string;
  bytes: number;
  claims: number;
}

/** The memory of one request or connection. Only `Claims` changes it. */
export interface Claim {
  bytes: number;
  group: Total;
  owner: Total;
  /** The time of the last progress, in monotonic ms. */
  activeMs: number;
  readonly evict: () => void;
}

/**
 * When the account is full, the heaviest group loses; within it the heaviest owner, and then its
 * largest claim. A lone caller may use the whole account.
 */
export class Claims {
  readonly memory: MemoryAccount;
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #open = new Set<Claim>();
  readonly #totals = new Map<string, Total>();

  constructor(memory: MemoryAccount, clock: Pick<Clock, "monotonicMs">) {
    this.memory = memory;
    this.#clock = clock;
  }

  /** Opens an empty claim. If it loses its memory, it is closed and `evict` must free that. */
  open(claimant: Claimant, evict: () => void): Claim {
    const [group, owner] = this.#join(claimant);
    const claim = { bytes: 0, group, owner, activeMs: 0, evict };
    this.#open.add(claim);
    return claim;
  }

  /** Counts a claim for another claimant, as after a login. */
  move(claim: Claim, claimant: Claimant): void {
    if (!this.#open.has(claim)) return;
    const { bytes } = claim;
    this.close(claim);
    [claim.group, claim.owner] = this.#join(claimant);
    this.#open.add(claim);
    this.#add(claim, bytes);
  }

  /**
   * Adds `bytes`, which may be 0 or negative, and records progress. Evicts heavier claims if the
   * account is full; with `insists`, any others. Returns false, and changes nothing, if that would
   * not make room or if the claim is closed.
   */
  take(claim: Claim, bytes: number, insists = false): boolean {
    if (!this.#open.has(claim)) return false;
    claim.activeMs = this.#clock.monotonicMs();
    this.#add(claim, bytes);
    if (bytes <= 0 || this.#excessBytes <= 0) return true;
    const mustFit = insists || claim.bytes <= SMALL_CLAIM_BYTES;
    const losers = [...this.#open].filter(
      (each) => each !== claim && each.bytes > 0 && (mustFit || givesWay(each, claim)),
    );
    if (!mustFit && losers.reduce((sum, each) => sum + each.bytes, 0) < this.#excessBytes) {
      this.#add(claim, -bytes);
      return false;
    }
    const slackBytes = this.memory.limitBytes * SLACK_FRACTION;
    losers.sort((a, b) => compareWeight(b, a) || a.activeMs - b.activeMs);
    for (const loser of losers) {
      if (this.#excessBytes + (loser.group === losers[0]!.group ? slackBytes : 0) <= 0) break;
      if (this.close(loser)) loser.evict();
    }
    return true;
  }

  /** Returns the memory of a claim. False if it was closed before. */
  close(claim: Claim): boolean {
    if (!this.#open.delete(claim)) return false;
    this.#add(claim, -claim.bytes);
    for (const total of [claim.group, claim.owner]) {
      if (--total.claims === 0) this.#totals.delete(total.key);
    }
    return true;
  }

  get #excessBytes(): number {
    return this.memory.usedBytes - this.memory.limitBytes;
  }

  #add(claim: Claim, bytes: number): void {
    this.memory.take(bytes);
    claim.bytes += bytes;
    claim.owner.bytes += bytes;
    claim.group.bytes += claim.group.key === ANONYMOUS ? ANONYMOUS_WEIGHT * bytes : bytes;
  }

  #join([group, owner]: Claimant): [Total, Total] {
    const join = (key: string): Total => {
      const total = this.#totals.get(key) ?? { key, bytes: 0, claims: 0 };
      this.#totals.set(key, total);
      total.claims++;
      return total;
    };
    return [join(group), join(`${group}\n${owner}`)];
  }
}

function compareWeight(a: Claim, b: Claim): number {
  return a.group.bytes - b.group.bytes || a.owner.bytes - b.owner.bytes || a.bytes - b.bytes;
}

function givesWay(claim: Claim, to: Claim): boolean {
  const isStalled = claim.bytes > SMALL_CLAIM_BYTES && to.activeMs - claim.activeMs > STALLED_MS;
  return compareWeight(claim, to) > 0 || (isStalled && claim.owner !== to.owner);
}
