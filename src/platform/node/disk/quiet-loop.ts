/** libuv's cumulative event-loop counters. */
export interface LoopCounts {
  /** Event-loop iterations. */
  readonly loopCount: number;
  /** Sockets that were ready, and wake-ups by other threads. */
  readonly events: number;
}

/** A single sequential client causes one event and three iterations between two lists. */
const EVENTS_MAX = 1;
const ITERATIONS_MAX = 4;

/** After this many consecutive quiet lists, we expect the next one to be quiet too. */
const QUIET_LISTS_MIN = 4;

/**
 * Every nth list is awaited without blocking, to detect concurrency. While the loop is blocked,
 * concurrent requests on one connection pile up and look like a single event.
 */
export const LISTS_PER_PROBE = 16;

/**
 * Detects that the only active request is the one waiting for the disk. The event loop may then
 * block during the sync (docs/design/threads.md#disk-writes).
 */
export class QuietLoop {
  #iterations = 0;
  #events = 0;
  #quietLists = 0;

  /** Call for each list submitted to an idle disk. Returns true if no other work is expected. */
  isQuiet({ loopCount, events }: LoopCounts): boolean {
    const wasQuiet =
      loopCount - this.#iterations <= ITERATIONS_MAX && events - this.#events <= EVENTS_MAX;
    this.#iterations = loopCount;
    this.#events = events;
    this.#quietLists = wasQuiet ? this.#quietLists + 1 : 0;
    return this.#quietLists >= QUIET_LISTS_MIN && this.#quietLists % LISTS_PER_PROBE !== 0;
  }

  /** Discounts a wake-up by the disk thread, which is not a request. */
  wokenByDisk(): void {
    this.#events += 1;
  }
}
