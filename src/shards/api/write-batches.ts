// Sends this member's writes to the leaders of their groups, in one batch per event-loop iteration.
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/read.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { Link } from "../node/link.ts";
import type { Sequencer } from "./sequencer.ts";

/** A batch ends at this size, which a leader checks in about a millisecond. */
const BATCH_BYTES = 128 * 1024;
/** Unanswered bytes for one group. More wait here, which slows their clients. */
const WINDOW_BYTES = 2 * 1024 * 1024;
/** The memory of a write besides its request. */
const WRITE_BYTES = 256;

export interface WriteBatchesOptions {
  readonly clock: Clock;
  readonly sequencer: Sequencer;
  readonly link: () => Link;
  readonly isUp: (member: bigint) => boolean;
  readonly memory: MemoryAccount;
  readonly heartbeatMs: number;
  readonly electionTimeoutMs: number;
}

/** The result of a write with a revision; null if it has had no effect; or its client's error. */
export type WriteOutcome = pb.WriteResult | RequestError | null;

/** One request for a WriteBatch, whose fields `policy` and `fence` it must share. */
export interface BatchedWrite {
  readonly request: Uint8Array;
  readonly policy: number;
  readonly fence: number;
  readonly untilMs: number;
  /** False once the client's call has ended. The write is then not sent any more. */
  isWanted(): boolean;
  /** Called once, possibly inside `add`. */
  done(outcome: WriteOutcome): void;
}

interface SentBatch {
  readonly leader: bigint;
  /** By position. Null once a write has its result. */
  readonly writes: (BatchedWrite | null)[];
  left: number;
  untilMs: number;
}

/** The writes for one group. */
interface GroupWrites {
  readonly group: number;
  waiting: BatchedWrite[];
  readonly sent: Set<SentBatch>;
  waitingBytes: number;
  sentBytes: number;
  /** The leader that has refused a write since the last tick. */
  refusedBy: bigint;
}

/**
 * Invariant: a write is sent again only after a leader has said that it was never proposed.
 * Invariant: a write is done only when the local ledger has its revision.
 */
export class WriteBatches {
  readonly #options: WriteBatchesOptions;
  readonly #groups = new Map<number, GroupWrites>();
  /** Writes whose result has come before their cut. */
  #early: (readonly [BatchedWrite, pb.WriteResult])[] = [];
  #isFlushScheduled = false;
  /** Runs while there are writes. */
  #timer: TimerHandle | null = null;
  #isStopped = false;

  constructor(options: WriteBatchesOptions) {
    this.#options = options;
  }

  add(group: number, write: BatchedWrite): void {
    const { memory, sequencer, clock, heartbeatMs } = this.#options;
    if (this.#isStopped) return write.done("stopped");
    const own = this.#groups.get(group) ?? this.#addGroup(group);
    // A group that is down can fill the account, but the other groups keep their shares.
    const shareBytes = memory.capBytes / sequencer.ledger.routing.all.length;
    if (own.waitingBytes + own.sentBytes < shareBytes) memory.take(bytesOf(write));
    else if (!memory.tryTake(bytesOf(write))) return write.done("tooManyRequests");
    this.#enqueue(own, write);
    this.#timer ??= clock.startTimer(heartbeatMs, this.#tick);
  }

  /** The ledger may have new revisions, new leaders or another policy. */
  ledgerChanged(): void {
    if (this.#timer !== null) this.#schedule();
  }

  stop(): void {
    this.#isStopped = true;
    if (this.#timer !== null) this.#options.clock.cancelTimer(this.#timer);
    this.#expire(Infinity);
  }

  #addGroup(group: number): GroupWrites {
    const sent = new Set<SentBatch>();
    const own = { group, waiting: [], sent, waitingBytes: 0, sentBytes: 0, refusedBy: 0n };
    this.#groups.set(group, own);
    return own;
  }

  #enqueue(own: GroupWrites, write: BatchedWrite): void {
    own.waiting.push(write);
    own.waitingBytes += bytesOf(write);
    this.#schedule();
  }

  #schedule(): void {
    if (!this.#isFlushScheduled) this.#options.clock.defer(this.#flush);
    this.#isFlushScheduled = true;
  }

  readonly #flush = (): void => {
    const { sequencer, isUp } = this.#options;
    this.#isFlushScheduled = false;
    for (const [write, result] of this.#early.splice(0)) this.#succeed(write, result);
    for (const own of this.#groups.values()) {
      if (own.waiting.length === 0) continue;
      const { policy } = sequencer;
      // The ledger would decline these, and after a split their group may be gone.
      if (own.waiting[0]!.policy !== policy)
        this.#endWaiting(own, (it) => it.policy !== policy, null);
      const { leader } = sequencer.ledger.count(own.group);
      if (leader === 0n || !isUp(leader)) continue;
      while (own.waiting.length > 0 && own.sentBytes < WINDOW_BYTES && own.refusedBy !== leader) {
        this.#send(own, leader);
      }
    }
  };

  #send(own: GroupWrites, leader: bigint): void {
    const { policy, fence, untilMs } = own.waiting[0]!;
    const requests: Uint8Array[] = [];
    let bytes = 0;
    let lastMs = untilMs;
    for (const write of own.waiting) {
      if (write.policy !== policy || write.fence !== fence || bytes >= BATCH_BYTES) break;
      if (!write.isWanted()) return this.#endWaiting(own, (it) => !it.isWanted(), "timeout");
      requests.push(write.request);
      bytes += bytesOf(write);
      lastMs = Math.max(lastMs, write.untilMs);
    }
    const writes = own.waiting.splice(0, requests.length);
    const batch = { leader, writes, left: writes.length, untilMs: lastMs };
    own.waitingBytes -= bytes;
    own.sentBytes += bytes;
    own.sent.add(batch);
    const kind = { case: "writes", value: { requests, fence, policy } } as const;
    this.#options
      .link()
      .ask(leader, { group: own.group, slots: 0, kind }, ({ status, results }) => {
        for (const result of results) this.#settle(own, batch, result);
        if (status === pb.AnswerStatus.REFUSED) this.#settleAll(own, batch, status);
        if (own.waiting.length > 0) this.#schedule();
      });
  }

  #settleAll(own: GroupWrites, batch: SentBatch, status: number): void {
    for (const position of batch.writes.keys()) {
      this.#settle(own, batch, { position, status, revision: 0, body: EMPTY_BYTES });
    }
  }

  #settle(own: GroupWrites, batch: SentBatch, result: pb.WriteResult): void {
    const write = batch.writes[result.position];
    if (write === null || write === undefined) return;
    batch.writes[result.position] = null;
    own.sentBytes -= bytesOf(write);
    if (--batch.left === 0) own.sent.delete(batch);
    switch (result.status) {
      case pb.AnswerStatus.DONE:
        return this.#succeed(write, result);
      case pb.AnswerStatus.DECLINED:
        return this.#end(write, null);
      case pb.AnswerStatus.REFUSED:
        own.refusedBy = batch.leader;
        return this.#enqueue(own, write);
      case pb.AnswerStatus.DISK_FULL:
        return this.#end(write, "diskFull");
      case pb.AnswerStatus.TOO_LARGE:
        return this.#end(write, "replyTooLarge");
      default:
        return this.#end(write, this.#isDeposed(own, batch) ? "leaderFailed" : "timeout");
    }
  }

  #succeed(write: BatchedWrite, result: pb.WriteResult): void {
    if (result.revision <= this.#options.sequencer.ledger.revision) this.#end(write, result);
    else this.#early.push([write, result]);
  }

  #end(write: BatchedWrite, outcome: WriteOutcome): void {
    this.#options.memory.release(bytesOf(write));
    write.done(this.#isStopped ? "stopped" : outcome);
  }

  #endWaiting(
    own: GroupWrites,
    ends: (write: BatchedWrite) => boolean,
    outcome: WriteOutcome,
  ): void {
    const parts = Map.groupBy(own.waiting, ends);
    own.waiting = parts.get(false) ?? [];
    for (const write of parts.get(true) ?? []) {
      own.waitingBytes -= bytesOf(write);
      this.#end(write, outcome);
    }
  }

  #isDeposed({ group }: GroupWrites, { leader }: SentBatch): boolean {
    return this.#options.sequencer.ledger.count(group).leader !== leader;
  }

  readonly #tick = (): void => {
    const { clock, heartbeatMs } = this.#options;
    this.#expire(clock.monotonicMs());
    this.#flush();
    const isIdle = this.#groups.size === 0 && this.#early.length === 0;
    this.#timer = isIdle ? null : clock.startTimer(heartbeatMs, this.#tick);
  };

  #expire(nowMs: number): void {
    for (const pair of this.#early.splice(0)) {
      if (pair[0].untilMs <= nowMs) this.#end(pair[0], "timeout");
      else this.#early.push(pair);
    }
    for (const own of this.#groups.values()) {
      own.refusedBy = 0n;
      this.#endWaiting(own, ({ untilMs }) => untilMs <= nowMs, "timeout");
      for (const batch of own.sent) {
        // A leader that has handed over still answers. One that is silent has probably died.
        const patienceMs = this.#isDeposed(own, batch) ? this.#options.electionTimeoutMs : Infinity;
        batch.untilMs = Math.min(batch.untilMs, nowMs + patienceMs);
        if (batch.untilMs <= nowMs) this.#settleAll(own, batch, pb.AnswerStatus.IN_DOUBT);
      }
      if (own.waitingBytes + own.sentBytes === 0) this.#groups.delete(own.group);
    }
  }
}

function bytesOf({ request }: BatchedWrite): number {
  return WRITE_BYTES + request.length;
}
