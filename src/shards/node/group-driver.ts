// Moves the local groups on: executes what the control group has resolved, and tells it the rest.

import { DiskWait } from "../../platform/disk-reads.ts";
import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { MAINTAIN_BYTES } from "../../state/apply/committer.ts";
import type { GroupState } from "../protocol/group-state.ts";
import type { CompactionHolds } from "../store/compaction-holds.ts";
import type { Control } from "./control.ts";
import type { GroupMachine } from "./group-machine.ts";
import type { Link } from "./link.ts";

/** Resolutions enter a group's log this often. No request waits for that. */
const LOG_EVERY_TICKS = 5;
/** They are split into entries of about this size. */
const RESOLUTIONS_BYTES = 1024 * 1024;
/** A freeze is aborted after this many election timeouts: its coordinator has probably died. */
const FREEZE_TIMEOUTS = 2;
/** A compaction reaches the groups this much later, so that current watchers never lose to it. */
const COMPACTION_DELAY_TIMEOUTS = 2;
/** Stored revisions that one step of compaction visits: about a millisecond. */
const COMPACTION_STEP = 500;
/** A compaction also visits this many for each executed write, so that it outpaces any load. */
const COMPACTION_PER_WRITE = 4;

export interface GroupDriverOptions {
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly holds: CompactionHolds;
  readonly link: () => Link;
  readonly electionTicks: number;
  readonly raft: () => MultiRaft<GroupMachine>;
  readonly control: () => Control;
  /** See `RollbackGuard`. */
  readonly mayPropose: (group: number) => boolean;
  readonly onExecuted: (group: number, executed: number) => void;
}

/**
 * Reports and aborts state facts about committed entries, so any replica may propose them at any
 * time. A leader reports at once. The others do so at a tick, in case the leader cannot.
 */
export class GroupDriver {
  readonly #options: GroupDriverOptions;
  /** Groups that may be able to evaluate or execute. */
  readonly #due = new Set<number>();
  /** The slots of each group in its last report. */
  readonly #reported = new Map<number, number>();
  /** Groups whose resolutions are being proposed. */
  readonly #logging = new Set<number>();
  /** For frozen groups: the slot, and the tick at which it is aborted. */
  readonly #freezes = new Map<number, { readonly slot: number; abortTick: number }>();
  /** For each group, the last log index that was applied when one of its freezes timed out. */
  readonly #timedOutAt = new Map<number, number>();
  readonly #compacting = new Set<number>();
  /** The callbacks of `compactNow`, each with the revision that it waits for. */
  readonly #afterCompaction = new Map<() => void, number>();
  /** The compaction point that the groups may use, and the one that they may use from `tick` on. */
  #compactRevision = 0;
  #nextCompaction = { revision: 0, tick: 0 };
  #ticks = 0;

  constructor(options: GroupDriverOptions) {
    this.#options = options;
  }

  /** A group has applied an entry, or was loaded. */
  changed(group: number): void {
    this.#due.add(group);
    this.#options.scheduler.add(this.#advancing, "apply");
  }

  /** True if the group has evaluated and executed all that it can. */
  isIdle(group: number): boolean {
    return !this.#due.has(group);
  }

  /** The control group has applied a record. */
  ledgerChanged(): void {
    const { ledger } = this.#options.control();
    for (const group of this.#options.raft().groups()) {
      if (ledger.count(group).resolved > this.#stateOf(group).progress.executed)
        this.changed(group);
    }
  }

  /** Tells the control group's leader what its ledger lacks of the local groups. */
  report(groups = this.#options.raft().groups()): void {
    const { memberId, control, raft, link } = this.#options;
    const { ledger, leader } = control();
    const all = groups.map((group): pb.Report => {
      const { slots, progress, policy } = this.#stateOf(group);
      const { logged, barrier } = progress;
      const term = this.#leads(group) ? raft().leadingTerm(group) : 0;
      this.#reported.set(group, slots);
      return { group, slots, logged, policy, barrier, term, leader: term > 0 ? memberId : 0n };
    });
    const reports = all.filter((report) => ledger.isNews(report));
    if (reports.length === 0 || leader === 0n) return;
    link().ask(leader, { group: 0, slots: 0, kind: { case: "reports", value: { reports } } });
  }

  /** Compacts without the usual delay, and calls `done` at a tick after that. */
  compactNow(done: () => void): void {
    this.#compactRevision = this.#options.control().compactRevision;
    for (const group of this.#options.raft().groups()) this.#compact(group);
    this.#afterCompaction.set(done, this.#compactRevision);
  }

  tick(): void {
    this.#ticks += 1;
    this.#adoptCompaction();
    for (const [done, revision] of this.#afterCompaction) {
      if (this.#compacting.values().some((group) => this.#isCompactingTo(group, revision)))
        continue;
      this.#afterCompaction.delete(done);
      done();
    }
    for (const group of this.#options.raft().groups()) {
      this.#abortIfLate(group);
      this.#compact(group);
      if ((this.#ticks + group) % LOG_EVERY_TICKS === 0) this.#logResolutions(group);
    }
    this.report();
  }

  readonly #advancing: Task = {
    step: () => {
      const [group] = this.#due;
      if (group !== undefined) this.#advance(group);
      return this.#due.size === 0 ? "done" : "again";
    },
  };

  #advance(group: number): void {
    const { control, raft, onExecuted } = this.#options;
    this.#due.delete(group);
    if (this.#hasLeft(group)) return;
    const machine = raft().stateMachine(group)!;
    if (machine.needsSnapshot) return;
    const { state } = machine;
    const before = state.progress.executed;
    if (!machine.step(control().ledger.unlogged(group))) this.#due.add(group);
    else if (machine.isCatchingUp) {
      machine.isCatchingUp = false;
      raft().resume(group);
    }
    const { executed } = state.progress;
    if (state.slots !== this.#reported.get(group) && this.#leads(group)) this.report([group]);
    if (state.frozenSlot > 0) this.#abortIfLate(group);
    if (this.#compacting.has(group))
      this.#remove(group, COMPACTION_PER_WRITE * (executed - before));
    if (executed > before || !this.#due.has(group)) onExecuted(group, executed);
  }

  /** Lets the control group forget resolutions, and serves replicas that are behind in both. */
  #logResolutions(group: number): void {
    const { control, raft } = this.#options;
    const unlogged = control().ledger.unlogged(group);
    if (unlogged.length === 0 || this.#logging.has(group) || !this.#leads(group)) return;
    const { logged } = this.#stateOf(group).progress;
    const list: pb.Resolution[] = [];
    let bytes = 0;
    for (const resolution of unlogged) {
      if (resolution.slot <= logged) continue;
      list.push(resolution);
      bytes += pb.sizeResolution(resolution);
      if (bytes >= RESOLUTIONS_BYTES) break;
    }
    if (list.length === 0) return;
    this.#logging.add(group);
    const command = pb.encodeCommandToBytes({ command: { case: "resolutions", value: { list } } });
    raft().propose(group, command, () => this.#logging.delete(group));
  }

  /**
   * The freezes that were queued behind one that timed out may have lost their coordinators too.
   * They are aborted as soon as they hold, or each would stop the group for a timeout of its own.
   * A coordinator that is alive tries again.
   */
  #abortIfLate(group: number): void {
    const { control, electionTicks } = this.#options;
    const { frozenSlot: slot, frozenIndex, progress } = this.#stateOf(group);
    if (slot === 0) return void this.#freezes.delete(group);
    const isSuspect = frozenIndex <= (this.#timedOutAt.get(group) ?? 0);
    let freeze = this.#freezes.get(group);
    if (freeze?.slot !== slot) {
      freeze = { slot, abortTick: this.#ticks + (isSuspect ? 0 : FREEZE_TIMEOUTS * electionTicks) };
      this.#freezes.set(group, freeze);
    }
    if (this.#ticks < freeze.abortTick) return;
    freeze.abortTick = this.#ticks + electionTicks;
    if (!isSuspect) this.#timedOutAt.set(group, progress.index);
    control().propose({ case: "abort", value: { parts: [{ group, slot, steps: [] }] } });
  }

  #adoptCompaction(): void {
    const { control, electionTicks } = this.#options;
    if (this.#ticks < this.#nextCompaction.tick) return;
    this.#compactRevision = Math.max(this.#compactRevision, this.#nextCompaction.revision);
    const tick = this.#ticks + COMPACTION_DELAY_TIMEOUTS * electionTicks;
    this.#nextCompaction = { revision: control().compactRevision, tick };
  }

  /** Evaluation reads only the newest state, so each replica may compact when it likes. */
  #compact(group: number): void {
    const { store, isWriting } = this.#stateOf(group).keys;
    const { holds, control } = this.#options;
    if (isWriting || !control().ledger.has(group)) return;
    const revision = Math.min(this.#compactRevision, store.currentRevision, holds.limit());
    if (revision > Math.max(store.compactRevision, 1)) store.compact(revision);
    if (store.finishedCompactRevision === store.compactRevision) return;
    this.#compacting.add(group);
    this.#options.scheduler.add(this.#removing);
  }

  /** Later compactions do not count, because they may keep coming faster than they end. */
  #isCompactingTo(group: number, revision: number): boolean {
    if (this.#hasLeft(group)) return false;
    const { store } = this.#stateOf(group).keys;
    return store.finishedCompactRevision < Math.min(revision, store.compactRevision);
  }

  readonly #resumeRemoving = (): void => this.#options.scheduler.add(this.#removing);

  readonly #removing: Task = {
    step: () => {
      const [group] = this.#compacting;
      if (group === undefined) return "done";
      if (this.#hasLeft(group)) return "again";
      // If the compaction must wait, the next tick continues.
      return this.#remove(group, COMPACTION_STEP) ? "again" : "asleep";
    },
  };

  /** Does some of the group's compaction. Returns false if that must wait. */
  #remove(group: number, changes: number): boolean {
    const { file } = this.#options.raft().stateMachine(group)!;
    const { store, isWriting } = file.state.keys;
    if (file.isBehind || isWriting) return false;
    const outcome = store.reads.attempt(() => store.compactStep(changes));
    if (outcome instanceof DiskWait) outcome.listen(this.#resumeRemoving);
    if (outcome === "idle" && !store.maintain(MAINTAIN_BYTES)) this.#compacting.delete(group);
    file.changed();
    return outcome === "idle" || outcome === "working";
  }

  /** True if the local replica was removed. The group is then forgotten. */
  #hasLeft(group: number): boolean {
    if (this.#options.raft().stateMachine(group) !== undefined) return false;
    for (const groups of [this.#reported, this.#freezes, this.#compacting]) groups.delete(group);
    return true;
  }

  #leads(group: number): boolean {
    const { raft, mayPropose } = this.#options;
    return raft().leadingTerm(group) > 0 && mayPropose(group);
  }

  #stateOf(group: number): GroupState {
    return this.#options.raft().stateMachine(group)!.state;
  }
}
