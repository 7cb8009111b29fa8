// Limits the requests that a coordinator has at the replicas of a group. The others wait here,
// where their memory is counted, and is freed when their calls end.
import { RoundRobin } from "../../platform/sched/round-robin.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { CallMemory } from "./call-memory.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

/** A request takes one more place for each so many bytes, since a replica holds it uncounted. */
const PLACE_BYTES = 128 * 1024;

interface Window {
  used: number;
  /** Each function admits a request. Clients take turns, and so do the connections of each. */
  readonly waiting: RoundRobin<() => void>;
}

/** The limits of each window. A small request takes one of its `places`. */
export interface WindowLimits {
  readonly places: number;
  /** A request that takes longer goes on without its place. Default: no limit. */
  readonly heldMsMax?: number;
  /** The error of a request that gets no place in time. Default: "timeout". */
  readonly lateError?: RequestError;
}

/** Has a window for each name. Requests wait only for those with the same name. */
export class Windows {
  readonly #flows: Flows;
  readonly #limits: WindowLimits;
  readonly #windows = new Map<string, Window>();

  constructor(flows: Flows, limits: WindowLimits) {
    this.#flows = flows;
    this.#limits = limits;
  }

  /** Runs `work` when the window has space. @throws Failure at `untilMs`, or if the call ends. */
  *within<T>(name: string, request: CallMemory, untilMs: number, work: Flow<T>): Flow<T> {
    request.failIfClosed();
    const window = this.#windows.get(name) ?? { used: 0, waiting: new RoundRobin() };
    this.#windows.set(name, window);
    const { heldMsMax, lateError = "timeout" } = this.#limits;
    const owner = [request.client, request.address];
    let places = 0;
    let wake = (): void => {};
    const admit = (): void => {
      places = 1 + Math.floor(request.heldBytes / PLACE_BYTES);
      window.used += places;
      wake();
    };
    const leave = (): void => {
      if (places === 0) return void window.waiting.delete(owner, admit);
      window.used -= places;
      places = 0;
      this.#admitWaiting(window);
      if (window.used === 0) this.#windows.delete(name);
    };
    try {
      if (window.used < this.#limits.places) admit();
      else {
        window.waiting.add(owner, admit);
        yield* this.#flows.wait(untilMs, (done) => request.onClose.add((wake = () => done(null))));
        request.failIfClosed();
        if (places === 0) throw new Failure(lateError);
      }
      return yield* heldMsMax === undefined ? work : this.#flows.timed(work, heldMsMax, leave);
    } finally {
      request.onClose.delete(wake);
      leave();
    }
  }

  #admitWaiting(window: Window): void {
    // At a stop, each admitted request would end within this loop, and so overflow the stack.
    while (window.used < this.#limits.places && window.waiting.size > 0 && !this.#flows.isStopped) {
      window.waiting.take()();
    }
  }
}
