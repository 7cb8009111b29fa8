import { ProtoError } from "../../proto/wire.ts";
import { unreadableRequest } from "../../rpc/errors.ts";
import type { Lane } from "../../rpc/method-table/columns.ts";
import type { RpcMethod } from "../../rpc/methods.ts";
import { Code, NO_CALL } from "../../rpc/rpc.ts";
import {
  type MessageHandler,
  MessageReader,
  PREFIX_BYTES,
  readLength,
} from "../../wire/grpc/message-reader.ts";
import { badBinaryOffset } from "../../wire/grpc/metadata.ts";
import { quoteHeader } from "../../wire/grpc/quote.ts";
import { describeBadTimeout } from "../../wire/grpc/timeout.ts";
import type { HeaderField, HeaderList } from "../../wire/h2/types.ts";
import type { GrpcCall, CallConnection, Refusal } from "./call.ts";
import type { ServerCore } from "./core.ts";
import {
  CALL_RECORD_BYTES,
  COSTLY_MESSAGE_BYTES,
  COSTLY_RATIO,
  SMALL_REQUEST_BYTES,
} from "./limits.ts";
import type { Replies } from "./replies.ts";
import type { RequestHead } from "./request-head.ts";

/** Memory of a metadata field besides its text, bytes. */
const FIELD_OVERHEAD_BYTES = 64;

/** With a shorter timeout than this, the deadline passes before anything can answer, ms. */
const TIMEOUT_LEAST_MS = 0.01;

/** A request that is refused anyway is checked for malformed bytes only up to this size. */
const CHECKED_REQUEST_BYTES = 8 * 1024;

const TOO_MANY_CALLS = {
  http: 200,
  code: Code.resourceExhausted,
  message: "skein: too many calls",
};

const BAD_REQUEST = { http: 400, code: Code.invalidArgument, message: "Bad Request" };

const OUT_OF_MEMORY = {
  code: Code.resourceExhausted,
  message: "skein: server is out of memory for requests and replies",
};

/** Parses the requests on HTTP/2 streams, and passes them to the dispatcher. */
export class Requests implements MessageHandler {
  readonly #core: ServerCore;
  readonly #replies: Replies;
  /** The call whose bytes are being read, or null. */
  #current: GrpcCall | null = null;
  #currentCallId = 0;

  constructor(core: ServerCore, replies: Replies) {
    this.#core = core;
    this.#replies = replies;
  }

  /** To be called when a request begins on a stream. */
  begin(connection: CallConnection, streamId: number, list: HeaderList, ended: boolean): void {
    const core = this.#core;
    const { head, counters } = core;
    head.read(list);
    if (!this.#acceptable(connection, streamId, list, ended)) return;
    const { methodId } = head;
    const isFull = core.liveCalls >= core.limits.maxCalls;
    const callId = isFull
      ? NO_CALL
      : core.dispatcher.begin(this.#replies, methodId, connection.caller);
    if (callId === NO_CALL) {
      counters.drop("calls");
      core.logLimit(TOO_MANY_CALLS.message, connection);
      return connection.refuse(streamId, ended, TOO_MANY_CALLS);
    }
    counters.started[methodId] = (counters.started[methodId] as number) + 1;
    const call = core.addCall(callId);
    call.connection = connection;
    call.streamId = streamId;
    call.methodId = methodId;
    if (counters.durations !== null) call.startedMs = core.clock.monotonicMs();
    call.kind = core.methods.kinds[methodId] ?? "unary";
    call.lane = core.dispatcher.methods[methodId]!.lane;
    call.isWatch = core.dispatcher.methods[methodId]!.name === "Watch";
    connection.hasWatched ||= call.isWatch;
    if (call.lane === "liveness") connection.livenessCalls++;
    call.clientEnded = ended;
    call.gzip = head.gzip;
    call.headerBlock = head.headerBlock;
    connection.streams.add(call);
    core.hold(connection, CALL_RECORD_BYTES);
    if (head.fieldCount > 0) this.#keepFields(call);
    const stream = call.kind === "unary" ? 0 : 1;
    const at = 2 * head.versionId + stream;
    counters.requests[at] = (counters.requests[at] as number) + 1;
    if (head.unknownEncoding !== null) {
      const name = quoteHeader(head.unknownEncoding);
      const text = `grpc: Decompressor is not installed for grpc-encoding ${name}`;
      return this.#fail(call, Code.unimplemented, text);
    }
    // etcd checks the version after decoding a unary request, but before a stream begins.
    call.badVersion = head.badVersion;
    if (head.badVersion && call.kind !== "unary") return this.#failVersion(call);
    if (head.timeoutMs >= 0) {
      core.dispatcher.calls.setDeadline(callId, core.clock.monotonicMs() + head.timeoutMs);
    }
    if (call.kind === "clientStream" || call.kind === "bidiStream") {
      core.dispatcher.open(callId);
      if (ended && call.callId === callId) core.dispatcher.halfClose(callId);
    } else if (ended) {
      this.#complete(call);
    }
  }

  /** To be called with each piece of a request body. */
  data(call: GrpcCall, bytes: Uint8Array, start: number, end: number, ended: boolean): void {
    if (ended) call.clientEnded = true;
    if (call.kind === "unary" || call.kind === "serverStream") {
      // The usual case: one frame has the whole message and ends the stream.
      if (
        ended &&
        end - start >= PREFIX_BYTES &&
        bytes[start] === 0 &&
        call.request === null &&
        (call.reader === null || !call.reader.midMessage) &&
        readLength(bytes, start + 1) === end - start - PREFIX_BYTES &&
        end - start - PREFIX_BYTES <= this.#core.limits.maxMessageBytes
      ) {
        const { callId } = call;
        this.#dispatch(call, bytes, start + PREFIX_BYTES, end);
        if (call.callId === callId) this.#chargeKept(call, end - start - PREFIX_BYTES);
        return;
      }
    }
    const { callId } = call;
    if (call.kind !== "unary" || call.request === null) this.#feed(call, bytes, start, end);
    if (ended && call.callId === callId) this.#ended(call);
  }

  /** To be called when the client ends its side with trailers instead of data. */
  ended(call: GrpcCall): void {
    call.clientEnded = true;
    this.#ended(call);
  }

  /** To be called when the client has reset the call, or the connection is lost. */
  cancelled(call: GrpcCall): void {
    const { callId } = call;
    this.#core.release(call, Code.canceled);
    this.#core.dispatcher.cancel(callId);
  }

  /** Ends a call whose incomplete request holds memory that other requests need. */
  stalled(call: GrpcCall): void {
    this.#core.counters.drop("stalled");
    const text = "skein: the request stalled for 5 s while memory was short; send it again";
    this.#fail(call, Code.resourceExhausted, text);
  }

  /** To be called when the source of a reply fails. */
  sourceFailed(call: GrpcCall): void {
    const { source, callId } = call;
    const failure = source?.failure ?? { code: Code.internal, message: "skein: reply broke off" };
    this.#replies.cut(call, failure.code);
    this.#core.dispatcher.cancel(callId, failure.code, failure.message);
  }

  onMessage(flag: number, bytes: Uint8Array, start: number, end: number): boolean {
    const call = this.#current;
    if (call === null || call.callId !== this.#currentCallId) return false;
    if (flag === 0) this.#message(call, bytes, start, end);
    else this.#packedMessage(call, flag, bytes, start, end);
    // grpc-go ignores anything after the message of a unary call.
    if (call.kind === "unary" && call.request !== null) return false;
    return call.callId === this.#currentCallId;
  }

  onTooLarge(lengthBytes: number): void {
    const call = this.#current;
    if (call === null || call.callId !== this.#currentCallId) return;
    const max = this.#core.limits.maxMessageBytes;
    this.#core.counters.drop("message_too_large");
    const text = `grpc: received message larger than max (${lengthBytes} vs. ${max})`;
    this.#fail(call, Code.resourceExhausted, text);
  }

  /**
   * Returns false when the request was refused or is a plain one. The order of the checks is
   * grpc-go's.
   */
  #acceptable(
    connection: CallConnection,
    streamId: number,
    list: HeaderList,
    ended: boolean,
  ): boolean {
    const core = this.#core;
    const { head } = core;
    // A client that asks for one of our methods means gRPC, so it gets a gRPC error.
    const { plain } = connection;
    const isPlain = plain.isHttpOnly || (!head.isGrpc && head.methodId < 0);
    if (isPlain && head.authorityCount <= 1 && head.hostCount <= 1 && plain.accepts(list)) {
      if (!this.#isOverMemory(connection, list)) plain.begin(streamId, list, ended);
      else connection.refuse(streamId, ended, { http: 503, ...OUT_OF_MEMORY });
      return false;
    }
    const refusal = plain.isHttpOnly ? BAD_REQUEST : refusalOf(head);
    if (refusal !== null) {
      connection.refuse(streamId, ended, refusal);
      return false;
    }
    if (head.methodId < 0) {
      const message = core.methods.describeUnknown(head.path);
      connection.refuse(streamId, ended, { http: 200, code: Code.unimplemented, message });
      return false;
    }
    if (this.#isOverMemory(connection, list, core.dispatcher.methods[head.methodId]!.lane)) {
      connection.refuse(streamId, ended, { http: 200, ...OUT_OF_MEMORY });
      return false;
    }
    return true;
  }

  #isOverMemory(connection: CallConnection, list: HeaderList, lane?: Lane): boolean {
    const core = this.#core;
    connection.chargeQueued();
    if (!core.overMemory(connection, lane)) return false;
    const token = list.get("token") ?? list.get("authorization");
    const party = core.dispatcher.partyOf(connection.caller, token);
    if (core.reclaim(connection, party, CALL_RECORD_BYTES, lane)) return false;
    core.counters.drop("memory");
    core.memory.logFull(party);
    return true;
  }

  #keepFields(call: GrpcCall): void {
    const { head } = this.#core;
    let bytes = 0;
    for (let i = 0; i < head.fieldCount; i++) {
      const field = head.fields[i];
      if (field === undefined) continue;
      call.fields[i] = field;
      bytes += FIELD_OVERHEAD_BYTES + field.name.length + field.value.length;
    }
    call.fieldCount = head.fieldCount;
    this.#core.charge(call, bytes);
  }

  #feed(call: GrpcCall, bytes: Uint8Array, start: number, end: number): void {
    const core = this.#core;
    const { callId } = call;
    const exemptBytes = core.admission.exemptBytes(call.connection as CallConnection);
    call.reader ??= new MessageReader(core.limits.maxMessageBytes, exemptBytes, core.buffers);
    const { reader } = call;
    const before = reader.bufferedBytes;
    reader.preallocBytes = exemptBytes;
    this.#current = call;
    this.#currentCallId = callId;
    reader.feed(bytes, start, end, this);
    this.#current = null;
    if (call.callId !== callId) return;
    const hasOneRequest = call.kind === "unary" || call.kind === "serverStream";
    if (hasOneRequest && !call.clientEnded && reader.announcedBytes > exemptBytes) {
      core.admission.received(call, reader.announcedBytes, end - start);
    }
    const grown = reader.bufferedBytes - before;
    if (grown === 0) return;
    core.charge(call, call.chargedBytes + grown);
    if (grown > 0 && core.overMemory(call.connection as CallConnection, call.lane)) {
      const party = core.dispatcher.partyOfCall(callId);
      if (core.reclaim(call.connection as CallConnection, party, grown, call.lane)) return;
      core.counters.drop("memory");
      this.#fail(call, OUT_OF_MEMORY.code, OUT_OF_MEMORY.message);
    }
  }

  #message(call: GrpcCall, bytes: Uint8Array, start: number, end: number): void {
    if (call.kind === "clientStream" || call.kind === "bidiStream") {
      this.#countReceived(call);
      this.#core.dispatcher.message(call.callId, bytes, start, end);
      return;
    }
    if (call.request === null) {
      call.request = call.reader!.keep(bytes, start, end);
      this.#core.charge(call, call.chargedBytes + end - start);
    } else if (call.kind === "serverStream") {
      const text =
        "cardinality violation: received multiple request messages for non-client-streaming RPC";
      this.#fail(call, Code.internal, text);
    }
  }

  #packedMessage(
    call: GrpcCall,
    flag: number,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void {
    if (flag !== 1) {
      return this.#fail(call, Code.internal, `grpc: received unexpected payload format ${flag}`);
    }
    if (!call.gzip) {
      const text = "grpc: compressed flag set with identity or empty encoding";
      return this.#fail(call, Code.internal, text);
    }
    const max = this.#core.limits.maxMessageBytes;
    const unpacked = this.#core.gzip.unpack(bytes, start, end, max);
    // A failed decompression may have cost as much.
    const isCostly =
      typeof unpacked === "string" ||
      (unpacked.length >= COSTLY_MESSAGE_BYTES && unpacked.length >= COSTLY_RATIO * (end - start));
    if (isCostly) this.#core.intake.throttle();
    if (unpacked === "corrupt") {
      const text = "grpc: failed to decompress the message: gzip: invalid header";
      return this.#fail(call, Code.internal, text);
    }
    if (unpacked === "tooLarge") {
      const text = `grpc: received message after decompression larger than max ${max}`;
      return this.#fail(call, Code.resourceExhausted, text);
    }
    this.#message(call, unpacked, 0, unpacked.length);
  }

  #ended(call: GrpcCall): void {
    if (call.kind === "unary" || call.kind === "serverStream") return this.#complete(call);
    if (call.reader !== null && call.reader.midBody) {
      return this.#fail(call, Code.internal, "unexpected EOF");
    }
    this.#core.dispatcher.halfClose(call.callId);
  }

  /** To be called when the request of a call with one request message is complete. */
  #complete(call: GrpcCall): void {
    const unary = call.kind === "unary";
    const { request } = call;
    if (call.reader !== null && call.reader.midBody) {
      return this.#fail(call, unary ? Code.unknown : Code.internal, "unexpected EOF");
    }
    if (request !== null) {
      call.request = null;
      this.#core.admission.dispatched(call, request.length);
      this.#dispatch(call, request, 0, request.length);
      return this.#core.buffers.give(request);
    }
    if (unary) return this.#fail(call, Code.unknown, "EOF");
    const text = "cardinality violation: received no request message from non-client-streaming RPC";
    this.#fail(call, Code.internal, text);
  }

  #dispatch(call: GrpcCall, bytes: Uint8Array, start: number, end: number): void {
    if (call.badVersion) {
      const text = decodeError(this.#core.dispatcher.methods[call.methodId]!, bytes, start, end);
      if (text === null) this.#failVersion(call);
      else this.#fail(call, Code.internal, text);
      return;
    }
    this.#countReceived(call);
    this.#core.dispatcher.request(call.callId, bytes, start, end);
  }

  /** Charges the memory of a request that the service keeps, as it has not answered at once. */
  #chargeKept(call: GrpcCall, messageBytes: number): void {
    if (messageBytes <= SMALL_REQUEST_BYTES) return;
    this.#core.charge(call, call.chargedBytes + messageBytes);
    this.#core.admission.dispatched(call, messageBytes);
  }

  #countReceived(call: GrpcCall): void {
    const counts = this.#core.counters.messagesReceived;
    counts[call.methodId] = (counts[call.methodId] as number) + 1;
  }

  #failVersion(call: GrpcCall): void {
    this.#fail(call, Code.invalidArgument, "etcdserver: invalid client api version");
  }

  #fail(call: GrpcCall, code: Code, message: string): void {
    const { callId } = call;
    this.#replies.end(call, code, message);
    this.#core.dispatcher.cancel(callId, code, message);
  }
}

/** The error for a malformed unary request, which etcd reports before other errors; or null. */
function decodeError(
  method: RpcMethod,
  bytes: Uint8Array,
  start: number,
  end: number,
): string | null {
  try {
    if (end - start <= CHECKED_REQUEST_BYTES) method.decode(bytes, start, end);
    return null;
  } catch (error) {
    if (!(error instanceof ProtoError)) throw error;
    return unreadableRequest(error);
  }
}

/** What is wrong with the headers of a request; null when nothing is. */
function refusalOf(head: RequestHead): Refusal | null {
  const { authorityCount, hostCount } = head;
  const bad = (message: string): Refusal => ({ http: 400, code: Code.internal, message });
  if (authorityCount > 1 || hostCount > 1) {
    return bad(
      `num values of :authority: ${authorityCount}, num values of host: ${hostCount}, ` +
        "both must only have 1 value as per HTTP/2 spec",
    );
  }
  if (!head.isGrpc) {
    const message = `invalid gRPC request content-type ${quoteHeader(head.contentType)}`;
    return { http: 415, code: Code.invalidArgument, message };
  }
  if (head.badField !== null) return bad(describeBadField(head.badField));
  if (!head.isPost) {
    const method = JSON.stringify(head.method);
    const message = `Received a HEADERS frame with :method ${method} which should be POST`;
    return { http: 405, code: Code.internal, message };
  }
  if (head.timeoutMs >= 0 && head.timeoutMs < TIMEOUT_LEAST_MS) {
    const message = "context deadline exceeded";
    return { http: 200, code: Code.deadlineExceeded, message };
  }
  return null;
}

/** grpc-go's error for a header field that it cannot read. */
function describeBadField({ name, value }: HeaderField): string {
  if (name === "grpc-timeout") return `malformed grpc-timeout: ${describeBadTimeout(value)}`;
  return (
    `malformed binary metadata ${quoteHeader(value)} in header ${quoteHeader(name)}: ` +
    `illegal base64 data at input byte ${badBinaryOffset(value)}`
  );
}
