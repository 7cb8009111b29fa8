import type { Logger, LogLevel } from "../../platform/logger.ts";
import type { RaftLogger } from "../../raft/logger.ts";

/**
 * The Raft core logs this when an entry is acknowledged twice. That is normal with asynchronous
 * storage writes, so it is lowered to debug level.
 */
const ACKNOWLEDGED_AGAIN = "missing from unstable log; ignoring";
/** Lines that a member without a quorum repeats for each election or request. */
const WITHOUT_QUORUM = /new election|candidate|Msg(?:Pre)?Vote|no leader at term/u;
/** More than the different lines of one election among nine voters. */
const LINES_MAX = 100;

/** Puts the Raft core's lines into the member's log, as in etcd. Failed elections appear once. */
export function raftLogger(logger: Logger): RaftLogger {
  const seen = new Set<string>();
  const levelOf = (text: string): LogLevel => {
    if (text.endsWith(ACKNOWLEDGED_AGAIN)) return "debug";
    if (/became (?:leader|follower)/u.test(text) || seen.size === LINES_MAX) seen.clear();
    if (!WITHOUT_QUORUM.test(text)) return "info";
    // Without pre-vote, each election has a new term.
    const line = text.replace(/at term \d+/u, "");
    if (seen.has(line)) return "debug";
    seen.add(line);
    return "info";
  };
  return {
    debug: (text) => logger.log("debug", text),
    info: (text) => logger.log(levelOf(text), text),
    warning: (text) => logger.log("warn", text),
    error: (text) => logger.log("error", text),
  };
}
