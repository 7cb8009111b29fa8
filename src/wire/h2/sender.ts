import type { BufferPool } from "../../base/buffer-pool.ts";
import { copyBytes } from "../../base/byte-writer.ts";
import type { FloodGuard } from "./flood.ts";
import {
  Flag,
  FRAME_BYTES_LEAST,
  FRAME_HEADER_BYTES,
  FrameType,
  INITIAL_WINDOW_BYTES,
  WINDOW_MAX_BYTES,
} from "./frames.ts";
import { HpackEncoder } from "./hpack/encoder.ts";
import {
  HEADER_TABLE_BYTES,
  QUEUED_ITEM_BYTES,
  SMALL_MESSAGE_BYTES,
  QUANTUM_BYTES,
} from "./limits.ts";
import { BURST_SLAB_BYTES, OutputBuffer } from "./output.ts";
import { type H2Stream, ItemKind, SendItem, StreamList } from "./stream.ts";
import type { MessageParts, ReplyParts, SourceParts } from "./types.ts";

/** Smallest buffer of a queue, so that small messages of a stopped stream can share one. */
const PIECE_BYTES_LEAST = 2048;
/**
 * The most sources without data that one `pump` polls. Each poll may take tens of microseconds, and
 * a connection may have thousands of sources.
 */
const PAUSES_MAX = 4;
const NOTHING = new Uint8Array(0);

/** What the sender reports to its connection. */
export interface SenderOwner {
  /** END_STREAM was written; the stream may be closed by now. */
  sendEnded(stream: H2Stream): void;
  writable(streamId: number): void;
  sourceFailed(streamId: number): void;
}

/** The part of the connection's configuration that the sender uses. */
export interface SenderLimits {
  readonly nowMs: () => number;
  readonly outputHighWaterBytes: number;
  readonly streamHighWaterBytes: number;
  readonly buffers: BufferPool;
}

/**
 * Sends HEADERS and DATA under flow control (RFC 9113 §5.2).
 *
 * What fits is written to the output at once. The rest waits in its stream, and waiting streams
 * send one frame each whenever output is taken. Each stream is in one of these lists:
 *
 *   ready    can send now (or only waits for space in the output)
 *   starved  needs connection window; becomes ready when there is some
 *   paused   its source had no data; becomes ready when output is taken the next time
 *   none     needs stream window, waits for `resumeSource`, or has nothing to send
 *
 * Invariant: a stream with a queue is in one of the lists, unless its source is waiting or its
 * own window is not positive.
 */
export class Sender {
  readonly out: OutputBuffer;
  readonly encoder = new HpackEncoder(HEADER_TABLE_BYTES);
  /** How much may still be sent on the connection, bytes. */
  window = INITIAL_WINDOW_BYTES;
  frameMaxBytes = FRAME_BYTES_LEAST;
  /** Bytes in the queues of all streams. */
  queuedBytes = 0;
  #queuedItems = 0;
  readonly #ready = new StreamList();
  readonly #starved = new StreamList();
  readonly #paused = new StreamList();
  /** Number of sources without data in the present `pump`. */
  #pauses = 0;
  /** When the present `pump` has to end; 0: when the output is full. */
  #untilMs = 0;
  readonly #owner: SenderOwner;
  readonly #guard: FloodGuard;
  readonly #limits: SenderLimits;
  /** Pending notifications of the owner: stream ids, negated if the source failed. */
  readonly #owed: number[] = [];
  #pumping = false;
  /** True when HEADERS or DATA were sent since the last ping of the peer. */
  trafficSent = false;

  constructor(owner: SenderOwner, guard: FloodGuard, limits: SenderLimits) {
    this.#owner = owner;
    this.#guard = guard;
    this.#limits = limits;
    this.out = new OutputBuffer(limits.buffers);
  }

  /** Memory of the queues of all streams, bytes. */
  get queueCostBytes(): number {
    return this.queuedBytes + this.#queuedItems * QUEUED_ITEM_BYTES;
  }

  /** True when `takeOutput` may return something. */
  get hasWork(): boolean {
    return this.out.pending > 0 || this.#ready.head !== null || this.#paused.head !== null;
  }

  /**
   * True when the output is above its high-water mark, so that only control frames may be added.
   */
  get outputFull(): boolean {
    return this.out.pending >= this.#limits.outputHighWaterBytes;
  }

  headers(stream: H2Stream, block: Uint8Array, endStream: boolean): void {
    if (stream.queue.length === 0 && !this.outputFull) {
      if (endStream) stream.endQueued = true;
      this.#writeHeaders(stream.id, block, endStream);
      if (endStream) this.#owner.sendEnded(stream);
      return;
    }
    this.#queueHeaders(stream, block, endStream);
    this.#wake(stream);
  }

  /**
   * Opens a stream of our own. Its HEADERS are never queued, as the encoder's table depends on
   * their order.
   */
  open(stream: H2Stream, block: Uint8Array, endStream: boolean): void {
    stream.endQueued = stream.sendEnded = endStream;
    this.#writeHeaders(stream.id, block, endStream);
  }

  data(stream: H2Stream, parts: MessageParts, endStream: boolean): boolean {
    const size = parts.prefix.length + parts.end - parts.start;
    if (this.#fits(stream, size)) {
      this.out.reserve(FRAME_HEADER_BYTES + size);
      this.#writeData(stream, parts, size, endStream);
      this.#traffic();
      if (endStream) {
        stream.endQueued = true;
        this.#owner.sendEnded(stream);
      }
      return true;
    }
    const cut = parts.start + this.frameMaxBytes - parts.prefix.length;
    const hasRoom = this.out.pending + size <= this.#limits.outputHighWaterBytes;
    if (cut < parts.end && hasRoom && this.#fits(stream, this.frameMaxBytes)) {
      // The frames that fit are spared a copy into the queue.
      const { prefix, bytes, start, end } = parts;
      this.data(stream, { prefix, bytes, start, end: cut }, false);
      return this.data(stream, { prefix: NOTHING, bytes, start: cut, end }, endStream);
    }
    this.#queueBytes(stream, parts, size, endStream);
    this.#wake(stream);
    if (stream.queuedBytes <= this.#limits.streamHighWaterBytes) return true;
    stream.wantsWritable = true;
    return false;
  }

  reply(stream: H2Stream, parts: ReplyParts): void {
    const { headerBlock, trailerBlock } = parts;
    const size = parts.prefix.length + parts.end - parts.start;
    const fixed = headerBlock.length + trailerBlock.length;
    if (this.#fits(stream, size)) {
      this.out.reserve(3 * FRAME_HEADER_BYTES + fixed + size);
      this.#writeHeaders(stream.id, headerBlock, false);
      this.out.reserve(2 * FRAME_HEADER_BYTES + trailerBlock.length + size);
      this.#writeData(stream, parts, size, false);
      this.#writeHeaders(stream.id, trailerBlock, true);
      stream.endQueued = true;
      this.#owner.sendEnded(stream);
      return;
    }
    this.#queueHeaders(stream, headerBlock, false);
    this.#queueBytes(stream, parts, size, false);
    this.#queueHeaders(stream, trailerBlock, true);
    this.#wake(stream);
  }

  source(stream: H2Stream, parts: SourceParts): void {
    if (parts.prefix.length > 0) {
      const { prefix } = parts;
      this.#queueBytes(stream, { prefix, bytes: NOTHING, start: 0, end: 0 }, prefix.length, false);
    }
    this.#push(stream, new SendItem(ItemKind.source, NOTHING, parts.source, parts.totalBytes));
    if (parts.trailerBlock === null) stream.wantsWritable = true;
    else this.#queueHeaders(stream, parts.trailerBlock, true);
    this.#wake(stream);
  }

  resumeSource(stream: H2Stream): void {
    if (stream.queue.length > 0) this.#wake(stream);
  }

  /** Drops what the stream has queued, and releases sources. */
  drop(stream: H2Stream): void {
    stream.list?.remove(stream);
    this.queuedBytes -= stream.queuedBytes;
    stream.queuedBytes = 0;
    if (stream.queue.length === 0) return;
    const { queue } = stream;
    stream.queue = [];
    this.#queuedItems -= queue.length;
    for (const item of queue) item.source?.release();
  }

  /** Adds connection window from the peer. @returns false when it becomes larger than allowed. */
  addWindow(bytes: number): boolean {
    if (this.window + bytes > WINDOW_MAX_BYTES) return false;
    this.window += bytes;
    if (this.window > 0) this.#readyAll(this.#starved);
    return true;
  }

  /**
   * Adds stream window from the peer, or changes it by SETTINGS. @returns false when it becomes
   * larger than allowed.
   */
  addStreamWindow(stream: H2Stream, bytes: number): boolean {
    if (stream.sendWindow + bytes > WINDOW_MAX_BYTES) return false;
    stream.sendWindow += bytes;
    if (stream.queue.length > 0) this.#wake(stream);
    return true;
  }

  /**
   * Writes frames of waiting streams, round robin, until the output is full. At least one frame is
   * written, so small replies cannot starve a large one. Sources that had no data are polled again
   * after the ready streams. If `untilMs` is not 0, it continues until that time or until the
   * largest slab is full.
   */
  pump(untilMs: number): void {
    if (this.#pumping) return;
    this.#pauses = 0;
    this.#untilMs = untilMs;
    this.#readyAll(this.#paused);
    // A long body will fill the slab. Taking it later would mean moving the first frames.
    const isLong =
      (this.#ready.head?.queue.at(-1)?.remaining ?? 0) > this.#limits.outputHighWaterBytes;
    if (untilMs > 0 && isLong && this.out.pending === 0) this.out.reserve(BURST_SLAB_BYTES);
    this.#sendRoundRobin(this.#limits.outputHighWaterBytes);
    const mostBytes = BURST_SLAB_BYTES - 2 * QUANTUM_BYTES;
    if (untilMs === 0 || this.#ready.head === null || this.#mustYield(mostBytes)) return;
    this.out.reserve(BURST_SLAB_BYTES - this.out.pending);
    this.#sendRoundRobin(mostBytes);
  }

  #sendRoundRobin(pendingBytes: number): void {
    this.#pumping = true;
    for (;;) {
      for (let stream = this.#ready.head; stream !== null; stream = this.#ready.head) {
        this.#sendNext(stream);
        if (this.#mustYield(pendingBytes)) break;
      }
      if (this.#owed.length === 0) break;
      const owed = this.#owed.splice(0);
      for (const id of owed) {
        if (id > 0) this.#owner.writable(id);
        else this.#owner.sourceFailed(-id);
      }
      if (this.#mustYield(pendingBytes)) break;
    }
    this.#pumping = false;
  }

  #mustYield(pendingBytes: number): boolean {
    if (this.out.pending >= pendingBytes || this.#pauses >= PAUSES_MAX) return true;
    return this.#untilMs > 0 && this.#limits.nowMs() >= this.#untilMs;
  }

  #readyAll(list: StreamList): void {
    for (let stream = list.head; stream !== null; stream = list.head) {
      list.remove(stream);
      this.#ready.push(stream);
    }
  }

  #traffic(): void {
    this.trafficSent = true;
    this.#guard.traffic();
  }

  #writeHeaders(streamId: number, block: Uint8Array, endStream: boolean): void {
    let whole = block;
    if (this.encoder.sizeUpdateDue) {
      // The block was encoded before the peer changed its table size, which has to be acknowledged
      // first (RFC 7541 §4.2).
      const updates = this.encoder.takeSizeUpdates();
      whole = new Uint8Array(updates.length + block.length);
      whole.set(updates, 0);
      whole.set(block, updates.length);
    }
    this.out.headers(streamId, whole, endStream, this.frameMaxBytes);
    this.#traffic();
  }

  /** True when `size` bytes may be sent at once, in a single DATA frame. */
  #fits(stream: H2Stream, size: number): boolean {
    return (
      stream.queue.length === 0 &&
      size <= this.frameMaxBytes &&
      (size === 0 || (size <= stream.sendWindow && size <= this.window)) &&
      (this.#ready.head === null || size <= SMALL_MESSAGE_BYTES) &&
      !this.outputFull
    );
  }

  #writeData(stream: H2Stream, parts: MessageParts, size: number, endStream: boolean): void {
    const { out } = this;
    const { prefix } = parts;
    out.frameHeader(size, FrameType.data, endStream ? Flag.endStream : 0, stream.id);
    copyBytes(prefix, 0, prefix.length, out.bytes, out.end);
    copyBytes(parts.bytes, parts.start, parts.end, out.bytes, out.end + prefix.length);
    out.end += size;
    stream.sendWindow -= size;
    stream.dataSent = true;
    this.window -= size;
  }

  #queueHeaders(stream: H2Stream, block: Uint8Array, endStream: boolean): void {
    const item = new SendItem(ItemKind.headers, block);
    item.endStream = endStream;
    if (endStream) stream.endQueued = true;
    this.#push(stream, item);
    this.#count(stream, block.length);
  }

  #queueBytes(stream: H2Stream, parts: MessageParts, size: number, endStream: boolean): void {
    const { prefix, bytes, start, end } = parts;
    const { queue } = stream;
    let item = queue.length === 0 ? undefined : queue[queue.length - 1];
    if (item?.kind !== ItemKind.bytes || item.bytes.length - item.end < size) {
      // Spare capacity is allocated only once a second message is queued.
      const isShared = item?.kind === ItemKind.bytes && size < PIECE_BYTES_LEAST / 2;
      const space = isShared ? PIECE_BYTES_LEAST : size;
      item = new SendItem(ItemKind.bytes, this.#limits.buffers.take(space));
      item.end = 0;
      this.#push(stream, item);
    }
    copyBytes(prefix, 0, prefix.length, item.bytes, item.end);
    copyBytes(bytes, start, end, item.bytes, item.end + prefix.length);
    item.end += size;
    if (endStream) item.endStream = stream.endQueued = true;
    this.#count(stream, size);
  }

  #push(stream: H2Stream, item: SendItem): void {
    stream.queue.push(item);
    this.#queuedItems++;
  }

  #shift(stream: H2Stream): void {
    stream.queue.shift();
    this.#queuedItems--;
  }

  #count(stream: H2Stream, bytes: number): void {
    stream.queuedBytes += bytes;
    this.queuedBytes += bytes;
  }

  /** Puts a stream with a queue into the list `ready`, unless it is in a list. */
  #wake(stream: H2Stream): void {
    if (stream.list === null) this.#ready.push(stream);
  }

  /** Sends one frame of the first ready stream, then requeues or closes the stream. */
  #sendNext(stream: H2Stream): void {
    this.#ready.remove(stream);
    const item = stream.queue[0];
    if (item === undefined) return;
    if (item.kind === ItemKind.headers) {
      this.#writeHeaders(stream.id, item.bytes, item.endStream);
      this.#count(stream, -item.bytes.length);
      this.#itemDone(stream, item);
      return;
    }
    const owed = item.source === undefined ? item.end - item.start : item.remaining;
    if (owed > 0 && stream.sendWindow <= 0) return;
    if (owed > 0 && this.window <= 0) {
      this.#starved.push(stream);
      return;
    }
    const space = Math.min(QUANTUM_BYTES, this.frameMaxBytes, stream.sendWindow, this.window);
    const size = owed === 0 ? 0 : Math.min(owed, space);
    if (item.source !== undefined) this.#sendSourceFrame(stream, item, size);
    else this.#sendBytesFrame(stream, item, size);
  }

  #sendBytesFrame(stream: H2Stream, item: SendItem, size: number): void {
    const { out } = this;
    const last = item.start + size === item.end;
    out.reserve(FRAME_HEADER_BYTES + size);
    const flags = last && item.endStream ? Flag.endStream : 0;
    out.frameHeader(size, FrameType.data, flags, stream.id);
    copyBytes(item.bytes, item.start, item.start + size, out.bytes, out.end);
    item.start += size;
    this.#count(stream, -size);
    this.#sent(stream, size);
    if (last) this.#itemDone(stream, item);
    else this.#ready.push(stream);
  }

  #sendSourceFrame(stream: H2Stream, item: SendItem, size: number): void {
    const { out } = this;
    const source = item.source!;
    if (size > 0) {
      out.reserve(FRAME_HEADER_BYTES + size);
      const read = source.read(out.bytes, out.end + FRAME_HEADER_BYTES, size);
      if (read === 0) {
        this.#pauses += 1;
        if (source.isWaiting !== true) this.#paused.push(stream);
        return;
      }
      if (read < 0 || read > size) {
        this.#shift(stream);
        source.release();
        this.#dropRest(stream);
        this.#owed.push(-stream.id);
        return;
      }
      out.frameHeader(read, FrameType.data, 0, stream.id);
      item.remaining -= read;
      this.#sent(stream, read);
    }
    if (item.remaining > 0) {
      this.#ready.push(stream);
      return;
    }
    source.release();
    this.#itemDone(stream, item);
  }

  /** After a source has failed, the peer would take any further bytes for the rest of its body. */
  #dropRest(stream: H2Stream): void {
    this.drop(stream);
    stream.endQueued = true;
    stream.wantsWritable = false;
  }

  /** Counts `size` bytes of DATA, which are written at the end of the output. */
  #sent(stream: H2Stream, size: number): void {
    this.out.end += size;
    stream.sendWindow -= size;
    stream.dataSent = true;
    this.window -= size;
    this.#traffic();
  }

  #itemDone(stream: H2Stream, item: SendItem): void {
    this.#shift(stream);
    if (item.kind === ItemKind.bytes) this.#limits.buffers.give(item.bytes);
    if (stream.queue.length > 0) this.#ready.push(stream);
    if (stream.wantsWritable && this.#isWritable(stream)) {
      stream.wantsWritable = false;
      this.#owed.push(stream.id);
    }
    if (item.endStream) this.#owner.sendEnded(stream);
  }

  /**
   * A producer that had to wait may go on when the queue is below half its mark and has no source.
   */
  #isWritable(stream: H2Stream): boolean {
    if (stream.queuedBytes > this.#limits.streamHighWaterBytes / 2) return false;
    return stream.queue.every((item) => item.source === undefined);
  }
}
