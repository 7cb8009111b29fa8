import type { H2Core } from "../core.ts";
import { HeaderCheck, INTERIM, MALFORMED } from "./check.ts";
import { HpackDecoder } from "../hpack/decoder.ts";
import { SEND_QUEUE_REFUSE_BYTES } from "../limits.ts";
import type { H2Stream } from "../stream.ts";
import { ClosedHow } from "../stream-table.ts";
import { ErrorCode } from "../types.ts";

/** What a HEADERS frame says besides its header block. */
export interface BlockFrame {
  readonly streamId: number;
  readonly endStream: boolean;
  /** True when it had a priority that makes the stream depend on itself (RFC 7540 §5.3.1). */
  readonly selfDependent: boolean;
}

/**
 * Handles complete header blocks. Each one is decoded, as the decoder's table needs all of them
 * (RFC 9113 §4.3); then it is checked against the state of its stream and for its content.
 */
export class HeaderBlocks {
  readonly decoder: HpackDecoder;
  readonly #core: H2Core;
  readonly #check = new HeaderCheck();

  constructor(core: H2Core) {
    this.#core = core;
    this.decoder = new HpackDecoder(core.config.maxHeaderListBytes);
    this.decoder.raiseAllowedTableBytes(core.config.headerTableBytes);
  }

  /** Handles the block `bytes[start, end)`. */
  block(frame: BlockFrame, bytes: Uint8Array, start: number, end: number): void {
    this.#take(frame, bytes, start, end);
    this.decoder.list.release();
  }

  #take(frame: BlockFrame, bytes: Uint8Array, start: number, end: number): void {
    const core = this.#core;
    const { streamId } = frame;
    const stream = core.streams.get(streamId);
    const begins = stream === undefined && core.isServer && streamId > core.lastPeerStreamId;
    if (stream === undefined && !begins && !this.#mayBeLate(streamId)) return;
    if (begins && (streamId & 1) === 0) {
      return core.fail(ErrorCode.protocolError, "even stream id from a client");
    }
    if (!this.decoder.decode(bytes, start, end)) {
      // Go's server ends with the same error, as it decodes no CONTINUATION beyond its limit.
      return this.decoder.isFlood
        ? core.fail(
            this.#atLimit("header list too large", ErrorCode.protocolError),
            "header list far too large",
          )
        : core.fail(ErrorCode.compressionError, "bad header block");
    }
    if (begins) return this.#request(frame);
    if (stream === undefined) return this.#late(streamId);
    if (stream.receiveEnded) return core.streamError(stream, ErrorCode.streamClosed);
    if (frame.selfDependent || this.decoder.list.truncated) {
      const code = frame.selfDependent ? ErrorCode.protocolError : ErrorCode.frameSizeError;
      return core.streamError(stream, code);
    }
    if (stream.headersSeen) this.#trailers(stream, frame.endStream);
    else this.#response(stream, frame.endStream);
  }

  /**
   * HEADERS on a stream that is not live: true when they may just be late; otherwise fails the
   * connection.
   */
  #mayBeLate(streamId: number): boolean {
    const core = this.#core;
    const how = core.streams.closedHow(streamId);
    if (how === ClosedHow.ended) {
      core.fail(ErrorCode.streamClosed, "HEADERS on a closed stream");
      return false;
    }
    // A server accepts them only for streams that it remembers, as ids may not be used out of
    // order.
    const own = (streamId & 1) === 1 && streamId < core.nextStreamId;
    if (core.isServer ? how !== ClosedHow.unknown : own) return true;
    core.fail(ErrorCode.protocolError, "HEADERS on a stream that cannot begin");
    return false;
  }

  #late(streamId: number): void {
    const core = this.#core;
    if (core.streams.closedHow(streamId) === ClosedHow.resetByPeer) {
      core.unknownStreamError(streamId, ErrorCode.streamClosed, false);
    } else if (!core.guard.control(1)) {
      core.fail(ErrorCode.enhanceYourCalm, "too many late frames");
    }
  }

  /** Begins a stream, if that is allowed (§8.3.1). */
  #request(frame: BlockFrame): void {
    const core = this.#core;
    const { streamId, endStream } = frame;
    core.lastPeerStreamId = streamId;
    if (streamId > core.acceptUpTo) {
      core.streams.remember(streamId, ClosedHow.resetByUs);
      return;
    }
    const contentLength = this.#check.request(this.decoder.list);
    const refusal = this.#refusal(frame, contentLength);
    if (refusal !== ErrorCode.noError) return core.unknownStreamError(streamId, refusal, true);
    const stream = core.streams.open(streamId, core.peerStreamWindow, core.ownStreamWindow);
    stream.autoCredit = core.config.autoCredit;
    stream.openedMs = core.receivedMs;
    stream.reported = true;
    stream.headersSeen = true;
    stream.receiveEnded = endStream;
    stream.contentLeft = contentLength;
    core.handler.onHeaders(streamId, this.decoder.list, endStream);
  }

  /** Why a request is refused; noError when it is not. */
  #refusal(frame: BlockFrame, contentLength: number): ErrorCode {
    const core = this.#core;
    if (frame.selfDependent) return ErrorCode.protocolError;
    // grpc-go uses this code for a header list above its limit.
    if (this.decoder.list.truncated)
      return this.#atLimit("header list too large", ErrorCode.frameSizeError);
    if (contentLength === MALFORMED) return ErrorCode.protocolError;
    if (frame.endStream && contentLength > 0) return ErrorCode.protocolError;
    if (core.streams.live >= core.config.maxConcurrentStreams) {
      return this.#atLimit("too many concurrent streams", ErrorCode.refusedStream);
    }
    if (core.sender.queueCostBytes > SEND_QUEUE_REFUSE_BYTES) {
      return this.#atLimit("too many queued replies", ErrorCode.refusedStream);
    }
    return ErrorCode.noError;
  }

  /** Reports `limit` to the handler, and returns `code`. */
  #atLimit(limit: string, code: ErrorCode): ErrorCode {
    this.#core.handler.onLimit?.(limit);
    return code;
  }

  #response(stream: H2Stream, endStream: boolean): void {
    const core = this.#core;
    const { id } = stream;
    const contentLength = this.#check.response(this.decoder.list);
    const early = contentLength === INTERIM;
    if (contentLength === MALFORMED || (early && endStream)) {
      return core.streamError(stream, ErrorCode.protocolError);
    }
    if (!early) {
      stream.headersSeen = true;
      stream.receiveEnded = endStream;
      // A response to HEAD declares a length and has no body, so the length counts only if a body
      // comes (§8.1.1).
      stream.contentLeft = endStream ? -1 : contentLength;
    }
    core.handler.onHeaders(id, this.decoder.list, endStream);
    this.#closeIfEnded(stream, id);
  }

  #trailers(stream: H2Stream, endStream: boolean): void {
    const core = this.#core;
    const { id } = stream;
    if (!endStream || stream.contentLeft > 0 || !this.#check.trailers(this.decoder.list)) {
      return core.streamError(stream, ErrorCode.protocolError);
    }
    stream.receiveEnded = true;
    core.handler.onTrailers(id, this.decoder.list);
    this.#closeIfEnded(stream, id);
  }

  #closeIfEnded(stream: H2Stream, id: number): void {
    if (stream.id === id && stream.receiveEnded && stream.sendEnded) {
      this.#core.closeStream(stream, ClosedHow.ended);
    }
  }
}
