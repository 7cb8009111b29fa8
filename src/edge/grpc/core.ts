import type { Clock } from "../../platform/clock.ts";
import type { Gzip } from "../../platform/gzip.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Code, RpcService } from "../../rpc/rpc.ts";
import { StatusBlocks } from "../../wire/grpc/reply-blocks.ts";
import { CODE_COUNT } from "../../wire/grpc/status.ts";
import { SlabPool } from "../../wire/h2/output.ts";
import type { HeaderBudget } from "../../wire/h2/types.ts";
import type { Call } from "./call.ts";
import { CallTable } from "./call-table.ts";
import { GrpcCounters } from "./counters.ts";
import { Deadlines } from "./deadlines.ts";
import { Flusher } from "./flusher.ts";
import { Intake } from "./intake.ts";
import type { GrpcConnection } from "./connection.ts";
import {
  CALL_RECORD_BYTES,
  type GrpcLimits,
  HEADER_ASSEMBLY_BYTES,
  MODEST_CONNECTION_BYTES,
  RESERVE_FACTOR,
} from "./limits.ts";
import { MethodTable } from "./method-table.ts";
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

/** Options of a gRPC door. */
export interface GrpcServerOptions {
  readonly clock: Clock;
  readonly service: RpcService;
  readonly limits: GrpcLimits;
  readonly gzip: Gzip;
  readonly logger: Logger;
  /** Answers requests that are not gRPC; without it they get 415. */
  readonly plain?: PlainHandler;
}

/** What all connections of a door share. */
export class ServerCore {
  readonly clock: Clock;
  readonly service: RpcService;
  readonly limits: GrpcLimits;
  readonly gzip: Gzip;
  readonly logger: Logger;
  readonly plain: PlainHandler | null;
  readonly calls: CallTable;
  readonly counters: GrpcCounters;
  readonly deadlines: Deadlines;
  readonly flusher: Flusher;
  readonly intake: Intake;
  readonly methods: MethodTable;
  readonly head: RequestHead;
  readonly blocks = new StatusBlocks();
  readonly headerBudget: HeaderBudget;
  readonly slabs = new SlabPool();
  /**
   * Memory used for queued replies, calls, incomplete messages and metadata of all connections,
   * bytes.
   */
  memoryUsedBytes = 0;
  /** What of that is output which nobody has read. */
  unreadBytes = 0;

  constructor(options: GrpcServerOptions, expired: (call: Call) => void) {
    this.clock = options.clock;
    this.service = options.service;
    this.limits = options.limits;
    this.gzip = options.gzip;
    this.logger = options.logger;
    this.plain = options.plain ?? null;
    this.calls = new CallTable(options.limits.maxCalls);
    this.methods = new MethodTable(options.service.methods);
    this.counters = new GrpcCounters(options.service.methods);
    this.deadlines = new Deadlines(options.clock, expired);
    const intake = new Intake(options.clock);
    this.intake = intake;
    this.flusher = new Flusher(options.clock, () => {
      const isMoreInput = intake.nextTurn();
      options.service.beforeFlush?.();
      return isMoreInput;
    });
    this.head = new RequestHead(this.methods, this.counters);
    this.headerBudget = { takenBytes: 0, maxBytes: HEADER_ASSEMBLY_BYTES };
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

  /** Ends a call for the door and counts it; its token is not valid any more. */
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
    this.deadlines.remove(call);
    if (call.chargedBytes > 0) this.charge(call, 0);
    this.calls.release(call);
  }
}
