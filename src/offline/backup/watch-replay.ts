// What a restore does about the things that a watch cannot carry
// (docs/design/backup.md#backing-up-etcd).

import type { Backup } from "../../programs/backup/catalog.ts";
import { timeText } from "./times.ts";

/**
 * The TTL of a lease that had ended before the backup could ask for it. A client that is still
 * running has time to renew it, and a lock whose holder is gone does not block others for long.
 */
const UNKNOWN_TTL_S = 60;

/**
 * The TTL to store for a lease that has keys; null if the snapshot's record stays. `recorded` is
 * newer than the snapshot, whose lease with the same id may be an earlier one.
 */
export function ttlToStore(recorded: number | undefined, isInSnapshot: boolean): number | null {
  return recorded ?? (isInSnapshot ? null : UNKNOWN_TTL_S);
}

/** Tells what a restore of this backup lacks. `guessed` counts the leases with an unknown TTL. */
export function watchNote({ start }: Backup, guessed: number): string {
  const note =
    "Note: this backup follows a watch, which carries only keys. Users, roles and whether " +
    `authentication is on are as in the snapshot of ${timeText(start.timeMs)}; repeat any later ` +
    "change to them. Each lease with keys starts again with its full TTL. A lease without keys " +
    "exists only if the snapshot has it.\n";
  if (guessed === 0) return note;
  return (
    `${note}Warning: ${guessed} of the leases had ended before the backup could ask for their ` +
    `TTL. They get a TTL of ${UNKNOWN_TTL_S} s.\n`
  );
}
