// The bytes of one client connection: frames, flow control, memory, and the end of the socket.

import { bufferText } from "../../../base/text.ts";
import { hostOf } from "../../../base/address.ts";
import { logRequestFault } from "../../../platform/logger.ts";
import type { ByteSocket, SocketHandler } from "../../../platform/network.ts";
import type { ClientConnection } from "../../../platform/sched/client-table.ts";
import type { Reservation, Reservations } from "../../../platform/sched/reservations.ts";
import { SLICE_MS, type StepOutcome, type Task } from "../../../platform/sched/scheduler.ts";
import { JuteError, JuteWriter } from "../protocol/jute.ts";
import type { ZkPlatform } from "./settings.ts";

/** Input waits while unanswered requests and unsent replies take this much: two full batches. */
export const WINDOW_BYTES = 2 * 1024 * 1024;
/**
 * A step ends when it has added this much output. The socket reports only whole writes, so small
 * ones show sooner that a slow client is still reading.
 */
const WRITE_BYTES = 128 * 1024;
/** Less new output than this is counted only when it is sent. */
const UNCOUNTED_BYTES_MAX = 4096;
/** The time in which a client must read the last reply. */
const LINGER_MS = 2000;
const NO_BYTES: Buffer = Buffer.alloc(0);

/** The counters of a port. */
export class ZkCounts {
  received = 0;
  sent = 0;
  writes = 0;
  /** The sum and the maximum of the durations of the writes. */
  writeMs = 0;
  writeMsMax = 0;
  malformed = 0;
  denied = 0;
  evicted = 0;
}

/** What all channels of a port share. */
export interface ChannelContext {
  readonly platform: ZkPlatform;
  readonly buffers: Reservations;
  readonly watchMemory: Reservations;
  readonly counts: ZkCounts;
  /** The reply to a four-letter word; null if `word` is none. */
  answerWord(word: string): string | null;
}

/** The protocol on top of a channel. */
export interface FrameHandler {
  /** The longest frame that may come next; 0 while the next frame has to wait. */
  readonly frameBytesMax: number;
  /** The memory of the unanswered requests, including their expected replies. */
  readonly pendingBytes: number;
  /** Is called when bytes arrive, even if their frames have to wait. */
  onInput(nowMs: number): void;
  /** `frame` stays valid. @throws JuteError, which closes the connection. */
  onFrame(frame: Buffer, nowMs: number): void;
  /** Is called after the frames of one time slice. */
  afterFrames(): void;
  /** True if output should wait until the next frame has come. */
  holdsOutput(nowMs: number): boolean;
  /** Is called before output is sent. If it returns false, the connection is closed instead. */
  beforeSend(nowMs: number): boolean;
  onClosed(): void;
}

/**
 * Invariant: the socket is not read while a complete frame waits, unless it waits for the client to
 * read. Then up to `frameBytesMax` are read ahead, because the client's pings are among them.
 */
export class ZkChannel implements SocketHandler, ClientConnection, Task {
  readonly remoteAddress: string;
  readonly host: string;
  /** Call `wrote` after adding a frame. */
  readonly out = new JuteWriter();
  user: string | null = null;
  lastInput: number;
  inputs = 0;
  received = 0;
  sent = 0;
  readonly #context: ChannelContext;
  readonly #socket: ByteSocket;
  readonly #handler: FrameHandler;
  readonly #buffers: Reservation;
  readonly #watches: Reservation;
  /** The unparsed input is `#input[#start, #end)`. Earlier bytes are never overwritten. */
  #input = NO_BYTES;
  #start = 0;
  #end = 0;
  #countedOutBytes = 0;
  #timer = 0;
  /** A draining channel takes no more frames, and ends when all requests are answered. */
  #state: "open" | "draining" | "ended" | "closed" = "open";
  #hasInputEnded = false;
  #isCongested = false;
  #isPaused = false;
  #isScheduled = false;

  constructor(context: ChannelContext, socket: ByteSocket, handler: FrameHandler) {
    this.remoteAddress = socket.remoteAddress;
    this.host = hostOf(socket.remoteAddress);
    this.lastInput = ++context.platform.memory.clients.inputs;
    this.#context = context;
    this.#socket = socket;
    this.#handler = handler;
    const party = { user: null, address: socket.remoteAddress };
    this.#buffers = context.buffers.open(party, this.evict);
    this.#watches = context.watchMemory.open(party, this.evict);
  }

  get isClosed(): boolean {
    return this.#state === "closed";
  }

  /** True while the socket has not taken all output. */
  get isCongested(): boolean {
    return this.#isCongested;
  }

  /** From now on, the connection and its memory count for `user`. */
  identify(user: string | null): void {
    this.user = user;
    this.#buffers.party = this.#watches.party = { user, address: this.remoteAddress };
  }

  /** Closes the connection after this time, unless it is called again. Null: never. */
  closeAfter(delayMs: number | null): void {
    const { clock } = this.#context.platform;
    clock.cancelTimer(this.#timer);
    if (delayMs !== null && !this.isClosed) this.#timer = clock.startTimer(delayMs, this.close);
  }

  /** Counts a reply before it is built. Returns false if the connection is closed. */
  reserve(bytes: number): boolean {
    if (this.out.length + bytes - this.#countedOutBytes > UNCOUNTED_BYTES_MAX) this.#count(bytes);
    return !this.isClosed;
  }

  /** Takes or returns the memory of a watch. Returns false if the connection is closed. */
  chargeWatch(bytes: number): boolean {
    if (!this.#context.watchMemory.take(this.#watches, bytes)) this.evict();
    return !this.isClosed;
  }

  /** Sends the frame that was added to `out`, together with the others of this iteration. */
  wrote(): void {
    this.sent++;
    this.#context.counts.sent++;
    if (this.reserve(0)) this.#schedule();
  }

  /** Takes no more requests, and closes the connection when the last one is answered. */
  finish(): void {
    if (this.#state === "open") this.#state = "draining";
    this.#schedule();
  }

  /** Closes the connection at once. Idempotent. */
  readonly close = (): void => {
    if (this.isClosed) return;
    this.#state = "closed";
    const { platform, buffers, watchMemory } = this.#context;
    this.closeAfter(null);
    platform.memory.clients.remove(this);
    buffers.close(this.#buffers);
    watchMemory.close(this.#watches);
    this.#input = NO_BYTES;
    this.out.take();
    this.#socket.destroy();
    this.#handler.onClosed();
  };

  readonly evict = (): void => {
    if (!this.isClosed) this.#context.counts.evicted++;
    this.close();
  };

  onData(chunk: Uint8Array): void {
    if (this.#state !== "open") return;
    const { memory, scheduler, clock } = this.#context.platform;
    this.lastInput = ++memory.clients.inputs;
    this.inputs++;
    const nowMs = clock.monotonicMs();
    this.#handler.onInput(nowMs);
    if (this.#end + chunk.length > this.#input.length) {
      const rest = this.#input.subarray(this.#start, this.#end);
      this.#input = Buffer.allocUnsafe(2 * rest.length + chunk.length);
      this.#start = 0;
      this.#end = rest.copy(this.#input);
    }
    this.#input.set(chunk, this.#end);
    this.#end += chunk.length;
    const runsNow = !this.#isScheduled && scheduler.hasTime("input");
    if (runsNow && this.step(nowMs + SLICE_MS.request) !== "again") return;
    this.#setPaused(true);
    this.#count(0);
    this.#isScheduled = false;
    this.#schedule();
  }

  onDrain(): void {
    this.#isCongested = false;
    this.#schedule();
  }

  onEnd(): void {
    this.#hasInputEnded = true;
    this.#schedule();
  }

  onClose(): void {
    this.close();
  }

  /** Handles frames until the deadline, and sends the output. */
  step(deadlineMs: number): StepOutcome {
    const { clock } = this.#context.platform;
    this.#isScheduled = true;
    try {
      const outBytesMax = this.out.length + WRITE_BYTES;
      for (let nowMs = clock.monotonicMs(); this.#canParse();) {
        this.#parse(nowMs);
        nowMs = clock.monotonicMs();
        if (nowMs >= deadlineMs || this.out.length >= outBytesMax) break;
      }
      this.#handler.afterFrames();
      this.#flush();
      this.#isScheduled = this.#canParse();
    } catch (error) {
      this.onError(error);
    }
    if (this.isClosed) return "done";
    return this.#isScheduled ? "again" : "asleep";
  }

  /** Closes the connection because of malformed input or a bug. */
  onError(error: unknown): void {
    if (error instanceof JuteError) this.#context.counts.malformed++;
    else logRequestFault(this.#context.platform.logger, error);
    this.close();
  }

  #schedule(): void {
    if (this.#isScheduled || this.isClosed) return;
    this.#isScheduled = true;
    this.#context.platform.scheduler.add(this, "input", this.host);
  }

  /** True if there is a whole frame, or a length that is not allowed now. */
  #hasFrame(): boolean {
    const bytes = this.#end - this.#start - 4;
    if (this.#state !== "open" || bytes < 0) return false;
    const length = this.#input.readUInt32BE(this.#start);
    return length <= bytes || length > this.#handler.frameBytesMax;
  }

  #canParse(): boolean {
    const { frameBytesMax, pendingBytes } = this.#handler;
    const hasSpace = !this.#isCongested && pendingBytes + this.out.length < WINDOW_BYTES;
    return hasSpace && frameBytesMax > 0 && this.#hasFrame();
  }

  #parse(nowMs: number): void {
    const length = this.#input.readUInt32BE(this.#start);
    const start = this.#start + 4;
    this.received++;
    this.#context.counts.received++;
    if (length <= this.#handler.frameBytesMax) {
      this.#start = start + length;
      return this.#handler.onFrame(this.#input.subarray(start, this.#start), nowMs);
    }
    const word = bufferText(this.#input, this.#start, start);
    const text = this.received === 1 ? this.#context.answerWord(word) : null;
    if (text === null) throw new JuteError("a frame is too long");
    this.out.raw(Buffer.from(text));
    this.finish();
  }

  #flush(): void {
    if (this.isClosed) return;
    if (this.#state === "ended") this.out.take();
    if (this.out.length > 0 && !this.#isCongested) {
      const nowMs = this.#context.platform.clock.monotonicMs();
      // A frame that has come may be waiting for the space of this output.
      const isIdle = this.#state === "open" && !this.#hasInputEnded && !this.#hasFrame();
      if (!(isIdle && this.#handler.holdsOutput(nowMs))) {
        if (!this.#handler.beforeSend(nowMs)) return this.close();
        this.#isCongested = !this.#socket.write(this.out.take());
      }
    }
    if (this.#start === this.#end) {
      this.#input = NO_BYTES;
      this.#start = this.#end = 0;
    }
    const hasFrame = this.#hasFrame();
    if (this.#hasInputEnded && !hasFrame) this.finish();
    if (this.#state === "draining" && this.#handler.pendingBytes + this.out.length === 0) {
      this.#state = "ended";
      this.#socket.end();
      this.closeAfter(LINGER_MS);
    }
    const readsAhead = this.#isCongested && this.#end - this.#start < this.#handler.frameBytesMax;
    this.#setPaused(hasFrame && !readsAhead);
    this.#count(0);
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#socket.pause();
    else this.#socket.resume();
  }

  #count(comingBytes: number): void {
    this.#countedOutBytes = this.out.length + comingBytes;
    const inBytes = this.#input.length + this.#handler.pendingBytes;
    const bytes = inBytes + this.#countedOutBytes + this.#socket.queuedBytes();
    if (!this.#context.buffers.take(this.#buffers, bytes - this.#buffers.bytes)) this.evict();
  }
}
