import { ownerOf } from "../../rpc/rpc.ts";
import type { ReplyBuffers } from "../reply-buffers.ts";
import { varintSize } from "../../base/byte-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import { hasFilter, planRange, type RangePlan } from "../../state/kv/range/range-plan.ts";
import {
  EXPECTED_ROW_BYTES,
  keyRangeOf,
  type RangeReader,
} from "../../state/kv/range/range-reader.ts";
import { StateTable, tablePageBytes, tableRowsMax } from "../../state/kv/range/state-table.ts";
import type { KvStore, RangeCursor, RangeMeasure, ReadView } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { RangeRequest } from "../../proto/gen/etcdserverpb.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import { sendError } from "../../rpc/parts.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import type { UnreadReplies } from "../unread-replies.ts";
import {
  CursorFeed,
  type EntryFeed,
  LEFT_OUT_BYTES_MAX,
  RangeSource,
  TableWalk,
  WrittenFeed,
} from "./range-source.ts";
import { withCopier } from "./copier-feed.ts";
import { endsBytes, rangeTail } from "./range-messages.ts";
import { DiskWait, retrying } from "../../platform/disk-reads.ts";

/** Keys looked at in one step: a fraction of a millisecond. */
const STEP_KEYS = 2000;
/** A table of up to this many rows is sorted in a small part of a step. */
const SMALL_TABLE_ROWS = 128;

/** Memory of a large range besides its request and its table: cursors, views, buffers. */
const RANGE_BYTES = 4096;
/** Memory of a table and its sort, besides the rows and the unused part of the last page. */
const TABLE_BYTES = 2 * 1024;

/** Memory of a large range for `request`, without its table. */
export function largeRangeBytes(request: RangeRequest): number {
  return RANGE_BYTES + endsBytes(request);
}

/** One large range and where its reply goes. */
export interface LargeRangeOptions {
  readonly callId: CallId;
  /** A copy that does not refer to the socket's buffer. */
  readonly request: RangeRequest;
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly reader: RangeReader;
  readonly view: ReadView;
  readonly clock: Clock;
  /** The encoded response header. */
  readonly head: Uint8Array;
  readonly sink: ReplySink;
  /** The range's memory account. The caller has taken `reservedBytes`; the range releases them. */
  readonly memory: MemoryAccount;
  /** The bytes that the caller has already taken from `memory`: at least `largeRangeBytes`. */
  readonly reservedBytes: number;
  readonly unread: UnreadReplies;
  readonly keptEntries: MemoryAccount;
  /** The reply is made or on its way; not called after `cancel`. */
  readonly onEnd: () => void;
  /**
   * Called after `onEnd` if the range has given up for lack of memory, without an answer. Another
   * attempt needs up to `bytes`.
   */
  readonly onMemoryShort: (bytes: number) => void;
}

/**
 * A range too large for one time slice. It is counted, and if needed collected and sorted, in
 * steps, then sent through a `ByteSource`. The view protects its revision from compaction.
 */
export class LargeRange implements Task {
  readonly #options: LargeRangeOptions;
  readonly #plan: RangePlan;
  readonly #measure: RangeMeasure;
  readonly #keysOnly: boolean;
  #table: StateTable | null = null;
  #cursor: RangeCursor | null = null;
  #read = 0;
  #phase: "measure" | "probe" | "collect" | "sort" | "prune" | "size" = "measure";
  #pruning: Sliced<void> | null = null;
  #probing: Sliced<void> | null = null;
  #isOver = false;
  #takenBytes: number;
  #sizedRows = 0;
  #sizeBytes = 0;
  readonly #state = newKeyState();

  constructor(options: LargeRangeOptions) {
    const { request, store, view } = options;
    this.#options = options;
    this.#takenBytes = options.reservedBytes;
    this.#plan = planRange(request);
    this.#keysOnly = request.keysOnly;
    this.#measure = store.newMeasure();
    const kvsMax = this.#plan.isPlain && !request.countOnly ? this.#plan.limit : 0;
    this.#measure.open(keyRangeOf(request), view.revision, kvsMax, request.keysOnly);
  }

  /** Stops the work of a cancelled call. */
  cancel(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.view.close();
    this.#giveMemory();
  }

  onError(error: unknown): void {
    this.#options.sink.fault(this.#options.callId, error);
  }

  step(): StepOutcome {
    if (this.#isOver) return "done";
    const { view, clock } = this.#options;
    // The view can expire during a long wait for the disk.
    if (view.isCancelled) return this.#fail(WIRE_ERRORS.timeout);
    view.touch(clock.monotonicMs());
    if (this.#cursor !== null) this.#cursor.skipsLeft = STEP_KEYS;
    // Run several short phases in one step, because a table with a small limit must be sorted and
    // pruned after every few keys.
    const readEnd = this.#read + STEP_KEYS;
    let outcome = this.#stepPhase();
    while (outcome === "again" && this.#read < readEnd && this.#hasShortPhases()) {
      outcome = this.#stepPhase();
    }
    return outcome;
  }

  #hasShortPhases(): boolean {
    if (this.#table === null || this.#table.comparesValues || this.#cursor!.isPaused) return false;
    return this.#phase !== "size" && tableRowsMax(this.#plan) <= SMALL_TABLE_ROWS;
  }

  #stepPhase(): StepOutcome {
    switch (this.#phase) {
      case "measure":
        return this.#stepMeasure();
      case "probe":
        return this.#stepProbe();
      case "collect":
        return this.#stepCollect();
      case "sort":
        return this.#attempt(() => this.#stepSort());
      case "prune":
        if (this.#pruning!.next().done === true) this.#phase = "collect";
        return "again";
      case "size":
        return this.#stepSize();
    }
  }

  #attempt(read: () => StepOutcome): StepOutcome {
    const { store, sink, callId } = this.#options;
    return store.reads.attempt(read, ownerOf(sink.caller(callId)));
  }

  #stepMeasure(): StepOutcome {
    const { request, store, view } = this.#options;
    const measure = this.#measure;
    const measured = this.#attempt(() => (measure.step(STEP_KEYS) ? "done" : "again"));
    if (measured !== "done") return measured;
    if (measure.isCompacted) return this.#failCompacted();
    if (request.countOnly) return this.#send(null, 0, 0, false);
    if (!this.#plan.isPlain && this.#growTable(this.#expectedTableBytes()) === "done") {
      return "done";
    }
    this.#cursor = store.newCursor();
    this.#cursor.open(keyRangeOf(request), view.revision);
    if (this.#plan.isPlain) {
      if (!store.hasDamage || request.keysOnly) return this.#sendPlain();
      this.#phase = "probe";
      return "again";
    }
    this.#table = new StateTable(request, this.#plan);
    this.#cursor.skipsLeft = STEP_KEYS;
    this.#phase = "collect";
    return "again";
  }

  #sendPlain(): "done" {
    const { request, store, reader } = this.#options;
    const measure = this.#measure;
    const bytes = request.keysOnly ? measure.framedKeysBytes : measure.framedBytes;
    const direct = new CursorFeed(this.#cursor!, reader, request.keysOnly);
    const feed = withCopier(store, direct, measure.kvs, bytes);
    return this.#send(feed, measure.kvs, bytes, measure.count > measure.kvs);
  }

  /**
   * Checks the range for known damage before the reply begins, so that the call can fail with a
   * clear error. Once the reply has begun, the member could only reset the stream.
   */
  #stepProbe(): StepOutcome {
    const next = this.#options.store.reads.step((this.#probing ??= this.#probeEntries()));
    if (next instanceof DiskWait) return next;
    return next.done === true ? this.#sendPlain() : "again";
  }

  *#probeEntries(): Sliced<void> {
    const { request, store, view } = this.#options;
    const cursor = store.newCursor();
    cursor.open(keyRangeOf(request), view.revision);
    for (let left = this.#measure.kvs; left > 0;) {
      cursor.skipsLeft = STEP_KEYS;
      if (cursor.next()) {
        const { modRevision, sub } = cursor;
        yield* retrying(() => store.probeKeyValue({ modRevision, sub }));
        left -= 1;
      } else if (!cursor.isPaused) return;
      yield;
    }
  }

  /**
   * Reserved before the table is built: thousands of abandoned tables would outpace the garbage
   * collector. For a filtered range, only the first step can be estimated.
   */
  #expectedTableBytes(): number {
    const rows = this.#rowsMax();
    const isFiltered = hasFilter(this.#options.request);
    return (isFiltered ? Math.min(rows, STEP_KEYS) : rows) * EXPECTED_ROW_BYTES;
  }

  #rowsMax(): number {
    return Math.min(this.#measure.count, tableRowsMax(this.#plan));
  }

  #stepSort(): StepOutcome {
    const table = this.#table!;
    if (!table.stepSort(this.#options.store, STEP_KEYS)) return "again";
    if (table.isFull) this.#pruning = table.prune();
    this.#phase = table.isFull ? "prune" : "size";
    return "again";
  }

  #stepCollect(): StepOutcome {
    const cursor = this.#cursor!;
    const table = this.#table!;
    for (let i = 0; i < STEP_KEYS; i += 1) {
      if (this.#read >= this.#plan.readMax || !cursor.next()) {
        if (cursor.isCompacted) return this.#failCompacted();
        if (cursor.isPaused) break;
        this.#phase = "sort";
        return this.#settleTable(table.memoryBytes);
      }
      table.add(cursor);
      this.#read += 1;
      if (table.isFull) {
        this.#phase = "sort";
        break;
      }
    }
    return this.#growTable(table.memoryBytes);
  }

  /**
   * Grows the reservation to fit `rowsBytes`. If memory is short, gives up, and returns
   * "done".
   */
  #growTable(rowsBytes: number): "done" | "again" {
    const more = this.#bytesWith(rowsBytes) - this.#takenBytes;
    if (more <= 0) return "again";
    if (!this.#options.memory.tryTakeFor(this.#options.callId, more, this.#takenBytes)) {
      // Release all memory first. Ranges that kept theirs while waiting could deadlock.
      this.cancel();
      this.#end();
      this.#options.onMemoryShort(this.#bytesWith(this.#rowsMax() * EXPECTED_ROW_BYTES));
      return "done";
    }
    this.#takenBytes += more;
    return "again";
  }

  /** As `#growTable` for the complete table; gives back what was taken beyond it. */
  #settleTable(rowsBytes: number): "done" | "again" {
    if (this.#growTable(rowsBytes) === "done") return "done";
    const bytes = this.#bytesWith(rowsBytes);
    this.#options.memory.releaseFor(this.#options.callId, this.#takenBytes - bytes);
    this.#takenBytes = bytes;
    return "again";
  }

  #bytesWith(rowsBytes: number): number {
    const tableBytes = TABLE_BYTES + tablePageBytes(this.#plan) + rowsBytes;
    return largeRangeBytes(this.#options.request) + tableBytes;
  }

  #giveMemory(): void {
    this.#options.memory.releaseFor(this.#options.callId, this.#takenBytes);
    this.#takenBytes = 0;
  }

  /** Adds up the sizes of some rows. Returns "done" after the last. */
  #sizeRows(): StepOutcome {
    const table = this.#table!;
    const end = Math.min(table.length, this.#sizedRows + STEP_KEYS);
    let leftOutBytes = 0;
    for (; this.#sizedRows < end; this.#sizedRows += 1) {
      if (leftOutBytes >= LEFT_OUT_BYTES_MAX) return "again";
      table.read(this.#sizedRows, this.#state);
      if (this.#keysOnly) leftOutBytes += this.#state.sizeBytes;
      else this.#options.store.probeKeyValue(this.#state);
      const size = this.#options.reader.entryBytes(this.#state, this.#keysOnly);
      this.#sizeBytes += 1 + varintSize(size) + size;
    }
    return end === table.length ? "done" : "again";
  }

  #stepSize(): StepOutcome {
    const table = this.#table!;
    const sized = this.#attempt(() => this.#sizeRows());
    if (sized !== "done") return sized;
    const feed = new WrittenFeed(new TableWalk(table), this.#options.reader, this.#keysOnly);
    return this.#send(feed, table.length, this.#sizeBytes, table.hasMore);
  }

  #send(feed: EntryFeed | null, kvs: number, kvsBytes: number, more: boolean): "done" {
    const { store, view, head, sink, callId, clock, keptEntries } = this.#options;
    const tail = rangeTail(more, this.#measure.count);
    const error = sendError(head.length + kvsBytes + tail.length);
    if (error !== null) return this.#fail(error);
    this.#end();
    if (feed === null) {
      view.close();
      this.#giveMemory();
      const message = new Uint8Array(head.length + tail.length);
      message.set(head);
      message.set(tail, head.length);
      sink.reply(callId, message, 0, message.length);
      return "done";
    }
    const source = new RangeSource({
      store,
      view,
      feed,
      kvs,
      head,
      tail,
      keptEntries,
      nowMs: () => clock.monotonicMs(),
      onRelease: () => this.#giveMemory(),
    });
    const bytes = head.length + kvsBytes + tail.length;
    const { unread, buffers } = this.#options;
    sink.replyFrom(callId, bytes, unread.track(buffers.wrap(source, bytes, view)));
    return "done";
  }

  #failCompacted(): "done" {
    return this.#fail(WIRE_ERRORS.compacted);
  }

  #fail(error: WireError): "done" {
    const { view, sink, callId } = this.#options;
    view.close();
    this.#giveMemory();
    this.#end();
    sink.finish(callId, error.code, error.message);
    return "done";
  }

  #end(): void {
    this.#isOver = true;
    this.#options.onEnd();
  }
}
