// Compares two backups across a gap, for retention (docs/design/backup.md#retention).

import type { Backup } from "../../programs/backup/catalog.ts";
import type { Repository } from "../../programs/backup/repository.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { KeysDigest } from "../../programs/backup/watch/digests.ts";
import { createKeyValue, encodeKeyValueToBytes } from "../../proto/gen/mvccpb.ts";
import { toolErrorOf } from "../failure.ts";
import { newProgress, type World } from "../world.ts";
import { readChanges } from "./read-changes.ts";

/** Where the backups are read and replayed. */
export interface Comparison {
  readonly world: World;
  readonly repository: Repository;
  /** Ends the comparison with an error. */
  readonly signal: AbortSignal;
}

/** What a backup says about the time before the gap. */
interface Evidence {
  /** The keys that were last changed before the gap. */
  readonly unchanged: KeysDigest;
  /** The create revisions of the keys that were created before the gap. */
  readonly created: KeysDigest;
  /** The snapshot's revision minus its log index. */
  lead: number;
}

/**
 * True if the snapshot of `next` has keys that are unchanged since the end of `previous`, and
 * nothing in it contradicts `previous`. @throws BackupError if a backup cannot be replayed.
 */
export async function unchangedKeysMatch(
  comparison: Comparison,
  previous: Backup,
  next: Backup,
): Promise<boolean> {
  const endRevision = previous.end.revision;
  const after = await evidenceOf(comparison, next, endRevision, null);
  if (after.unchanged.size === 0) return false;
  const before = await evidenceOf(comparison, previous, endRevision, after);
  // An entry adds at most one revision, but a restore keeps the revision and begins a new log.
  // Shards have logs of their own.
  if (after.lead > before.lead && next.isSharded !== true) return false;
  if (before.created.value !== after.created.value) return false;
  return before.unchanged.value === after.unchanged.value;
}

/** Reads the start of the later backup, or else the keys of `after` at the earlier one's end. */
async function evidenceOf(
  { world, repository, signal }: Comparison,
  backup: Backup,
  endRevision: number,
  after: Evidence | null,
): Promise<Evidence> {
  const found: Evidence = { unchanged: new KeysDigest(), created: new KeysDigest(), lead: 0 };
  await readChanges({
    world,
    progress: newProgress({ ...world, isTerminal: false }),
    repository,
    backup,
    tempDir: "",
    wants: (key) => after?.created.has(key) ?? true,
    fromRevision: 0,
    toRevision: after === null ? backup.start.revision : endRevision,
    isTooLate: () => signal.aborted,
    onSnapshot: (revision, index) => void (found.lead = revision - index),
    onChange({ type, kv }) {
      const { key, createRevision } = kv;
      const isOld = type === "put" && createRevision <= endRevision;
      const isUnchanged = isOld && (after?.unchanged.has(key) ?? kv.modRevision <= endRevision);
      const creation = { ...createKeyValue(), key, createRevision };
      found.created.set(key, isOld ? encodeKeyValueToBytes(creation) : null);
      found.unchanged.set(key, isUnchanged ? encodeKeyValueToBytes(kv) : null);
    },
  }).catch((error: unknown) => {
    throw new BackupError(toolErrorOf(error).message);
  });
  if (signal.aborted) throw new BackupError("skein backup is stopping");
  return found;
}
