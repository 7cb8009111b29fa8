/** Long enough to miss most brief reconnects. */
const CHECK_INTERVAL_MS = 2000;
/** A cause whose text keeps changing must not fill the log. */
const CAUSES_MAX = 5;

/** Starts and cancels timers, whose handles are numbers. */
interface Timers {
  startTimer(delayMs: number, callback: () => void): number;
  cancelTimer(handle: number): void;
}

/** Node's timers, which do not keep the process alive. */
const BACKGROUND_TIMERS: Timers = {
  startTimer: (delayMs, callback) => Number(setTimeout(callback, delayMs).unref()),
  cancelTimer: (handle) => clearTimeout(handle),
};

/**
 * Logs why the endpoints of a client cannot be reached, once for each cause, and logs their
 * recovery. Returns a function that stops it.
 */
export function logOutages(
  client: { connectionErrors(): string },
  log: (level: "info" | "warn", message: string, fields?: { error: string }) => void,
  timers = BACKGROUND_TIMERS,
): () => void {
  const logged = new Set<string>();
  const check = (): void => {
    timer = timers.startTimer(CHECK_INTERVAL_MS, check);
    const error = client.connectionErrors();
    if (error === "") {
      if (logged.size > 0) log("info", "the endpoints can be reached again");
      logged.clear();
    } else if (!logged.has(error) && logged.size < CAUSES_MAX) {
      logged.add(error);
      log("warn", "endpoints cannot be reached, waiting for them", { error });
    }
  };
  let timer = timers.startTimer(CHECK_INTERVAL_MS, check);
  return () => timers.cancelTimer(timer);
}
