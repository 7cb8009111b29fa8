/** One gateway call, from its HTTP request to the end of its response. */
import type { HttpHeaders, HttpListener, HttpRequest, HttpResponse } from "../../platform/http.ts";
import type { Holding, Party } from "../../platform/sched/fair-share.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";
import type { StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import { messageDescriptors } from "../../proto/gen/descriptors.ts";
import { JsonEncoder, toJson } from "../../proto/json/to-json.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { limitOf, WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { isClientStreaming, type RpcMethod } from "../../rpc/methods.ts";
import {
  anonymousCaller,
  type ByteSource,
  type CallId,
  Code,
  type FrontEnd,
  NO_CALL,
} from "../../rpc/rpc.ts";
import { FROM_CONSOLE } from "../../wire/grpc/metadata.ts";
import { CODE_COUNT } from "../../wire/grpc/status.ts";
import type { GrpcCounters } from "../grpc/counters.ts";
import {
  errorJson,
  errorResponse,
  GRPC_TYPE,
  HTTP_STATUS,
  JSON_TYPE,
  metadataOf,
  timeoutMsOf,
} from "./mapping.ts";
import { type ReaderContext, RequestReader, type RequestReceiver } from "./request-reader.ts";

/** The size of a piece of a large message while memory is short, in bytes. */
const SMALL_PIECE_BYTES = 3 * 1024;
/** With a shorter timeout than this, the deadline passes before anything can answer, in ms. */
const TIMEOUT_LEAST_MS = 0.01;

const NO_BYTES = new Uint8Array(0);
const OK: WireError = { code: Code.ok, message: "" };
const EXPIRED: WireError = { code: Code.deadlineExceeded, message: "context deadline exceeded" };
const BROKEN_SOURCE: WireError = { code: Code.internal, message: "skein: reply broke off" };

/** What all calls of a gateway share. */
export interface CallContext extends ReaderContext {
  readonly limitLog: LimitLog;
  readonly dispatcher: Dispatcher;
  readonly counters: GrpcCounters;
  /** The maximum size of a request message as protobuf. */
  readonly messageBytesMax: number;
  /** A buffer for reading one piece of a large response. */
  readonly scratch: Uint8Array;
  /** The calls that have not ended. */
  readonly calls: Set<GatewayCall>;
  /** Calls `call.dispatch` once the stream limit allows it. */
  admit(call: GatewayCall): void;
  /** Frees the call's stream, or its position in the wait queue. */
  leave(call: GatewayCall): void;
}

/**
 * A large message that is converted as fast as the client reads it.
 *
 * Some clients parse each HTTP chunk or WebSocket frame of a stream as one message, as etcd allows.
 * A chunk begins with its length, and the message may not fit in memory. So it is converted twice:
 * the first pass only counts the bytes of its JSON.
 */
interface Pull {
  readonly source: ByteSource;
  readonly totalBytes: number;
  encoder: JsonEncoder;
  /** What this pass has yet to read from the source. */
  remainingBytes: number;
  isMeasuring: boolean;
  /** The bytes of JSON that were measured and are not written yet; null without a first pass. */
  owedBytes: number | null;
  isPartlyWritten: boolean;
  /** The messages and the status that the service has sent meanwhile. */
  readonly nextLines: string[];
  status: WireError | null;
  chargedBytes: number;
}

/**
 * Listens to an HTTP request, and is the dispatcher's front end for the resulting call.
 *
 * Invariant: every way to end passes through `#close`, which frees all that the call holds.
 */
export class GatewayCall implements HttpListener, RequestReceiver, FrontEnd, Task {
  readonly #context: CallContext;
  readonly #method: RpcMethod;
  readonly #request: HttpRequest;
  readonly #response: HttpResponse;
  readonly #cors: HttpHeaders;
  readonly #reader: RequestReader;
  #callId = NO_CALL;
  /** The request of a call that waits for the stream limit. */
  #message: Uint8Array = NO_BYTES;
  #pull: Pull | null = null;
  /** Monotonic ms; -1 until the call is dispatched. */
  #startedMs = -1;
  #hasBegunResponse = false;
  #isWritable = true;
  #isClosed = false;

  constructor(
    context: CallContext,
    method: RpcMethod,
    request: HttpRequest,
    response: HttpResponse,
    cors: HttpHeaders,
  ) {
    this.#context = context;
    this.#method = method;
    this.#request = request;
    this.#response = response;
    this.#cors = cors;
    this.#reader = new RequestReader(context, messageDescriptors[method.request]!, this);
    context.calls.add(this);
    if (!isClientStreaming(method)) return;
    this.#reader.hold(true);
    this.#begin(NO_BYTES);
  }

  get party(): Party {
    const { remoteAddress, headers } = this.#request;
    const token = metadataOf(headers, "token") ?? metadataOf(headers, "authorization");
    return this.#context.dispatcher.partyOf(anonymousCaller(remoteAddress), token);
  }

  /** What the call holds of the `gateway` account. */
  get holding(): Holding {
    const amount = this.#reader.chargedBytes + (this.#pull?.chargedBytes ?? 0);
    const evict = (): void => {
      if (!this.#isClosed) this.#fail(WIRE_ERRORS.evicted);
    };
    return { ...this.party, amount, evict };
  }

  /** Passes the call to the service. */
  dispatch(): void {
    const { dispatcher, counters, clock } = this.#context;
    const { id, kind } = this.#method;
    const version = metadataOf(this.#request.headers, "client-api-version") ?? "unknown";
    counters.requests[2 * counters.versionId(version) + (kind === "unary" ? 0 : 1)]!++;
    counters.started[id]!++;
    this.#startedMs = clock.monotonicMs();
    if (isClientStreaming(this.#method)) {
      this.#reader.hold(false);
      return dispatcher.open(this.#callId);
    }
    const message = this.#message;
    this.#message = NO_BYTES;
    if (this.#accept(message)) dispatcher.request(this.#callId, message, 0, message.length);
  }

  // Events of the HTTP server.

  onBody(bytes: Uint8Array, start: number, end: number): void {
    this.#reader.push(bytes, start, end);
  }

  onEnd(): void {
    this.#reader.end();
  }

  onWritable(): void {
    this.#isWritable = true;
    if (this.#pull !== null)
      this.#context.scheduler.add(this, "bulk", this.party.user ?? this.#context);
    else this.#context.dispatcher.writable(this.#callId);
  }

  onAbort(): void {
    this.#close(Code.canceled);
    this.#context.dispatcher.cancel(this.#callId);
  }

  // Events of the request reader.

  onMessage(message: Uint8Array): void {
    if (!isClientStreaming(this.#method)) {
      // Only the first value of the body counts.
      this.#reader.stop();
      this.#begin(message);
    } else if (this.#accept(message)) {
      this.#context.dispatcher.message(this.#callId, message, 0, message.length);
    }
  }

  onInputEnd(error: WireError | null): void {
    if (!isClientStreaming(this.#method)) {
      return error === null ? this.#begin(NO_BYTES) : this.#refuse(error);
    }
    // As in etcd, bad JSON only ends the input of a stream: its watchers continue.
    if (error === null || error.code === Code.invalidArgument) {
      this.#context.dispatcher.halfClose(this.#callId);
    } else this.#fail(error);
  }

  onBacklog(isBacklogged: boolean): void {
    this.#response.holdInput(isBacklogged);
  }

  // Answers of the service.

  reply(_callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const body = this.#encode(bytes, start, end);
    this.#close(Code.ok);
    this.#response.send({ status: 200, headers: [...this.#cors, JSON_TYPE, GRPC_TYPE], body });
  }

  send(_callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    const line = `{"result":${this.#encode(bytes, start, end)}}\n`;
    if (this.#pull === null) return this.#write(line);
    this.#pull.nextLines.push(line);
    this.#charge(this.#pull, line.length);
    return false;
  }

  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    this.sendFrom(callId, totalBytes, source);
  }

  sendFrom(_callId: CallId, totalBytes: number, source: ByteSource): void {
    this.#countSent(totalBytes);
    const isMeasuring = this.#method.kind !== "unary" && this.#response.announceLine !== undefined;
    if (isMeasuring) source.repeat!();
    this.#pull = {
      source,
      totalBytes,
      encoder: this.#newEncoder(totalBytes),
      remainingBytes: totalBytes,
      isMeasuring,
      owedBytes: isMeasuring ? 0 : null,
      isPartlyWritten: false,
      nextLines: [],
      status: null,
      chargedBytes: 0,
    };
    const schedule = (): void =>
      this.#context.scheduler.add(this, "bulk", this.party.user ?? this.#context);
    source.wakeWith?.(schedule);
    schedule();
  }

  finish(callId: CallId, code: Code, message: string): void {
    if (this.#pull === null) this.abort(callId, code, message);
    else this.#pull.status = { code, message };
  }

  abort(_callId: CallId, code: Code, message: string): void {
    const response = this.#response;
    const isInMessage = this.#pull?.isPartlyWritten === true;
    this.#close(code);
    if (isInMessage) {
      this.#context.limitLog.brokeOff(message, this.party, this.#method.path);
      return response.abort();
    }
    const isOk = code === Code.ok;
    if (!this.#hasBegunResponse) {
      const isStream = this.#method.kind !== "unary" && this.#startedMs >= 0;
      if (!isStream) return this.#refuse({ code, message });
      response.begin(HTTP_STATUS[code]!, isOk ? this.#cors : [...this.#cors, JSON_TYPE]);
    }
    if (!isOk) response.write(`{"error":${errorJson({ code, message })}}\n`);
    response.end();
  }

  holdInput(_callId: CallId, isHeld: boolean): void {
    this.#reader.hold(isHeld);
  }

  isUnderMemoryPressure(): boolean {
    const { usedBytes, limitBytes } = this.#context.memory;
    return usedBytes > limitBytes / 2 || this.#response.isUnderMemoryPressure;
  }

  metadata(_callId: CallId, key: string): string | undefined {
    return key === "user-agent" ? "grpc-gateway" : metadataOf(this.#request.headers, key);
  }

  /** Converts the next piece of a large message. */
  step(): StepOutcome {
    const pull = this.#pull;
    if (pull === null) return "done";
    if (!this.#isWritable) return "asleep";
    const { scratch } = this.#context;
    const isShort = !pull.isMeasuring && this.#response.isUnderMemoryPressure;
    const wanted = Math.min(isShort ? SMALL_PIECE_BYTES : scratch.length, pull.remainingBytes);
    const count = wanted === 0 ? 0 : pull.source.read(scratch, 0, wanted);
    if (count < 0) {
      // The end of a call also stops its source, which does not know the reason.
      const reason = pull.status?.code === Code.ok ? null : pull.status;
      this.#fail(reason ?? pull.source.failure ?? BROKEN_SOURCE);
      return "done";
    }
    if (count === 0 && wanted > 0) return pull.source.isWaiting === true ? "asleep" : "again";
    const isFirst = pull.remainingBytes === pull.totalBytes;
    pull.remainingBytes -= count;
    const isLast = pull.remainingBytes === 0;
    let json = pull.encoder.push(scratch, 0, count);
    if (this.#method.kind !== "unary") {
      json = `${isFirst ? '{"result":' : ""}${json}${isLast ? "}\n" : ""}`;
    }
    if (pull.isMeasuring) this.#measurePiece(pull, json, isLast);
    else this.#writePiece(pull, json, isLast);
    return this.#pull === pull ? "again" : "done";
  }

  #measurePiece(pull: Pull, json: string, isLast: boolean): void {
    pull.owedBytes! += Buffer.byteLength(json);
    if (!isLast) return;
    pull.isMeasuring = false;
    pull.encoder = this.#newEncoder(pull.totalBytes);
    pull.remainingBytes = pull.totalBytes;
  }

  #writePiece(pull: Pull, json: string, isLast: boolean): void {
    if (pull.owedBytes !== null) {
      this.#beginResponse();
      if (!pull.isPartlyWritten) this.#response.announceLine!(pull.owedBytes);
      pull.owedBytes -= Buffer.byteLength(json);
    }
    pull.isPartlyWritten = true;
    // If the passes differed, the client would take bytes of the message for framing.
    const isAsMeasured =
      pull.owedBytes === null || (isLast ? pull.owedBytes === 0 : pull.owedBytes > 0);
    if (!isAsMeasured) return this.#fail(BROKEN_SOURCE);
    this.#write(json);
    if (isLast) this.#finishPull(pull);
  }

  #finishPull(pull: Pull): void {
    const { dispatcher } = this.#context;
    const isUnary = this.#method.kind === "unary";
    for (const line of pull.nextLines) this.#write(line);
    this.#releasePull();
    const status = isUnary ? OK : pull.status;
    if (status !== null) {
      this.finish(this.#callId, status.code, status.message);
      dispatcher.replied(this.#callId);
    } else if (this.#isWritable) dispatcher.writable(this.#callId);
  }

  #begin(message: Uint8Array): void {
    const { dispatcher, clock } = this.#context;
    const { headers, remoteAddress } = this.#request;
    const timeoutMs = timeoutMsOf(headers);
    if (timeoutMs !== 0 && timeoutMs < TIMEOUT_LEAST_MS) return this.#refuse(EXPIRED);
    // A client certificate is never an identity here: browsers present it on behalf of any page.
    this.#callId = dispatcher.begin(this, this.#method.id, anonymousCaller(remoteAddress));
    if (this.#callId === NO_CALL) return this.#refuse(WIRE_ERRORS.tooManyRequests);
    if (timeoutMs > 0) dispatcher.calls.setDeadline(this.#callId, clock.monotonicMs() + timeoutMs);
    this.#message = message;
    this.#context.admit(this);
  }

  /** Counts a request message. Ends the call and returns false if the message is too large. */
  #accept({ length }: Uint8Array): boolean {
    const { counters, messageBytesMax } = this.#context;
    if (length > messageBytesMax) {
      const message = `grpc: received message larger than max (${length} vs. ${messageBytesMax})`;
      this.#fail({ code: Code.resourceExhausted, message });
      return false;
    }
    counters.messagesReceived[this.#method.id]!++;
    counters.receivedBytes += length;
    return true;
  }

  #encode(bytes: Uint8Array, start: number, end: number): string {
    this.#countSent(end - start);
    return toJson(messageDescriptors[this.#method.response]!, bytes, start, end);
  }

  #countSent(bytes: number): void {
    const { counters } = this.#context;
    counters.messagesSent[this.#method.id]!++;
    counters.sentBytes += bytes;
  }

  #newEncoder(totalBytes: number): JsonEncoder {
    return new JsonEncoder(messageDescriptors[this.#method.response]!, totalBytes);
  }

  #beginResponse(): void {
    if (this.#hasBegunResponse) return;
    const headers = [...this.#cors, JSON_TYPE, GRPC_TYPE];
    // By default nginx holds back the events of a watch, and the console would show an old state.
    if (metadataOf(this.#request.headers, FROM_CONSOLE) !== undefined)
      headers.push(["X-Accel-Buffering", "no"]);
    this.#response.begin(200, headers);
    this.#hasBegunResponse = true;
  }

  #write(json: string): boolean {
    this.#beginResponse();
    if (!this.#response.write(json)) this.#isWritable = false;
    return this.#isWritable;
  }

  #charge(pull: Pull, bytes: number): void {
    pull.chargedBytes += bytes;
    this.#context.memory.take(bytes);
  }

  #refuse(error: WireError): void {
    const limit = limitOf(error.code, error.message);
    if (limit !== null) this.#context.limitLog.reached(limit, this.party, this.#method.path);
    this.#close(error.code);
    this.#response.send(errorResponse(error, this.#cors));
  }

  #fail({ code, message }: WireError): void {
    this.abort(this.#callId, code, message);
    this.#context.dispatcher.cancel(this.#callId, code, message);
  }

  #releasePull(): void {
    const pull = this.#pull;
    if (pull === null) return;
    this.#pull = null;
    this.#context.memory.release(pull.chargedBytes);
    pull.source.release();
  }

  #close(code: Code): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#reader.release();
    this.#releasePull();
    this.#context.calls.delete(this);
    this.#context.leave(this);
    if (this.#startedMs < 0) return;
    const { counters, clock } = this.#context;
    const { id } = this.#method;
    counters.handled[id * CODE_COUNT + code]!++;
    counters.durations?.[id]?.observe((clock.monotonicMs() - this.#startedMs) / 1000);
  }
}
