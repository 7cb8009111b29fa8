// Answers requests for the groups that a member holds.

import { type DiskReads, DiskWait } from "../../platform/disk-reads.ts";
import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { RoundRobin } from "../../platform/sched/round-robin.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { answerOf } from "../protocol/group-reader.ts";
import type { GroupState } from "../protocol/group-state.ts";
import { readHistory } from "../snapshot/history-page.ts";
import type { GroupFiles } from "../store/group-files.ts";
import { FeedServer } from "../watch/feed-server.ts";
import type { Control } from "./control.ts";
import type { CutProposer } from "./cut-proposer.ts";
import type { OnAnswer } from "./link.ts";
import { LongReads } from "./long-reads.ts";
import type { GroupMachine } from "./group-machine.ts";
import { WriteQueue } from "./write-queue.ts";

/** Requests that wait for their turn or for a replica to catch up: some tens of megabytes. */
const REQUESTS_MAX = 50_000;
/** A long read that names no timeout is given up after this many times `patienceMs`. */
const LONG_READ_PATIENCES = 10;

interface Received {
  readonly request: pb.Request;
  readonly onAnswer: OnAnswer;
  readonly untilMs: number;
}

export interface GroupServerOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly reads: DiskReads;
  readonly files: GroupFiles;
  readonly raft: () => MultiRaft<GroupMachine>;
  /** How long a read waits for its replica. The asking member has turned to another by then. */
  readonly patienceMs: number;
  readonly control: () => Control;
  readonly cuts: CutProposer;
  /** See `RollbackGuard`. */
  readonly mayPropose: (group: number) => boolean;
  /** For the ranges that members watch. */
  readonly hashSeed: number;
  readonly feedMemory: MemoryAccount;
  /** For long reads. */
  readonly memory: MemoryAccount;
}

/** Invariant: a read is answered only by a replica that has executed the slots that it names. */
export class GroupServer {
  /** Set at a graceful shutdown. Commands are then refused, since their answers could be lost. */
  isLeaving = false;
  readonly #options: GroupServerOptions;
  /** By client. */
  readonly #inbox = new RoundRobin<Received>();
  /** Reads that wait, by group. */
  readonly #early = new Map<number, Received[]>();
  #earlyCount = 0;
  /** Requests that wait for the disk, each with the function that cancels its wake-up. */
  readonly #cold = new Map<Received, () => void>();
  readonly #longReads: LongReads;
  readonly #feeds: FeedServer;
  /** For the groups that this member leads, or has led. */
  readonly #writes = new Map<number, WriteQueue>();

  constructor(options: GroupServerOptions) {
    this.#options = options;
    this.#longReads = new LongReads(options);
    this.#feeds = new FeedServer({
      clock: options.clock,
      scheduler: options.scheduler,
      memory: options.feedMemory,
      hashSeed: options.hashSeed,
      electionTimeoutMs: options.patienceMs,
      control: options.control,
      stateOf: (group) => this.#stateOf(group),
    });
  }

  /** Each request is one step of a task, since one range may ask all groups of a member. */
  serve(request: pb.Request, onAnswer: OnAnswer): void {
    const { clock, patienceMs, files, cuts } = this.#options;
    const { group, kind } = request;
    if (kind?.case === "hold") return files.holds.update(kind.value);
    if (kind?.case === "reports") return cuts.add(kind.value.reports);
    if (kind?.case === "writes") return this.#write(group, kind.value, onAnswer);
    if (kind?.case === "poll") return this.#feeds.poll(request, kind.value, onAnswer);
    if (kind?.case === "flush") return this.#feeds.flush(request, kind.value);
    const held = this.#inbox.size + this.#earlyCount + this.#cold.size;
    if (held >= REQUESTS_MAX) return refuse(onAnswer);
    this.#enqueue({ request, onAnswer, untilMs: clock.monotonicMs() + patienceMs });
  }

  /** The group has executed more slots. */
  advanced(group: number, executed: number): void {
    this.#feeds.advanced(group);
    for (const read of this.#takeEarly(group, ({ request }) => request.slots <= executed)) {
      this.#enqueue(read);
    }
  }

  /** Call at every heartbeat. */
  expire(nowMs: number): void {
    this.#longReads.tick();
    this.#feeds.expire(nowMs);
    for (const [received, cancel] of this.#cold) {
      if (received.untilMs > nowMs) continue;
      cancel();
      this.#cold.delete(received);
      refuse(received.onAnswer);
    }
    for (const [group, queue] of this.#writes) {
      const isCurrent = this.#stateOf(group) === queue.state;
      const isServed = isCurrent && this.#takesWrites(group);
      queue.refuseOlder(isServed ? nowMs - this.#options.patienceMs : Infinity);
      if (!isCurrent) this.#writes.delete(group);
    }
    for (const group of this.#early.keys()) {
      for (const read of this.#takeEarly(group, ({ untilMs }) => untilMs <= nowMs)) {
        refuse(read.onAnswer);
      }
    }
  }

  #enqueue(received: Received): void {
    const { kind } = received.request;
    const client = kind?.case === "read" || kind?.case === "gets" ? kind.value.client : "";
    this.#inbox.add([client], received);
    this.#options.scheduler.add(this.#answering, "request");
  }

  readonly #answering: Task = {
    step: () => {
      if (this.#inbox.size > 0) this.#answer(this.#inbox.take());
      return this.#inbox.size === 0 ? "done" : "again";
    },
  };

  #answer(received: Received): void {
    const { request, onAnswer } = received;
    const { group, slots, kind } = request;
    const state = this.#stateOf(group);
    if (kind?.case === "inventory") onAnswer(answerOf({ inventory: this.#inventory() }));
    else if (state === undefined || kind === undefined) refuse(onAnswer);
    else if (kind.case === "freeze" || kind.case === "import") this.#propose(group, kind, onAnswer);
    else if (kind.case === "confirm") {
      this.#options.raft().readIndex(group, (error) => {
        if (error === null) onAnswer(answerOf({}));
      });
    } else if (state.progress.executed < slots) {
      const early = this.#early.get(group) ?? [];
      this.#early.set(group, early);
      early.push(received);
      this.#earlyCount += 1;
    } else if (kind.case === "read") this.#read(group, state, kind.value, onAnswer);
    else if (kind.case === "history") {
      this.#attempt(received, () => readHistory(state.keys.store, kind.value));
    } else if (kind.case === "scan") {
      this.#attempt(received, () => state.keys.reader.scan(kind.value));
    } else if (kind.case === "gets") onAnswer(state.keys.reader.gets(kind.value));
  }

  /** Answers with the result of `read`. If that has to wait for the disk, the request does too. */
  #attempt(received: Received, read: () => pb.Answer): void {
    const answer = this.#options.reads.attempt(read);
    if (!(answer instanceof DiskWait)) return received.onAnswer(answer);
    const resume = (): void => {
      this.#cold.delete(received);
      this.#enqueue(received);
    };
    answer.listen(resume);
    this.#cold.set(received, () => answer.forget(resume));
  }

  #stateOf(group: number): GroupState | undefined {
    const machine = this.#options.raft().stateMachine(group);
    return machine?.needsSnapshot === false ? machine.state : undefined;
  }

  #takesWrites(group: number): boolean {
    const { raft, mayPropose } = this.#options;
    return !this.isLeaving && raft().leadingTerm(group) > 0 && mayPropose(group);
  }

  #write(group: number, batch: pb.WriteBatch, onAnswer: OnAnswer): void {
    const { clock, scheduler, raft, control } = this.#options;
    const state = this.#stateOf(group);
    if (state === undefined || !this.#takesWrites(group)) return refuse(onAnswer);
    control().checkQuota();
    const queue =
      this.#writes.get(group) ??
      new WriteQueue({
        clock,
        scheduler,
        state,
        propose: (command, done) => raft().propose(group, command, done),
        isDiskShort: () => control().isDiskShort,
      });
    this.#writes.set(group, queue);
    // After a Raft snapshot, the next tick replaces the queue.
    if (queue.state === state) queue.add(batch, onAnswer);
    else refuse(onAnswer);
  }

  #read(group: number, state: GroupState, read: pb.Read, onAnswer: OnAnswer): void {
    const { clock, raft, patienceMs } = this.#options;
    this.#longReads.start({
      client: read.client,
      begin: (size) => state.keys.reader.read(read, size),
      onAnswer,
      untilMs: clock.monotonicMs() + (read.timeoutMs || LONG_READ_PATIENCES * patienceMs),
      isCurrent: () => raft().stateMachine(group)?.state === state,
    });
  }

  #inventory(): pb.Inventory {
    const raft = this.#options.raft();
    const { sizeBytes: dbSize, sizeInUseBytes: dbSizeInUse } = this.#options.files.sizes(
      () => true,
    );
    const replicas = raft.groups().map((group) => {
      const { term, leader, voters, isMoving } = raft.status(group)!;
      const state = this.#stateOf(group);
      const keys = state?.keys.store.keyCount ?? 0;
      // A replica that waits for its keys does not count as available.
      const isLeader = leader === raft.id;
      const isVoter = !!state && voters.includes(raft.id);
      return { group, term, isLeader, isVoter, isMoving, keys };
    });
    return { replicas, dbSize, dbSizeInUse };
  }

  #propose(group: number, command: pb.CommandCommand, onAnswer: OnAnswer): void {
    const { raft, control, mayPropose } = this.#options;
    if (this.isLeaving || !mayPropose(group)) return refuse(onAnswer);
    if (command?.case === "import" && control().isDiskShort) {
      return onAnswer(answerOf({ status: pb.AnswerStatus.DISK_FULL }));
    }
    control().checkQuota();
    raft().propose(group, pb.encodeCommandToBytes({ command }), (error, ticket) => {
      if (ticket) {
        ticket.onAnswer = onAnswer;
        if (ticket.isQueued) onAnswer(answerOf({ status: pb.AnswerStatus.QUEUED }));
      } else if (error === null) onAnswer(answerOf({}));
      else if (error.mayHaveApplied) onAnswer(answerOf({ status: pb.AnswerStatus.IN_DOUBT }));
      else refuse(onAnswer);
    });
  }

  #takeEarly(group: number, isTaken: (read: Received) => boolean): readonly Received[] {
    const early = this.#early.get(group);
    if (early === undefined) return [];
    const taken = early.filter(isTaken);
    this.#earlyCount -= taken.length;
    if (taken.length === early.length) this.#early.delete(group);
    else
      this.#early.set(
        group,
        early.filter((read) => !isTaken(read)),
      );
    return taken;
  }
}

function refuse(onAnswer: OnAnswer): void {
  onAnswer(answerOf({ status: pb.AnswerStatus.REFUSED }));
}
