import { hostOf } from "../../base/address.ts";
import type { HttpHandler } from "../../platform/http.ts";
import { type ByteSocket, mayReuseBuffers, type SocketHandler } from "../../platform/network.ts";
import { FairShare, type Holding } from "../../platform/sched/fair-share.ts";
import { anonymousCaller, type Caller } from "../../rpc/rpc.ts";
import { H2Connection } from "../../wire/h2/connection.ts";
import { ErrorCode, type H2Handler, type HeaderList } from "../../wire/h2/types.ts";
import type { CallConnection, Refusal } from "./call.ts";
import type { ServerCore } from "./core.ts";
import { ENDED_STREAM_RESET } from "./cut-replies.ts";
import type { Flushable } from "./flusher.ts";
import type { InputSource } from "./intake.ts";
import {
  CALL_RECORD_BYTES,
  connectionWindowBytes,
  FLUSH_SLICE_BYTES,
  OUTPUT_HIGH_WATER_BYTES,
  STREAM_HIGH_WATER_BYTES,
  STREAM_WINDOW_BYTES,
  UNREAD_FACTOR,
} from "./limits.ts";
import { PlainRequests } from "./plain.ts";
import type { Replies } from "./replies.ts";
import type { Requests } from "./requests.ts";
import { StreamIndex } from "./stream-index.ts";

/** What a connection uses of its server. */
export interface ConnectionOwner {
  readonly core: ServerCore;
  readonly requests: Requests;
  readonly replies: Replies;
  /** To be called when the connection is gone; its calls have been cancelled. */
  forget(connection: GrpcConnection): void;
  /** Call when unread output exceeds its limit. */
  shedLoad(): void;
}

/**
 * One HTTP/2 connection of a server: passes bytes between the socket and the HTTP/2 engine, and
 * events of the engine on to the calls.
 */
export class GrpcConnection implements CallConnection, H2Handler, Flushable, InputSource {
  readonly h2: H2Connection;
  readonly streams = new StreamIndex();
  readonly caller: Caller;
  /** Open calls of the liveness lane, such as keep-alive streams. */
  livenessCalls = 0;
  fullWatches = 0;
  hasWatched = false;
  flushDue = false;
  backlogged = false;
  readonly held: Uint8Array[] = [];
  readonly #owner: ConnectionOwner;
  readonly #core: ServerCore;
  readonly #socket: ByteSocket;
  /** True while the socket has enough bytes queued, and takes no more. */
  #blocked = false;
  /** True while reading is stopped, because too much output or earlier input waits. */
  #paused = false;
  /** True while admission control keeps the socket paused. */
  #isSuspended = false;
  /** True when no more output will come. The socket is closed once the queued output is sent. */
  #closing = false;
  #ended = false;
  #settled = false;
  /**
   * The deadline for the client to finish the handshake, or to close after GOAWAY, monotonic ms; 0
   * if there is none.
   */
  #giveUpMs: number;
  readonly plain: PlainRequests;
  /** Memory of the server that this connection uses for calls and output, bytes. */
  memoryUsedBytes = 0;
  /** Memory charged for output that the client has not read, bytes. */
  unreadBytes = 0;
  /** Bytes queued in the socket at the last check. */
  #socketBytes = 0;
  /** Output that flow control or a full socket held back at the last flush, in bytes. */
  #refusedBytes = 0;
  #share: FairShare | undefined;

  constructor(owner: ConnectionOwner, socket: ByteSocket, httpOnly?: HttpHandler) {
    const { core } = owner;
    const { limits, clock } = core;
    this.#owner = owner;
    this.#core = core;
    this.#socket = socket;
    this.plain = new PlainRequests(core, this, socket, httpOnly);
    const tlsIdentity = socket.tls?.commonName ?? null;
    this.caller = { ...anonymousCaller(socket.remoteAddress), tlsIdentity };
    this.#giveUpMs = clock.monotonicMs() + limits.handshakeMs;
    const pings = { minIntervalMs: limits.pingMinIntervalMs, permitWithoutStream: false };
    const keepalive = {
      afterMs: limits.pingAfterMs,
      timeoutMs: limits.pingTimeoutMs,
      withoutStream: true,
    };
    const hasKeepalive =
      httpOnly === undefined && (socket.tls === undefined || limits.hasKeepaliveOverTls);
    const ownPings = hasKeepalive && limits.pingAfterMs > 0 && limits.pingTimeoutMs > 0;
    this.h2 = new H2Connection(
      "server",
      {
        nowMs: () => clock.monotonicMs(),
        maxHeaderListBytes: limits.maxHeaderListBytes,
        streamWindowBytes: STREAM_WINDOW_BYTES,
        connectionWindowBytes: connectionWindowBytes(core.memory.capBytes),
        outputHighWaterBytes: OUTPUT_HIGH_WATER_BYTES,
        streamHighWaterBytes: STREAM_HIGH_WATER_BYTES,
        headerBudget: core.headerBudget,
        buffers: core.buffers,
        ...(hasKeepalive ? { pingRule: pings } : {}),
        ...(ownPings ? { keepalive } : {}),
        ...(limits.maxConcurrentStreams === undefined
          ? {}
          : { maxConcurrentStreams: limits.maxConcurrentStreams }),
      },
      this,
    );
  }

  /** Bytes from the socket. */
  receive(chunk: Uint8Array): void {
    if (this.#ended || this.#closing) return;
    this.#core.counters.receivedBytes += chunk.length;
    if (this.#core.intake.admits(this, chunk)) return this.#core.intake.receive(this, chunk);
    this.#core.counters.drop("memory");
    this.#core.logLimit("unparsed input", this);
    this.close();
  }

  get client(): string {
    const { user, address } = this.#core.clients.partyOf(this.caller.address);
    return user ?? hostOf(address);
  }

  process(bytes: Uint8Array): void {
    if (this.#ended || this.#closing) return;
    this.h2.receive(bytes);
    if (this.h2.congested()) this.#pause();
    this.scheduleFlush();
  }

  heldChanged(): void {
    if (this.#ended) return;
    if (this.held.length > 0) {
      this.#pause();
    } else if (this.#paused && !this.h2.congested()) this.#resume();
  }

  /** Stops or resumes reading from the socket, for admission control. */
  suspendInput(isSuspended: boolean): void {
    if (this.#ended || this.#isSuspended === isSuspended) return;
    this.#isSuspended = isSuspended;
    if (isSuspended) this.#pause();
    else this.heldChanged();
  }

  /** To be called when the socket's queue is empty again. */
  drained(): void {
    this.#blocked = false;
    this.#recycle();
    // The flush may wait for a hundred others, and their sent output would fill the account.
    this.#socketBytes = this.#socket.queuedBytes();
    this.scheduleFlush();
  }

  /**
   * Call when there may be output. It is sent at the end of this event-loop iteration. Clients
   * answer events with pings, so by default a watching connection's output counts as no reply.
   */
  scheduleFlush(isReply = !this.hasWatched): void {
    if (this.#ended) return;
    this.chargeQueued();
    this.#core.flusher.add(this, isReply);
  }

  flush(untilMs: number): boolean {
    if (this.#ended) return false;
    const { h2 } = this;
    const socket = this.#socket;
    // A socket that was never full does not report when it becomes empty.
    if (this.#socketBytes > 0) this.#recycle();
    let left = FLUSH_SLICE_BYTES;
    while (left > 0 && !this.#blocked) {
      // No burst for a backlogged socket: it would only queue the bytes.
      const isBurst = untilMs > 0 && (socket.queuedBytes() === 0 || socket.isKeepingUp?.());
      const bytes = h2.takeOutput(isBurst ? untilMs : 0);
      if (bytes === null) break;
      left -= bytes.length;
      this.#write(bytes);
      if (untilMs > 0) break;
    }
    this.#chargeOutput();
    const more = h2.hasOutput();
    this.backlogged = more;
    this.#refusedBytes = more && !this.#blocked ? 0 : this.unreadBytes;
    if (this.#blocked) return false;
    if (this.#paused && this.held.length === 0 && !h2.congested()) this.#resume();
    if (this.#closing && !more) socket.end();
    return more;
  }

  /**
   * Writes the finished frames now, if `bytes` more would fill the output. Otherwise a stream could
   * send only one full output in each event-loop iteration, however fast its client reads.
   */
  makeRoom(bytes: number): void {
    if (this.#ended || this.#blocked || this.backlogged) return;
    if (this.h2.frameBytes() + bytes < OUTPUT_HIGH_WATER_BYTES) return;
    const frames = this.h2.takeFrames();
    if (frames !== null) this.#write(frames);
    this.#socketBytes = this.#socket.queuedBytes();
  }

  #write(bytes: Uint8Array): void {
    this.#core.counters.sentBytes += bytes.length;
    if (!this.#socket.write(bytes)) this.#blocked = true;
    this.#recycle();
  }

  /** Checks the time limits; called about once a second. */
  tick(nowMs: number): void {
    if (this.#giveUpMs !== 0 && nowMs >= this.#giveUpMs) {
      this.#core.counters.drop(this.#settled ? "linger" : "handshake");
      this.close();
      return;
    }
    this.h2.tick();
    // A socket that was never full does not report when it becomes empty, so the queue is checked
    // here.
    this.#recycle();
    this.#chargeOutput();
    if (this.h2.hasOutput()) this.scheduleFlush();
  }

  /** Charges the output that has gathered so far: one read can bring hundreds of requests. */
  chargeQueued(): void {
    this.#charge(this.h2.queuedBytes() + this.#socketBytes);
  }

  /** Bytes of output that wait for the client to read, as opposed to waiting for a time slice. */
  refusedBytes(): number {
    this.#chargeOutput();
    return Math.min(this.#refusedBytes, this.unreadBytes);
  }

  /** Shares the connection's own memory limit: that of a proxy carries many clients. */
  get share(): FairShare {
    const used = (): number => this.memoryUsedBytes;
    return (this.#share ??= new FairShare(this.#core.clock, () => this.#callHoldings(), used));
  }

  /** Its calls; or the whole connection, if unread output and plain requests outweigh them. */
  holdings(): Holding[] {
    const calls = this.#callHoldings();
    const callBytes = calls.reduce((sum, { amount }) => sum + amount, 0);
    const bytes = this.refusedBytes() + this.memoryUsedBytes - this.unreadBytes;
    if (bytes > 2 * callBytes) return [this.asHolding(bytes)];
    // The calls also count for the rest, because memory without a holder cannot be reclaimed.
    return calls.map((call) => ({ ...call, amount: Math.ceil((call.amount * bytes) / callBytes) }));
  }

  /** Memory that only closing the connection frees. */
  asHolding(amount: number): Holding {
    const evict = (): void => {
      if (this.#ended) return;
      this.#core.counters.drop("unread");
      this.#core.logLimit("unread output", this);
      this.close();
    };
    return { ...this.#core.clients.partyOf(this.caller.address), amount, evict };
  }

  #callHoldings(): Holding[] {
    const { dispatcher } = this.#core;
    return this.streams.all().map(({ callId, chargedBytes }) => {
      const { user, address } = dispatcher.partyOfCall(callId);
      const evict = (): void => dispatcher.calls.evict(callId);
      return { user, address, amount: CALL_RECORD_BYTES + chargedBytes, evict };
    });
  }

  /** Lets current calls end, accepts no new ones, then closes. */
  shutdown(): void {
    this.h2.shutdown();
    this.scheduleFlush();
  }

  /** Closes at once; current calls are cancelled. */
  close(): void {
    if (this.#ended) return;
    this.#end();
    this.#socket.destroy();
  }

  /** Answers a request that does not become a call, with trailers only. */
  refuse(streamId: number, ended: boolean, refusal: Refusal): void {
    const { http, code, message } = refusal;
    const block = this.#core.blocks.trailersOnly(code, message, http);
    this.h2.sendHeaders(streamId, block, true);
    if (!ended) this.h2.sendReset(streamId, ErrorCode.noError);
    this.scheduleFlush(true);
  }

  // From here on: events of the HTTP/2 engine.

  onHeaders(streamId: number, fields: HeaderList, endStream: boolean): void {
    this.#owner.requests.begin(this, streamId, fields, endStream);
  }

  onTrailers(streamId: number): void {
    const call = this.streams.get(streamId);
    if (call !== null) this.#owner.requests.ended(call);
    else this.plain.exchanges.get(streamId)?.requestEnded();
  }

  onData(
    streamId: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    endStream: boolean,
  ): void {
    const call = this.streams.get(streamId);
    if (call !== null) return this.#owner.requests.data(call, bytes, start, end, endStream);
    const exchange = this.plain.exchanges.get(streamId);
    exchange?.listener?.onBody(bytes, start, end);
    if (endStream) exchange?.requestEnded();
  }

  onReset(streamId: number): void {
    const call = this.streams.get(streamId);
    if (call !== null) return this.#owner.requests.cancelled(call);
    this.plain.exchanges.get(streamId)?.reset();
  }

  onWritable(streamId: number): void {
    const call = this.streams.get(streamId);
    if (call === null) return this.plain.exchanges.get(streamId)?.listener?.onWritable();
    call.setFull(false);
    if (call.source !== null) this.#owner.replies.sourceDone(call);
    else this.#core.dispatcher.writable(call.callId);
  }

  onSourceFailed(streamId: number): void {
    const call = this.streams.get(streamId);
    if (call === null) this.h2.sendReset(streamId, ENDED_STREAM_RESET);
    else this.#owner.requests.sourceFailed(call);
  }

  onGoaway(): void {
    // Current calls go on; `onDrained` follows.
  }

  onPingAck(): void {
    // The engine handles its own keepalive pings.
  }

  onSettings(): void {
    if (this.#settled) return;
    this.#settled = true;
    if (!this.#closing) this.#giveUpMs = 0;
  }

  onDrained(): void {
    this.#linger();
  }

  onConnectionError(code: number, text: string): void {
    const { counters, logger } = this.#core;
    counters.drop(text === "too_many_pings" ? "pings" : `h2_${code}`);
    if (code === ErrorCode.enhanceYourCalm) this.#core.logLimit(text, this);
    const fields = { remote: this.caller.address, code, reason: text };
    if (logger.enabled("debug")) logger.log("debug", "closing client connection", fields);
    this.#cancelAll();
    this.#linger();
  }

  onLimit(limit: string): void {
    this.#core.logLimit(limit, this);
  }

  #linger(): void {
    this.#closing = true;
    this.#giveUpMs = this.#core.clock.monotonicMs() + this.#core.limits.lingerMs;
    this.scheduleFlush();
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#core.intake.discard(this);
    this.h2.lost();
    this.#cancelAll();
    this.#charge(0);
    this.#owner.forget(this);
  }

  #cancelAll(): void {
    for (const exchange of this.plain.exchanges.values()) exchange.lost();
    if (this.streams.size === 0) return;
    for (const call of this.streams.all()) {
      // Cancelling one call may end others.
      if (call.connection === this) this.#owner.requests.cancelled(call);
    }
  }

  /** Takes back the memory of the output, if the socket has passed on all of it. */
  #recycle(): void {
    if (mayReuseBuffers(this.#socket)) this.h2.recycleOutput();
  }

  #chargeOutput(): void {
    this.#socketBytes = this.#socket.queuedBytes();
    this.chargeQueued();
  }

  #charge(bytes: number): void {
    const more = bytes - this.unreadBytes;
    if (more === 0) return;
    const core = this.#core;
    this.unreadBytes = bytes;
    core.unreadBytes += more;
    core.hold(this, more);
    if (core.unreadBytes > core.memory.capBytes * UNREAD_FACTOR) this.#owner.shedLoad();
  }

  #pause(): void {
    if (this.#paused) return;
    this.#paused = true;
    this.#socket.pause();
  }

  #resume(): void {
    if (this.#isSuspended) return;
    this.#paused = false;
    this.#socket.resume();
  }
}

/**
 * Receives the events of the socket. It is a class of its own as `onData` is also an event of the
 * engine.
 */
export class ConnectionSocketSide implements SocketHandler {
  readonly #connection: GrpcConnection;

  constructor(connection: GrpcConnection) {
    this.#connection = connection;
  }

  onData(chunk: Uint8Array): void {
    this.#connection.receive(chunk);
  }

  onDrain(): void {
    this.#connection.drained();
  }

  onSent(): void {
    this.#connection.drained();
  }

  /** A client that has closed its sending side counts as gone, as for grpc-go. */
  onEnd(): void {
    this.#connection.close();
  }

  onClose(): void {
    this.#connection.close();
  }
}
