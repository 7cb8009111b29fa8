import type { Logger } from "../../platform/logger.ts";
import type { RaftLogger } from "../../raft/logger.ts";

/**
 * The Raft core logs this when an entry is acknowledged twice. That is normal with asynchronous
 * storage writes, so it is lowered to debug level.
 */
const ACKNOWLEDGED_AGAIN = "missing from unstable log; ignoring";

/** Puts the Raft core's lines into the member's log, as in etcd. */
export function raftLogger(logger: Logger): RaftLogger {
  return {
    debug: (text) => logger.log("debug", text),
    info: (text) => logger.log(text.endsWith(ACKNOWLEDGED_AGAIN) ? "debug" : "info", text),
    warning: (text) => logger.log("warn", text),
    error: (text) => logger.log("error", text),
  };
}
