// The groups' side of placement: their Raft groups follow what the control group has decided.

import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Clock } from "../../platform/clock.ts";
import { POLL_MS, pollUntil } from "../../platform/sched/retry.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { Control } from "../node/control.ts";

/** Checks in a row that must find the preferred leader reachable, which may be stopping. */
const STEADY_CHECKS = 3;
/** Leadership transfers of one check. Each pauses the writes of a group for a round trip or two. */
const TRANSFERS_MAX = 16;

export interface MoverOptions {
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly heartbeatMs: number;
  readonly electionTicks: number;
  readonly raft: () => MultiRaft;
  readonly control: () => Control;
  readonly isReachable: (member: bigint) => boolean;
}

/**
 * The local placement may be old. That is harmless: a group ignores the target of an earlier epoch,
 * and the control group ignores an arrival at one.
 */
export class Mover {
  readonly #options: MoverOptions;
  /** The epoch of each `setReplicas` in flight. */
  readonly #requested = new Map<number, number>();
  /** For groups that this member leads in place of a reachable preferred leader: checks so far. */
  #misplaced = new Map<number, number>();
  /** Where a report is in flight. A replica that was replaced may never answer. */
  #reportingTo: Control | null = null;
  #ticks = 0;

  constructor(options: MoverOptions) {
    this.#options = options;
  }

  /** Call at every heartbeat interval. */
  tick(): void {
    this.#pursueMoves();
    this.#ticks += 1;
    if (this.#ticks % this.#options.electionTicks !== 0) return;
    this.#removeStale();
    this.#returnLeaderships();
    this.#raiseTerms();
  }

  /** Transfers all leaderships before a shutdown. Takes at most about one election timeout. */
  handOver(done: () => void): void {
    const { memberId, clock, heartbeatMs, electionTicks, raft, control, isReachable } =
      this.#options;
    const successors = new Map<number, bigint>();
    for (const group of raft().groups()) {
      if (!this.#leads(group)) continue;
      const { voters } = raft().status(group)!;
      const isAble = (id: bigint): boolean =>
        id !== memberId && voters.includes(id) && isReachable(id);
      const able = control().placement.holdersOf(group).filter(isAble);
      const successor = able[group % able.length];
      if (successor === undefined) continue;
      successors.set(group, successor);
      raft().transferLeader(group, successor, () => {});
    }
    const endMs = clock.monotonicMs() + electionTicks * heartbeatMs;
    const isOver = (): boolean =>
      clock.monotonicMs() >= endMs ||
      ![...successors].some(([group, to]) => this.#leads(group) && isReachable(to));
    // The new leaders may need this member's vote, and other members await its answers.
    pollUntil(clock, POLL_MS.leader, isOver, () => clock.startTimer(heartbeatMs, done));
  }

  #pursueMoves(): void {
    const { raft, control } = this.#options;
    const arrivals: pb.Arrival[] = [];
    for (const { group, to: nodes, epoch } of control().placement.moves.values()) {
      if (!this.#leads(group)) continue;
      const status = raft().status(group)!;
      if (status.epoch === epoch && !status.isMoving) arrivals.push({ group, epoch });
      if (status.epoch >= epoch || this.#requested.get(group) === epoch) continue;
      this.#requested.set(group, epoch);
      raft().setReplicas(group, { nodes, epoch }, () => {
        if (this.#requested.get(group) === epoch) this.#requested.delete(group);
      });
    }
    if (arrivals.length === 0 || this.#reportingTo === control()) return;
    this.#reportingTo = control();
    const value = { ...pb.createPlacementChange(), arrivals };
    control().propose({ case: "placement", value }, () => (this.#reportingTo = null));
  }

  /** A replica learns of its removal from its peers. They may all have left the cluster since. */
  #removeStale(): void {
    const { memberId, raft, control } = this.#options;
    const { placement } = control();
    for (const group of raft().groups()) {
      if (placement.holdersOf(group).includes(memberId)) continue;
      const isRemoved = group < placement.nextGroup && placement.creationOf(group) === undefined;
      // The local placement may not have the creation yet, or the move that added this replica.
      const isNewer =
        group >= placement.nextGroup || raft().status(group)!.epoch > placement.epochOf(group);
      if (isRemoved || !isNewer) raft().removeGroup(group, () => {});
    }
  }

  #returnLeaderships(): void {
    const { memberId, raft, control, isReachable } = this.#options;
    const { placement } = control();
    const before = this.#misplaced;
    let transfers = 0;
    this.#misplaced = new Map();
    for (const group of raft().groups()) {
      const preferred = placement.replicasOf(group)[0] ?? memberId;
      if (preferred === memberId || placement.moves.has(group)) continue;
      if (!isReachable(preferred) || !this.#leads(group)) continue;
      const checks = (before.get(group) ?? 0) + 1;
      if (checks < STEADY_CHECKS || transfers === TRANSFERS_MAX) this.#misplaced.set(group, checks);
      else {
        transfers += 1;
        raft().transferLeader(group, preferred, () => {});
      }
    }
  }

  /**
   * The ledger ignores a leader unless its term is new, but a rollback repeats terms. Each transfer
   * takes the next one. The others ignore the transfer of a leader that was merely deposed.
   */
  #raiseTerms(): void {
    const { memberId, raft, control, isReachable } = this.#options;
    for (const group of raft().groups()) {
      const { leader, term } = control().ledger.count(group);
      if (leader === memberId || !this.#leads(group) || raft().leadingTerm(group) > term) continue;
      const { voters } = raft().status(group)!;
      const next = voters.find((id) => id !== memberId && isReachable(id));
      if (next !== undefined) raft().transferLeader(group, next, () => {});
    }
  }

  #leads(group: number): boolean {
    return this.#options.raft().leadingTerm(group) > 0;
  }
}
