import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import type { StreamWatcher } from "./stream-watcher.ts";
import type { WatchStream } from "./watch-stream.ts";

/** Maximum jitter as a fraction of the interval, so that streams do not all report at once. */
const JITTER_SHARE = 0.1;
/** A timer with no more than this share of its interval left counts as over. */
const EARLY_SHARE = 0.01;
/** Watchers notified in one step: 0.1 ms. */
const WATCHERS_PER_STEP = 64;

/** Dependencies of progress notifications. */
export interface ProgressOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly store: KvStore;
  readonly hub: WatcherHub;
  readonly scheduler: Scheduler;
  readonly intervalMs: number;
}

/** Something to do once all events up to a revision have been sent. */
interface Due {
  readonly revision: number;
  readonly run: () => void;
}

/** Sends progress notifications, on request and periodically. */
export class WatchProgress {
  readonly #options: ProgressOptions;
  readonly #due: Due[] = [];

  constructor(options: ProgressOptions) {
    this.#options = options;
  }

  /** Handles a progress request. As in etcd, it is ignored unless all watchers are caught up. */
  requested(stream: WatchStream): void {
    // The reader does not keep up: answers that it does not read could pile up without limit.
    if (!stream.hasCapacity) return;
    const { hub } = this.#options;
    this.#whenDelivered(() => {
      if (stream.isClosed || !stream.hasCapacity || !stream.isCaughtUp(hub.position)) return;
      stream.sendProgress(hub.position, null);
    });
  }

  /** To be called after live watchers have got events. */
  advanced(): void {
    const due = this.#due;
    if (due.length === 0) return;
    const { position, isDelivering } = this.#options.hub;
    // A watcher that has just got newer events must not be told of an older revision.
    if (isDelivering) return;
    let done = 0;
    while (done < due.length && due[done]!.revision <= position) done += 1;
    for (const { run } of due.splice(0, done)) run();
  }

  /** Makes the timer of a stream; it counts as if it had run since the stream began. */
  timer(stream: WatchStream): ProgressTimer {
    const { random, intervalMs } = this.#options;
    const share = random.uint32() / 0x1_0000_0000;
    const whenDelivered = (run: () => void): void => this.#whenDelivered(run);
    return new ProgressTimer(
      this.#options,
      stream,
      intervalMs * (1 + JITTER_SHARE * share),
      whenDelivered,
    );
  }

  /** Calls `run` when all events up to the present revision have been sent. */
  #whenDelivered(run: () => void): void {
    const { hub, store } = this.#options;
    const revision = store.currentRevision;
    if (hub.position >= revision) run();
    else this.#due.push({ revision, run });
  }
}

/** Reports progress to watchers of a stream that had no event for an interval. */
export class ProgressTimer implements Task {
  readonly #options: ProgressOptions;
  readonly #stream: WatchStream;
  readonly #intervalMs: number;
  readonly #whenDelivered: (run: () => void) => void;
  readonly #startMs: number;
  #timer: TimerHandle = 0;
  #watchers: Iterator<StreamWatcher> | null = null;

  constructor(
    options: ProgressOptions,
    stream: WatchStream,
    intervalMs: number,
    whenDelivered: (run: () => void) => void,
  ) {
    this.#options = options;
    this.#stream = stream;
    this.#intervalMs = intervalMs;
    this.#whenDelivered = whenDelivered;
    this.#startMs = options.clock.monotonicMs();
  }

  /** Starts the timer, when the first watcher wants progress reports. Idempotent. */
  start(): void {
    if (this.#timer !== 0) return;
    const { clock } = this.#options;
    const passedMs = clock.monotonicMs() - this.#startMs;
    // A timer that fires slightly early must not fire twice for one interval.
    const intervals = Math.floor(passedMs / this.#intervalMs + EARLY_SHARE) + 1;
    const leftMs = Math.max(0, intervals * this.#intervalMs - passedMs);
    this.#timer = clock.startTimer(leftMs, this.#tick);
  }

  stop(): void {
    this.#options.clock.cancelTimer(this.#timer);
    this.#timer = 0;
  }

  readonly #tick = (): void => {
    this.#timer = 0;
    const stream = this.#stream;
    if (stream.isClosed) return;
    this.start();
    // The last reports are still being sent: a reader that slow needs no more of them.
    if (this.#watchers !== null) return;
    this.#whenDelivered(() => {
      if (stream.isClosed || this.#watchers !== null) return;
      this.#watchers = stream.watchers[Symbol.iterator]();
      this.#options.scheduler.add(this);
    });
  };

  step(): boolean {
    const stream = this.#stream;
    const { hub } = this.#options;
    for (let left = WATCHERS_PER_STEP; left > 0; left -= 1) {
      const next = stream.isClosed ? null : this.#watchers!.next();
      if (next === null || next.done === true) {
        this.#watchers = null;
        return true;
      }
      const watcher = next.value;
      if (!watcher.progressNotify) continue;
      const { position } = hub;
      const isDue = watcher.isQuiet && watcher.state === "live" && stream.hasCapacity;
      watcher.isQuiet = true;
      if (isDue && watcher.startRevision <= position) stream.sendProgress(position, watcher);
    }
    return false;
  }
}
