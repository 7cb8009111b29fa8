// When a change was committed, as far as a backup knows.

import { type Backup, changesFiles } from "./catalog.ts";
import { decodeBatches, type Repository, type StoredBatch } from "./repository.ts";

/** Bounds of the time at which a change was committed, in ms since the Unix epoch. */
export interface ChangeTime {
  /** 0 if nothing is known, as for the history in a snapshot. */
  readonly earliestMs: number;
  readonly latestMs: number;
  /** True if the backup received the change as it happened, so that `latestMs` is its time. */
  readonly isLive: boolean;
}

/** A change that was read from a cluster. The value of a deletion is empty. */
export interface SeenChange {
  readonly revision: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

type Files = Pick<Repository, "read" | "readCatalog">;

/**
 * Looks up one change without a replay. Null unless the target's newest history has recorded this
 * key and value at this revision. @throws BackupError
 */
export async function findChangeTime(files: Files, change: SeenChange): Promise<ChangeTime | null> {
  const { revision } = change;
  const backups = (await files.readCatalog())?.backups ?? [];
  const backup = backups.find(
    ({ history, start, end }) =>
      history === backups.at(-1)!.history && start.revision < revision && revision <= end.revision,
  );
  if (backup === undefined) return null;
  // Not every batch knows its revision, so several may have the change.
  let time: ChangeTime | null = null;
  for await (const batch of batchesNear(files, backup, revision)) {
    const hasPart = batch.effects.some((effect) => effect.revision >= revision);
    if (isBefore(batch, revision) && !hasPart) time = null;
    else if (mentions(batch, change)) time = widened(time, batch);
    if (batch.revision >= revision) break;
  }
  return time;
}

function widened(time: ChangeTime | null, { completeMs, timeMs, isLive }: StoredBatch): ChangeTime {
  if (time === null) return { earliestMs: completeMs, latestMs: timeMs, isLive };
  return { earliestMs: time.earliestMs, latestMs: timeMs, isLive: false };
}

function isBefore(batch: StoredBatch, revision: number): boolean {
  return batch.revision !== 0 && batch.revision < revision;
}

function mentions({ entries, effects }: StoredBatch, { key, value }: SeenChange): boolean {
  return (effects.length > 0 ? effects : entries).some(({ data }) => {
    const bytes = Buffer.from(data.buffer, data.byteOffset, data.length);
    return bytes.indexOf(key) >= 0 && bytes.indexOf(value) >= 0;
  });
}

/** Yields the batches from a file that begins before `revision`, which a binary search finds. */
async function* batchesNear(files: Files, backup: Backup, revision: number) {
  const names = changesFiles(backup);
  let first = 0;
  for (let end = names.length; first + 1 < end;) {
    const middle = (first + end) >> 1;
    const batches = [...decodeBatches(await files.read(names[middle]!))];
    if (batches.some((batch) => isBefore(batch, revision))) first = middle;
    else end = middle;
  }
  for (const name of names.slice(first)) yield* decodeBatches(await files.read(name));
}
