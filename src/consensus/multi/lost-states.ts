// Replicas that have their log, but whose state machine has lost its files.
//
// Such a replica votes and acknowledges entries as before, so the quorum stays. It applies
// no command until the leader has sent it a snapshot. It may win an election, because it may have
// the longest log. It then brings another replica up to date, and transfers the leadership.

import type { RawNode } from "../../raft/raw-node.ts";
import { NONE } from "../../raft/types.ts";
import type { Membership } from "./membership.ts";
import { type Body, Kind } from "./packets.ts";

/** The part of a `GroupReplica` that is needed here. */
interface Owner {
  readonly id: bigint;
  readonly node: RawNode;
  readonly applier: { readonly isLost: boolean };
  readonly newest: Membership;
  readonly isLeader: boolean;
  isUp(id: bigint): boolean;
  send(to: bigint, body: Body, node: bigint): void;
  transferTo(id: bigint): void;
}

/** What one replica knows about the lost states in its group. */
export class LostStates {
  readonly #replica: Owner;
  readonly #electionTicks: number;
  /** By replica id: for how many more ticks its last `lost` packet counts. */
  readonly #ticksLeft = new Map<bigint, number>();

  constructor(replica: Owner, electionTicks: number) {
    this.#replica = replica;
    this.#electionTicks = electionTicks;
  }

  has(id: bigint): boolean {
    return id === this.#replica.id ? this.#replica.applier.isLost : this.#ticksLeft.has(id);
  }

  /** True if replica `id` is up and has its state. */
  readonly isUsable = (id: bigint): boolean => this.#replica.isUp(id) && !this.has(id);

  /** Replica `id` has sent a `lost` packet. */
  add(id: bigint): void {
    this.#ticksLeft.set(id, this.#electionTicks);
  }

  /** Call at every tick, also while the replica sleeps. */
  tick(): void {
    const replica = this.#replica;
    for (const [id, left] of this.#ticksLeft) {
      if (left === 0) this.#ticksLeft.delete(id);
      else this.#ticksLeft.set(id, left - 1);
    }
    if (!replica.applier.isLost) return;
    for (const [id, node] of replica.newest.nodes) {
      if (id !== replica.id) replica.send(id, { kind: Kind.lost }, node);
    }
    const { core } = replica.node;
    for (const id of core.tracker.voterIds) {
      if (replica.isLeader && core.transferee === NONE) replica.transferTo(id);
    }
  }
}
