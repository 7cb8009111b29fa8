// The present writes of a cluster that has no Insight service, from a watch.

import type { KeyRange } from "../../remote-store/store.ts";
import { bytesOf, type Source } from "./source.ts";
import { ROWS_MAX } from "./tally.ts";
import { type Writer, Writers } from "./writers.ts";

/** Each watch lasts this long at most. A report covers the last two. */
const PERIOD_MS = 10_000;
/** A watch ends early at these limits, because a watcher that falls behind is costly for etcd. */
const PERIOD_BYTES_MAX = 32 * 2 ** 20;
const PERIOD_WRITES_MAX = 20_000;
/** A rate from a shorter time than this is mostly chance, unless a limit was reached in it. */
const WINDOW_MS_MIN = 500;

/** The writes of `windowMs`, which is never 0. */
export interface WritesReport {
  readonly windowMs: number;
  readonly writes: number;
  readonly writers: readonly Writer[];
}

interface Period {
  readonly writers: Writers;
  readonly startMs: number;
  readonly stop: AbortController;
  endMs: number | null;
  error: Error | null;
}

/** Watches only while it is asked for reports, and never from the past. */
export class LiveWrites {
  #periods: Period[] = [];

  /** Starts the next watch if it is due. @throws the error that has ended the last watch. */
  report(source: Pick<Source, "watch" | "nowMs">, keys: KeyRange): WritesReport {
    const nowMs = source.nowMs();
    const last = this.#periods.at(-1);
    if (last === undefined || last.error !== null || nowMs - last.startMs >= PERIOD_MS) {
      this.stop();
      this.#periods = [...this.#periods.slice(-1), watchPeriod(source, keys)];
    }
    if (last?.error) throw last.error;
    const periods = this.#periods;
    const parts = periods.map(({ writers }) => writers);
    const windowMs = periods.reduce((sum, each) => sum + (each.endMs ?? nowMs) - each.startMs, 0);
    return {
      windowMs: Math.max(windowMs, periods[0]!.endMs === null ? WINDOW_MS_MIN : 1),
      writes: parts.reduce((sum, { writes }) => sum + writes, 0),
      writers: Writers.busiest(parts, ROWS_MAX),
    };
  }

  /** Ends the current watch. */
  stop(): void {
    this.#periods.at(-1)?.stop.abort();
  }
}

function watchPeriod(source: Pick<Source, "watch" | "nowMs">, keys: KeyRange): Period {
  const stop = new AbortController();
  const writers = new Writers();
  const period: Period = { writers, startMs: source.nowMs(), stop, endMs: null, error: null };
  const timer = setTimeout(() => stop.abort(), PERIOD_MS);
  stop.signal.addEventListener("abort", () => {
    clearTimeout(timer);
    period.endMs = source.nowMs();
  });
  let bytes = 0;
  void source
    .watch(keys, 0, stop.signal, (changes) => {
      for (const change of changes) writers.add(change);
      bytes += bytesOf(changes);
      if (bytes >= PERIOD_BYTES_MAX || writers.writes >= PERIOD_WRITES_MAX) stop.abort();
    })
    .catch((error: Error) => (period.error = stop.signal.aborted ? null : error))
    .finally(() => stop.abort());
  return period;
}
