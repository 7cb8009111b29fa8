import type { KvStore } from "../../state/mvcc/store/store.ts";
import { WatchHub } from "../../state/mvcc/watch/hub.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { Handler } from "../../rpc/call.ts";
import type { HeaderWriter } from "../header.ts";
import type { JobRunner } from "../jobs.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import { Outbox } from "./outbox.ts";
import { type ProgressTimer, WatchProgress } from "./progress.ts";
import { WatchResponses } from "./responses.ts";
import { WatchDriver } from "./watch-driver.ts";
import { WatchStream, type WatchStreamContext } from "./watch-stream.ts";

/** What a request may have beyond `--max-request-bytes`: with it the limit of a fragment. */
const FRAGMENT_EXTRA_BYTES = 512 * 1024;
/** What a watcher takes beside its range, measured. */
const WATCHER_BYTES = 700;
/** Memory of all watchers: some 700,000 of them. etcd has no limit. */
export const WATCHER_MEMORY_MAX_BYTES = 512 * 1024 * 1024;

export interface WatchServiceOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly store: KvStore;
  readonly header: HeaderWriter;
  readonly jobs: JobRunner;
  readonly sink: ReplySink;
  readonly maxRequestBytes: number;
  /** --watch-progress-notify-interval. */
  readonly progressIntervalMs: number;
}

/** The Watch API without transport: calls and what they send, events and where they go. */
export class WatchService implements Handler {
  readonly hub: WatchHub;
  /** Events that were sent. */
  eventsSent = 0;
  /** Memory of all its watchers, limited by `WATCHER_MEMORY_MAX_BYTES`. */
  memoryBytes = 0;
  readonly #options: WatchServiceOptions;
  readonly #driver: WatchDriver;
  readonly #progress: WatchProgress;
  readonly #context: WatchStreamContext;
  readonly #streams = new Map<CallId, WatchStream>();
  readonly #timers = new Map<CallId, ProgressTimer>();

  constructor(options: WatchServiceOptions) {
    this.#options = options;
    const { clock, random, store, jobs, maxRequestBytes, progressIntervalMs } = options;
    const { sink } = options;
    this.hub = new WatchHub({
      store,
      hashSeed: random.uint32(),
      onWork: () => this.#driver.wake(),
    });
    const { hub } = this;
    this.#progress = new WatchProgress({
      ...{ clock, random, store, hub, jobs },
      intervalMs: progressIntervalMs,
    });
    const responses = new WatchResponses(options.header);
    const outbox = new Outbox(sink, responses);
    this.#driver = new WatchDriver(clock, hub, {
      onStep: () => this.#progress.advanced(),
      onTurn: () => outbox.flush(),
    });
    this.#context = {
      ...{ clock, store, hub, sink, jobs, responses, outbox },
      fragmentBytes: maxRequestBytes + FRAGMENT_EXTRA_BYTES,
      takeMemory: (rangeBytes) => this.#takeMemory(rangeBytes),
      giveMemory: (rangeBytes) => {
        this.memoryBytes -= WATCHER_BYTES + rangeBytes;
      },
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
    if (stream.message(bytes, start, end) === "progress") this.#progress.asked(stream);
    if (stream.wantsProgress) this.#timers.get(callId)!.start();
  }

  /** A watch goes on without further requests. */
  halfClose(): void {}

  writable(callId: CallId): void {
    this.#streams.get(callId)?.writable();
  }

  /** The call is dead. */
  cancel(callId: CallId): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    stream.close();
    this.#streams.delete(callId);
    this.#timers.get(callId)?.stop();
    this.#timers.delete(callId);
  }

  /** Stops sending events. */
  stop(): void {
    this.#driver.stop();
    for (const timer of this.#timers.values()) timer.stop();
  }

  #takeMemory(rangeBytes: number): boolean {
    const bytes = WATCHER_BYTES + rangeBytes;
    if (this.memoryBytes + bytes > WATCHER_MEMORY_MAX_BYTES) return false;
    this.memoryBytes += bytes;
    return true;
  }
}
