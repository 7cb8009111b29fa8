import { DiskWait } from "../../platform/disk-reads.ts";
import { ReplyBuffers } from "../reply-buffers.ts";
import { planRange, SortTarget } from "../../state/kv/range/range-plan.ts";
import {
  keyRangeOf,
  RangeReader,
  TAG_KVS,
  writeRangeEnd,
} from "../../state/kv/range/range-reader.ts";
import { ByteWriter, varintSize } from "../../base/byte-writer.ts";
import { newSpan } from "../../base/span.ts";
import type {
  FramedCopy,
  KvStore,
  RangeCursor,
  RangeMeasure,
  ReadView,
} from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount, MemoryBudget } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { HeaderWriter } from "../header.ts";
import type { ReadTimes } from "../kv/read-times.ts";
import { Code, type ReplySink, type CallId, ownerOf } from "../../rpc/rpc.ts";
import { UnreadReplies } from "../unread-replies.ts";
import { LargeRange, largeRangeBytes } from "./large-range.ts";
import { type MemoryWait, MemoryWaits } from "../memory-waits.ts";
import { OneWalk, RangeSource, WrittenFeed } from "./range-source.ts";
import { FIRST_CHUNK_KEYS, RangeStream, rangeStreamBytes } from "./range-stream.ts";
import { copyRequest, rangeTail, revisionError } from "./range-messages.ts";
import type { ReadAccess } from "../auth/access-control.ts";

/** Keys or leaves that are counted before a range counts as large; well below a millisecond. */
const SMALL_RANGE_STEP_KEYS = 2000;
/**
 * Under memory pressure a larger value is pulled from the store, because a client may request
 * thousands at once. Otherwise it is copied, which takes half the time.
 */
const COPIED_ENTRY_BYTES = 2 * 1024;
/** A larger value waits for a time slice. */
const SMALL_ENTRY_BYTES = 16 * 1024;
/** Memory of a pulled single-entry reply: its position and its view. */
const PULLED_ENTRY_BYTES = 2048;
/** Replies with more entries are made while the reader takes them. */
const SMALL_REPLY_KEYS = 2000;
/** A request with a longer key and range end does not wait for memory: it would fill the queue. */
const WAITING_KEY_BYTES_MAX = 1024;

/** Maximum bytes of a sorted stream, which is built in one step. */
const SORTED_STREAM_BYTES = 1024 * 1024;
/** RangeStreamResponse.range_response, field 1. */
const TAG_RANGE_RESPONSE = 0x0a;

/**
 * Whether a stream asks for another order than that of keys. If it fits into one chunk, etcd sorts
 * it; otherwise etcd sorts each chunk by itself, and then loses or repeats keys.
 */
function isSorting({ sortTarget, countOnly, rangeEnd }: RangeRequest): boolean {
  return sortTarget !== SortTarget.key && !countOnly && rangeEnd.length > 0;
}

type Retry = (request: RangeRequest, wait: MemoryWait) => void;

/** What is needed to answer ranges. */
export interface RangeContext {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly header: HeaderWriter;
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  readonly access: ReadAccess;
  readonly rangeTimes?: ReadTimes;
}

/** Answers Range and RangeStream from the applied state; the request was checked and confirmed. */
export class RangeService {
  readonly #context: RangeContext;
  readonly #store: KvStore;
  readonly #reader: RangeReader;
  readonly #cursor: RangeCursor;
  readonly #measure: RangeMeasure;
  readonly #out = new ByteWriter();
  readonly #state = newKeyState();
  readonly #copy: FramedCopy = {
    target: new Uint8Array(0),
    offset: 0,
    limit: 0,
    tag: TAG_KVS,
    kvsMax: 0,
    kvs: 0,
    isAtEnd: false,
  };
  /** Streams by call id, for `writable` and `cancel`. */
  readonly #streams = new Map<CallId, RangeStream>();
  /** Large ranges whose reply is not ready, by call id. */
  readonly #large = new Map<CallId, LargeRange>();
  /** Sorted streams and single entries that wait for a time slice or for the disk. */
  readonly #late = new Map<CallId, Task>();
  readonly #memory: MemoryAccount;
  readonly #keptEntries: MemoryAccount;
  readonly #buffers: ReplyBuffers;
  readonly #unread: UnreadReplies;
  readonly #waits: MemoryWaits;

  constructor(context: RangeContext, budget: MemoryBudget) {
    this.#context = context;
    this.#memory = budget.account("ranges");
    this.#keptEntries = budget.account("rangeValues");
    this.#buffers = new ReplyBuffers(context.scheduler, budget, context.store.reads);
    this.#unread = new UnreadReplies(this.#memory);
    this.#waits = new MemoryWaits(context, this.#memory);
    this.#store = context.store;
    this.#reader = new RangeReader(context.store);
    this.#cursor = context.store.newCursor();
    this.#measure = context.store.newMeasure();
  }

  /**
   * Answers a Range, now or, when it is large, in steps. Keeps nothing of `request`'s bytes.
   * `waited` is given if the call starts again after a wait for memory.
   */
  range(callId: CallId, request: RangeRequest, waited?: MemoryWait): void {
    const revision = this.#revisionOf(callId, request);
    if (typeof revision !== "number") {
      this.#fail(callId, revision);
      return;
    }
    if (request.rangeEnd.length === 0) {
      if (
        this.#mustWait(request, revision) ||
        this.#replyOne(callId, request, revision) !== "done"
      ) {
        this.#replyOneLater(callId, request);
      }
      return;
    }
    const { scheduler, sink } = this.#context;
    const write = (): boolean => this.#writeSmall(request, revision);
    if (scheduler.hasTime("request") && this.#attempt(callId, write) === true) {
      sink.reply(callId, this.#out.bytes, 0, this.#out.length);
    } else this.#startLarge(callId, request, revision, waited);
  }

  #attempt<T>(callId: CallId, read: () => T): T | DiskWait {
    return this.#store.reads.attempt(read, ownerOf(this.#context.sink.caller(callId)));
  }

  /** Writes the reply to `#out`. Returns false if the range is too large for that. */
  #writeSmall(request: RangeRequest, revision: number): boolean {
    const plan = planRange(request);
    const measure = this.#measure;
    const kvsMax = request.countOnly ? 0 : plan.isPlain ? plan.limit : Number.POSITIVE_INFINITY;
    measure.open(keyRangeOf(request), revision, kvsMax, request.keysOnly && plan.isPlain);
    if (!measure.step(SMALL_RANGE_STEP_KEYS)) return false;
    if (request.countOnly) {
      writeRangeEnd(this.#begin(), false, measure.count);
    } else if (plan.isPlain) {
      const bytes = request.keysOnly ? measure.framedKeysBytes : measure.framedBytes;
      if (bytes > SMALL_REPLY_BYTES) return false;
      this.#writePlain(request, revision, bytes);
    } else {
      if (measure.count > SMALL_REPLY_KEYS || measure.framedBytes > SMALL_REPLY_BYTES) return false;
      this.#reader.write(request, revision, this.#begin());
    }
    return true;
  }

  /** Answers a RangeStream as fast as the client reads. Keeps nothing of `request`'s bytes. */
  rangeStream(callId: CallId, request: RangeRequest, maxRequestBytes: number): void {
    const revision = this.#revisionOf(callId, request);
    if (typeof revision !== "number") {
      this.#fail(callId, revision);
      return;
    }
    if (isSorting(request)) {
      if (!this.#context.scheduler.hasTime("request")) {
        this.#streamLater(callId, request, maxRequestBytes);
        return;
      }
      if (this.#isSmallToSort(request, revision)) {
        const wait = this.#streamSorted(callId, request, revision);
        if (wait !== null) this.#streamLater(callId, request, maxRequestBytes, wait);
        return;
      }
    }
    const { clock, store, header, scheduler, sink } = this.#context;
    const view = this.#admit(
      callId,
      revision,
      rangeStreamBytes(request),
      this.#waiter(callId, request, (copy) => this.rangeStream(callId, copy, maxRequestBytes)),
    );
    if (view === null) return;
    const stream = new RangeStream({
      callId,
      request: copyRequest(request),
      store,
      reader: this.#reader,
      view,
      clock,
      header,
      scheduler,
      sink,
      maxRequestBytes,
      memory: this.#memory,
      unread: this.#unread,
      buffers: this.#buffers,
      keptEntries: this.#keptEntries,
      onEnd: () => this.#streams.delete(callId),
    });
    this.#streams.set(callId, stream);
    stream.start();
  }

  writable(callId: CallId): void {
    this.#streams.get(callId)?.writable();
  }

  cancel(callId: CallId): void {
    this.#waits.cancel(callId);
    const task = this.#streams.get(callId) ?? this.#large.get(callId) ?? this.#late.get(callId);
    if (task === undefined) return;
    this.#context.scheduler.drop(task);
    this.#streams.get(callId)?.cancel();
    this.#large.get(callId)?.cancel();
    this.#large.delete(callId);
    this.#late.delete(callId);
  }

  /** Once a tick. */
  tick(nowMs: number): void {
    this.#unread.expire(nowMs);
    this.#waits.wake();
  }

  /** Number of ranges and streams that are not finished. */
  get inFlight(): number {
    return this.#streams.size + this.#large.size + this.#late.size + this.#waits.size;
  }

  /** Authorizes the request and chooses its revision, so that both use the same state. */
  #revisionOf(callId: CallId, request: RangeRequest): number | WireError {
    const refusal = this.#context.access.check(callId, { case: "range", value: request });
    if (refusal !== null) return refusal;
    const store = this.#store;
    if (request.revision <= 0) return store.currentRevision;
    const error = store.checkRevision(request.revision);
    return error === null ? request.revision : revisionError(error);
  }

  #begin(): ByteWriter {
    const out = this.#out;
    out.reset();
    this.#context.header.write(out, this.#store.currentRevision);
    return out;
  }

  /** True if the entry is large and the time slice is used up. A copy takes up to 1 ms. */
  #mustWait({ key }: RangeRequest, revision: number): boolean {
    const state = this.#state;
    const isFound = this.#store.find(newSpan(key), revision, state);
    return (
      isFound && state.sizeBytes > SMALL_ENTRY_BYTES && !this.#context.scheduler.hasTime("request")
    );
  }

  /** Replies in a later time slice, from the state at that time. */
  #replyOneLater(callId: CallId, borrowed: RangeRequest): void {
    const request = copyRequest(borrowed);
    this.#later(callId, () => {
      const revision = this.#revisionOf(callId, request);
      if (typeof revision === "number") return this.#replyOne(callId, request, revision);
      this.#fail(callId, revision);
      return "done";
    });
  }

  #replyOne(callId: CallId, request: RangeRequest, revision: number): "done" | DiskWait {
    const out = this.#begin();
    const wait = this.#attempt(callId, () => this.#reader.write(request, revision, out));
    if (wait instanceof DiskWait) return wait;
    const sink = this.#context.sink;
    const isPulled = out.length > COPIED_ENTRY_BYTES && sink.isUnderMemoryPressure(callId);
    if (isPulled) this.#pullOne(callId, request, revision);
    else sink.reply(callId, out.bytes, 0, out.length);
    return "done";
  }

  /** Replies with the one entry, which there is at `revision`, as the reader takes it. */
  #pullOne(callId: CallId, request: RangeRequest, revision: number): void {
    const { clock, store, sink } = this.#context;
    const view = this.#admit(
      callId,
      revision,
      PULLED_ENTRY_BYTES,
      this.#waiter(callId, request, (copy) => this.range(callId, copy)),
    );
    if (view === null) return;
    const memory = this.#memory;
    const state = newKeyState();
    store.find(newSpan(request.key), revision, state);
    const reader = this.#reader;
    const { keysOnly } = request;
    const size = reader.entryBytes(state, keysOnly);
    const out = this.#begin();
    const head = out.bytes.slice(0, out.length);
    const tail = rangeTail(false, 1);
    const source = new RangeSource({
      store,
      view,
      head,
      tail,
      kvs: 1,
      keptEntries: this.#keptEntries,
      feed: new WrittenFeed(new OneWalk(state), reader, keysOnly),
      nowMs: () => clock.monotonicMs(),
      onRelease: () => memory.releaseFor(callId, PULLED_ENTRY_BYTES),
    });
    const bytes = head.length + 1 + varintSize(size) + size + tail.length;
    sink.replyFrom(callId, bytes, this.#unread.track(this.#buffers.wrap(source, bytes, view)));
  }

  #writePlain(request: RangeRequest, revision: number, bytes: number): void {
    const measure = this.#measure;
    const out = this.#begin();
    out.reserve(bytes);
    const copy = this.#copy;
    copy.target = out.bytes;
    copy.offset = out.length;
    copy.limit = out.length + bytes;
    copy.kvsMax = measure.kvs;
    this.#cursor.open(keyRangeOf(request), revision);
    if (request.keysOnly) this.#cursor.copyFramedKeys(copy);
    else this.#cursor.copyFramed(copy);
    out.length = copy.offset;
    writeRangeEnd(out, measure.count > measure.kvs, measure.count);
  }

  /** Starts the stream in a later time slice, from the state at that time. */
  #streamLater(
    callId: CallId,
    borrowed: RangeRequest,
    maxRequestBytes: number,
    wait?: DiskWait,
  ): void {
    const request = copyRequest(borrowed);
    this.#later(callId, () => {
      if (wait?.isOver === false) return wait;
      this.rangeStream(callId, request, maxRequestBytes);
      return "done";
    });
  }

  /** Does `work` as a task, and again after each wait, unless the call is cancelled before. */
  #later(callId: CallId, work: () => "done" | DiskWait): void {
    const step = (): StepOutcome => {
      this.#late.delete(callId);
      const outcome = work();
      if (outcome !== "done") this.#late.set(callId, task);
      return outcome;
    };
    const task: Task = { step, onError: (error) => this.#context.sink.fault(callId, error) };
    this.#late.set(callId, task);
    const { scheduler, sink } = this.#context;
    scheduler.add(task, "background", ownerOf(sink.caller(callId)));
  }

  /** Whether a stream that is to be sorted is a single chunk. */
  #isSmallToSort(request: RangeRequest, revision: number): boolean {
    const { limit } = request;
    const measure = this.#measure;
    measure.open(keyRangeOf(request), revision, FIRST_CHUNK_KEYS);
    if (!measure.step(SMALL_RANGE_STEP_KEYS) || measure.framedBytes > SORTED_STREAM_BYTES) {
      return false;
    }
    return measure.count <= FIRST_CHUNK_KEYS || (limit > 0 && limit <= FIRST_CHUNK_KEYS);
  }

  #streamSorted(callId: CallId, request: RangeRequest, revision: number): DiskWait | null {
    const inner = this.#begin();
    const wait = this.#attempt(callId, () => this.#reader.write(request, revision, inner));
    if (wait instanceof DiskWait) return wait;
    const out = new ByteWriter();
    out.byte(TAG_RANGE_RESPONSE);
    out.varint(inner.length);
    out.raw(inner.bytes, 0, inner.length);
    const sink = this.#context.sink;
    sink.send(callId, out.bytes, 0, out.length);
    sink.finish(callId, Code.ok, "");
    return null;
  }

  #startLarge(callId: CallId, request: RangeRequest, revision: number, waited?: MemoryWait): void {
    const { clock, store, scheduler, sink } = this.#context;
    const reservedBytes = waited?.bytes ?? largeRangeBytes(request);
    const retry: Retry = (kept, wait) => this.range(callId, kept, wait);
    const view = this.#admit(callId, revision, reservedBytes, this.#waiter(callId, request, retry));
    if (view === null) return;
    const out = this.#begin();
    const timed = waited === undefined ? this.#context.rangeTimes?.handOver() : undefined;
    const copy = copyRequest(request);
    const large = new LargeRange({
      callId,
      request: copy,
      reservedBytes,
      onMemoryShort: this.#waiter(callId, copy, retry, waited),
      store,
      reader: this.#reader,
      view,
      clock,
      head: out.bytes.slice(0, out.length),
      sink,
      memory: this.#memory,
      unread: this.#unread,
      buffers: this.#buffers,
      keptEntries: this.#keptEntries,
      onEnd: () => {
        this.#large.delete(callId);
        this.#waits.wake();
        timed?.(true);
      },
    });
    this.#large.set(callId, large);
    scheduler.add(large, "background", ownerOf(sink.caller(callId)));
  }

  /**
   * Opens a view and reserves `bytes` for an asynchronous reply. Returns null if it has ended the
   * call, or has called `onMemoryShort`.
   */
  #admit(
    callId: CallId,
    revision: number,
    bytes: number,
    onMemoryShort: (bytes: number) => void,
  ): ReadView | null {
    const view = this.#store.openView(revision, this.#context.clock.monotonicMs());
    if (typeof view === "string") {
      this.#fail(callId, revisionError(view));
      return null;
    }
    if (this.#memory.tryTakeFor(callId, bytes)) return view;
    view.close();
    onMemoryShort(bytes);
    return null;
  }

  /**
   * Returns the `onMemoryShort` callback of a call. The callback queues the call until the given
   * number of bytes is free, and `retry` then runs. A call that cannot be queued is refused.
   */
  #waiter(callId: CallId, request: RangeRequest, retry: Retry, earlier?: MemoryWait) {
    return (bytes: number): void => {
      const requestBytes = request.key.length + request.rangeEnd.length;
      if (requestBytes > WAITING_KEY_BYTES_MAX) {
        return this.#fail(callId, WIRE_ERRORS.tooManyRequests);
      }
      const sinceMs = earlier?.sinceMs ?? this.#context.clock.monotonicMs();
      const copy = copyRequest(request);
      this.#waits.add(callId, { requestBytes, bytes, sinceMs, retry: (wait) => retry(copy, wait) });
    };
  }

  #fail(callId: CallId, error: WireError): void {
    this.#context.sink.finish(callId, error.code, error.message);
  }
}
