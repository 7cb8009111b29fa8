import type { Clock } from "../../platform/clock.ts";
import type { EncodedConfChange } from "../../raft/conf-change-codec.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, EntryType, NONE } from "../../raft/types.ts";
import { WaitingProposals } from "./waiting-proposals.ts";

/**
 * Committed entries that may wait for apply before proposals are refused with `etcdserver: too many
 * requests` (etcd: 5000).
 */
export const APPLY_BACKLOG_MAX = 5000;

/** Payload bytes proposed and not yet applied, beyond which proposals are refused. */
export const UNAPPLIED_BYTES_MAX = 128 * 1024 * 1024;
/**
 * The same, beyond which forwarded proposals are dropped. Higher, as their callers hear nothing of
 * that, and the leader's own clients must not take all the room.
 */
const FORWARDED_BYTES_MAX = 2 * UNAPPLIED_BYTES_MAX;
/**
 * With this much queued for the leader, proposals wait. Well below the limit of that queue, which
 * drops messages: nobody sends a proposal again.
 */
const FORWARDING_BYTES_MAX = 4 * 1024 * 1024;
/**
 * A replaced leader that is still alive forwards proposals that it had not put into its log. They
 * are applied within this time after the next leader's first entry, or never.
 */
const PASS_ON_MS = 1000;
/** Smaller than the step between two different readings of the clock. */
const INSTANT_MS = 0.001;

/** Why a proposal was not taken. */
export type Refusal = "uncommitted limit" | "too many requests";

export interface ProposalsOptions {
  readonly clock: Clock;
  readonly node: RawNode;
  /** Callers give up a proposal after this time. */
  readonly timeoutMs: number;
  /** The last applied entry. */
  readonly applied: () => { readonly index: number; readonly term: number };
  /** False when a message to member `id` would be lost. */
  readonly canReach: (id: bigint) => boolean;
  /** Bytes that wait for the network in front of a proposal to member `id`. */
  readonly queuedBytes: (id: bigint) => number;
}

/** One leader replaced another. */
interface Succession {
  readonly term: number;
  /** The leader before; NONE: this member knew none. */
  readonly before: bigint;
  /** When the leader before last got proposals from here. */
  readonly givenMs: number;
  /** When it was noticed that an entry of `term` is applied; null: none is yet. */
  appliedMs: number | null;
}

/**
 * Proposals on their way to the leader, wherever it is. They wait while there is none, while it
 * hands over, and while it cannot be reached or the line to it is full.
 */
export class Proposals {
  readonly #options: ProposalsOptions;
  readonly #waiting = new WaitingProposals();
  /** The leader that last got proposals from here, its term, and when that was. */
  #leader = NONE;
  #term = 0;
  #givenMs = Number.NEGATIVE_INFINITY;
  #succession: Succession | null = null;
  /** The last term whose leader was chosen by the one before it (MsgTimeoutNow). */
  #handedOverTerm = 0;

  constructor(options: ProposalsOptions) {
    this.#options = options;
  }

  /** Null when `data` was taken; it must not change afterwards. */
  add(data: Uint8Array): Refusal | null {
    const { node, applied } = this.#options;
    const { core } = node;
    const waiting = core.log.committed - applied().index + this.#waiting.count;
    if (waiting > APPLY_BACKLOG_MAX) return "too many requests";
    const bytes = core.uncommittedBytes + this.#waiting.payloadBytes;
    if (bytes > 0 && bytes + data.length > UNAPPLIED_BYTES_MAX) return "uncommitted limit";
    this.#waiting.add({ type: EntryType.normal, data });
    return null;
  }

  /**
   * Puts `data` into this member's log if it leads, else returns false. It is never passed on to
   * another leader.
   */
  addAsLeader(data: Uint8Array): boolean {
    const { node, clock } = this.#options;
    const { core } = node;
    if (core.lead !== core.id || core.transferee !== NONE) return false;
    const entry = { type: EntryType.normal, data, term: 0, index: 0 };
    if (node.proposeAll([entry]) !== null) return false;
    this.#given(clock.monotonicMs());
    return true;
  }

  /** Changes of membership are few, so they are always accepted. */
  addConfChange(change: EncodedConfChange): void {
    this.#waiting.add(change);
  }

  /**
   * Takes proposals that another member forwarded, taking this one for the leader. That member has
   * checked whether there is room. If there is none here, they are dropped, as if lost on the way.
   */
  addForwarded(entries: readonly Entry[]): void {
    const bytes = this.#options.node.core.uncommittedBytes + this.#waiting.payloadBytes;
    if (bytes > FORWARDED_BYTES_MAX) return;
    for (const entry of entries) this.#waiting.add(entry);
  }

  /**
   * The leader has chosen its successor for `term`, and will forward to it the proposals that it
   * has not put into its log.
   */
  handedOver(term: number): void {
    this.#handedOverTerm = term;
  }

  /** Gives waiting proposals to the leader, if it can take them now. */
  run(): void {
    const { clock, node, timeoutMs } = this.#options;
    const waiting = this.#waiting;
    if (waiting.count === 0) return;
    const nowMs = clock.monotonicMs();
    const keptBytes = waiting.payloadBytes - this.#availableBytes();
    while (waiting.count > 0) {
      const entries = waiting.payloadBytes > keptBytes ? waiting.take() : null;
      if (entries !== null && node.proposeAll(entries) === null) {
        this.#given(nowMs);
        continue;
      }
      if (entries !== null) waiting.giveBack(entries);
      waiting.hold(nowMs, timeoutMs);
      return;
    }
  }

  /**
   * Proposals made here before this time, and still not applied, are lost: the old leader had them,
   * and those that the next leader found in its log are applied by now. (They may still be applied
   * later, if the old leader comes back.)
   */
  lostBeforeMs(): number {
    const { clock, node, applied, canReach } = this.#options;
    const { core } = node;
    if (core.lead !== NONE && core.term !== this.#term) this.#succeed();
    const succession = this.#succession;
    if (succession === null || applied().term < succession.term) return Number.NEGATIVE_INFINITY;
    const nowMs = clock.monotonicMs();
    succession.appliedMs ??= nowMs;
    const { before, appliedMs, givenMs, term } = succession;
    const isDead = term !== this.#handedOverTerm && !canReach(before);
    const passesOn = before !== NONE && before !== core.id && !isDead;
    if (passesOn && nowMs - appliedMs < PASS_ON_MS) return Number.NEGATIVE_INFINITY;
    return givenMs + INSTANT_MS;
  }

  /** How much the leader can be given now. During a hand-over proposals wait for the next one. */
  #availableBytes(): number {
    const { node, canReach, queuedBytes } = this.#options;
    const { id, lead, transferee } = node.core;
    if (lead === NONE || transferee !== NONE) return 0;
    if (lead === id) return Number.POSITIVE_INFINITY;
    return canReach(lead) ? FORWARDING_BYTES_MAX - queuedBytes(lead) : 0;
  }

  #given(nowMs: number): void {
    if (this.#options.node.core.term !== this.#term) this.#succeed();
    this.#givenMs = nowMs;
  }

  #succeed(): void {
    const { core } = this.#options.node;
    const { term } = core;
    this.#succession = { term, before: this.#leader, givenMs: this.#givenMs, appliedMs: null };
    this.#term = term;
    this.#leader = core.lead;
  }
}
