// Decides whether the last backup before a gap may expire (docs/design/backup.md#retention).

import type { Logger } from "../../platform/logger.ts";
import { type Backup, chainOf, isOutdated } from "./catalog.ts";
import { BackupError } from "./target.ts";

/**
 * True if `next` has keys that are unchanged since the end of `previous`, and all of them match it.
 * @throws BackupError if they cannot be compared now.
 */
export type CompareKeys = (previous: Backup, next: Backup) => Promise<boolean>;

/** The oldest time that must stay restorable, in ms since the Unix epoch. */
export function retainedSinceMs({ retentionMs }: { readonly retentionMs: number }): number {
  return retentionMs === 0 ? 0 : Date.now() - retentionMs;
}

/**
 * Judges each gap that keeps an outdated backup from expiring, and logs the backups that stay.
 * The verdicts are stored with the next catalog.
 */
export async function judgeGaps(
  backups: readonly Backup[],
  sinceMs: number,
  { compareKeys, logger }: { readonly compareKeys: CompareKeys; readonly logger: Logger },
): Promise<void> {
  for (const [at, previous] of backups.entries()) {
    const next = backups[at + 1];
    if (next === undefined || !isOutdated(previous, next, sinceMs)) continue;
    if (chainOf(previous) === chainOf(next) || previous.continuedBy === next.id) continue;
    let reason = "the cluster may have been emptied, restored or replaced after it";
    if (mayBeOneHistory(previous, next)) {
      try {
        if (await compareKeys(previous, next)) previous.continuedBy = next.id;
        else previous.endsHistory = true;
      } catch (error) {
        if (!(error instanceof BackupError)) throw error;
        reason = `its keys cannot be compared with the next backup: ${error.message}`;
      }
    }
    if (previous.continuedBy === next.id) continue;
    const fields = {
      backup: previous.id,
      reason,
      remedy: "Delete its folder if it is not needed.",
    };
    logger.log("warn", "keeping a backup beyond --retention", fields);
  }
}

/** An equal `history` proves nothing, but a different one rests on evidence. */
function mayBeOneHistory(previous: Backup, next: Backup): boolean {
  if (previous.endsHistory === true || previous.history !== next.history) return false;
  return previous.clusterId === next.clusterId && next.start.revision >= previous.end.revision;
}
