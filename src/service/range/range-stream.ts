import type { ReplyBuffers } from "../reply-buffers.ts";
import { ByteWriter, varintSize } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import { keyRangeOf, type RangeReader, writeRangeEnd } from "../../state/kv/range/range-reader.ts";
import type { KvStore, RangeCursor, RangeMeasure, ReadView } from "../../state/mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { HeaderWriter } from "../header.ts";
import { Code, type ReplySink, type CallId, ownerOf } from "../../rpc/rpc.ts";
import type { UnreadReplies } from "../unread-replies.ts";
import {
  CursorFeed,
  LEFT_OUT_BYTES_MAX,
  RangeSource,
  type RangeSourceOptions,
} from "./range-source.ts";
import { withCopier } from "./copier-feed.ts";
import { endsBytes } from "./range-messages.ts";

/** Keys in the first chunk (etcd's). */
export const FIRST_CHUNK_KEYS = 10;
const STEP_KEYS = 2000;
/** RangeStreamResponse.range_response, field 1. */
const TAG_RANGE_RESPONSE = 0x0a;
const NO_BYTES = new Uint8Array(0);
/** Memory of a stream besides its request: three cursors, a view, the source of a chunk. */
const STREAM_BYTES = 6144;

/** Memory of a stream for `request`. */
export function rangeStreamBytes(request: RangeRequest): number {
  return STREAM_BYTES + endsBytes(request);
}

/** One stream and where it goes. */
export interface RangeStreamOptions {
  readonly callId: CallId;
  /** A copy that does not refer to the socket's buffer. */
  readonly request: RangeRequest;
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly reader: RangeReader;
  readonly view: ReadView;
  readonly clock: Clock;
  readonly header: HeaderWriter;
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  /** Steers the size of chunks. */
  readonly maxRequestBytes: number;
  /** Already charged with `rangeStreamBytes`, which the stream releases. */
  readonly memory: MemoryAccount;
  readonly unread: UnreadReplies;
  readonly keptEntries: MemoryAccount;
  readonly onEnd: () => void;
}

/** A chunk that was measured: how many keys, how many bytes, and whether it is the last. */
interface Chunk {
  keys: number;
  framedBytes: number;
  isLast: boolean;
}

/**
 * A RangeStream in progress: counts once, then sends chunks at one revision, each pulled by the
 * edge as the reader takes it; the next one starts when the last is through.
 */
export class RangeStream implements Task {
  readonly #options: RangeStreamOptions;
  readonly #measure: RangeMeasure;
  /** Runs ahead, to measure the next chunk. */
  readonly #lookahead: RangeCursor;
  /** Stands at the chunk, to copy it. */
  readonly #cursor: RangeCursor;
  /** The view for its chunks: their bytes are counted together, and only the stream closes it. */
  readonly #chunkView: RangeSourceOptions["view"];
  readonly #chunk: Chunk = { keys: 0, framedBytes: 0, isLast: false };
  readonly #headRevision: number;
  readonly #keysOnly: boolean;
  #chunkKeysMax = FIRST_CHUNK_KEYS;
  #left: number;
  #isCounted = false;
  #hasSent = false;
  #ended = false;
  readonly #key = newSpan();
  #isSizing = false;
  /** True if the lookahead stands at an entry that is not yet part of the chunk. */
  #isAtEntry = false;

  constructor(options: RangeStreamOptions) {
    const { request, store, view } = options;
    this.#options = options;
    this.#chunkView = { taken: (bytes, nowMs) => view.taken(bytes, nowMs), close() {} };
    this.#measure = store.newMeasure();
    this.#lookahead = store.newCursor();
    this.#cursor = store.newCursor();
    this.#headRevision = store.currentRevision;
    this.#keysOnly = request.keysOnly;
    // A negative limit is one chunk in etcd; the entries are the same.
    this.#left = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
    const range = keyRangeOf(request);
    this.#measure.open(range, view.revision, 0);
    this.#lookahead.open(range, view.revision);
    this.#cursor.open(range, view.revision);
  }

  /** Schedules the next chunk. */
  start(): void {
    const { scheduler, sink, callId } = this.#options;
    scheduler.add(this, "background", ownerOf(sink.caller(callId)));
  }

  /** The reader has taken the last chunk. */
  writable(): void {
    if (this.#ended) return;
    if (!this.#chunk.isLast) {
      this.start();
      return;
    }
    this.#options.sink.finish(this.#options.callId, Code.ok, "");
    this.#end();
  }

  cancel(): void {
    this.#end();
  }

  onError(error: unknown): void {
    this.#options.sink.fault(this.#options.callId, error);
  }

  step(): StepOutcome {
    if (this.#ended) return "done";
    // As in etcd, a compaction ends the stream between two chunks.
    const { store, view } = this.#options;
    const isUnprotected = this.#hasSent || view.isCancelled;
    if (isUnprotected && view.revision < store.compactRevision) return this.#fail();
    if (!this.#isCounted) {
      this.#touch();
      if (!this.#measure.step(STEP_KEYS)) return "again";
      this.#isCounted = true;
      if (this.#measure.isCompacted) return this.#fail();
      this.#left = Math.min(this.#left, this.#measure.count);
      if (this.#options.request.countOnly) this.#left = 0;
    }
    const sized = this.#attempt(() => this.#sizeChunk());
    if (sized !== "done") {
      // Measuring takes time that is not the reader's fault, so it counts as use of the view.
      // Sending a small chunk does not: readers that take one now and then must not hold up
      // compaction.
      this.#touch();
      return sized;
    }
    if (this.#lookahead.isCompacted) return this.#fail();
    this.#sendChunk();
    return "asleep";
  }

  #attempt(read: () => StepOutcome): StepOutcome {
    const { store, sink, callId } = this.#options;
    return store.reads.attempt(read, ownerOf(sink.caller(callId)));
  }

  #touch(): void {
    const { view, clock } = this.#options;
    view.touch(clock.monotonicMs());
  }

  /** Measures a part of the next chunk. Returns "done" when the chunk is complete. */
  #sizeChunk(): StepOutcome {
    const chunk = this.#chunk;
    if (!this.#isSizing) {
      chunk.keys = 0;
      chunk.framedBytes = 0;
      this.#isSizing = true;
    }
    const keysMax = Math.min(this.#chunkKeysMax, this.#left);
    this.#lookahead.skipsLeft = STEP_KEYS;
    const stepKeys = Math.min(STEP_KEYS, keysMax - chunk.keys);
    const isGoingOn = this.#keysOnly
      ? this.#passKeys(stepKeys)
      : this.#lookahead.pass(stepKeys, chunk);
    if (isGoingOn ? chunk.keys < keysMax : this.#lookahead.isPaused) return "again";
    chunk.isLast = !isGoingOn || chunk.keys === this.#left;
    return "done";
  }

  /** As `RangeCursor.pass`, for entries without values; stops early where it has to read those. */
  #passKeys(kvsMax: number): boolean {
    const chunk = this.#chunk;
    let leftOutBytes = 0;
    for (let i = 0; i < kvsMax && leftOutBytes < LEFT_OUT_BYTES_MAX; i += 1) {
      // The key is taken from the index at once. Only an entry with a lease is read, and may wait.
      this.#isAtEntry ||= this.#lookahead.next();
      if (!this.#isAtEntry) return false;
      const size = this.#bareBytes();
      this.#isAtEntry = false;
      chunk.keys += 1;
      if (this.#lookahead.hasLease) leftOutBytes += this.#lookahead.sizeBytes;
      chunk.framedBytes += 1 + varintSize(size) + size;
    }
    return true;
  }

  #bareBytes(): number {
    if (this.#lookahead.hasLease)
      return this.#options.reader.entryBytes(this.#lookahead, this.#keysOnly);
    const { createRevision, modRevision, version } = this.#lookahead;
    this.#lookahead.readKey(this.#key);
    const keyBytes = this.#key.end - this.#key.start;
    return (
      4 +
      varintSize(keyBytes) +
      keyBytes +
      varintSize(createRevision) +
      varintSize(modRevision) +
      varintSize(version)
    );
  }

  #sendChunk(): void {
    const { callId, sink, store, reader, clock, unread, keptEntries } = this.#options;
    const chunk = this.#chunk;
    const tail = chunk.isLast ? this.#tail() : NO_BYTES;
    const bodyBytes = chunk.framedBytes + tail.length;
    const head = new ByteWriter();
    head.byte(TAG_RANGE_RESPONSE);
    head.varint(bodyBytes);
    const direct = new CursorFeed(this.#cursor, reader, this.#keysOnly);
    const source = new RangeSource({
      store,
      view: this.#chunkView,
      feed: withCopier(store, direct, chunk.keys, chunk.framedBytes),
      kvs: chunk.keys,
      head: head.bytes.slice(0, head.length),
      tail,
      keptEntries,
      nowMs: () => clock.monotonicMs(),
      onRelease: () => {},
    });
    this.#left -= chunk.keys;
    this.#isSizing = false;
    this.#adaptChunk(chunk.framedBytes);
    this.#hasSent = true;
    const { buffers, view } = this.#options;
    const totalBytes = head.length + bodyBytes;
    const tracked = unread.track(buffers.wrap(source, totalBytes, view), () => this.#end());
    sink.sendFrom(callId, totalBytes, tracked);
  }

  /** Header, more and count: on the last message only. */
  #tail(): Uint8Array {
    const { header, request } = this.#options;
    const out = new ByteWriter();
    header.write(out, this.#headRevision);
    const { count } = this.#measure;
    const more = !request.countOnly && request.limit > 0 && count > request.limit;
    writeRangeEnd(out, more, count);
    return out.bytes.slice(0, out.length);
  }

  #adaptChunk(framedBytes: number): void {
    const { maxRequestBytes } = this.#options;
    if (framedBytes < maxRequestBytes / 2) this.#chunkKeysMax *= 2;
    else if (framedBytes > maxRequestBytes * 2) {
      this.#chunkKeysMax = Math.max(1, Math.floor(this.#chunkKeysMax / 2));
    }
  }

  #fail(): "done" {
    const { sink, callId } = this.#options;
    sink.finish(callId, WIRE_ERRORS.compacted.code, WIRE_ERRORS.compacted.message);
    this.#end();
    return "done";
  }

  #end(): void {
    if (this.#ended) return;
    this.#ended = true;
    const { view, memory, request, onEnd } = this.#options;
    view.close();
    memory.releaseFor(this.#options.callId, rangeStreamBytes(request));
    onEnd();
  }
}
