import type { BufferPool } from "../../base/buffer-pool.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Gzip } from "../../platform/gzip.ts";
import type { HttpHandler } from "../../platform/http.ts";
import type { Logger } from "../../platform/logger.ts";
import type { ClientTable } from "../../platform/sched/client-table.ts";
import { FairShare, type Holding, type Party } from "../../platform/sched/fair-share.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { slotOf } from "../../rpc/call-table.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import type { Lane } from "../../rpc/method-table/columns.ts";
import { LANE_MEMORY_FACTORS } from "../../rpc/methods.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { Code, CallId } from "../../rpc/rpc.ts";
import { StatusBlocks } from "../../wire/grpc/reply-blocks.ts";
import { CODE_COUNT } from "../../wire/grpc/status.ts";
import { HttpDate } from "../../wire/http1/head.ts";
import { Admission } from "./admission.ts";
import { GrpcCall, type CallConnection } from "./call.ts";
import { GrpcCounters } from "./counters.ts";
import { Flusher } from "./flusher.ts";
import { Intake } from "./intake.ts";
import {
  CALL_RECORD_BYTES,
  DEFAULT_GRPC_LIMITS,
  FULL_WATCH_BYTES,
  type GrpcLimits,
  MODEST_CONNECTION_BYTES,
  RESERVE_FACTOR,
  UNPARSED_FRACTION,
} from "./limits.ts";
import { MethodPaths } from "./method-paths.ts";
import { RequestHead } from "./request-head.ts";

export interface GrpcServerOptions extends Resources {
  readonly clock: Clock;
  readonly dispatcher: Dispatcher;
  readonly limits: GrpcLimits;
  readonly gzip: Gzip;
  readonly logger: Logger;
  /** Answers requests that are not gRPC; without it they get 415. */
  readonly plain?: HttpHandler | undefined;
}

type MemoryUser = Pick<CallConnection, "memoryUsedBytes" | "fullWatches">;

/** What counts against a connection's own limit. */
function ownBytesOf({ memoryUsedBytes, fullWatches }: MemoryUser): number {
  return memoryUsedBytes - fullWatches * FULL_WATCH_BYTES;
}

/** What all connections of a server share. */
export class ServerCore {
  readonly clock: Clock;
  readonly dispatcher: Dispatcher;
  readonly limits: GrpcLimits;
  readonly gzip: Gzip;
  readonly logger: Logger;
  readonly plain: HttpHandler | null;
  /** Indexed by the slot of the call id; null for slots that only other front ends have used. */
  readonly #calls: (GrpcCall | null)[] = [];
  /** Calls in flight on this server. */
  liveCalls = 0;
  readonly counters: GrpcCounters;
  readonly flusher: Flusher;
  readonly intake: Intake;
  readonly methods: MethodPaths;
  readonly head: RequestHead;
  readonly date = new HttpDate();
  readonly blocks = new StatusBlocks();
  readonly headerBudget: MemoryAccount;
  readonly scheduler: Scheduler;
  readonly buffers: BufferPool;
  /** Counts queued replies, calls, requests and metadata of all connections. */
  readonly memory: MemoryAccount;
  readonly admission: Admission;
  readonly clients: ClientTable;
  readonly #limitLog: LimitLog;
  readonly #share: FairShare;
  /** Added to the memory limits, so that one request of a raised maximum size always fits. */
  readonly #allowanceBytes: number;
  /** The part of `memory` that is output which clients have not read. */
  unreadBytes = 0;

  /** `onStalled` must end a call whose client has stopped in the middle of its request. */
  constructor(
    options: GrpcServerOptions,
    onStalled: (call: GrpcCall) => void,
    holdings: () => Holding[],
  ) {
    const { clock, scheduler } = options;
    const { connectionMemoryBytes, maxMessageBytes } = options.limits;
    const memory = options.memory.account("connections");
    this.memory = memory;
    this.buffers = options.memory.buffers;
    this.clients = options.memory.clients;
    this.#limitLog = options.memory.limitLog;
    this.#share = new FairShare(clock, holdings, () => memory.usedBytes);
    const partyOf = (call: GrpcCall): Party => options.dispatcher.partyOfCall(call.callId);
    this.admission = new Admission({ clock, memory, connectionMemoryBytes, onStalled, partyOf });
    this.#allowanceBytes = Math.max(0, maxMessageBytes - DEFAULT_GRPC_LIMITS.maxMessageBytes);
    this.clock = options.clock;
    this.dispatcher = options.dispatcher;
    this.limits = options.limits;
    this.gzip = options.gzip;
    this.logger = options.logger;
    this.plain = options.plain ?? null;
    this.methods = new MethodPaths(options.dispatcher.methods);
    this.counters = new GrpcCounters(options.dispatcher.methods);
    const intake = new Intake(
      scheduler,
      this.buffers,
      options.memory.limitBytes * UNPARSED_FRACTION,
    );
    this.intake = intake;
    this.flusher = new Flusher(clock, scheduler, () => {
      intake.endIteration();
      options.dispatcher.beforeFlush();
    });
    this.head = new RequestHead(this.methods, this.counters);
    this.headerBudget = options.memory.account("headers");
    this.scheduler = options.scheduler;
    options.dispatcher.addRefusals(() => this.#refusals());
  }

  /**
   * True when new work of `connection` must be refused until memory is free again: it uses too much
   * itself, or all connections together do. Connections that use little are refused last, so that
   * those that filled the memory cannot keep the others out.
   */
  overMemory(connection: MemoryUser, lane: Lane = "normal"): boolean {
    const factor = lane === "normal" ? 1 : LANE_MEMORY_FACTORS[lane];
    // The fixed cap: when other accounts use up the total, clients are slowed and not refused.
    const capBytes = this.memory.capBytes * factor;
    const usedBytes = this.memory.usedBytes - this.#allowanceBytes;
    const own = connection.memoryUsedBytes;
    const ownLimitBytes = this.limits.connectionMemoryBytes * factor + this.#allowanceBytes;
    if (ownBytesOf(connection) > ownLimitBytes) return true;
    if (usedBytes <= capBytes) return false;
    return own > MODEST_CONNECTION_BYTES || usedBytes > capBytes * RESERVE_FACTOR;
  }

  /** After `overMemory`: true if `party` gets `bytes` all the same, from a much heavier client. */
  reclaim(connection: CallConnection, party: Party, bytes: number, lane: Lane = "normal"): boolean {
    const excess = (usedBytes: number, capBytes: number): number =>
      usedBytes - this.#allowanceBytes - capBytes * LANE_MEMORY_FACTORS[lane];
    const ownExcess = excess(ownBytesOf(connection), this.limits.connectionMemoryBytes);
    if (ownExcess > 0) return connection.share.reclaim(party, bytes, ownExcess);
    const reserve = connection.memoryUsedBytes > MODEST_CONNECTION_BYTES ? 1 : RESERVE_FACTOR;
    const { usedBytes, capBytes } = this.memory;
    return this.#share.reclaim(party, bytes, excess(usedBytes, capBytes * reserve));
  }

  /** Logs a limit that acts on a connection. The call table logs those that end a call. */
  logLimit(limit: string, { caller }: Pick<CallConnection, "caller">): void {
    this.#limitLog.reached(limit, this.clients.partyOf(caller.address));
  }

  /** Reports the state in which even the first call of a new connection is refused. */
  #refusals(): readonly Refusal[] {
    const isFull = this.liveCalls >= this.limits.maxCalls;
    const hasMemory =
      !this.overMemory({ memoryUsedBytes: 0, fullWatches: 0 }) || this.#share.canReclaim();
    if (!isFull && hasMemory) return NO_REFUSALS;
    const message = isFull
      ? "this member has too many open calls; close idle streams, or use another member"
      : "open calls hold all of this member's memory; close idle streams, or raise --memory-limit";
    return [{ name: "OVERLOADED", message, refusesReads: true, refusesSerializableReads: true }];
  }

  /** True if the connection or the whole account is above half its limit. */
  isUnderMemoryPressure({ memoryUsedBytes: own }: CallConnection): boolean {
    const { usedBytes, limitBytes } = this.memory;
    return usedBytes > limitBytes / 2 || own > this.limits.connectionMemoryBytes / 2;
  }

  /** Sets how much memory `call`, which must be live, uses besides its record, bytes. */
  charge(call: GrpcCall, bytes: number): void {
    const more = bytes - call.chargedBytes;
    this.memory.take(more);
    (call.connection as CallConnection).memoryUsedBytes += more;
    call.chargedBytes = bytes;
  }

  /**
   * Adds `bytes`, which may be negative, to the memory that `connection` uses for output or records
   * of calls.
   */
  hold(connection: CallConnection, bytes: number): void {
    this.memory.take(bytes);
    connection.memoryUsedBytes += bytes;
  }

  /** Returns a record for a call that has just begun in the dispatcher. */
  addCall(callId: CallId): GrpcCall {
    const slot = slotOf(callId);
    while (this.#calls.length <= slot) this.#calls.push(null);
    const call = (this.#calls[slot] ??= new GrpcCall());
    call.callId = callId;
    this.liveCalls++;
    return call;
  }

  /** Returns the record of a call, or null if it was released. */
  findCall(callId: CallId): GrpcCall | null {
    const call = this.#calls[slotOf(callId)] ?? null;
    return call !== null && call.callId === callId ? call : null;
  }

  /** Counts a call that has ended, and frees its record. */
  release(call: GrpcCall, code: Code): void {
    const { connection } = call;
    if (connection === null) return;
    const counts = this.counters.handled;
    const at = call.methodId * CODE_COUNT + code;
    counts[at] = (counts[at] as number) + 1;
    const { durations } = this.counters;
    durations?.[call.methodId]?.observe((this.clock.monotonicMs() - call.startedMs) / 1000);
    connection.streams.remove(call);
    call.setFull(false);
    if (call.lane === "liveness") connection.livenessCalls--;
    this.hold(connection, -CALL_RECORD_BYTES);
    if (call.chargedBytes > 0) this.charge(call, 0);
    this.admission.release(call);
    this.liveCalls--;
    call.reset();
  }
}
