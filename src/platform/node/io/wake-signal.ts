import { setImmediate } from "../../../base/node/real-time.ts";

const CLEAR = 0;
const RAISED = 1;

/**
 * Wakes one thread's event loop from other threads.
 * Invariant: a run of the listener begins after each `raise`. Many raises can share one run.
 */
export class WakeSignal {
  /** Pass this to the constructor in another thread. */
  readonly memory: SharedArrayBuffer;
  readonly #word: Int32Array;

  constructor(memory = new SharedArrayBuffer(4)) {
    this.memory = memory;
    this.#word = new Int32Array(memory);
  }

  raise(): void {
    if (Atomics.exchange(this.#word, 0, RAISED) === CLEAR) Atomics.notify(this.#word, 0);
  }

  /** Sets the only listener. It does not keep the event loop alive. */
  listen(listener: () => void): void {
    const run = (): void => {
      Atomics.store(this.#word, 0, CLEAR);
      listener();
      wait();
    };
    const wait = (): void => {
      const result = Atomics.waitAsync(this.#word, 0, CLEAR);
      if (result.async) void result.value.then(run);
      // Timers and other I/O get their turn first.
      else setImmediate(run);
    };
    wait();
  }
}
