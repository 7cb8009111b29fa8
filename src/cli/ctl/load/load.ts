// The load generator of `bench` and `check`.
import { type Client, EtcdError } from "../../../client/index.ts";
import { ToolError } from "../../../base/terminal/exit.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { errorText, type Session } from "../command/session.ts";
import type { Io } from "../io.ts";
import { Latencies } from "./latencies.ts";

/** A load stops after this many errors. Against a dead cluster it would otherwise run for hours. */
const ERRORS_MAX = 100;
/** A rate-limited worker checks for an interruption at least this often, in ms. */
const SLEEP_MS_MAX = 100;
/** Time limit for deleting, compacting or defragmenting millions of keys, in ms. */
export const CLEANUP_TIMEOUT_MS = 60_000;

/** Requests to send. The load ends at `total` or after `durationMs`, whichever comes first. */
export interface Load {
  /** Labels the progress bar and the report. */
  readonly name: string;
  readonly total: number;
  readonly durationMs?: number;
  /** Requests in flight. */
  readonly concurrency: number;
  /** Requests per second; 0 for no limit. */
  readonly rate: number;
  /** Sends request number `index`. A rejection with EtcdError or ToolError counts as an error. */
  send(index: number): Promise<unknown>;
}

/** The outcome of a load. */
export interface Measurement {
  readonly name: string;
  /** Of the requests that succeeded. */
  readonly latencies: Latencies;
  /** Counts by error text. */
  readonly errors: ReadonlyMap<string, number>;
  readonly elapsedMs: number;
}

/** Successful requests per second. */
export function throughput({ latencies, elapsedMs }: Measurement): number {
  return elapsedMs === 0 ? 0 : (latencies.count * 1000) / elapsedMs;
}

/** Runs a load until it ends or `signal` aborts. No request is in flight when it resolves. */
export async function runLoad(load: Load, io: Io, signal: AbortSignal): Promise<Measurement> {
  const { name, total, durationMs = Infinity, rate } = load;
  const latencies = new Latencies();
  const errors = new Map<string, number>();
  const progress = new ProgressBar(io);
  const startMs = io.nowMs();
  let started = 0;
  let failed = 0;
  let nextDueMs = startMs;
  const isStopped = (): boolean => signal.aborted || failed >= ERRORS_MAX;
  const work = async (): Promise<void> => {
    while (started < total) {
      const index = started++;
      // Time that was lost in a stall is not made up for with a burst.
      const dueMs = Math.max(nextDueMs, io.nowMs());
      if (rate > 0) nextDueMs = dueMs + 1000 / rate;
      if (dueMs - startMs >= durationMs) return;
      while (io.nowMs() < dueMs && !isStopped()) {
        await io.sleep(Math.min(dueMs - io.nowMs(), SLEEP_MS_MAX));
      }
      if (isStopped()) return;
      const sentMs = io.nowMs();
      try {
        await load.send(index);
        latencies.record(io.nowMs() - sentMs);
      } catch (error) {
        if (!(error instanceof EtcdError || error instanceof ToolError)) throw error;
        const text = error instanceof ToolError ? error.message : errorText(error);
        errors.set(text, (errors.get(text) ?? 0) + 1);
        failed += 1;
      }
      if (durationMs === Infinity) progress.show(name, latencies.count + failed, total);
      else progress.show(name, io.nowMs() - startMs, durationMs);
    }
  };
  try {
    await Promise.all(Array.from({ length: Math.min(load.concurrency, total) }, work));
  } finally {
    progress.end();
  }
  return { name, latencies, errors, elapsedMs: io.nowMs() - startMs };
}

/** Opens `count` clients, and returns a function that spreads request numbers over them. */
export async function connectAll(
  session: Session,
  count: number,
): Promise<(index: number) => Client> {
  const clients: Client[] = [];
  while (clients.length < count) {
    const client = await session.client();
    // Connect now, so that the first requests do not measure the handshake.
    await client.cluster.memberList({ serializable: true, timeoutMs: session.timeoutMs });
    clients.push(client);
  }
  return (index) => clients[index % count]!;
}
