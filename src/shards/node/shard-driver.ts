// Moves the local shards on: executes what the control group has resolved, and tells it the rest.

import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { MAINTAIN_BYTES } from "../../state/apply/committer.ts";
import type { ShardState } from "../protocol/shard-state.ts";
import type { ShardDatabase } from "../store/shard-database.ts";
import type { Control } from "./control.ts";
import type { ShardReplica } from "./shard-replica.ts";

/** A report that is not applied after this many ticks may be lost, so the next one is sent. */
const REPORT_TICKS = 3;
/** Resolutions enter a shard's log this often. No request waits for that. */
const LOG_EVERY_TICKS = 5;
/** They are split into entries of about this size. */
const RESOLUTIONS_BYTES = 1024 * 1024;
/** A freeze is aborted after this many election timeouts: its coordinator has probably died. */
const FREEZE_TIMEOUTS = 2;
/** A compaction reaches the shards this much later, so that current watchers never lose to it. */
const COMPACTION_DELAY_TIMEOUTS = 2;
/** Stored revisions that one step of compaction visits: about a millisecond. */
const COMPACTION_STEP = 100;

export interface ShardDriverOptions {
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly database: ShardDatabase;
  readonly electionTicks: number;
  readonly raft: () => MultiRaft<ShardReplica>;
  readonly control: () => Control;
  readonly onExecuted: (shard: number, executed: number) => void;
}

/**
 * Reports and aborts state facts about committed entries, so any replica may propose them at any
 * time. A leader reports at once. The others do so at a tick, in case the leader cannot.
 */
export class ShardDriver {
  readonly #options: ShardDriverOptions;
  /** Shards that may be able to evaluate or execute. */
  readonly #due = new Set<number>();
  /** Shards with entries that wait for a resolution. */
  readonly #unresolved = new Set<number>();
  readonly #unreported = new Set<number>();
  /** Shards whose resolutions are being proposed. */
  readonly #logging = new Set<number>();
  /** For frozen shards: the slot, and the tick at which it is aborted. */
  readonly #freezes = new Map<number, { readonly slot: number; abortTick: number }>();
  /** For each shard, the last log index that was applied when one of its freezes timed out. */
  readonly #timedOutAt = new Map<number, number>();
  readonly #compacting = new Set<number>();
  readonly #afterCompaction: (() => void)[] = [];
  /** The compaction point that the shards may use, and the one that they may use from `tick` on. */
  #compactRevision = 0;
  #nextCompaction = { revision: 0, tick: 0 };
  /** The report in flight, with the tick at which it was proposed. */
  #report: { readonly tick: number } | null = null;
  #ticks = 0;
  /** The shard whose last step has ended within an entry. It is also in `#due`. */
  #interrupted: number | null = null;

  constructor(options: ShardDriverOptions) {
    this.#options = options;
  }

  /** A shard has applied an entry, or was loaded. */
  changed(shard: number): void {
    this.#due.add(shard);
    this.#options.scheduler.add(this.#advancing, "apply");
  }

  /** The control group has applied a record. */
  ledgerChanged(): void {
    for (const shard of this.#unresolved) this.changed(shard);
  }

  /** Compacts without the usual delay, and calls `done` at a tick after that. */
  compactNow(done: () => void): void {
    this.#compactRevision = this.#options.control().compactRevision;
    for (const shard of this.#options.raft().groups()) this.#compact(shard);
    this.#afterCompaction.push(done);
  }

  tick(): void {
    this.#ticks += 1;
    this.#adoptCompaction();
    if (this.#compacting.size === 0) for (const done of this.#afterCompaction.splice(0)) done();
    for (const shard of this.#options.raft().groups()) {
      const isDue = (this.#ticks + shard) % LOG_EVERY_TICKS === 0;
      // A shard without pending entries has no freeze, and nothing urgent to report.
      if (!isDue && !this.#unresolved.has(shard)) continue;
      this.#unreported.add(shard);
      this.#abortIfLate(shard);
      if (!isDue) continue;
      this.#logResolutions(shard);
      this.#compact(shard);
    }
    if (this.#report !== null && this.#ticks - this.#report.tick >= REPORT_TICKS)
      this.#report = null;
    this.#sendReport();
  }

  readonly #advancing: Task = {
    step: () => {
      const [shard] = this.#interrupted === null ? this.#due : [this.#interrupted];
      if (shard !== undefined) this.#advance(shard);
      if (this.#due.size > 0) return false;
      this.#sendReport();
      return true;
    },
  };

  #advance(shard: number): void {
    const { control, raft, onExecuted } = this.#options;
    this.#due.delete(shard);
    this.#interrupted = null;
    if (this.#hasLeft(shard)) return;
    const state = this.#stateOf(shard);
    const replica = raft().stateMachine(shard)!;
    const outcome = replica.step(control().ledger.unlogged(shard));
    if (outcome === "paused") this.#interrupted = shard;
    if (outcome !== "idle") this.#due.add(shard);
    else if (replica.isCatchingUp) {
      replica.isCatchingUp = false;
      raft().resume(shard);
    }
    if (state.pendingBytes > 0) this.#unresolved.add(shard);
    else this.#unresolved.delete(shard);
    const isNew = state.slots > control().ledger.count(shard).resolved;
    if (isNew && this.#leads(shard)) this.#unreported.add(shard);
    if (state.frozenSlot > 0) this.#abortIfLate(shard);
    onExecuted(shard, state.progress.executed);
  }

  /** One report at a time: at once when idle, and in batches under load. */
  #sendReport(): void {
    if (this.#report !== null) return;
    const control = this.#options.control();
    const reports: pb.Report[] = [];
    for (const shard of this.#unreported) {
      if (this.#hasLeft(shard)) continue;
      const { slots, progress, policy } = this.#stateOf(shard);
      const known = control.ledger.count(shard);
      if (slots > known.resolved || progress.logged > known.logged) {
        reports.push({ shard, slots, logged: progress.logged, policy });
      }
    }
    this.#unreported.clear();
    if (reports.length === 0) return;
    const report = { tick: this.#ticks };
    this.#report = report;
    control.propose({ case: "cut", value: { reports } }, () => {
      if (this.#report === report) this.#report = null;
      if (this.#unreported.size > 0) this.#options.scheduler.add(this.#advancing, "apply");
    });
  }

  /** Lets the control group forget resolutions, and serves replicas that are behind in both. */
  #logResolutions(shard: number): void {
    const { control, raft } = this.#options;
    const unlogged = control().ledger.unlogged(shard);
    if (unlogged.length === 0 || this.#logging.has(shard) || !this.#leads(shard)) return;
    const { logged } = this.#stateOf(shard).progress;
    const list: pb.Resolution[] = [];
    let bytes = 0;
    for (const resolution of unlogged) {
      if (resolution.slot <= logged) continue;
      list.push(resolution);
      bytes += pb.sizeResolution(resolution);
      if (bytes >= RESOLUTIONS_BYTES) break;
    }
    if (list.length === 0) return;
    this.#logging.add(shard);
    const command = pb.encodeCommandToBytes({ command: { case: "resolutions", value: { list } } });
    raft().propose(shard, command, () => this.#logging.delete(shard));
  }

  /**
   * The freezes that were queued behind one that timed out may have lost their coordinators too.
   * They are aborted as soon as they hold, or each would stop the shard for a timeout of its own.
   * A coordinator that is alive tries again.
   */
  #abortIfLate(shard: number): void {
    const { control, electionTicks } = this.#options;
    const { frozenSlot: slot, frozenIndex, progress } = this.#stateOf(shard);
    if (slot === 0) return void this.#freezes.delete(shard);
    const isSuspect = frozenIndex <= (this.#timedOutAt.get(shard) ?? 0);
    let freeze = this.#freezes.get(shard);
    if (freeze?.slot !== slot) {
      freeze = { slot, abortTick: this.#ticks + (isSuspect ? 0 : FREEZE_TIMEOUTS * electionTicks) };
      this.#freezes.set(shard, freeze);
    }
    if (this.#ticks < freeze.abortTick) return;
    freeze.abortTick = this.#ticks + electionTicks;
    if (!isSuspect) this.#timedOutAt.set(shard, progress.index);
    control().propose({ case: "abort", value: { parts: [{ shard, slot, steps: [] }] } });
  }

  #adoptCompaction(): void {
    const { control, electionTicks } = this.#options;
    if (this.#ticks < this.#nextCompaction.tick) return;
    this.#compactRevision = Math.max(this.#compactRevision, this.#nextCompaction.revision);
    const tick = this.#ticks + COMPACTION_DELAY_TIMEOUTS * electionTicks;
    this.#nextCompaction = { revision: control().compactRevision, tick };
  }

  /** Evaluation reads only the newest state, so each replica may compact when it likes. */
  #compact(shard: number): void {
    const { store, isWriting } = this.#stateOf(shard).keys;
    if (isWriting) return;
    const { holds } = this.#options.database;
    const revision = Math.min(this.#compactRevision, store.currentRevision, holds.limit());
    if (revision > Math.max(store.compactRevision, 1)) store.compact(revision);
    if (store.finishedCompactRevision === store.compactRevision) return;
    this.#compacting.add(shard);
    this.#options.scheduler.add(this.#removing);
  }

  readonly #removing: Task = {
    step: () => {
      const { database } = this.#options;
      const [shard] = this.#compacting;
      // The next tick of that shard continues.
      if (shard === undefined || database.isBehind || database.hasOpenWrite) return true;
      if (this.#hasLeft(shard)) return false;
      const { store } = this.#stateOf(shard).keys;
      const isDone =
        store.compactStep(COMPACTION_STEP) === "idle" && !store.maintain(MAINTAIN_BYTES);
      if (isDone) this.#compacting.delete(shard);
      database.changed();
      return false;
    },
  };

  /** True if the local replica was removed. The shard is then forgotten. */
  #hasLeft(shard: number): boolean {
    if (this.#options.raft().stateMachine(shard) !== undefined) return false;
    for (const shards of [this.#unresolved, this.#freezes, this.#compacting]) shards.delete(shard);
    return true;
  }

  #leads(shard: number): boolean {
    return this.#options.raft().status(shard)?.leader === this.#options.memberId;
  }

  #stateOf(shard: number): ShardState {
    return this.#options.raft().stateMachine(shard)!.state;
  }
}
