// Fair shares of a memory account whose holders are not calls of the dispatcher.

import { hostOf } from "../../base/address.ts";
import type { Clock } from "../clock.ts";
import { clientOf, FairShare, heaviestFirst, type Holding, type Party } from "./fair-share.ts";
import type { MemoryAccount } from "./memory-budget.ts";

/**
 * A reservation up to this size is never refused, so that a new caller can always log in and write.
 */
const SMALL_RESERVATION_BYTES = 64 * 1024;
/** A larger reservation without progress for this long gives way, but not to a heavier client. */
const STALLED_MS = 2000;
/** Forced eviction frees this part of the account more than it must, so that it runs rarely. */
const SLACK_FRACTION = 1 / 16;

/** The memory of one request, response or connection. Its holder may change only `party`. */
export interface Reservation {
  party: Party;
  bytes: number;
  /** The time of the last progress, in monotonic ms. */
  activeMs: number;
  readonly onEvicted: () => void;
}

/** When the account is full, the heaviest client loses; see `FairShare`. */
export class Reservations {
  readonly memory: MemoryAccount;
  readonly #clock: Clock;
  readonly #open = new Set<Reservation>();
  readonly #share: FairShare;

  constructor(memory: MemoryAccount, clock: Clock) {
    this.memory = memory;
    this.#clock = clock;
    this.#share = new FairShare(clock, () => this.#holdings(null));
  }

  /**
   * Opens an empty reservation. If it loses its memory, it is closed, and `onEvicted` must free
   * that.
   */
  open(party: Party, onEvicted: () => void): Reservation {
    const reservation = { party, bytes: 0, activeMs: 0, onEvicted };
    this.#open.add(reservation);
    return reservation;
  }

  /**
   * Adds `bytes`, which may be 0 or negative, and records progress. Returns false if the
   * reservation is closed, or if its client has had its share. With `insists`, other reservations
   * lose instead.
   */
  take(reservation: Reservation, bytes: number, insists = false): boolean {
    reservation.activeMs = this.#clock.monotonicMs();
    if (this.#open.has(reservation) && bytes > 0 && this.#excessBytes + bytes > 0) {
      if (insists || reservation.bytes + bytes <= SMALL_RESERVATION_BYTES)
        this.#evictHeaviest(reservation, bytes);
      else if (!this.#reclaim(reservation, bytes)) {
        this.memory.logFull(reservation.party);
        return false;
      }
    }
    if (!this.#open.has(reservation)) return false;
    reservation.bytes += bytes;
    this.memory.take(bytes);
    return true;
  }

  /** Returns the memory of a reservation. Idempotent. */
  close(reservation: Reservation): void {
    if (this.#open.delete(reservation)) this.memory.release(reservation.bytes);
  }

  get #excessBytes(): number {
    return this.memory.usedBytes - this.memory.limitBytes;
  }

  #reclaim(reservation: Reservation, bytes: number): boolean {
    if (reservation.bytes + bytes > this.memory.limitBytes) return false;
    let held: Map<string, number> | undefined;
    for (const each of this.#open) {
      const isStalled =
        each.bytes > SMALL_RESERVATION_BYTES && reservation.activeMs - each.activeMs > STALLED_MS;
      if (!isStalled || each.party.address === reservation.party.address) continue;
      // The reservation may only be waiting for a cluster that the heavier client keeps busy.
      held ??= this.#bytesByClient();
      if (held.get(clientOf(each.party))! < held.get(clientOf(reservation.party))!) continue;
      this.#evict(each);
      if (this.#excessBytes + bytes <= 0) return true;
    }
    return this.#share.reclaim(reservation.party, bytes, this.#excessBytes);
  }

  #bytesByClient(): Map<string, number> {
    const sums = new Map<string, number>();
    for (const { party, bytes } of this.#open) {
      const client = clientOf(party);
      sums.set(client, (sums.get(client) ?? 0) + bytes);
    }
    return sums;
  }

  #evictHeaviest(spared: Reservation, bytes: number): void {
    const slackBytes = this.memory.limitBytes * SLACK_FRACTION;
    for (const loser of heaviestFirst(this.#holdings(spared))) {
      loser.evict();
      if (this.#excessBytes + bytes + slackBytes <= 0) return;
    }
  }

  /**
   * The small reservations of one user and host count alike, so the oldest loses. Otherwise a flood
   * of the smallest requests would evict each larger one before its caller has logged in.
   */
  #holdings(spared: Reservation | null): Holding[] {
    const reservations = [...this.#open].filter(
      (reservation) => reservation !== spared && reservation.bytes > 0,
    );
    const groups = Map.groupBy(reservations, ({ party, bytes }, at) =>
      bytes > SMALL_RESERVATION_BYTES ? at : `${hostOf(party.address)} ${party.user ?? ""}`,
    );
    return [...groups.values()].flatMap((group) => {
      const amount = Math.ceil(group.reduce((sum, { bytes }) => sum + bytes, 0) / group.length);
      return group.map((reservation) => ({
        ...reservation.party,
        amount,
        evict: () => this.#evict(reservation),
      }));
    });
  }

  #evict(reservation: Reservation): void {
    if (!this.#open.has(reservation)) return;
    this.close(reservation);
    this.memory.logFull(reservation.party);
    reservation.onEvicted();
  }
}
