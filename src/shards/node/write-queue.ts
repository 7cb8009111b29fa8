// The writes that a group's leader has received. It merges them into few log entries.
import { Queue } from "../../base/queue.ts";
import type { Done } from "../../consensus/multi/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { StepOutcome, Task } from "../../platform/sched/run-queue.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/read.ts";
import { txnCost } from "../../state/kv/gate.ts";
import { STEP_KEYS } from "../../state/kv/steps.ts";
import type { Leases } from "../../state/kv/txn/plan.ts";
import {
  checkedWrite,
  type DirectWrite,
  Latches,
  type PlannedWrite,
} from "../protocol/direct-write.ts";
import { operationsOf, copiesStoredKeys, txnOf } from "../protocol/footprint.ts";
import { answerOf } from "../protocol/group-reader.ts";
import type { GroupState, Ticket } from "../protocol/group-state.ts";
import type { OnAnswer } from "./link.ts";

/** An entry of this size is proposed at once. A smaller one waits for the entry before it. */
const ENTRY_BYTES = 256 * 1024;
/** No entry is proposed while so many bytes wait for the log or the control group. */
const IN_FLIGHT_BYTES_MAX = 4 * 1024 * 1024;
/** Writes that wait here. The coordinators keep the rest, and send it again. */
const WAITING_BYTES_MAX = 8 * 1024 * 1024;
/**
 * Writes that wait for one latch. Each can take a round, and meanwhile fills its coordinator's
 * window for the whole group. Further ones are declined, so they wait for their clients' turns.
 */
const HELD_PER_LATCH_MAX = 64;
/** A write with a larger response takes the path for several groups, which checks its limits. */
const RESULT_BYTES_MAX = 4 * 1024 * 1024;
/** Leases are checked by the replicas. */
const ANY_LEASE: Leases = { has: () => true };

export interface WriteQueueOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly state: GroupState;
  readonly propose: (command: Uint8Array, done: Done<Ticket | null>) => void;
  readonly isDiskShort: () => boolean;
}

/** A received WriteBatch, with the results that are not sent yet. */
interface Source {
  readonly fence: number;
  readonly policy: number;
  readonly receivedMs: number;
  readonly onAnswer: OnAnswer;
  results: pb.WriteResult[];
}

interface Queued {
  readonly source: Source;
  readonly position: number;
  readonly bytes: Uint8Array;
  readonly write: DirectWrite;
}

/**
 * A write that depends on a key cannot be evaluated before the earlier writes to that key have
 * their revisions. In the log it would hold up the whole group meanwhile, so it waits here, behind
 * a latch. A write that would change nothing is declined without an entry.
 *
 * Safety does not depend on either. The replicas evaluate every write again, and the coordinator
 * evaluates a declined one after a read index.
 */
export class WriteQueue implements Task {
  readonly state: GroupState;
  readonly #options: WriteQueueOptions;
  /** Writes that were not looked at since their arrival, or since a latch was released. */
  #arrived: Queued[] = [];
  /** Writes that wait for a latch, and the keys that they read. Later writes to these wait too. */
  #held: Queued[] = [];
  readonly #awaited = new Latches();
  #mayRelease = false;
  /** The writes for the next entries. */
  readonly #ready = new Queue<Queued>();
  #readyBytes = 0;
  /** The keys that ready and proposed writes may change. */
  readonly #written = new Latches();
  /** Of all writes that are not proposed, and of the entries that are not applied. */
  #waitingBytes = 0;
  #proposedBytes = 0;
  /** The sources that have results. */
  readonly #answered: Source[] = [];

  constructor(options: WriteQueueOptions) {
    this.#options = options;
    this.state = options.state;
  }

  /** `onAnswer` gets one result for each request, in one or more answers. */
  add({ requests, fence, policy }: pb.WriteBatch, onAnswer: OnAnswer): void {
    const { clock, isDiskShort } = this.#options;
    const source = { fence, policy, receivedMs: clock.monotonicMs(), onAnswer, results: [] };
    const isFull = this.#waitingBytes >= WAITING_BYTES_MAX;
    const lacksSpace = isDiskShort();
    for (let position = 0; position < requests.length; position += 1) {
      const bytes = requests[position]!;
      const write = isFull ? null : checkedWrite(bytes);
      if (isFull) this.#answer({ source, position }, pb.AnswerStatus.REFUSED);
      else if (write === null) this.#answer({ source, position }, pb.AnswerStatus.DECLINED);
      else if (lacksSpace && (write.request === null || txnCost(txnOf(write.request)) > 0)) {
        this.#answer({ source, position }, pb.AnswerStatus.DISK_FULL);
      } else {
        this.#arrived.push({ source, position, bytes, write });
        this.#waitingBytes += bytes.length;
      }
    }
    this.schedule();
  }

  /**
   * Gives the writes that arrived before `beforeMs`, and are not proposed, back to their senders.
   */
  refuseOlder(beforeMs: number): void {
    const oldest = [this.#ready.peek(), this.#held[0], this.#arrived[0]];
    if (!oldest.some((queued) => queued !== undefined && queued.source.receivedMs < beforeMs)) {
      // The entries of an earlier leader make room without a result here.
      return this.#readyBytes > 0 ? this.schedule() : undefined;
    }
    const ready = this.#takeReady(Infinity);
    for (const { write } of ready) this.#written.release(write.writes);
    const all = ready.concat(this.#takeHeld(), this.#arrived.splice(0));
    for (const queued of all) {
      if (queued.source.receivedMs >= beforeMs) this.#arrived.push(queued);
      else this.#reject(queued, pb.AnswerStatus.REFUSED);
    }
    this.schedule();
  }

  schedule(): void {
    this.#options.scheduler.add(this, "apply");
  }

  step(): StepOutcome {
    if (this.#mayRelease) this.#arrived = this.#takeHeld().concat(this.#arrived);
    for (const queued of this.#arrived.splice(0, STEP_KEYS)) this.#admit(queued);
    while (this.#readyBytes >= (this.#proposedBytes === 0 ? 1 : ENTRY_BYTES)) {
      if (this.#proposedBytes + this.state.pendingBytes >= IN_FLIGHT_BYTES_MAX) break;
      this.#propose(this.#takeReady(ENTRY_BYTES));
    }
    for (const source of this.#answered.splice(0)) {
      const { results } = source;
      source.results = [];
      source.onAnswer(answerOf({ results }));
    }
    return this.#arrived.length === 0 ? "done" : "again";
  }

  #admit(queued: Queued): void {
    const { write } = queued;
    if (this.#awaited.holdsAny(write.reads, HELD_PER_LATCH_MAX)) {
      this.#reject(queued, pb.AnswerStatus.DECLINED);
    } else if (this.#written.holdsAny(write.reads) || this.#awaited.holdsAny(write.writes)) {
      this.#held.push(queued);
      this.#awaited.take(write.reads);
    } else if (write.request !== null && !this.#isPromising(write)) {
      this.#reject(queued, pb.AnswerStatus.DECLINED);
    } else {
      this.#written.take(write.writes);
      this.#ready.push(queued);
      this.#readyBytes += queued.bytes.length;
    }
  }

  /** False if the write would now change nothing, or takes more than a step to judge. */
  #isPromising({ request }: PlannedWrite): boolean {
    const { keys } = this.state;
    const plan = keys.evaluate(txnOf(request), ANY_LEASE).next().value;
    if (plan === undefined || plan === null) return false;
    const operations = operationsOf(plan);
    if (!operations.some(copiesStoredKeys)) return true;
    return (keys.reader.resultBytes(operations).next().value ?? Infinity) <= RESULT_BYTES_MAX;
  }

  #takeHeld(): Queued[] {
    this.#mayRelease = false;
    for (const { write } of this.#held) this.#awaited.release(write.reads);
    return this.#held.splice(0);
  }

  #takeReady(bytesMin: number): Queued[] {
    const taken: Queued[] = [];
    const leftBytes = this.#readyBytes - bytesMin;
    while (this.#ready.size > 0 && this.#readyBytes > leftBytes) {
      this.#readyBytes -= this.#ready.peek()!.bytes.length;
      taken.push(this.#ready.shift()!);
    }
    return taken;
  }

  #propose(writes: readonly Queued[]): void {
    const batches: pb.WriteBatch[] = [];
    for (const { source, bytes } of writes) {
      const { fence, policy } = source;
      const last = batches.at(-1);
      if (last?.fence === fence && last.policy === policy) last.requests.push(bytes);
      else batches.push({ requests: [bytes], fence, policy });
      this.#waitingBytes -= bytes.length;
    }
    const command = pb.encodeCommandToBytes({ command: { case: "writes", value: { batches } } });
    const { length } = command;
    this.#proposedBytes += length;
    this.#options.propose(command, (error, ticket) => {
      this.#proposedBytes -= length;
      this.schedule();
      if (error !== null) {
        const status = error.mayHaveApplied ? pb.AnswerStatus.IN_DOUBT : pb.AnswerStatus.REFUSED;
        for (const queued of writes) this.#end(queued, status);
        return;
      }
      let at = 0;
      ticket!.onResult = (revision, body) => {
        const queued = writes[at++]!;
        if (revision === 0) this.#end(queued, pb.AnswerStatus.DECLINED);
        else if (body === null) this.#end(queued, pb.AnswerStatus.TOO_LARGE);
        else this.#end(queued, pb.AnswerStatus.DONE, revision, body);
      };
    });
  }

  #reject(queued: Queued, status: number): void {
    this.#waitingBytes -= queued.bytes.length;
    this.#answer(queued, status);
  }

  /** Ends a write that was proposed. */
  #end(queued: Queued, status: number, revision?: number, body?: Uint8Array): void {
    this.#written.release(queued.write.writes);
    this.#mayRelease = this.#held.length > 0;
    this.#answer(queued, status, revision, body);
  }

  #answer(
    { source, position }: Pick<Queued, "source" | "position">,
    status: number,
    revision = 0,
    body: Uint8Array = EMPTY_BYTES,
  ): void {
    if (source.results.push({ position, status, revision, body }) > 1) return;
    if (this.#answered.push(source) === 1) this.schedule();
  }
}
