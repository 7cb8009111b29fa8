import type { ReplyBuffers } from "../reply-buffers.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { WatcherHub, WatchHubOptions } from "../../state/mvcc/watch/hub.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { Handler } from "../../rpc/call.ts";
import type { RepeatingClient } from "../../rpc/redirect-status.ts";
import type { HeaderWriter } from "../header.ts";
import { type CallId, Code, type ReplySink } from "../../rpc/rpc.ts";
import { CompactionNotices } from "./compaction-notices.ts";
import { ResponseBatch } from "./response-batch.ts";
import { PermissionSweep } from "./permissions.ts";
import { type ProgressTimer, WatchProgress } from "./progress.ts";
import { rangeOf } from "./range.ts";
import { Resumption } from "./resumption.ts";
import { WatchResponses } from "./responses.ts";
import type { SuspendedStream, WatchStreamContext } from "./stream-context.ts";
import { WatchStream } from "./watch-stream.ts";
import type { ReadAccess } from "../auth/access-control.ts";

/** Added to `--max-request-bytes` to get the size limit of a fragment. */
const FRAGMENT_EXTRA_BYTES = 512 * 1024;

const OTHER_USERS = "skein: this member's database was replaced; create the watch again";

export interface WatchServiceOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly store: KvStore;
  readonly buffers: ReplyBuffers;
  readonly header: HeaderWriter;
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  readonly access: ReadAccess;
  readonly calls: WatchStreamContext["calls"];
  readonly memory: MemoryAccount;
  readonly maxRequestBytes: number;
  /** --watch-progress-notify-interval. */
  readonly progressIntervalMs: number;
  readonly newHub: (options: WatchHubOptions) => WatcherHub;
  /** True if the previous service may have had another cluster's database, with other users. */
  readonly sharesUsers?: boolean | undefined;
}

/** The Watch service: connects the clients' streams to the watch hub. */
export class WatchService implements Handler {
  readonly hub: WatcherHub;
  /** Events that were sent. */
  eventsSent = 0;
  readonly memory: MemoryAccount;
  readonly #options: WatchServiceOptions;
  readonly #progress: WatchProgress;
  readonly #resumption: Resumption;
  readonly #context: WatchStreamContext;
  readonly #streams = new Map<CallId, WatchStream>();
  readonly #timers = new Map<CallId, ProgressTimer>();

  constructor(options: WatchServiceOptions) {
    this.#options = options;
    const { clock, random, store, scheduler, maxRequestBytes, progressIntervalMs } = options;
    const { sink, memory, newHub } = options;
    this.memory = memory;
    this.hub = newHub({
      store,
      clock,
      hashSeed: random.uint32(),
      onWork: () => {
        scheduler.add(this.#deliverLive, "watch");
        scheduler.add(this.#catchUp);
      },
    });
    const { hub } = this;
    this.#progress = new WatchProgress({
      clock,
      random,
      hub,
      scheduler,
      intervalMs: progressIntervalMs,
    });
    this.#resumption = new Resumption({ clock, store, hub, access: options.access });
    const responses = new WatchResponses(options.header);
    const batch = new ResponseBatch(sink, responses);
    this.#context = {
      clock,
      store,
      hub,
      sink,
      scheduler,
      responses,
      batch,
      notices: new CompactionNotices(clock, scheduler),
      access: options.access,
      sweep: new PermissionSweep({
        clock,
        scheduler,
        access: options.access,
        streams: () => this.#streams.values().map(({ permissions }) => permissions),
      }),
      buffers: options.buffers,
      fragmentBytes: maxRequestBytes + FRAGMENT_EXTRA_BYTES,
      memory,
      calls: options.calls,
      onEnd: (callId) => this.cancel(callId),
      onEvents: (count) => {
        this.eventsSent += count;
      },
    };
  }

  /** Calls that are open. */
  get streams(): number {
    return this.#streams.size;
  }

  /** The open calls. The iterator stays valid while calls begin and end. */
  openStreams(): Iterable<WatchStream> {
    return this.#streams.values();
  }

  /** The store has a new revision. */
  published(): void {
    this.hub.published(this.#options.clock.monotonicMs());
  }

  open(callId: CallId): void {
    const stream = new WatchStream(this.#context, callId);
    this.#streams.set(callId, stream);
    this.#timers.set(callId, this.#progress.timer(stream));
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    if (stream.message(bytes, start, end) === "progress") this.#progress.requested(stream);
    if (stream.wantsProgress) this.#timers.get(callId)!.start();
  }

  suspend(callId: CallId, reserve: (bytes: number) => boolean): SuspendedStream | null {
    const state = this.#streams.get(callId)!.suspend(reserve);
    this.cancel(callId);
    return state;
  }

  resume(callId: CallId, state: SuspendedStream): void {
    const { access, sink, sharesUsers } = this.#options;
    const isDenied = ({ spec }: SuspendedStream["watchers"][number]): boolean =>
      !access.mayWatchAgain(state.login, rangeOf(spec));
    if (sharesUsers === true && state.watchers.some(isDenied))
      return sink.finish(callId, Code.unavailable, OTHER_USERS);
    this.open(callId);
    const stream = this.#streams.get(callId)!;
    stream.resume(state);
    if (stream.wantsProgress) this.#timers.get(callId)?.start();
    // The new database may have other permissions.
    this.permissionsChanged();
  }

  /** Has all watchers checked again. Call it before a later revision exists. */
  permissionsChanged(deletedUser: string | null = null): void {
    this.#context.sweep.changed(deletedUser);
  }

  /**
   * Call before a call is ended so that `client` resumes it. Returns false if the call must stay;
   * see `Resumption.prepare`. Returns true for a call that is not an open watch stream.
   */
  prepareResume(callId: CallId, client: RepeatingClient, deadlineMs: number): boolean {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return true;
    const isReady = this.#resumption.prepare(stream, client, deadlineMs);
    this.#context.batch.flush();
    return isReady;
  }

  writable(callId: CallId): void {
    this.#streams.get(callId)?.writable();
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    stream.close();
    this.#streams.delete(callId);
    this.#timers.get(callId)?.stop();
    this.#timers.delete(callId);
  }

  /** Stops the timers. Delivery stops with the scheduler. */
  stop(): void {
    for (const timer of this.#timers.values()) timer.stop();
    this.#context.notices.stop();
    this.#context.sweep.stop();
  }

  /**
   * The hub's two kinds of work have separate priorities, so that neither starves the other.
   * Progress in one can unblock the other, so each task wakes the other after it has done work.
   */
  readonly #deliverLive = this.#hubTask(
    (nowMs) => this.hub.stepLive(nowMs),
    () => this.#options.scheduler.add(this.#catchUp),
  );
  readonly #catchUp: Task = this.#hubTask(
    (nowMs) => this.hub.stepOthers(nowMs),
    () => this.#options.scheduler.add(this.#deliverLive, "watch"),
  );

  /** Returns a task that repeats `work` until it returns false, and flushes after each slice. */
  #hubTask(work: (nowMs: number) => boolean, afterWork: () => void): Task {
    const step = (deadlineMs: number, startMs: number): StepOutcome => {
      let isBusy = work(startMs);
      if (isBusy) afterWork();
      while (isBusy) {
        const nowMs = this.#options.clock.monotonicMs();
        if (nowMs >= deadlineMs) break;
        isBusy = work(nowMs);
      }
      this.#context.batch.flush();
      return isBusy ? "again" : "done";
    };
    return { step };
  }
}
