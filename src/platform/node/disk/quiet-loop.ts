/** What the event loop has done since it began, as libuv counts it. */
export interface LoopCounts {
  /** Turns. */
  readonly loopCount: number;
  /** Sockets that were ready, and wake-ups by other threads. */
  readonly events: number;
}

/** A lone request is one event, and takes three turns from one list to the next. */
const EVENTS_MAX = 1;
const TURNS_MAX = 4;

/** Quiet lists in a row from which the next is expected to be quiet too. */
const QUIET_LISTS_MIN = 4;

/**
 * One list in so many is left to the loop however quiet it is. Requests that share a connection
 * gather while the loop stands, and then count as one event: only a loop that runs sees them.
 */
export const LISTS_PER_PROBE = 16;

/**
 * Tells whether the event loop serves nobody but the one who waits for the disk, so that it may
 * stand still for the time of a sync (docs/decisions/0018-waiting-for-a-lone-write.md).
 */
export class QuietLoop {
  #turns = 0;
  #events = 0;
  #quietLists = 0;

  /** To be called for each list that finds the disk idle. True when nobody else is expected. */
  isQuiet({ loopCount, events }: LoopCounts): boolean {
    const wasQuiet = loopCount - this.#turns <= TURNS_MAX && events - this.#events <= EVENTS_MAX;
    this.#turns = loopCount;
    this.#events = events;
    this.#quietLists = wasQuiet ? this.#quietLists + 1 : 0;
    return this.#quietLists >= QUIET_LISTS_MIN && this.#quietLists % LISTS_PER_PROBE !== 0;
  }

  /** The disk thread has woken the loop: that event was nobody's request. */
  wokenByDisk(): void {
    this.#events += 1;
  }
}
