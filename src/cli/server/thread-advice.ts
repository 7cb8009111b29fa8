// Names `--io-threads` when the main thread is busy with work that I/O threads would take over.
// See docs/design/threads.md#off-by-default.

import { availableParallelism } from "node:os";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Logger } from "../../platform/logger.ts";
import { fittingIoThreads } from "../../platform/node/io/thread-count.ts";
import type { NodePlatform } from "../../platform/node/platform.ts";

/** The interval between two readings. One garbage collection or one list does not fill it. */
export const CHECK_INTERVAL_MS = 10_000;
/** The load must last for this many intervals in a row. Clients that reconnect once need fewer. */
const BUSY_CHECKS_MIN = 3;
/** From this share of a core on, requests queue for the main thread. A starved one gets less. */
const BUSY_SHARE_MIN = 0.7;
/** Threads are worth their memory if they take over this share of the main thread's CPU time. */
const SAVED_SHARE_MIN = 0.25;
/** With fewer client connections, more load makes the writes larger, and not more frequent. */
const CONNECTIONS_MIN = 100;
/**
 * The main thread's CPU time that threads save, in µs, from "CPU time by thread" in
 * bench/RESULTS.md. A slower machine saves more, so the advice errs towards silence there.
 * A handshake saves 1,800 µs in that table, and takes four times as long on an older Xeon.
 */
const SAVED_US = { write: 20, handshake: 3000, listKib: 2 } as const;
/** The log repeats the advice at most this often, and the doctor sees it for as long. */
const ADVICE_MS = 10 * 60_000;

/** What the main thread has done since the start of the process. */
export interface MainThreadWork {
  readonly nowMs: number;
  readonly cpuUs: number;
  /** The client connections that are open now. */
  readonly connections: number;
  /** The writes to client connections. */
  readonly writes: number;
  /** The TLS handshakes that clients have completed. */
  readonly handshakes: number;
  /** The bytes of the lists that the copier thread would have read. */
  readonly listBytes: number;
}

/** The work that threads would have relieved most between two readings; null if they do not pay. */
function causeOf(before: MainThreadWork, after: MainThreadWork): string | null {
  const gain = (name: keyof MainThreadWork): number => after[name] - before[name];
  if (gain("cpuUs") < BUSY_SHARE_MIN * 1000 * gain("nowMs")) return null;
  const writes = after.connections < CONNECTIONS_MIN ? 0 : gain("writes");
  const savings = [
    { cause: "many connections", us: writes * SAVED_US.write },
    { cause: "TLS handshakes", us: gain("handshakes") * SAVED_US.handshake },
    { cause: "long lists", us: (gain("listBytes") / 1024) * SAVED_US.listKib },
  ].sort((a, b) => b.us - a.us);
  const savedUs = savings.reduce((sum, { us }) => sum + us, 0);
  return savedUs < SAVED_SHARE_MIN * gain("cpuUs") ? null : savings[0]!.cause;
}

/** Decides from periodic readings whether a member without I/O threads should get `threads`. */
export class ThreadAdvice {
  readonly #logger: Pick<Logger, "log">;
  readonly #threads: number;
  #last: MainThreadWork;
  #busyChecks = 0;
  #neededMs = -Infinity;
  readonly #logThrottle = new LogThrottle(ADVICE_MS);

  constructor(logger: Pick<Logger, "log">, threads: number, first: MainThreadWork) {
    this.#logger = logger;
    this.#threads = threads;
    this.#last = first;
  }

  /** The advised value of `--io-threads`, or 0 if threads would not have paid lately. */
  get advisedThreads(): number {
    return this.#last.nowMs - this.#neededMs < ADVICE_MS ? this.#threads : 0;
  }

  /** Takes the next reading, and logs the advice if it is due. */
  check(work: MainThreadWork): void {
    const cause = causeOf(this.#last, work);
    this.#last = work;
    this.#busyChecks = cause === null ? 0 : this.#busyChecks + 1;
    if (cause === null || this.#busyChecks < BUSY_CHECKS_MIN) return;
    this.#neededMs = work.nowMs;
    if (!this.#logThrottle.isDue(work.nowMs)) return;
    this.#logger.log("warn", "the main thread is busy with work that I/O threads can take over", {
      cause,
      remedy: `Restart the member with --io-threads=${this.#threads}.`,
    });
  }
}

/**
 * Watches the main thread of a member without I/O threads from now on, if the machine has the cores
 * and the memory for them.
 * @param countsLists False if the copier thread could not read this member's database.
 */
export function adviseIoThreads(
  { logger, metrics, clientTraffic, disk }: NodePlatform,
  memoryLimitBytes: number,
  countsLists: boolean,
): void {
  const threads = fittingIoThreads(availableParallelism(), memoryLimitBytes);
  if (threads === 0) return;
  const read = (): MainThreadWork => {
    const { user, system } = process.threadCpuUsage();
    const { connections, writes, handshakes } = clientTraffic;
    const listBytes = countsLists ? disk.reads.longListBytes : 0;
    const nowMs = performance.now();
    return { nowMs, cpuUs: user + system, connections, writes, handshakes, listBytes };
  };
  const advice = new ThreadAdvice(logger, threads, read());
  const help = "The value of --io-threads that the load of the last ten minutes calls for, or 0.";
  const name = "skein_io_threads_advised";
  metrics.sampled({ name, help, type: "gauge" }, () => advice.advisedThreads);
  setInterval(() => advice.check(read()), CHECK_INTERVAL_MS).unref();
}
