import { DiskWait } from "../../platform/disk-reads.ts";
import type { ReplyBuffers } from "../reply-buffers.ts";
import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import type { Delivery, Watcher } from "../../state/mvcc/watch/watcher.ts";
import type { KvStore, ReadView } from "../../state/mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import { drainSource } from "../../rpc/pulled-message.ts";
import type { ByteSource } from "../../rpc/rpc.ts";
import { EventSource } from "./event-source.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/** Events sized in one step of a task: 0.2 ms. */
const EVENTS_PER_STEP = 256;

/** Moves the lookahead. */
type NextEvent = () => ReturnType<EventScan["next"]> | DiskWait;

/** Events of one watcher that are too many to be held in memory. */
export interface LargeDeliveryOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly watcher: Watcher;
  readonly delivery: Delivery;
  /**
   * Messages of this size or more are split into fragments; null: the client did not ask for that.
   */
  readonly fragmentBytes: number | null;
  /** What comes before the events. */
  readonly head: (isFragment: boolean) => Uint8Array;
  /** Sends one message. */
  readonly send: (totalBytes: number, source: ByteSource) => void;
  /** The reader has taken everything. */
  readonly onEnd: () => void;
  /** The history cannot be read any more. */
  readonly onLost: () => void;
  /** Runs this delivery as a task. */
  readonly run: (task: Task) => void;
  /** Removes that task from the scheduler. */
  readonly drop: (task: Task) => void;
}

/**
 * Streams events from the store as the client reads them, in one message or in fragments. A
 * fragment has as many events as fit below the limit, and at least one. A view protects the events
 * from compaction while the client makes progress.
 */
export class LargeDelivery implements Task {
  readonly watcher: Watcher;
  #options: LargeDeliveryOptions;
  readonly #eventBytes: number;
  /** Stands at the next event to be sent. */
  readonly #reader: EventScan;
  /** Runs ahead, to find where a fragment ends; null without fragments. */
  readonly #lookahead: EventScan | null;
  readonly #fragmentHead: Uint8Array;
  #view: ReadView;
  #eventsLeft: number;
  #pieceEvents = 0;
  #pieceBytes = 0;
  /** Size of the event that the lookahead has read but not yet added to a fragment. */
  #nextBytes = 0;
  /** True while it is a task: `step` will be called. */
  #isRunning = false;
  /** A message is in flight. */
  #isSending = false;
  #isStopped = false;

  constructor(options: LargeDeliveryOptions) {
    const { clock, store, watcher, delivery, fragmentBytes, head } = options;
    const {
      eventMain: first,
      eventSub: firstSub,
      jumps,
      last,
      events,
      eventBytes,
      view,
    } = delivery;
    this.watcher = watcher;
    this.#options = options;
    this.#eventBytes = eventBytes;
    // A view of its own, as new as possible, since compaction has to wait for it.
    this.#view = view!.another(Math.max(view!.revision, first - 1), clock.monotonicMs());
    const revisions = { first, firstSub, jumps, last, prevFrom: this.#view.revision };
    this.#reader = new EventScan(store, watcher.spec, revisions);
    this.#eventsLeft = events;
    const isCut =
      fragmentBytes !== null && events > 1 && head(false).length + eventBytes >= fragmentBytes;
    this.#lookahead = isCut ? new EventScan(store, watcher.spec, revisions) : null;
    this.#fragmentHead = isCut ? head(true) : new Uint8Array(0);
  }

  start(): void {
    if (this.#lookahead !== null) {
      this.#run();
      return;
    }
    const events = this.#eventsLeft;
    this.#eventsLeft = 0;
    this.#send(this.#options.head(false), events, this.#eventBytes);
  }

  /** The reader has taken the last message. */
  writable(): void {
    if (this.#isStopped || this.#isSending || this.#isRunning) return;
    if (this.#eventsLeft > 0) this.#run();
    else this.#end();
  }

  /** The watcher is gone: nothing follows the message that is being sent. */
  cut(): void {
    if (this.#isStopped) return;
    this.#eventsLeft = 0;
    if (!this.#isSending) this.#end();
  }

  /** True if the delivery continues only after the next `writable`. */
  get awaitsWritable(): boolean {
    return !this.#isRunning;
  }

  /**
   * Returns the remaining fragments instead of sending them; null if `reserve` refuses one or the
   * history is gone. The source of the previous message must have been read to its end.
   */
  drain(reserve: (bytes: number) => boolean): Uint8Array[] | null {
    const fragments: Uint8Array[] = [];
    const send = (totalBytes: number, source: ByteSource): void => {
      const fragment = reserve(totalBytes) ? drainSource(source, totalBytes) : null;
      if (fragment === null) this.stop();
      else fragments.push(fragment);
    };
    this.#options = { ...this.#options, send, onLost: () => {} };
    while (this.#eventsLeft > 0 && !this.#isStopped) this.#step(() => this.#lookahead!.next());
    return this.#isStopped ? null : fragments;
  }

  /** Reads and sends nothing any more. */
  stop(): void {
    this.#isStopped = true;
    this.#options.drop(this);
    this.#view.close();
    this.#reader.release();
    this.#lookahead?.release();
  }

  step(): StepOutcome {
    return this.#step(() => this.#options.store.reads.attempt(() => this.#lookahead!.next()));
  }

  #step(next: NextEvent): StepOutcome {
    if (this.#isStopped) return "done";
    const scanned = unlessDamaged(() => (this.#isHeld() ? this.#scanAhead(next) : this.#lost()));
    const outcome = scanned === "damaged" ? this.#lost() : scanned;
    if (outcome === "done" || outcome === "asleep") this.#isRunning = false;
    return outcome;
  }

  /** Finds where a fragment ends, and sends it. The task sleeps until the client has read it. */
  #scanAhead(next: NextEvent): StepOutcome {
    const lookahead = this.#lookahead!;
    // This scan does not depend on the client, so it may keep the view alive.
    this.#view.touch(this.#options.clock.monotonicMs());
    for (let left = EVENTS_PER_STEP; left > 0; left -= 1) {
      if (this.#pieceEvents + (this.#nextBytes > 0 ? 1 : 0) === this.#eventsLeft) {
        this.#take();
        return this.#sendPiece();
      }
      const state = next();
      if (state instanceof DiskWait) return state;
      if (state === "paused") return "again";
      if (state === "end") return this.#lost();
      this.#take();
      this.#nextBytes = lookahead.size();
      if (this.#pieceEvents > 0 && this.#isFull()) return this.#sendPiece();
    }
    return "again";
  }

  /** Adds the lookahead's event to the current fragment. */
  #take(): void {
    if (this.#nextBytes === 0) return;
    this.#pieceEvents += 1;
    this.#pieceBytes += this.#nextBytes;
    this.#nextBytes = 0;
  }

  #isFull(): boolean {
    const bytes = this.#fragmentHead.length + this.#pieceBytes + this.#nextBytes;
    return bytes >= this.#options.fragmentBytes!;
  }

  #sendPiece(): StepOutcome {
    const events = this.#pieceEvents;
    const bytes = this.#pieceBytes;
    this.#lookahead!.pause();
    this.#eventsLeft -= events;
    this.#pieceEvents = this.#pieceBytes = 0;
    const head = this.#eventsLeft > 0 ? this.#fragmentHead : this.#options.head(false);
    this.#send(head, events, bytes);
    return this.#eventsLeft > 0 ? "asleep" : "done";
  }

  #run(): void {
    this.#isRunning = true;
    this.#options.run(this);
  }

  #send(head: Uint8Array, events: number, eventBytes: number): void {
    const { clock, send, buffers } = this.#options;
    this.#isSending = true;
    const source = new EventSource({
      head,
      events,
      eventBytes,
      scan: this.#reader,
      isHeld: () => this.#isHeld(),
      onTaken: (bytes) => this.#view.taken(bytes, clock.monotonicMs()),
      onRelease: () => {
        this.#isSending = false;
      },
    });
    const totalBytes = head.length + eventBytes;
    // Further fragments would still need the view, so it can only be cancelled, and not buffered.
    if (this.#eventsLeft > 0) this.#view.onCompactionWaiting = () => false;
    send(totalBytes, this.#eventsLeft > 0 ? source : buffers.wrap(source, totalBytes, this.#view));
  }

  /** False when the history may be compacted away, as the reader paused for too long. */
  #isHeld(): boolean {
    if (this.#isStopped) return false;
    if (!this.#view.isCancelled) return true;
    const { store, clock } = this.#options;
    const view = store.openView(this.#view.revision, clock.monotonicMs());
    if (typeof view === "string") return false;
    this.#view = view;
    return true;
  }

  #end(): void {
    this.stop();
    this.#options.onEnd();
  }

  #lost(): "done" {
    this.stop();
    this.#options.onLost();
    return "done";
  }
}
