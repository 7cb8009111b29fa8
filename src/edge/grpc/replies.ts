import { type ByteSource, Code, type FrontEnd, sendEach, type CallId } from "../../rpc/rpc.ts";
import { PACK_MAX_BYTES } from "../../wire/grpc/compression.ts";
import { PREFIX_BYTES, writePrefix } from "../../wire/grpc/message-reader.ts";
import { decodeBinaryValue, isBinaryKey } from "../../wire/grpc/metadata.ts";
import { OK_TRAILER_BLOCK, PLAIN_HEADER_BLOCK } from "../../wire/grpc/reply-blocks.ts";
import {
  ErrorCode,
  type MessageParts,
  type ReplyParts,
  type SourceParts,
} from "../../wire/h2/types.ts";
import type { GrpcCall, CallConnection } from "./call.ts";
import type { ServerCore } from "./core.ts";
import { resetCodeOf } from "./cut-replies.ts";

const NOTHING = new Uint8Array(0);

/** First byte of a message: plain, or compressed. */
const FLAG_PLAIN = 0;
const FLAG_PACKED = 1;

/** Sends the answers of the service as frames on the right stream. */
export class Replies implements FrontEnd {
  readonly #core: ServerCore;
  readonly #prefix = new Uint8Array(PREFIX_BYTES);
  /** Used for every reply, as the engine reads it during the call only. */
  readonly #parts: ReplyParts = {
    headerBlock: PLAIN_HEADER_BLOCK,
    trailerBlock: OK_TRAILER_BLOCK,
    prefix: this.#prefix,
    bytes: NOTHING,
    start: 0,
    end: 0,
  };

  /** The same for messages that already have their prefixes. */
  readonly #framed: MessageParts = { prefix: NOTHING, bytes: NOTHING, start: 0, end: 0 };

  constructor(core: ServerCore) {
    this.#core = core;
  }

  reply(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#core.findCall(callId);
    if (call === null) return;
    const connection = call.connection as CallConnection;
    const parts = this.#parts;
    this.#fill(call, bytes, start, end);
    parts.headerBlock = call.headerBlock;
    this.#countSent(call);
    const { streamId, clientEnded } = call;
    this.#core.release(call, Code.ok);
    connection.h2.sendReply(streamId, parts);
    parts.bytes = NOTHING;
    if (!clientEnded) connection.h2.sendReset(streamId, ErrorCode.noError);
    connection.scheduleFlush(true);
  }

  isUnderMemoryPressure(callId: CallId): boolean {
    const connection = this.#core.findCall(callId)?.connection ?? null;
    return connection !== null && this.#core.isUnderMemoryPressure(connection);
  }

  replyFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const call = this.#core.findCall(callId);
    if (call === null) return source.release();
    call.lastMessage = true;
    this.#sendSource(call, totalBytes, source);
  }

  send(callId: CallId, bytes: Uint8Array, start: number, end: number): boolean {
    const call = this.#core.findCall(callId);
    if (call === null) return true;
    const connection = call.connection as CallConnection;
    this.#openReply(call);
    this.#fill(call, bytes, start, end);
    this.#countSent(call);
    const more = this.#sendMessage(call, this.#parts);
    this.#parts.bytes = NOTHING;
    // On a watch stream, this answers a request. Events come through here only to be compressed.
    connection.scheduleFlush(!(call.isWatch && call.gzip));
    return more;
  }

  sendFramed(
    callId: CallId,
    bytes: Uint8Array,
    start: number,
    end: number,
    messages: number,
  ): boolean {
    const call = this.#core.findCall(callId);
    if (call === null) return true;
    if (call.gzip) return sendEach(this, callId, bytes.subarray(start, end));
    const connection = call.connection as CallConnection;
    this.#openReply(call);
    this.#countSent(call, messages);
    connection.makeRoom(end - start);
    const framed = this.#framed;
    framed.bytes = bytes;
    framed.start = start;
    framed.end = end;
    const more = this.#sendMessage(call, framed);
    framed.bytes = NOTHING;
    connection.scheduleFlush(!call.isWatch);
    return more;
  }

  sendFrom(callId: CallId, totalBytes: number, source: ByteSource): void {
    const call = this.#core.findCall(callId);
    if (call === null) return source.release();
    this.#sendSource(call, totalBytes, source);
  }

  holdInput(callId: CallId, isHeld: boolean): void {
    const call = this.#core.findCall(callId);
    if (call === null) return;
    const connection = call.connection as CallConnection;
    connection.h2.setAutoCredit(call.streamId, !isHeld);
    connection.scheduleFlush();
  }

  finish(callId: CallId, code: Code, message: string): void {
    const call = this.#core.findCall(callId);
    if (call !== null) this.end(call, code, message);
  }

  metadata(callId: CallId, key: string): string | undefined {
    const call = this.#core.findCall(callId);
    if (call === null) return undefined;
    for (let i = 0; i < call.fieldCount; i++) {
      const field = call.fields[i];
      if (field === undefined || field.name !== key) continue;
      return isBinaryKey(key) ? decodeBinaryValue(field.value) : field.value;
    }
    return undefined;
  }

  /**
   * Ends a live call with a status, behind its queued messages; when nothing was sent, as trailers
   * only. A unary reply that is half sent is cut, because the client would discard it anyway.
   */
  end(call: GrpcCall, code: Code, message: string): void {
    if (call.lastMessage && call.source !== null) return this.cut(call, code);
    const connection = call.connection as CallConnection;
    const { streamId, clientEnded, headersSent } = call;
    this.#core.release(call, code);
    const { blocks } = this.#core;
    let block = OK_TRAILER_BLOCK;
    if (!headersSent) block = blocks.trailersOnly(code, message);
    else if (code !== Code.ok) block = blocks.trailers(code, message);
    connection.h2.sendHeaders(streamId, block, true);
    if (!clientEnded) connection.h2.sendReset(streamId, ErrorCode.noError);
    connection.scheduleFlush(true);
  }

  /** Under memory pressure, a watch stream is full as soon as anything is queued for it. */
  #sendMessage(call: GrpcCall, parts: MessageParts): boolean {
    const connection = call.connection as CallConnection;
    const { streamId } = call;
    const isShort = call.isWatch && this.#core.isUnderMemoryPressure(connection);
    const isBelowMark = connection.h2.sendMessage(streamId, parts, false);
    const more = isBelowMark && !(isShort && connection.h2.requestWritable(streamId));
    if (!more) call.setFull(true);
    return more;
  }

  #openReply(call: GrpcCall): void {
    if (call.headersSent) return;
    call.headersSent = true;
    call.connection?.h2.sendHeaders(call.streamId, call.headerBlock, false);
  }

  /** To be called when a reply from a source was sent: the producer may go on, or the call ends. */
  sourceDone(call: GrpcCall): void {
    call.source = null;
    const { callId } = call;
    if (!call.lastMessage) return this.#core.dispatcher.writable(callId);
    this.end(call, Code.ok, "");
    this.#core.dispatcher.replied(callId);
  }

  /**
   * Ends a live call whose reply may be half sent: with a status if that is still possible,
   * otherwise with a reset.
   */
  abort(callId: CallId, code: Code, message: string): void {
    const call = this.#core.findCall(callId);
    if (call === null) return;
    const { h2 } = call.connection as CallConnection;
    const isBetweenMessages = call.source === null && h2.streamQueuedBytes(call.streamId) === 0;
    if (isBetweenMessages) this.end(call, code, message);
    else this.cut(call, code);
  }

  /** Ends a live call inside a message, where no status can be sent. Drops its unsent output. */
  cut(call: GrpcCall, code: Code): void {
    const connection = call.connection as CallConnection;
    const { streamId } = call;
    const method = this.#core.dispatcher.methods[call.methodId]!;
    this.#core.release(call, code);
    connection.h2.sendReset(streamId, resetCodeOf(method, code));
    connection.scheduleFlush();
  }

  #sendSource(call: GrpcCall, totalBytes: number, source: ByteSource): void {
    const connection = call.connection as CallConnection;
    this.#countSent(call);
    this.#openReply(call);
    // Never compressed: the size has to be sent before the content is made.
    writePrefix(this.#prefix, FLAG_PLAIN, totalBytes);
    const parts: SourceParts = { prefix: this.#prefix, totalBytes, source, trailerBlock: null };
    call.source = source;
    call.setFull(true);
    const { streamId, isWatch } = call;
    source.wakeWith?.(() => {
      connection.h2.resumeSource(streamId);
      connection.scheduleFlush(!isWatch);
    });
    connection.h2.sendSource(streamId, parts);
    connection.scheduleFlush(!isWatch);
  }

  #fill(call: GrpcCall, bytes: Uint8Array, start: number, end: number): void {
    const parts = this.#parts;
    const isSmall = end > start && end - start <= PACK_MAX_BYTES;
    // Once the time slice is used up, replies are sent uncompressed.
    if (call.gzip && isSmall && this.#core.scheduler.hasTime("bulk")) {
      const packed = this.#core.gzip.pack(bytes, start, end);
      writePrefix(this.#prefix, FLAG_PACKED, packed.length);
      parts.bytes = packed;
      parts.start = 0;
      parts.end = packed.length;
      return;
    }
    writePrefix(this.#prefix, FLAG_PLAIN, end - start);
    parts.bytes = bytes;
    parts.start = start;
    parts.end = end;
  }

  #countSent(call: GrpcCall, messages = 1): void {
    const counts = this.#core.counters.messagesSent;
    counts[call.methodId] = (counts[call.methodId] as number) + messages;
  }
}
