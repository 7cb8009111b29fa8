// The real `ReadDevice`. It has threads of its own, because a stalled read would hold up the WAL on
// the disk thread, and DNS in Node's pool.

import type { Worker } from "node:worker_threads";
import { BATCH_BLOCKS, type Block, type ReadDevice } from "../../disk-reads.ts";
import { startWorker } from "../assets.ts";
import { openSystemCache, type SystemCache } from "./system-cache.ts";
import {
  clearInterval,
  monotonicMs,
  queueMicrotask,
  setImmediate,
  setInterval,
} from "../../../base/node/real-time.ts";

/** A device reads this much about as fast as one page. */
const BLOCK_BYTES = 16 * 1024;
/** If the cache cannot be queried, cached blocks go through a thread too, so fewer are better. */
const UNQUERIED_BLOCK_BYTES = 64 * 1024;
/** An idle thread reads a cached block well within this time. */
const AT_ONCE_MS = 0.25;
/** The time that one event-loop iteration may spend on `fetchAtOnce`. */
const ITERATION_MS_MAX = 2;
/** A thread holds some megabytes, so it ends after this time without work. */
const IDLE_MS = 30_000;
/** After a thread has failed, none is started for this long. The cause is seldom gone sooner. */
export const RESTART_MS = 60_000;
const HEAP_LIMITS = { maxOldGenerationSizeMb: 32, maxYoungGenerationSizeMb: 1 };

/** The memory that a thread shares with the main thread. */
export interface ReadWorkerInput {
  /** One word: the number of blocks to read. The thread sets it to 0 when it has read them. */
  readonly count: Int32Array;
  /** The descriptor and the offset of each block. */
  readonly blocks: Float64Array;
  readonly blockBytes: number;
}

type StartThread = (workerData: ReadWorkerInput) => Worker;

const startReadThread: StartThread = (workerData) =>
  startWorker("src/platform/node/disk/read-worker.ts", {
    workerData,
    resourceLimits: HEAP_LIMITS,
    name: "read",
  });

/** Starts no thread and loads nothing before a read needs it. */
export class NodeReadDevice implements ReadDevice {
  readonly #descriptorOf: (file: number) => number;
  readonly #openCache: () => SystemCache | null;
  readonly #startThread: StartThread;
  #cache: SystemCache | null | undefined;
  #threads: ReadThread[] = [];
  /** The files that `isCached` has failed to confirm after a fetch, as on ZFS. */
  readonly #unqueried = new Set<number>();
  #spentMs = 0;
  #failedMs = -Infinity;
  #isClosed = false;

  /** `descriptorOf` returns -1 for a file that is closed. */
  constructor(
    descriptorOf: (file: number) => number,
    openCache = openSystemCache,
    startThread = startReadThread,
  ) {
    this.#descriptorOf = descriptorOf;
    this.#openCache = openCache;
    this.#startThread = startThread;
  }

  get blockBytes(): number {
    return this.#systemCache() === null ? UNQUERIED_BLOCK_BYTES : BLOCK_BYTES;
  }

  monotonicMs(): number {
    return monotonicMs();
  }

  isCached(file: number, offset: number, bytes: number): boolean {
    const fd = this.#descriptorOf(file);
    if (fd < 0) return false;
    return this.#systemCache()?.has(fd, offset, offset + bytes, monotonicMs()) === true;
  }

  /** Without this, each cached block would cost its reader a whole event-loop iteration. */
  fetchAtOnce({ file, offset }: Block): boolean {
    const [thread] = this.#threads;
    if (!this.#unqueried.has(file) || thread?.isIdle !== true) return false;
    if (this.#spentMs >= ITERATION_MS_MAX) return false;
    if (this.#spentMs === 0) setImmediate(() => (this.#spentMs = 0));
    const startMs = monotonicMs();
    const isDone = thread.readAtOnce([this.#descriptorOf(file), offset]);
    this.#spentMs += monotonicMs() - startMs;
    return isDone;
  }

  fetch(blocks: readonly Block[], done: () => void): void {
    if (this.#isClosed) return;
    this.#threads = this.#threads.filter(({ hasEnded }) => !hasEnded);
    const thread = this.#threads.find(({ hasBatch }) => !hasBatch) ?? this.#addThread();
    // Without a thread the batch completes unread, and its readers block instead.
    if (thread === null) return queueMicrotask(() => this.#isClosed || done());
    const words = blocks.flatMap(({ file, offset }) => [this.#descriptorOf(file), offset]);
    thread.read(words, () => {
      if (this.#isClosed) return;
      const { file, offset } = blocks.at(-1)!;
      if (this.isCached(file, offset, 1)) this.#unqueried.delete(file);
      else if (this.#descriptorOf(file) >= 0) this.#unqueried.add(file);
      done();
    });
  }

  /** Call before a file is closed. A fetch in flight may then read another file, to no effect. */
  forget(file: number): void {
    this.#unqueried.delete(file);
    this.#cache?.forget(this.#descriptorOf(file));
  }

  /** Ends the threads. Fetches in flight never complete. */
  close(): void {
    this.#isClosed = true;
    for (const thread of this.#threads) thread.end();
  }

  /** Returns null if a thread has failed recently. */
  #addThread(): ReadThread | null {
    if (this.#hasFailedRecently) return null;
    const thread = new ReadThread(this.blockBytes, this.#startThread, (error) => {
      if (this.#hasFailedRecently) return;
      this.#failedMs = this.monotonicMs();
      process.emitWarning(`A thread of Skein failed, so reads may block: ${String(error)}`);
    });
    this.#threads.push(thread);
    return thread;
  }

  get #hasFailedRecently(): boolean {
    return this.monotonicMs() - this.#failedMs < RESTART_MS;
  }

  #systemCache(): SystemCache | null {
    if (this.#cache === undefined) this.#cache = this.#openCache();
    return this.#cache;
  }
}

/** If a thread fails or cannot start, its batch completes, and the readers block instead. */
class ReadThread {
  hasBatch = false;
  hasEnded = false;
  readonly #count = new Int32Array(new SharedArrayBuffer(4));
  readonly #blocks = new Float64Array(new SharedArrayBuffer(2 * 8 * BATCH_BLOCKS));
  readonly #worker: Worker | null = null;
  /** Also keeps the process alive during a batch. */
  readonly #timer = setInterval(() => this.isIdle && this.end(), IDLE_MS).unref();

  constructor(blockBytes: number, start: StartThread, onFailure: (error: unknown) => void) {
    const workerData: ReadWorkerInput = { count: this.#count, blocks: this.#blocks, blockBytes };
    const fail = (error: unknown): void => {
      onFailure(error);
      this.end();
    };
    try {
      this.#worker = start(workerData);
      this.#worker.on("error", fail).unref();
    } catch (error) {
      fail(error);
    }
  }

  get isIdle(): boolean {
    return !this.hasBatch && !this.hasEnded && Atomics.load(this.#count, 0) === 0;
  }

  /** The thread must be idle. After a false, it goes on reading. */
  readAtOnce(words: readonly number[]): boolean {
    this.#begin(words);
    Atomics.wait(this.#count, 0, 1, AT_ONCE_MS);
    return this.isIdle;
  }

  read(words: readonly number[], done: () => void): void {
    this.hasBatch = true;
    this.#timer.ref();
    const finish = (): void => {
      this.hasBatch = false;
      this.#timer.unref();
      done();
    };
    this.#afterReading(() => {
      this.#begin(words);
      this.#afterReading(() => queueMicrotask(finish));
    });
  }

  end(): void {
    this.hasEnded = true;
    clearInterval(this.#timer);
    Atomics.notify(this.#count, 0);
    void this.#worker?.terminate();
  }

  #begin(words: readonly number[]): void {
    this.#timer.refresh();
    this.#blocks.set(words);
    Atomics.store(this.#count, 0, words.length / 2);
    Atomics.notify(this.#count, 0);
  }

  #afterReading(next: () => void): void {
    const count = Atomics.load(this.#count, 0);
    if (count === 0 || this.hasEnded) return next();
    const { value } = Atomics.waitAsync(this.#count, 0, count);
    void Promise.resolve(value).then(() => this.#afterReading(next));
  }
}
