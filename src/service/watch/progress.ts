import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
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
  readonly hub: WatcherHub;
  readonly scheduler: Scheduler;
  readonly intervalMs: number;
}

/** Sends progress notifications, on request and periodically. */
export class WatchProgress {
  readonly #options: ProgressOptions;

  constructor(options: ProgressOptions) {
    this.#options = options;
  }

  /** Handles a progress request. As in etcd, it is ignored unless all watchers are caught up. */
  requested(stream: WatchStream): void {
    // Unread answers could pile up without limit, so all requests of a full stream share one.
    const postpone = (): void => void (stream.onCapacity = () => this.requested(stream));
    if (!stream.hasCapacity) return postpone();
    this.#options.hub.whenDelivered(stream, (revision) => {
      if (revision === null || stream.isClosed) return;
      const { permissions } = stream;
      if (!stream.hasCapacity) postpone();
      else if (permissions.awaitsRecheck) permissions.onRechecked = () => this.requested(stream);
      else if (stream.isCaughtUp(revision)) stream.sendProgress(revision, null);
    });
  }

  /** Makes the timer of a stream; it counts as if it had run since the stream began. */
  timer(stream: WatchStream): ProgressTimer {
    const { random, intervalMs } = this.#options;
    const share = random.uint32() / 0x1_0000_0000;
    return new ProgressTimer(this.#options, stream, intervalMs * (1 + JITTER_SHARE * share));
  }
}

/** Reports progress to watchers of a stream that had no event for an interval. */
export class ProgressTimer implements Task {
  readonly #options: ProgressOptions;
  readonly #stream: WatchStream;
  readonly #intervalMs: number;
  readonly #startMs: number;
  #timer: TimerHandle = 0;
  #watchers: Iterator<StreamWatcher> | null = null;

  constructor(options: ProgressOptions, stream: WatchStream, intervalMs: number) {
    this.#options = options;
    this.#stream = stream;
    this.#intervalMs = intervalMs;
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
    this.#options.hub.whenDelivered(stream, () => {
      if (stream.isClosed || this.#watchers !== null) return;
      this.#watchers = stream.watchers[Symbol.iterator]();
      this.#options.scheduler.add(this);
    });
  };

  step(): StepOutcome {
    const stream = this.#stream;
    const { hub } = this.#options;
    for (let left = WATCHERS_PER_STEP; left > 0; left -= 1) {
      const next = stream.isClosed ? null : this.#watchers!.next();
      if (next === null || next.done === true) {
        this.#watchers = null;
        return "done";
      }
      const watcher = next.value;
      if (!watcher.progressNotify) continue;
      const isDue = watcher.isQuiet && watcher.state === "live" && stream.hasCapacity;
      watcher.isQuiet = true;
      if (!isDue || !stream.permissions.confirm(watcher)) continue;
      const position = hub.positionOf(watcher);
      if (watcher.startRevision <= position) stream.sendProgress(position, watcher);
    }
    return "again";
  }
}
