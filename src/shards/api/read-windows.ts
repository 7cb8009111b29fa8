// Limits the reads that one client has at the replicas of a group. The others wait on the
// coordinator, where their memory is counted, and is freed when their calls end.
import type { CallMemory } from "./call-memory.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

/** Enough to keep a remote replica busy. */
const WINDOW_READS = 32;
/** A request counts as one read for each so many bytes, since a replica holds it uncounted. */
const READ_BYTES = 128 * 1024;

interface Window {
  used: number;
  /** Each function admits a read. The oldest is first. */
  readonly waiting: Set<() => void>;
}

/** Has a window for each client and group or lease, so that a dead group delays no other reads. */
export class ReadWindows {
  readonly #flows: Flows;
  readonly #size: number;
  readonly #windows = new Map<string, Window>();

  constructor(flows: Flows, size = WINDOW_READS) {
    this.#flows = flows;
    this.#size = size;
  }

  /** Runs `read` when the window has space. @throws Failure at `untilMs`, or if the call ends. */
  *within<T>(id: number | bigint, request: CallMemory, untilMs: number, read: Flow<T>): Flow<T> {
    request.failIfClosed();
    const name = `${id} ${request.client}`;
    const window = this.#windows.get(name) ?? { used: 0, waiting: new Set() };
    this.#windows.set(name, window);
    let weight = 0;
    let wake = (): void => {};
    const admit = (): void => {
      window.waiting.delete(admit);
      weight = 1 + Math.floor(request.heldBytes / READ_BYTES);
      window.used += weight;
      wake();
    };
    try {
      if (window.used < this.#size) admit();
      else {
        window.waiting.add(admit);
        yield* this.#flows.wait(untilMs, (done) => request.onClose.add((wake = () => done(null))));
        request.failIfClosed();
        if (weight === 0) throw new Failure("timeout");
      }
      return yield* read;
    } finally {
      request.onClose.delete(wake);
      window.waiting.delete(admit);
      window.used -= weight;
      // At a stop, each admitted read would end within this loop, and so overflow the stack.
      for (const next of this.#flows.isStopped ? [] : window.waiting) {
        if (window.used >= this.#size) break;
        next();
      }
      if (window.used === 0) this.#windows.delete(name);
    }
  }
}
