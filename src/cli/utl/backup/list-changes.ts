// What skeinctl asks a whole target about its changes.

import { newProgress } from "../../../offline/world.ts";
import { findChangeTime, type SeenChange } from "../../../programs/backup/change-time.ts";
import { type Invocation, textFlag } from "../invocation.ts";
import { type ChangeQuery, readChanges } from "../../../offline/backup/read-changes.ts";
import { openSource } from "./source.ts";
import {
  mayBeWithin,
  readingsOf,
  type Span,
  uncoveredParts,
} from "../../../offline/backup/span.ts";

/**
 * Reports the changes of a span in `--from`, the oldest first, and prints what the backups lack.
 * @throws as `readChanges`.
 */
export async function listChanges(
  invocation: Invocation,
  span: Span,
  { wants, onChange }: Pick<ChangeQuery, "wants" | "onChange">,
  timeText: (timeMs: number) => string,
): Promise<void> {
  const { world, flags } = invocation;
  const { repository, backups } = await openSource(invocation);
  const progress = newProgress(world);
  for (const { backup, fromRevision, toRevision, earliestMs } of readingsOf(backups, span)) {
    const { compactRevision } = await readChanges({
      world,
      progress,
      repository,
      backup,
      wants,
      fromRevision,
      toRevision,
      tempDir: textFlag(flags, "temp-dir"),
      isTooLate: (time) => time.earliestMs > span.untilMs,
      onChange(change) {
        const time = { ...change.time, earliestMs: change.time.earliestMs || earliestMs };
        if (!mayBeWithin(span, time)) return;
        progress.end();
        onChange({ ...change, time });
      },
    });
    if (span.sinceMs === 0 && fromRevision < compactRevision) {
      const rest = "only the changes that a compaction has kept";
      world.err(`Before revision ${compactRevision}, ${backup.id} has ${rest}.\n`);
    }
  }
  for (const sentence of uncoveredParts(backups, span, timeText)) world.err(`${sentence}\n`);
}

/** Returns `findChangeTime` for `--from`. @throws BackupError if that cannot be read. */
export async function openChangeTimes(invocation: Invocation) {
  const { repository } = await openSource(invocation, "");
  return (change: SeenChange) => findChangeTime(repository, change);
}
