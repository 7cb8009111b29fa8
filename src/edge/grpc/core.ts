import type { Clock } from "../../platform/clock.ts";
import type { Gzip } from "../../platform/gzip.ts";
import type { Logger } from "../../platform/logger.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { slotOf } from "../../rpc/call-table.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import type { Code, CallId } from "../../rpc/rpc.ts";
import { StatusBlocks } from "../../wire/grpc/reply-blocks.ts";
import { CODE_COUNT } from "../../wire/grpc/status.ts";
import { SlabPool } from "../../wire/h2/output.ts";
import { Call } from "./call.ts";
import { GrpcCounters } from "./counters.ts";
import { Flusher } from "./flusher.ts";
import { Intake } from "./intake.ts";
import type { GrpcConnection } from "./connection.ts";
import {
  CALL_RECORD_BYTES,
  type GrpcLimits,
  MODEST_CONNECTION_BYTES,
  RESERVE_FACTOR,
} from "./limits.ts";
import { MethodPaths } from "./method-paths.ts";
import { RequestHead } from "./request-head.ts";

/** A request that is not gRPC. */
export interface PlainRequest {
  readonly method: string;
  /** With the query. */
  readonly path: string;
  readonly authority: string;
}

/** Answers plain HTTP requests that come over HTTP/2; `respond` may be called later, once. */
export type PlainHandler = (
  request: PlainRequest,
  respond: (status: number, contentType: string, body: Uint8Array) => void,
) => void;

export interface GrpcServerOptions extends Resources {
  readonly clock: Clock;
  readonly dispatcher: Dispatcher;
  readonly limits: GrpcLimits;
  readonly gzip: Gzip;
  readonly logger: Logger;
  /** Answers requests that are not gRPC; without it they get 415. */
  readonly plain?: PlainHandler;
}

/** What all connections of a door share. */
export class ServerCore {
  readonly clock: Clock;
  readonly dispatcher: Dispatcher;
  readonly limits: GrpcLimits;
  readonly gzip: Gzip;
  readonly logger: Logger;
  readonly plain: PlainHandler | null;
  /** Indexed by the slot of the call id; null for slots that only other front ends have used. */
  readonly #calls: (Call | null)[] = [];
  /** Calls in flight on this server. */
  liveCalls = 0;
  readonly counters: GrpcCounters;
  readonly flusher: Flusher;
  readonly intake: Intake;
  readonly methods: MethodPaths;
  readonly head: RequestHead;
  readonly blocks = new StatusBlocks();
  readonly headerBudget: MemoryAccount;
  readonly scheduler: Scheduler;
  readonly slabs = new SlabPool();
  /**
   * Memory used for queued replies, calls, incomplete messages and metadata of all connections,
   * bytes.
   */
  memoryUsedBytes = 0;
  /** What of that is output which nobody has read. */
  unreadBytes = 0;

  constructor(options: GrpcServerOptions) {
    this.clock = options.clock;
    this.dispatcher = options.dispatcher;
    this.limits = options.limits;
    this.gzip = options.gzip;
    this.logger = options.logger;
    this.plain = options.plain ?? null;
    this.methods = new MethodPaths(options.dispatcher.methods);
    this.counters = new GrpcCounters(options.dispatcher.methods);
    const intake = new Intake(options.clock);
    this.intake = intake;
    this.flusher = new Flusher(options.clock, () => {
      const isMoreInput = intake.nextTurn();
      options.dispatcher.beforeFlush();
      return isMoreInput;
    });
    this.head = new RequestHead(this.methods, this.counters);
    this.headerBudget = options.memory.account("headers");
    this.scheduler = options.scheduler;
  }

  /**
   * True when new work of `connection` must be refused until memory is free again: it uses too much
   * itself, or all connections together do. Connections that use little are refused last, so that
   * those that filled the memory cannot keep the others out.
   */
  overMemory(connection: GrpcConnection): boolean {
    const { memoryBytes, connectionMemoryBytes } = this.limits;
    const own = connection.memoryUsedBytes;
    if (own > connectionMemoryBytes) return true;
    if (this.memoryUsedBytes <= memoryBytes) return false;
    return own > MODEST_CONNECTION_BYTES || this.memoryUsedBytes > memoryBytes * RESERVE_FACTOR;
  }

  /** True when `connection`, or all together, use half of what `overMemory` allows. */
  isUnderMemoryPressure({ memoryUsedBytes: own }: GrpcConnection): boolean {
    const { memoryBytes, connectionMemoryBytes } = this.limits;
    return this.memoryUsedBytes > memoryBytes / 2 || own > connectionMemoryBytes / 2;
  }

  /** Sets how much memory `call`, which must be live, uses besides its record, bytes. */
  charge(call: Call, bytes: number): void {
    const more = bytes - call.chargedBytes;
    this.memoryUsedBytes += more;
    (call.connection as GrpcConnection).memoryUsedBytes += more;
    call.chargedBytes = bytes;
  }

  /**
   * Adds `bytes`, which may be negative, to the memory that `connection` uses for output or records
   * of calls.
   */
  hold(connection: GrpcConnection, bytes: number): void {
    this.memoryUsedBytes += bytes;
    connection.memoryUsedBytes += bytes;
  }

  /** Returns a record for a call that has just begun in the dispatcher. */
  addCall(callId: CallId): Call {
    const slot = slotOf(callId);
    while (this.#calls.length <= slot) this.#calls.push(null);
    const call = (this.#calls[slot] ??= new Call());
    call.callId = callId;
    this.liveCalls++;
    return call;
  }

  /** Returns the record of a call, or null if it was released. */
  findCall(callId: CallId): Call | null {
    const call = this.#calls[slotOf(callId)] ?? null;
    return call !== null && call.callId === callId ? call : null;
  }

  /** Counts a call that has ended, and frees its record. */
  release(call: Call, code: Code): void {
    const { connection } = call;
    if (connection === null) return;
    const counts = this.counters.handled;
    const at = call.methodId * CODE_COUNT + code;
    counts[at] = (counts[at] as number) + 1;
    const { durations } = this.counters;
    durations?.[call.methodId]?.observe((this.clock.monotonicMs() - call.startedMs) / 1000);
    connection.streams.remove(call);
    this.hold(connection, -CALL_RECORD_BYTES);
    if (call.chargedBytes > 0) this.charge(call, 0);
    this.liveCalls--;
    call.reset();
  }
}
