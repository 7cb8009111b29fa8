import type { BandwidthPings } from "./bandwidth-pings.ts";
import { ControlFrames } from "./control-frames.ts";
import { H2Core, KEEPALIVE_PING, OWN_PING_MARK, SHUTDOWN_PING } from "./core.ts";
import { CLIENT_PREFACE, STREAM_ID_MAX } from "./frames.ts";
import { HeaderBlocks } from "./headers/blocks.ts";
import type { FieldInput, HeaderTemplate } from "./hpack/encoder.ts";
import { Inbound } from "./inbound.ts";
import { KeepaliveClock, KeepaliveStep } from "./keepalive.ts";
import { SEND_QUEUE_MAX_BYTES, SHUTDOWN_PING_WAIT_MS } from "./limits.ts";
import type { H2Stream } from "./stream.ts";
import {
  ErrorCode,
  type H2Handler,
  type H2Options,
  type MessageParts,
  type ReplyParts,
  type SourceParts,
} from "./types.ts";

const NOTHING = new Uint8Array(0);
const NO_FIELDS: readonly FieldInput[] = [];

/**
 * One HTTP/2 connection (RFC 9113) without its socket: pass in the bytes that arrive, and send the
 * bytes that it returns.
 *
 *   socket bytes → receive() → calls on the handler
 *   send…() → takeOutput() → socket
 *
 * The owner writes `takeOutput()` to the socket until it returns null or the socket is full: after
 * each `receive`, at the end of each tick in which it has sent something, and when the socket has
 * drained. While `congested()` is still true after that, the owner should stop reading from the
 * socket.
 *
 * Calls for a stream that is not live, or whose sending side has ended, do nothing. No input makes
 * it throw.
 */
export class H2Connection {
  readonly #core: H2Core;
  readonly #inbound: Inbound;
  readonly #bandwidthPings: BandwidthPings;
  readonly #keepalive: KeepaliveClock | undefined;
  /** The argument of `sendData`, used again for each call. */
  readonly #parts: MessageParts = { prefix: NOTHING, bytes: NOTHING, start: 0, end: 0 };
  #shutdownMs = -1;

  constructor(role: "server" | "client", options: H2Options, handler: H2Handler) {
    const core = new H2Core(role, options, handler);
    this.#core = core;
    const blocks = new HeaderBlocks(core);
    const control = new ControlFrames(core, blocks.decoder, options.pingRule);
    this.#inbound = new Inbound(core, control, blocks);
    this.#bandwidthPings = control.bandwidthPings;
    const { keepalive } = options;
    if (keepalive !== undefined) {
      this.#keepalive = new KeepaliveClock(keepalive, core.config.nowMs());
    }
    if (!core.isServer) core.sender.out.raw(CLIENT_PREFACE);
    core.sendSettings();
  }

  /** Reads a piece of the peer's byte stream, of any length; the bytes are not kept. */
  receive(chunk: Uint8Array): void {
    const core = this.#core;
    const nowMs = core.config.nowMs();
    core.guard.received(nowMs - core.receivedMs);
    core.receivedMs = nowMs;
    this.#keepalive?.heard(nowMs);
    this.#inbound.receive(chunk);
  }

  /**
   * To be called when the byte stream has ended or broken, or the socket was closed for any reason:
   * the handler gets `onReset(id, cancel)` for every live stream. Must be the last call.
   */
  lost(): void {
    this.#core.lost();
    this.#inbound.release();
  }

  /**
   * The next bytes for the socket, or null. The buffer belongs to the caller, unless the caller
   * returns it with `recycleOutput`. One call returns about `outputHighWaterBytes` of bodies. With
   * `untilMs`, as much as there is time for until `nowMs` says so: from one frame to 256 KiB.
   */
  takeOutput(untilMs = 0): Uint8Array | null {
    this.#core.sender.pump(untilMs);
    return this.takeFrames();
  }

  /** Like `takeOutput`, but leaves the queues of the streams alone, and so calls no handler. */
  takeFrames(): Uint8Array | null {
    const { sender, failed } = this.#core;
    if (!failed) this.#bandwidthPings.sending(sender.out.pending);
    return sender.out.take();
  }

  /** Optional: says that the caller no longer needs any buffer that `takeOutput` has returned. */
  recycleOutput(): void {
    this.#core.sender.out.recycle();
  }

  /** True when `takeOutput` may return something. */
  hasOutput(): boolean {
    return this.#core.sender.hasWork;
  }

  /** True when so much output waits that the owner should stop reading. */
  congested(): boolean {
    return this.#core.sender.outputFull;
  }

  /** The bytes that `takeFrames` would return. */
  frameBytes(): number {
    return this.#core.sender.out.pending;
  }

  /**
   * Encodes a header block with the dynamic table, for `openStream` only; it must be used before
   * the next block is encoded. Everything else takes constant blocks (`encodeConstantBlock`), which
   * may wait in queues. The next call overwrites the result.
   */
  encodeHeaders(fields: readonly FieldInput[]): Uint8Array {
    return this.#core.sender.encoder.encode(fields);
  }

  /**
   * As `encodeHeaders`, for the fields of a template followed by `fields`. A template belongs to
   * one connection, and the caller keeps it.
   */
  encodeTemplate(template: HeaderTemplate, fields: readonly FieldInput[] = NO_FIELDS): Uint8Array {
    return this.#core.sender.encoder.encodeTemplate(template, fields);
  }

  /**
   * Client: opens a stream with an encoded block and returns its id; 0 when the peer's limit is
   * reached, the ids are used up or the connection is closing. Check `openableStreams` before
   * encoding with the dynamic table, as an encoded block must be sent.
   */
  openStream(headerBlock: Uint8Array, endStream: boolean): number {
    const core = this.#core;
    if (this.openableStreams() <= 0) return 0;
    const id = core.nextStreamId;
    core.nextStreamId += 2;
    const stream = core.streams.open(id, core.peerStreamWindow, core.ownStreamWindow);
    stream.autoCredit = core.config.autoCredit;
    stream.reported = true;
    core.sender.open(stream, headerBlock, endStream);
    return id;
  }

  /** Client: how many streams `openStream` could open now. */
  openableStreams(): number {
    const core = this.#core;
    if (core.isServer || core.failed || core.closing || core.nextStreamId > STREAM_ID_MAX) return 0;
    return Math.max(0, core.peerStreamsMax - core.streams.live);
  }

  /** Client: true when the ids are used up, so that no stream can ever be opened again. */
  isSpent(): boolean {
    return this.#core.nextStreamId > STREAM_ID_MAX;
  }

  /**
   * Sends a header block, behind the stream's queued body if there is one. The block must not
   * change after the call.
   */
  sendHeaders(streamId: number, headerBlock: Uint8Array, endStream: boolean): void {
    const stream = this.#sendable(streamId);
    if (stream !== undefined) this.#core.sender.headers(stream, headerBlock, endStream);
  }

  /**
   * Sends or queues body bytes, which are copied. False when the queue is above its high-water
   * mark: wait for `onWritable`.
   */
  sendData(
    streamId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    endStream: boolean,
  ): boolean {
    const parts = this.#parts;
    parts.bytes = bytes;
    parts.start = start;
    parts.end = end;
    const isWritable = this.sendMessage(streamId, parts, endStream);
    parts.bytes = NOTHING;
    return isWritable;
  }

  /** As `sendData`, for a prefix and bytes in one frame. `parts` is only read during the call. */
  sendMessage(streamId: number, parts: MessageParts, endStream: boolean): boolean {
    const stream = this.#sendable(streamId);
    if (stream === undefined) return true;
    const isWritable = this.#core.sender.data(stream, parts, endStream);
    if (!isWritable) this.#checkQueue();
    return isWritable;
  }

  /** Asks for `onWritable` below the high-water mark. Returns false if nothing is queued. */
  requestWritable(streamId: number): boolean {
    const stream = this.#sendable(streamId);
    if (stream === undefined || stream.queue.length === 0) return false;
    stream.wantsWritable = true;
    return true;
  }

  /**
   * Sends headers, message and trailers of a unary reply at once. `parts` is only read during the
   * call.
   */
  sendReply(streamId: number, parts: ReplyParts): void {
    const stream = this.#sendable(streamId);
    if (stream === undefined) return;
    this.#core.sender.reply(stream, parts);
    if (this.#core.sender.queuedBytes > 0) this.#checkQueue();
  }

  /**
   * Sends a body that is read from a source when there is space for it, behind what is queued
   * already. Without trailers, `onWritable` reports its end. If the stream accepts nothing any
   * more, the source is released at once.
   */
  sendSource(streamId: number, parts: SourceParts): void {
    const stream = this.#sendable(streamId);
    if (stream === undefined) parts.source.release();
    else this.#core.sender.source(stream, parts);
  }

  /** Polls the stream's source again, after it `isWaiting`. */
  resumeSource(streamId: number): void {
    const stream = this.#core.streams.get(streamId);
    if (stream !== undefined) this.#core.sender.resumeSource(stream);
  }

  /**
   * Ends the stream at once with RST_STREAM: its queue is dropped, sources are released. After the
   * end of a response, `noError` (RFC 9113 §8.1) is sent only when the queue is empty.
   */
  sendReset(streamId: number, code: ErrorCode): void {
    const stream = this.#core.streams.get(streamId);
    if (stream === undefined) return;
    if (code === ErrorCode.noError && stream.endQueued && !stream.sendEnded) {
      stream.resetAfterEnd = true;
    } else {
      this.#core.resetStream(stream, code);
    }
  }

  /**
   * Says that the owner has processed this many bytes of a body, so that the peer may send more.
   * Only for streams without automatic credit.
   */
  consume(streamId: number, bytes: number): void {
    const stream = this.#core.streams.get(streamId);
    if (stream === undefined) return;
    const given = Math.min(bytes, stream.heldBytes);
    if (given <= 0) return;
    stream.heldBytes -= given;
    this.#core.creditStream(stream, given);
  }

  /**
   * Chooses how the peer gets credit for data of this stream: true, when the data arrives (also for
   * data that arrived earlier); false, only by `consume`. The window of the connection is restored
   * at once in any case.
   */
  setAutoCredit(streamId: number, auto: boolean): void {
    const stream = this.#core.streams.get(streamId);
    if (stream === undefined) return;
    stream.autoCredit = auto;
    if (auto) this.consume(streamId, stream.heldBytes);
  }

  /**
   * Changes the window of all streams, open and future, to at most `streamWindowBytes` (RFC 9113
   * §6.9.2). Only `streamWindowBytes` is enforced, because data may already be in flight.
   */
  announceStreamWindow(bytes: number): void {
    this.#core.announceStreamWindow(bytes);
  }

  /** Enlarges the window of one stream by `bytes`. */
  widenStreamWindow(streamId: number, bytes: number): void {
    const stream = this.#core.streams.get(streamId);
    if (stream !== undefined) this.#core.creditStream(stream, bytes);
  }

  /** Sends SETTINGS that change nothing. The peer must acknowledge them (§6.5.3). */
  sendEmptySettings(): void {
    if (!this.#core.failed) this.#core.sender.out.settings([]);
  }

  /** Sends PING; `onPingAck` returns `payload` (32 bits). */
  ping(payload: number): void {
    if (!this.#core.failed) this.#core.sender.out.ping(0, payload);
  }

  /**
   * Fails the connection: queues a GOAWAY with code and text, and calls `onConnectionError`. Then
   * flush and close.
   */
  goaway(code: ErrorCode, debug: string): void {
    this.#core.fail(code, debug);
    this.#inbound.release();
  }

  /**
   * Ends the connection gracefully (RFC 9113 §6.8). A server sends a GOAWAY that still allows all
   * streams, and a ping. When the ping is answered, or `tick` finds that this takes too long, it
   * sends the GOAWAY with the last stream; `onDrained` follows when that stream has ended. A client
   * opens no more streams; `onDrained` follows, too.
   */
  shutdown(): void {
    const core = this.#core;
    if (core.failed || core.closing || this.#shutdownMs >= 0) return;
    if (!core.isServer) {
      core.sendFinalGoaway();
      return;
    }
    this.#shutdownMs = core.config.nowMs();
    core.sender.out.goaway(STREAM_ID_MAX, ErrorCode.noError, "");
    core.sender.out.ping(OWN_PING_MARK, SHUTDOWN_PING);
  }

  /** To be called about once a second by a server, and by a client that uses `keepalive`. */
  tick(): void {
    const core = this.#core;
    if (core.failed) return;
    this.#bandwidthPings.answer();
    const now = core.config.nowMs();
    if (this.#shutdownMs >= 0 && now - this.#shutdownMs >= SHUTDOWN_PING_WAIT_MS) {
      core.sendFinalGoaway();
    }
    switch (this.#keepalive?.step(now, core.streams.live)) {
      case KeepaliveStep.ping:
        core.sender.out.ping(OWN_PING_MARK, KEEPALIVE_PING);
        break;
      case KeepaliveStep.dead:
        core.fail(ErrorCode.noError, "keepalive ping was not answered");
        break;
      default:
        break;
    }
  }

  /**
   * Memory of everything that waits to be sent, in the output and in the queues of streams, bytes.
   * Bodies that are read from a source do not count.
   */
  queuedBytes(): number {
    return this.#core.sender.out.pending + this.#core.sender.queueCostBytes;
  }

  /** Bytes that wait in the queue of one stream. */
  streamQueuedBytes(streamId: number): number {
    return this.#core.streams.get(streamId)?.queuedBytes ?? 0;
  }

  /** Bytes of input that are kept: of an incomplete frame or header block. */
  heldInputBytes(): number {
    return this.#inbound.heldBytes;
  }

  /** Number of streams that are not closed. */
  liveStreams(): number {
    return this.#core.streams.live;
  }

  /** True when something can still be sent on the stream. */
  isSendable(streamId: number): boolean {
    return this.#sendable(streamId) !== undefined;
  }

  #sendable(streamId: number): H2Stream | undefined {
    const stream = this.#core.streams.get(streamId);
    return stream === undefined || stream.endQueued ? undefined : stream;
  }

  #checkQueue(): void {
    if (this.#core.sender.queuedBytes > SEND_QUEUE_MAX_BYTES) {
      this.#core.fail(ErrorCode.enhanceYourCalm, "replies are not being read");
    }
  }
}
