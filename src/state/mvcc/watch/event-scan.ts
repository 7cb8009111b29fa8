import { type ByteSpan, compareSpans, newSpan } from "../../../base/span.ts";
import type { ChangeCursor } from "../../../storage/backend/backend.ts";
import type { KvStore } from "../store/store.ts";
import { EventEncoder, type CopyTarget } from "./event-encoder.ts";
import { type Jump, NO_END, WatchFlag, type WatchSpec } from "./watcher.ts";

/** Changes skipped before yielding: about 0.1 ms. */
const CHANGES_PER_CALL = 512;

/** The revisions to read. */
export interface ScannedRevisions {
  /** Both inclusive. */
  readonly first: number;
  readonly last: number;
  /**
   * How many changes of the first revision can be skipped, as they are no events for this watcher.
   */
  readonly firstSub?: number;
  /** See `Delivery.jumps`. The scan must begin at that delivery's first event. */
  readonly jumps?: readonly Jump[] | undefined;
  /** The revision of the view that protects them, as `EventEncoder.prevFrom`. */
  readonly prevFrom: number;
}

/** Reads the events for one watcher from some revisions, one by one, from the stored changes. */
export class EventScan {
  readonly #encoder: EventEncoder;
  readonly #cursor: ChangeCursor;
  readonly #last: number;
  readonly #withPrev: boolean;
  readonly #unwantedPuts: boolean;
  readonly #unwantedDeletes: boolean;
  readonly #key: ByteSpan;
  readonly #end: ByteSpan | null;
  readonly #isSingle: boolean;
  readonly #jumps: readonly Jump[];
  #nextJump = 0;
  /** The number of events that `next` has found. */
  #events = 0;

  constructor(store: KvStore, { key, end, flags }: WatchSpec, revisions: ScannedRevisions) {
    const { first, last, firstSub = 0, jumps = [], prevFrom } = revisions;
    this.#jumps = jumps;
    this.#encoder = new EventEncoder(store, true);
    this.#encoder.prevFrom = prevFrom;
    this.#cursor = store.newChangeCursor();
    this.#cursor.seek(first, firstSub);
    this.#last = last;
    this.#withPrev = (flags & WatchFlag.prevKv) !== 0;
    this.#unwantedPuts = (flags & WatchFlag.noPut) !== 0;
    this.#unwantedDeletes = (flags & WatchFlag.noDelete) !== 0;
    this.#key = newSpan(key);
    this.#isSingle = end === null;
    this.#end = end === null || end === NO_END ? null : newSpan(end);
  }

  /** The revision of the current event, and its index there. */
  get revision(): number {
    return this.#encoder.main;
  }

  get sub(): number {
    return this.#encoder.sub;
  }

  get isDelete(): boolean {
    return this.#encoder.isDelete;
  }

  /** Advances to the next event. After "paused", call again in a later time slice. */
  next(): "event" | "paused" | "end" {
    const cursor = this.#cursor;
    const jump = this.#jumps[this.#nextJump];
    if (jump?.events === this.#events) {
      cursor.seek(jump.main, jump.sub);
      this.#nextJump += 1;
    }
    for (let left = CHANGES_PER_CALL; left > 0; left -= 1) {
      if (!cursor.next() || cursor.main > this.#last) return "end";
      this.#encoder.load(cursor);
      // Each KiB of a value takes as long to read as a small change.
      left -= (cursor.value.end - cursor.value.start) >>> 10;
      if (!this.#isWanted()) continue;
      if (this.#withPrev) this.#encoder.loadPrev(cursor);
      this.#events += 1;
      return "event";
    }
    return "paused";
  }

  /** Returns a function that goes back, so that `next` yields the current event again. */
  mark(): () => void {
    const { main, sub } = this.#encoder;
    const events = this.#events - 1;
    const nextJump = this.#nextJump;
    return () => {
      this.#cursor.seek(main, sub);
      this.#events = events;
      this.#nextJump = nextJump;
    };
  }

  /** Encoded size of the event. Valid only in the same time slice as `next`. */
  size(): number {
    return this.#encoder.size(this.#withPrev);
  }

  /** Copies the event from byte `offset`. Valid only in the time slice of `next` or `again`. */
  copyPart(offset: number, target: CopyTarget): number {
    return this.#encoder.copyPart(this.#withPrev, offset, target);
  }

  /** Reloads the current event in a later time slice. Returns false if it was compacted. */
  again(): boolean {
    return this.#encoder.reload(this.#cursor);
  }

  /** Call before a wait for a client. Otherwise each client that stalls would keep a value. */
  pause(): void {
    this.#encoder.pause();
    this.#cursor.pause?.();
  }

  /** Call when the scan is not needed any more, so that the memory of its values is reused. */
  release(): void {
    this.#encoder.release();
  }

  #isWanted(): boolean {
    const { key, isDelete } = this.#encoder;
    if (isDelete ? this.#unwantedDeletes : this.#unwantedPuts) return false;
    const order = compareSpans(key, this.#key);
    if (this.#isSingle) return order === 0;
    return order >= 0 && (this.#end === null || compareSpans(key, this.#end) < 0);
  }
}
