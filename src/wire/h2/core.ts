import { BufferPool } from "../../base/buffer-pool.ts";
import { FloodGuard } from "./flood.ts";
import { FRAME_BYTES_LEAST, INITIAL_WINDOW_BYTES, Setting } from "./frames.ts";
import * as limits from "./limits.ts";
import { Sender, type SenderOwner } from "./sender.ts";
import type { H2Stream } from "./stream.ts";
import { ClosedHow, StreamTable } from "./stream-table.ts";
import { ErrorCode, type H2Handler, type H2Options, type HeaderBudget } from "./types.ts";

/**
 * High half of the payload of pings that the engine sends for itself; pings of the owner have 0
 * there.
 */
export const OWN_PING_MARK = 0x736b6e31;
/** Low half of the ping that asks whether the first GOAWAY was read. */
export const SHUTDOWN_PING = 1;
/** Low half of the ping that asks whether the peer is alive. */
export const KEEPALIVE_PING = 2;

/** The options with their defaults filled in. */
export interface H2Config {
  readonly nowMs: () => number;
  readonly maxConcurrentStreams: number;
  readonly announceStreams: boolean;
  readonly maxHeaderListBytes: number;
  readonly headerTableBytes: number;
  readonly streamWindowBytes: number;
  readonly connectionWindowBytes: number;
  readonly maxFrameBytes: number;
  readonly outputHighWaterBytes: number;
  readonly streamHighWaterBytes: number;
  readonly autoCredit: boolean;
  readonly headerBudget: HeaderBudget | undefined;
  readonly buffers: BufferPool;
}

function fillIn(options: H2Options): H2Config {
  return {
    nowMs: options.nowMs ?? (() => 0),
    maxConcurrentStreams: Math.min(
      options.maxConcurrentStreams ?? limits.STREAMS_HARD_MAX,
      limits.STREAMS_HARD_MAX,
    ),
    announceStreams: options.maxConcurrentStreams !== undefined,
    maxHeaderListBytes: options.maxHeaderListBytes ?? limits.HEADER_LIST_MAX_BYTES,
    headerTableBytes: options.headerTableBytes ?? limits.HEADER_TABLE_BYTES,
    streamWindowBytes: options.streamWindowBytes ?? limits.STREAM_WINDOW_BYTES,
    connectionWindowBytes: Math.max(
      options.connectionWindowBytes ?? limits.CONNECTION_WINDOW_BYTES,
      INITIAL_WINDOW_BYTES,
    ),
    maxFrameBytes: options.maxFrameBytes ?? FRAME_BYTES_LEAST,
    outputHighWaterBytes: options.outputHighWaterBytes ?? limits.OUTPUT_HIGH_WATER_BYTES,
    streamHighWaterBytes: options.streamHighWaterBytes ?? limits.STREAM_HIGH_WATER_BYTES,
    autoCredit: options.autoCredit ?? true,
    headerBudget: options.headerBudget,
    buffers: options.buffers ?? new BufferPool(),
  };
}

/**
 * What both directions of a connection share: the streams, the sender, and how streams and the
 * connection end.
 *
 * Invariant: once `failed` is true, the stream table is empty and nothing is written any more.
 */
export class H2Core implements SenderOwner {
  readonly isServer: boolean;
  readonly handler: H2Handler;
  readonly config: H2Config;
  readonly streams = new StreamTable();
  readonly guard: FloodGuard;
  readonly sender: Sender;
  failed = false;
  /** When the parsing of the latest input began, in monotonic ms. */
  receivedMs: number;
  /** Highest stream id the peer has opened. */
  lastPeerStreamId = 0;
  /** Client: id of the next stream. */
  nextStreamId: number;
  /** The peer's SETTINGS_MAX_CONCURRENT_STREAMS. */
  peerStreamsMax = Number.MAX_SAFE_INTEGER;
  /** The peer's SETTINGS_INITIAL_WINDOW_SIZE. */
  peerStreamWindow = INITIAL_WINDOW_BYTES;
  /**
   * How much the peer may send on a new stream. Until it has acknowledged our SETTINGS this is the
   * larger of the default and our value.
   */
  ownStreamWindow: number;
  /**
   * How much the peer may still send on the connection, and how much credit is to be returned to
   * it.
   */
  receiveWindow: number;
  creditBytes = 0;
  /** True when no stream may begin any more; `onDrained` follows when the last one has ended. */
  closing = false;
  /** Streams of the peer above this id are ignored, after our last GOAWAY. */
  acceptUpTo = Number.MAX_SAFE_INTEGER;
  /** The SETTINGS_INITIAL_WINDOW_SIZE that we sent last. */
  #announcedWindow: number;
  #drained = false;

  constructor(role: "server" | "client", options: H2Options, handler: H2Handler) {
    this.isServer = role === "server";
    this.handler = handler;
    this.config = fillIn(options);
    this.receivedMs = this.config.nowMs();
    this.nextStreamId = options.firstStreamId ?? 1;
    this.guard = new FloodGuard(this.config.nowMs, options.trustsPeer);
    this.sender = new Sender(this, this.guard, this.config);
    this.ownStreamWindow = Math.max(this.config.streamWindowBytes, INITIAL_WINDOW_BYTES);
    this.#announcedWindow = this.config.streamWindowBytes;
    this.receiveWindow = this.config.connectionWindowBytes;
  }

  /** Sends our SETTINGS and the connection window, the first frames of all. */
  sendSettings(): void {
    const { config, isServer } = this;
    const pairs: [number, number][] = [];
    if (!isServer) pairs.push([Setting.enablePush, 0]);
    if (config.headerTableBytes !== limits.HEADER_TABLE_BYTES) {
      pairs.push([Setting.headerTableSize, config.headerTableBytes]);
    }
    if (config.announceStreams) {
      pairs.push([Setting.maxConcurrentStreams, config.maxConcurrentStreams]);
    }
    pairs.push([Setting.initialWindowSize, config.streamWindowBytes]);
    if (config.maxFrameBytes !== FRAME_BYTES_LEAST) {
      pairs.push([Setting.maxFrameSize, config.maxFrameBytes]);
    }
    pairs.push([Setting.maxHeaderListSize, config.maxHeaderListBytes]);
    this.sender.out.settings(pairs);
    const more = config.connectionWindowBytes - INITIAL_WINDOW_BYTES;
    if (more > 0) this.sender.out.windowUpdate(0, more);
  }

  /** Fails the connection (§5.4.1). */
  fail(code: ErrorCode, text: string): void {
    if (this.failed) return;
    this.sender.out.goaway(this.lastPeerStreamId, code, text.slice(0, limits.DEBUG_TEXT_MAX));
    this.#abandon();
    this.handler.onConnectionError(code, text);
  }

  /** To be called when the transport is gone; resets every stream. */
  lost(): void {
    if (this.failed) return;
    const ids = this.#abandon();
    for (const id of ids) this.handler.onReset(id, ErrorCode.cancel);
  }

  /** Resets a stream on which the peer broke a rule (§5.4.2), and tells the owner. */
  streamError(stream: H2Stream, code: ErrorCode): void {
    const { id, reported } = stream;
    this.resetStream(stream, code);
    if (reported) this.handler.onReset(id, code);
    this.chargeReset();
  }

  /** Resets a stream that is not in the table. `remember`: true when it never was. */
  unknownStreamError(streamId: number, code: ErrorCode, remember: boolean): void {
    this.sender.out.rstStream(streamId, code);
    if (remember) this.streams.remember(streamId, ClosedHow.resetByUs);
    this.chargeReset();
  }

  /** Sends RST_STREAM and closes the stream. */
  resetStream(stream: H2Stream, code: ErrorCode): void {
    this.sender.out.rstStream(stream.id, code);
    this.closeStream(stream, ClosedHow.resetByUs);
  }

  /** Removes the stream; `how` is one of `ClosedHow`. */
  closeStream(stream: H2Stream, how: number): void {
    this.sender.drop(stream);
    this.streams.close(stream, how);
    if (how === ClosedHow.ended) this.guard.streamDone();
    if (how !== ClosedHow.resetByPeer) this.guard.expectLateReset();
    this.checkDrained();
  }

  chargeReset(): void {
    if (!this.guard.reset()) this.fail(ErrorCode.enhanceYourCalm, "too many resets");
  }

  /** Returns credit to the peer for the connection, once it is enough to be worth a frame. */
  credit(bytes: number): void {
    this.creditBytes += bytes;
    if (this.creditBytes < this.config.connectionWindowBytes / 2) return;
    this.sender.out.windowUpdate(0, this.creditBytes);
    this.receiveWindow += this.creditBytes;
    this.creditBytes = 0;
  }

  /** See `H2Connection.announceStreamWindow`. */
  announceStreamWindow(bytes: number): void {
    if (this.failed || bytes === this.#announcedWindow) return;
    this.#announcedWindow = bytes;
    this.sender.out.settings([[Setting.initialWindowSize, bytes]]);
    // Credit that was too small for a frame may exceed the new window, and would block the peer.
    for (const stream of this.streams.all()) this.creditStream(stream, 0);
  }

  /** Returns credit for a single stream, once it is enough to be worth a frame. */
  creditStream(stream: H2Stream, bytes: number): void {
    stream.creditBytes += bytes;
    if (stream.receiveEnded || stream.creditBytes < this.#announcedWindow / 2) return;
    this.sender.out.windowUpdate(stream.id, stream.creditBytes);
    stream.receiveWindow += stream.creditBytes;
    stream.creditBytes = 0;
  }

  /** Sends the last GOAWAY of a graceful end. */
  sendFinalGoaway(): void {
    if (this.closing || this.failed) return;
    this.closing = true;
    this.acceptUpTo = this.lastPeerStreamId;
    this.sender.out.goaway(this.lastPeerStreamId, ErrorCode.noError, "");
    this.checkDrained();
  }

  checkDrained(): void {
    if (!this.closing || this.#drained || this.failed || this.streams.live > 0) return;
    this.#drained = true;
    this.handler.onDrained();
  }

  sendEnded(stream: H2Stream): void {
    stream.sendEnded = true;
    if (stream.receiveEnded) this.closeStream(stream, ClosedHow.ended);
    else if (stream.resetAfterEnd) this.resetStream(stream, ErrorCode.noError);
  }

  writable(streamId: number): void {
    if (this.streams.get(streamId) !== undefined) this.handler.onWritable(streamId);
  }

  sourceFailed(streamId: number): void {
    if (this.streams.get(streamId) !== undefined) this.handler.onSourceFailed(streamId);
  }

  /** Ends all streams without sending anything. @returns the ids that the owner knows of. */
  #abandon(): number[] {
    this.failed = true;
    const ids: number[] = [];
    for (const stream of this.streams.sorted()) {
      if (stream.reported) ids.push(stream.id);
      this.sender.drop(stream);
      this.streams.close(stream, ClosedHow.resetByUs);
    }
    return ids;
  }
}
