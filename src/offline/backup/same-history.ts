// Compares two backups across a gap, for retention (docs/design/backup.md#retention).

import type { Backup } from "../../programs/backup/catalog.ts";
import type { Repository } from "../../programs/backup/repository.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { KeysDigest } from "../../programs/backup/watch/digests.ts";
import { encodeKeyValueToBytes } from "../../proto/gen/mvccpb.ts";
import { toolErrorOf } from "../failure.ts";
import { newProgress, type World } from "../world.ts";
import { type ChangeQuery, readChanges } from "./read-changes.ts";

/** Where the backups are read and replayed. */
export interface Comparison {
  readonly world: World;
  readonly repository: Repository;
  /** Ends the comparison with an error. */
  readonly signal: AbortSignal;
}

/**
 * True if the snapshot of `next` has keys that are unchanged since the end of `previous`, and
 * `previous` ends with the same values, revisions, versions and leases for all of them.
 * @throws BackupError if a backup cannot be replayed.
 */
export async function unchangedKeysMatch(
  { world, repository, signal }: Comparison,
  previous: Backup,
  next: Backup,
): Promise<boolean> {
  const endRevision = previous.end.revision;
  /** The digest of the wanted keys that exist at `toRevision`, and are not newer than the gap. */
  const digestOf = async (backup: Backup, toRevision: number, wants: ChangeQuery["wants"]) => {
    const digest = new KeysDigest();
    await readChanges({
      world,
      progress: newProgress({ ...world, isTerminal: false }),
      repository,
      backup,
      tempDir: "",
      wants,
      fromRevision: 0,
      toRevision,
      isTooLate: () => signal.aborted,
      onChange({ type, kv }) {
        const isUnchanged = type === "put" && kv.modRevision <= endRevision;
        digest.set(kv.key, isUnchanged ? encodeKeyValueToBytes(kv) : null);
      },
    }).catch((error: unknown) => {
      throw new BackupError(toolErrorOf(error).message);
    });
    if (signal.aborted) throw new BackupError("skein backup is stopping");
    return digest;
  };
  const after = await digestOf(next, next.start.revision, () => true);
  if (after.size === 0) return false;
  const before = await digestOf(previous, endRevision, (key) => after.has(key));
  return before.value === after.value;
}
