import type { Logger } from "../../platform/logger.ts";

/** A sync of at least this duration is slow. etcd recommends 10 ms as the 99th percentile. */
const SLOW_MS = 100;
/** The disk counts as slow after this many slow syncs in a row. Fewer may be a brief delay. */
const SYNCS_IN_A_ROW = 5;
/** The warning is repeated after the disk has spent this much time in further slow syncs. */
const REPEAT_MS = 60_000;

/**
 * Returns a function that takes the duration of each sync of the WAL, in ms, and logs when they
 * stay slow. Clients do not notice such a disk (docs/design/consensus.md#apply-ahead), and etcd's
 * warning begins only at 1 s.
 */
export function slowSyncLog(logger: Pick<Logger, "log">): (syncMs: number) => void {
  let inARow = 0;
  let sinceWarningMs = REPEAT_MS;
  return (syncMs) => {
    inARow = syncMs < SLOW_MS ? 0 : inARow + 1;
    if (inARow < SYNCS_IN_A_ROW) return;
    sinceWarningMs += syncMs;
    if (sinceWarningMs < REPEAT_MS) return;
    sinceWarningMs = 0;
    logger.log("warn", "the disk of the WAL is slow", {
      took: `${Math.round(syncMs)}ms`,
      remedy:
        "Writes wait for this disk whenever a majority needs it. " +
        "Look for other users of the disk, or move the member to a faster one.",
    });
  };
}
