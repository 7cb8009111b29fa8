// Answers requests for the shards that a member holds.

import { Queue } from "../../base/queue.ts";
import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { answerOf } from "../protocol/shard-keys.ts";
import type { ShardState } from "../protocol/shard-state.ts";
import { readHistory } from "../snapshot/history-page.ts";
import type { ShardDatabase } from "../store/shard-database.ts";
import type { OnAnswer } from "./link.ts";
import { LongReads } from "./long-reads.ts";
import type { ShardReplica } from "./shard-replica.ts";

/** Requests that wait for their turn or for a replica to catch up: some tens of megabytes. */
const REQUESTS_MAX = 50_000;
/** A shard refuses entries while so many bytes wait for the control group, which may be down. */
const PENDING_BYTES_MAX = 2 * 1024 * 1024;
/** A long read is given up after this many times `patienceMs`: its request has timed out. */
const LONG_READ_PATIENCES = 10;

interface Received {
  readonly request: pb.Request;
  readonly onAnswer: OnAnswer;
  readonly untilMs: number;
}

export interface ShardServerOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly database: ShardDatabase;
  readonly raft: () => MultiRaft<ShardReplica>;
  /** How long a read waits for its replica. The asking member has turned to another by then. */
  readonly patienceMs: number;
  readonly onCommand: () => void;
  readonly isDiskShort: () => boolean;
  /** For long reads. */
  readonly memory: MemoryAccount;
}

/** Invariant: a read is answered only by a replica that has executed the slots that it names. */
export class ShardServer {
  /** Set at a graceful shutdown. Commands are then refused, since their answers could be lost. */
  isLeaving = false;
  readonly #options: ShardServerOptions;
  readonly #inbox = new Queue<Received>();
  /** Reads that wait, by shard. */
  readonly #early = new Map<number, Received[]>();
  #earlyCount = 0;
  readonly #longReads: LongReads;

  constructor(options: ShardServerOptions) {
    this.#options = options;
    this.#longReads = new LongReads(options);
  }

  /** Each request is one step of a task, since one range may ask all shards of a member. */
  serve(request: pb.Request, onAnswer: OnAnswer): void {
    const { clock, patienceMs, database } = this.#options;
    if (request.kind?.case === "hold") {
      database.holds.update(request.kind.value);
      return onAnswer(answerOf({}));
    }
    if (this.#inbox.size + this.#earlyCount >= REQUESTS_MAX) return refuse(onAnswer);
    this.#enqueue({ request, onAnswer, untilMs: clock.monotonicMs() + patienceMs });
  }

  /** The shard has executed more slots. */
  advanced(shard: number, executed: number): void {
    for (const read of this.#takeEarly(shard, ({ request }) => request.slots <= executed)) {
      this.#enqueue(read);
    }
  }

  /** Call at every heartbeat. */
  expire(nowMs: number): void {
    this.#longReads.tick();
    for (const shard of this.#early.keys()) {
      for (const read of this.#takeEarly(shard, ({ untilMs }) => untilMs <= nowMs)) {
        refuse(read.onAnswer);
      }
    }
  }

  #enqueue(received: Received): void {
    this.#inbox.push(received);
    this.#options.scheduler.add(this.#answering, "request");
  }

  readonly #answering: Task = {
    step: () => {
      const received = this.#inbox.shift();
      if (received !== undefined) this.#answer(received);
      return this.#inbox.size === 0;
    },
  };

  #answer(received: Received): void {
    const { request, onAnswer } = received;
    const { shard, slots, kind } = request;
    const replica = this.#options.raft().stateMachine(shard);
    const state = replica?.needsSnapshot === false ? replica.state : undefined;
    if (kind?.case === "inventory") onAnswer(answerOf({ inventory: this.#inventory() }));
    else if (state === undefined || kind === undefined) refuse(onAnswer);
    else if (kind.case === "command") {
      if (this.isLeaving || state.pendingBytes >= PENDING_BYTES_MAX) refuse(onAnswer);
      else if (request.needsSpace && this.#options.isDiskShort()) {
        onAnswer(answerOf({ status: pb.AnswerStatus.DISK_FULL }));
      } else this.#propose(shard, kind.value, onAnswer);
    } else if (state.progress.executed < slots) {
      const early = this.#early.get(shard) ?? [];
      this.#early.set(shard, early);
      early.push(received);
      this.#earlyCount += 1;
    } else if (kind.case === "read") this.#read(shard, state, kind.value, onAnswer);
    else if (kind.case === "history") onAnswer(readHistory(state.keys.store, kind.value));
    else if (kind.case === "scan") onAnswer(state.keys.scan(kind.value));
  }

  #read(shard: number, state: ShardState, read: pb.Read, onAnswer: OnAnswer): void {
    const { clock, raft, patienceMs } = this.#options;
    this.#longReads.start({
      steps: state.keys.read(read),
      onAnswer,
      untilMs: clock.monotonicMs() + LONG_READ_PATIENCES * patienceMs,
      isCurrent: () => raft().stateMachine(shard)?.state === state,
    });
  }

  #inventory(): pb.Inventory {
    const raft = this.#options.raft();
    const { sizeBytes: dbSize, sizeInUseBytes: dbSizeInUse } = this.#options.database.backend;
    const replicas = raft.groups().map((shard) => {
      const { term, leader, voters, isMoving } = raft.status(shard)!;
      const keys = raft.stateMachine(shard)!.state.keys.store.keyCount;
      const [isLeader, isVoter] = [leader === raft.id, voters.includes(raft.id)];
      return { shard, term, isLeader, isVoter, isMoving, keys };
    });
    return { replicas, dbSize, dbSizeInUse };
  }

  #propose(shard: number, command: Uint8Array, onAnswer: OnAnswer): void {
    this.#options.onCommand();
    this.#options.raft().propose(shard, command, (error, ticket) => {
      if (error === null) {
        ticket!.onAnswer = onAnswer;
        if (ticket!.isQueued) onAnswer(answerOf({ status: pb.AnswerStatus.QUEUED }));
      } else if (error.mayHaveApplied) onAnswer(answerOf({ status: pb.AnswerStatus.IN_DOUBT }));
      else refuse(onAnswer);
    });
  }

  #takeEarly(shard: number, isTaken: (read: Received) => boolean): readonly Received[] {
    const early = this.#early.get(shard);
    if (early === undefined) return [];
    const taken = early.filter(isTaken);
    this.#earlyCount -= taken.length;
    if (taken.length === early.length) this.#early.delete(shard);
    else
      this.#early.set(
        shard,
        early.filter((read) => !isTaken(read)),
      );
    return taken;
  }
}

function refuse(onAnswer: OnAnswer): void {
  onAnswer(answerOf({ status: pb.AnswerStatus.REFUSED }));
}
