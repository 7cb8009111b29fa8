import type { Client } from "../../client/index.ts";
import type { Io } from "./io.ts";
import { log } from "./log.ts";

/** Interval of the connection check, in ms; long enough to miss most brief reconnects. */
const CHECK_INTERVAL_MS = 2000;

/**
 * Logs when endpoints become unreachable and when they recover, until `over` aborts. For commands
 * that wait without a timeout.
 */
export async function logOutages(client: Client, io: Io, over: AbortSignal): Promise<void> {
  let previous = "";
  for (;;) {
    await io.sleep(CHECK_INTERVAL_MS);
    if (over.aborted) return;
    const connectionErrors = client.connectionErrors();
    if (connectionErrors !== "" && previous === "") {
      log(io, "warn", "endpoints cannot be reached, waiting for them", { error: connectionErrors });
    }
    if (connectionErrors === "" && previous !== "")
      log(io, "info", "the endpoints can be reached again");
    previous = connectionErrors;
  }
}
