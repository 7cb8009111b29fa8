import type { Worker } from "node:worker_threads";
import type { Copier } from "../../disk.ts";
import { clearInterval, setImmediate, setInterval } from "../../../base/node/real-time.ts";

/** The thread takes some 10 MiB, and Kubernetes lists every five to eight minutes. */
const IDLE_MS = 600_000;

/** A message to the copier thread, which answers each with an empty one. */
export interface CopierInput {
  readonly fd: number;
  readonly memory: ArrayBufferLike;
}

/** Starts its thread at the first job. After a failure, new jobs end with nothing copied. */
export class NodeCopier implements Copier {
  readonly #start: () => Worker;
  readonly #descriptorOf: (file: number) => number;
  /** The callbacks of the jobs that the thread has, oldest first. */
  readonly #running: (() => void)[] = [];
  #thread: { worker: Worker; idleTimer: NodeJS.Timeout } | null = null;
  #isOver = false;

  constructor(start: () => Worker, descriptorOf: (file: number) => number) {
    this.#start = start;
    this.#descriptorOf = descriptorOf;
  }

  run(file: number, memory: ArrayBufferLike, done: () => void): void {
    if (this.#thread === null && !this.#isOver) this.#startThread();
    if (this.#thread === null) return setImmediate(done);
    this.#running.push(done);
    this.#thread.idleTimer.refresh();
    this.#thread.worker.postMessage({ fd: this.#descriptorOf(file), memory } satisfies CopierInput);
  }

  /** Jobs in flight may never end. */
  close(): void {
    this.#isOver = true;
    this.#endThread();
  }

  #startThread(): void {
    try {
      const worker = this.#start();
      worker
        .on("message", () => this.#running.shift()?.())
        .on("error", this.#fail)
        .unref();
      const endIfIdle = () => this.#running.length === 0 && this.#endThread();
      this.#thread = { worker, idleTimer: setInterval(endIfIdle, IDLE_MS).unref() };
    } catch (error) {
      this.#fail(error);
    }
  }

  #endThread(): void {
    clearInterval(this.#thread?.idleTimer);
    void this.#thread?.worker.terminate();
    this.#thread = null;
  }

  /** Jobs in flight stay overdue, so their memory is never reused. */
  readonly #fail = (error: unknown): void => {
    process.emitWarning(`A thread of Skein failed, so lists are slower: ${String(error)}`);
    this.close();
  };
}
