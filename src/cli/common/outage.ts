/** Long enough to miss most brief reconnects. */
const CHECK_INTERVAL_MS = 2000;
/** A cause whose text keeps changing must not fill the log. */
const CAUSES_MAX = 5;

/**
 * Logs why the endpoints of a client cannot be reached, once for each cause, and logs their
 * recovery. Returns a function that stops it.
 */
export function logOutages(
  client: { connectionErrors(): string },
  log: (level: "info" | "warn", message: string, fields?: { error: string }) => void,
): () => void {
  const logged = new Set<string>();
  const timer = setInterval(() => {
    const error = client.connectionErrors();
    if (error === "") {
      if (logged.size > 0) log("info", "the endpoints can be reached again");
      logged.clear();
    } else if (!logged.has(error) && logged.size < CAUSES_MAX) {
      logged.add(error);
      log("warn", "endpoints cannot be reached, waiting for them", { error });
    }
  }, CHECK_INTERVAL_MS).unref();
  return () => clearInterval(timer);
}
