import type { Clock } from "../../platform/clock.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { EncodedConfChange } from "../../raft/conf-change-codec.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, EntryType, NONE } from "../../raft/types.ts";
import { WaitingProposals } from "./waiting-proposals.ts";

/**
 * Committed entries that may wait for apply before proposals are refused with `etcdserver: too many
 * requests` (etcd: 5000).
 */
export const APPLY_BACKLOG_MAX = 5000;

/**
 * Forwarded proposals are dropped at this multiple of the `proposals` cap. It is above 1 because
 * their clients get no error, and the leader's own clients must not take all capacity.
 */
const FORWARDED_FACTOR = 2;
/**
 * Proposals wait while this part of the send queue to the leader is used. A full queue drops
 * messages, and proposals are never retransmitted.
 */
const FORWARDING_FRACTION = 1 / 4;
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
  readonly memory: MemoryBudget;
  readonly node: RawNode;
  /** Callers give up a proposal after this time. */
  readonly timeoutMs: number;
  /** The last applied entry. */
  readonly applied: () => { readonly index: number; readonly term: number };
  /** False when a message to member `id` would be lost. */
  readonly canReach: (id: bigint) => boolean;
  /** Bytes queued for member `id` ahead of a new proposal. */
  readonly queuedBytes: (id: bigint) => number;
}

/** One leader replaced another. */
interface LeaderChange {
  readonly term: number;
  /** The previous leader; NONE if this member knew none. */
  readonly before: bigint;
  /** When this member last sent proposals to the previous leader. */
  readonly givenMs: number;
  /** When it was noticed that an entry of `term` is applied; null: none is yet. */
  appliedMs: number | null;
}

/**
 * Passes proposals to the leader, local or remote. They are queued while there is no leader, during
 * a leadership transfer, and while the leader is unreachable or its send queue is full.
 */
export class Proposals {
  readonly #options: ProposalsOptions;
  readonly #bytesMax: number;
  readonly #forwardingBytesMax: number;
  readonly #waiting = new WaitingProposals();
  /** The leader that last got proposals from here, its term, and when that was. */
  #leader = NONE;
  #term = 0;
  #givenMs = Number.NEGATIVE_INFINITY;
  #leaderChange: LeaderChange | null = null;
  /** The last term that began with a leadership transfer (MsgTimeoutNow). */
  #handedOverTerm = 0;

  constructor(options: ProposalsOptions) {
    this.#options = options;
    // The fixed cap: readers that use up the total must not make writes fail.
    this.#bytesMax = options.memory.capBytes("proposals");
    this.#forwardingBytesMax = options.memory.peerQueueBytesMax * FORWARDING_FRACTION;
  }

  /** Payload of the proposals that are queued here or not committed yet. */
  get pendingBytes(): number {
    return this.#options.node.core.uncommittedBytes + this.#waiting.payloadBytes;
  }

  /** Null when `data` was taken; it must not change afterwards. Priority doubles the backlog. */
  add(data: Uint8Array, hasPriority = false): Refusal | null {
    const { node, applied } = this.#options;
    const { core } = node;
    const waiting = core.log.committed - applied().index + this.#waiting.count;
    if (waiting > APPLY_BACKLOG_MAX * (hasPriority ? 2 : 1)) return "too many requests";
    const bytes = this.pendingBytes;
    if (bytes > 0 && bytes + data.length > this.#bytesMax) return "uncommitted limit";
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
   * Queues proposals that another member forwarded after checking its own limits. If this member is
   * over its limit, they are dropped like a lost message.
   */
  addForwarded(entries: readonly Entry[]): void {
    if (this.pendingBytes > FORWARDED_FACTOR * this.#bytesMax) return;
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
    if (core.lead !== NONE && core.term !== this.#term) this.#recordLeaderChange();
    const leaderChange = this.#leaderChange;
    if (leaderChange === null || applied().term < leaderChange.term)
      return Number.NEGATIVE_INFINITY;
    const nowMs = clock.monotonicMs();
    leaderChange.appliedMs ??= nowMs;
    const { before, appliedMs, givenMs, term } = leaderChange;
    const isDead = term !== this.#handedOverTerm && !canReach(before);
    const passesOn = before !== NONE && before !== core.id && !isDead;
    if (passesOn && nowMs - appliedMs < PASS_ON_MS) return Number.NEGATIVE_INFINITY;
    return givenMs + INSTANT_MS;
  }

  /** Bytes that the leader can accept now; 0 during a leadership transfer. */
  #availableBytes(): number {
    const { node, canReach, queuedBytes } = this.#options;
    const { id, lead, transferee } = node.core;
    if (lead === NONE || transferee !== NONE) return 0;
    if (lead === id) return Number.POSITIVE_INFINITY;
    return canReach(lead) ? this.#forwardingBytesMax - queuedBytes(lead) : 0;
  }

  #given(nowMs: number): void {
    if (this.#options.node.core.term !== this.#term) this.#recordLeaderChange();
    this.#givenMs = nowMs;
  }

  #recordLeaderChange(): void {
    const { core } = this.#options.node;
    const { term } = core;
    this.#leaderChange = { term, before: this.#leader, givenMs: this.#givenMs, appliedMs: null };
    this.#term = term;
    this.#leader = core.lead;
  }
}
