/** The time that one column of the chart stands for. 80 columns then hold about three faults. */
export const COLUMN_MS = 500;
/** The columns that are remembered: more than a terminal is wide. */
export const COLUMNS_MAX = 1000;
/** A put counts as waiting from this age on, so that ordinary puts in flight do not flicker. */
const WAITING_MS = 100;

/** What has become of some puts. */
export interface Tally {
  succeeded: number;
  failed: number;
  waiting: number;
  /** The longest wait, also of the puts that have failed or still wait. */
  longestMs: number;
}

function emptyTally(): Tally {
  return { succeeded: 0, failed: 0, waiting: 0, longestMs: 0 };
}

/** The column of a time. Times are in ms since the writer has started. */
export function columnAt(ms: number): number {
  return Math.floor(ms / COLUMN_MS);
}

/** Records how long puts wait. A put belongs to the column of the time at which it was sent. */
export class Waits {
  readonly #total = emptyTally();
  readonly #columns = new Map<number, Tally>();
  readonly #inFlight = new Set<{ readonly sentMs: number }>();

  /** Records that a put was sent. Returns the function that records its end. */
  begin(sentMs: number): (endMs: number, result: "succeeded" | "failed") => void {
    const put = { sentMs };
    this.#inFlight.add(put);
    const column = this.#columns.get(columnAt(sentMs)) ?? emptyTally();
    this.#columns.set(columnAt(sentMs), column);
    if (this.#columns.size > COLUMNS_MAX) this.#columns.delete(this.#columns.keys().next().value!);
    return (endMs, result) => {
      this.#inFlight.delete(put);
      for (const tally of [column, this.#total]) {
        tally[result] += 1;
        tally.longestMs = Math.max(tally.longestMs, endMs - sentMs);
      }
    };
  }

  /** All puts since the start. */
  total(nowMs: number): Tally {
    return this.#addInFlight({ ...this.#total }, 0, Infinity, nowMs);
  }

  /** The puts of the columns from `start` up to, but without, `end`. */
  between(start: number, end: number, nowMs: number): Tally {
    const sum = emptyTally();
    for (let at = start; at < end; at++) {
      const column = this.#columns.get(at) ?? emptyTally();
      sum.succeeded += column.succeeded;
      sum.failed += column.failed;
      sum.longestMs = Math.max(sum.longestMs, column.longestMs);
    }
    return this.#addInFlight(sum, start, end, nowMs);
  }

  #addInFlight(tally: Tally, start: number, end: number, nowMs: number): Tally {
    for (const { sentMs } of this.#inFlight) {
      if (columnAt(sentMs) < start || columnAt(sentMs) >= end) continue;
      if (nowMs - sentMs >= WAITING_MS) tally.waiting += 1;
      tally.longestMs = Math.max(tally.longestMs, nowMs - sentMs);
    }
    return tally;
  }
}
