import assert from "node:assert/strict";
import type { Entry, HardState } from "../../../raft/types.ts";
import type { LogStorage, StateMachine } from "../../state-machine.ts";
import type { ProposalOwner } from "../sent-proposals.ts";

/** An owner that recognizes no entry, so that the group follows no proposal. */
export const NO_OWNER: ProposalOwner = {
  idOf: () => 0,
  mayRepeat: () => false,
  isAbandoned: () => false,
  lost: () => {},
};

/** A log whose durability the test decides. */
export class ManualLog implements LogStorage {
  readonly saved: number[] = [];
  readonly states: (HardState | null)[] = [];
  full = false;
  ticket = 0;
  durable = 0;
  flushes = 0;
  unsyncedBytes = 0;

  save(hardState: HardState | null, entries: readonly Entry[]): number {
    assert.equal(this.full, false, "saved into a full log");
    const last = this.states.findLast((state) => state !== null);
    const isVote = hardState?.term !== last?.term || hardState?.vote !== last?.vote;
    this.states.push(hardState);
    this.saved.push(...entries.map((entry) => entry.index));
    // A commit index alone is written with what comes next.
    if (entries.length > 0 || (hardState !== null && isVote)) this.ticket += 1;
    return this.ticket;
  }

  saveCommit(hardState: HardState): number {
    this.states.push(hardState);
    this.ticket += 1;
    return this.ticket;
  }

  flush(): void {
    this.flushes += 1;
  }

  durableTicket(): number {
    return this.durable;
  }

  pendingBytes(): number {
    return this.unsyncedBytes;
  }

  isFull(): boolean {
    return this.full;
  }

  keepFrom(index: number): number {
    return index;
  }

  readerAt(): never {
    throw new Error("nobody lacks anything");
  }

  isUnreadable(error: unknown): error is Error {
    throw error;
  }
}

/** Applies `perCall` entries a call, 0 for a stuck one. */
export class CountingMachine implements StateMachine {
  readonly applied: number[] = [];
  perCall = Number.POSITIVE_INFINITY;
  isBlocked = false;
  calls = 0;

  apply(entries: readonly Entry[], from: number, mayApply: (entry: Entry) => boolean): number {
    this.calls += 1;
    const countMax = this.isBlocked ? 0 : Math.min(entries.length - from, this.perCall);
    let count = 0;
    for (; count < countMax && mayApply(entries[from + count]!); count += 1) {
      this.applied.push(entries[from + count]!.index);
    }
    return count;
  }
}
