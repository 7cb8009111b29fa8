// Makes a database file from one backup: its snapshot, and then its changes up to a goal.

import { compareBytes } from "../../base/text.ts";
import { REVISION_BUMP } from "../../federation/state.ts";
import { type Backup, changesFiles, snapshotFiles } from "../../programs/backup/catalog.ts";
import type { ChangeTime } from "../../programs/backup/change-time.ts";
import {
  decodeBatches,
  FILE_BYTES,
  type Repository,
  type StoredBatch,
} from "../../programs/backup/repository.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { proofAfter } from "../../programs/backup/watch/digests.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { ProgressBar } from "../../base/terminal/progress.ts";
import type { World } from "../world.ts";
import { Replay } from "./replay.ts";

/** A compaction visits every key, so a replay makes one only after this many bytes of changes. */
const COMPACT_BYTES = 4 * FILE_BYTES;

/** Where to stop. Infinity in both fields means the end of the backup. */
export interface Goal {
  readonly revision: number;
  /** No change that may have been committed after this time is applied. */
  readonly timeMs: number;
}

/** The goal that applies all changes. */
export const END: Goal = { revision: Infinity, timeMs: Infinity };

/** Which state to rebuild, and where. */
export interface Rebuild {
  readonly world: World;
  readonly progress: ProgressBar;
  readonly repository: Repository;
  readonly backup: Backup;
  readonly goal: Goal;
  /** The file to create. */
  readonly path: string;
  /**
   * True if the history is not needed. A watch has no compactions, so the file could otherwise
   * outgrow the quota of the cluster.
   */
  readonly mayCompact?: boolean;
  /** True to apply a standby's queue too, if the replay reaches the end of the backup. */
  readonly appliesQueue?: boolean;
  /** True if the keys are not to be compared with what the cluster reported. */
  readonly skipsHashes?: boolean;
  /** Called with the revision and the log index of the snapshot itself. */
  readonly onSnapshot?: ((revision: number, index: number) => void) | undefined;
  /** Called after the snapshot and after each entry. The replay ends when it returns false. */
  readonly observe?: (store: KvStore, time: ChangeTime) => boolean;
}

/** The state in the file. */
export interface Rebuilt {
  readonly index: number;
  readonly revision: number;
  /** It has everything that was committed before this time. */
  readonly completeMs: number;
  /** True if it may lack changes from between `completeMs` and the goal's time. */
  readonly hasGap: boolean;
  /** The revisions at which its hash was compared with the cluster's. */
  readonly hashedRevisions: readonly number[];
  /** The number of leases whose TTL the backup does not know. */
  readonly guessedLeases: number;
}

/**
 * Checks each file that it needs, and the revisions and hashes that the cluster reported.
 * @throws BackupError that names the file; DiskError and the errors of a damaged database.
 */
export async function rebuild(work: Rebuild): Promise<Rebuilt> {
  await download(work);
  using replay = new Replay(work.world, work.path, work.goal.revision);
  work.onSnapshot?.(replay.store.currentRevision, replay.appliedIndex);
  const rebuilt = await new ChangeReader(work, replay).run();
  replay.commit();
  return rebuilt;
}

/** Writes only the snapshot of the backup to the file. @throws BackupError, DiskError. */
export async function download(work: Rebuild): Promise<void> {
  const { world, progress, repository, backup, path } = work;
  const { disk } = world;
  const file = disk.openSync(path, { write: true, create: true, exclusive: true });
  const digest = world.newDigest();
  let offset = 0;
  let trailer: Uint8Array = new Uint8Array(0);
  try {
    for await (const [, content] of repository.readEach(snapshotFiles(backup))) {
      const pages = content.subarray(0, backup.databaseBytes - offset);
      trailer = content.subarray(pages.length);
      digest.update(pages);
      if (pages.length > 0) disk.writeSync(file, pages, offset);
      offset += pages.length;
      progress.show("reading the snapshot", offset, backup.databaseBytes);
    }
  } finally {
    disk.closeSync(file);
  }
  if (compareBytes(digest.finish(), trailer) !== 0) {
    throw new BackupError(`the snapshot of ${backup.id} does not match its SHA-256`);
  }
}

class ChangeReader {
  readonly #work: Rebuild;
  readonly #replay: Replay;
  readonly #hashedRevisions: number[] = [];
  #unchecked: Backup["hashes"];
  #index: number;
  #completeMs: number;
  /** True if the first change that was left out is known to be later than the goal's time. */
  #isNextLater = false;
  /** A watch begins before its snapshot, which already has the entries up to this one. */
  readonly #snapshotIndex: number;
  /** The entry `#index` of a watch, with the digest of the keys; empty until it is read. */
  #lastEntry: StoredBatch["entries"] = [];
  #uncommittedBytes = 0;
  #uncompactedBytes = 0;

  constructor(work: Rebuild, replay: Replay) {
    this.#work = work;
    this.#replay = replay;
    this.#unchecked = work.skipsHashes ? [] : work.backup.hashes;
    this.#index = work.backup.isWatched ? replay.store.currentRevision : work.backup.start.index;
    this.#snapshotIndex = this.#index;
    this.#completeMs = work.backup.start.completeMs;
  }

  async run(): Promise<Rebuilt> {
    const { backup, goal } = this.#work;
    this.#checkHashes();
    const { revision, timeMs } = backup.start;
    const isWithinBound = backup.isWatched && this.#index <= revision;
    if (!isWithinBound) this.#checkRevision(revision, `${backup.id}'s snapshot`);
    const time = { earliestMs: 0, latestMs: timeMs, isLive: false };
    if (this.#goesOn(time) && (await this.#applyFiles())) {
      if (this.#index !== Math.max(backup.end.index, this.#snapshotIndex)) {
        throw new BackupError(`${backup.id} ends at entry ${this.#index}, not ${backup.end.index}`);
      }
      this.#completeMs = backup.end.completeMs;
      // The changes of a watch bypass the queue, so the snapshot's is out of date.
      if (this.#work.appliesQueue && !backup.isWatched) this.#replay.applyQueue();
    }
    const guessedLeases = backup.isWatched ? this.#finishWatch() : 0;
    return {
      guessedLeases,
      index: this.#index,
      revision: this.#replay.store.currentRevision,
      completeMs: this.#completeMs,
      hasGap: goal.timeMs !== Infinity && this.#completeMs < goal.timeMs && !this.#isNextLater,
      hashedRevisions: this.#hashedRevisions,
    };
  }

  #goesOn(time: ChangeTime): boolean {
    const { store } = this.#replay;
    const { observe, goal } = this.#work;
    return observe?.(store, time) !== false && store.currentRevision < goal.revision;
  }

  /** The recorded digest comes from reads of the cluster, so it checks the snapshot too. */
  #finishWatch(): number {
    const { end } = this.#work.backup;
    const revision = this.#index;
    const proof = proofAfter(revision === end.index ? end.proof : undefined, this.#lastEntry);
    if (proof !== undefined && this.#work.skipsHashes !== true)
      this.#compare(revision, this.#replay.keysDigest(revision), proof.keys);
    return this.#replay.storeLeases();
  }

  /** The applier commits and compacts by itself, but the changes of a watch bypass it. */
  #boundWatch(bytes: number): void {
    const { store } = this.#replay;
    this.#uncommittedBytes += bytes;
    this.#uncompactedBytes += bytes;
    if (this.#uncommittedBytes < FILE_BYTES) return;
    if (this.#work.mayCompact && this.#uncompactedBytes >= COMPACT_BYTES) {
      store.compact(store.currentRevision);
      this.#uncompactedBytes = 0;
    }
    this.#replay.commit();
    this.#uncommittedBytes = 0;
  }

  /** Resolves with false if the goal comes before the end. */
  async #applyFiles(): Promise<boolean> {
    const { backup, repository, progress, goal } = this.#work;
    const { start, end } = backup;
    const revisions = Math.min(goal.revision, end.revision) - start.revision;
    for await (const [name, content] of repository.readEach(changesFiles(backup))) {
      if (!this.#applyFile(name, content)) return false;
      if (backup.isWatched) this.#boundWatch(content.length);
      this.#replay.maintain();
      const done = this.#replay.store.currentRevision - start.revision;
      progress.show("applying changes", done, revisions);
    }
    return true;
  }

  #applyFile(name: string, content: Buffer): boolean {
    const { isWatched } = this.#work.backup;
    for (const batch of decodeBatches(content)) {
      const { entries, effects, revision, timeMs, completeMs } = batch;
      this.#completeMs = completeMs;
      if (timeMs > this.#work.goal.timeMs) {
        this.#isNextLater = batch.isLive;
        return false;
      }
      this.#replay.effects.beginBatch(effects);
      const time = { earliestMs: completeMs, latestMs: timeMs, isLive: batch.isLive };
      for (const entry of entries) {
        if (isWatched && entry.index <= this.#snapshotIndex) continue;
        if (entry.index !== this.#index + 1) {
          throw new BackupError(`${name} has entry ${entry.index} after entry ${this.#index}`);
        }
        this.#apply(entry);
        this.#index = entry.index;
        this.#checkHashes();
        if (!this.#goesOn(time)) return false;
      }
      if (revision !== 0 && !isWatched) this.#checkRevision(revision, name);
    }
    return true;
  }

  #apply(entry: StoredBatch["entries"][number]): void {
    if (this.#work.backup.isWatched) {
      this.#lastEntry = [entry];
      return this.#replay.effects.applyRevision(entry.index);
    }
    const { store } = this.#replay;
    const { revision } = this.#work.goal;
    const first = store.currentRevision;
    this.#replay.apply(entry);
    if (store.currentRevision <= revision) return;
    // A promotion applies the queued writes before it bumps the revision.
    const before = first + ((store.currentRevision - first) % REVISION_BUMP);
    throw new BackupError(
      `this cluster never had revision ${revision}: a promotion went from revision ${before} to ` +
        `${store.currentRevision}. For the state before it, use --to-revision ${before}`,
    );
  }

  #checkRevision(expected: number, source: string): void {
    const found = this.#replay.store.currentRevision;
    if (found === expected) return;
    throw new BackupError(`${source} leads to revision ${found}, but the cluster had ${expected}`);
  }

  /** A hash depends on the last compaction, so it can be compared only while that is the same. */
  #checkHashes(): void {
    const { currentRevision, compactRevision } = this.#replay.store;
    for (const each of this.#unchecked) {
      if (each.revision > currentRevision || each.compactRevision !== compactRevision) continue;
      const found = this.#work.backup.isSharded
        ? this.#replay.keyHash(each.revision)
        : this.#replay.hash(each.revision);
      this.#compare(each.revision, found, each.hash);
      this.#unchecked = this.#unchecked.filter((other) => other !== each);
    }
  }

  #compare(revision: number, found: number, expected: number): void {
    if (found !== expected) {
      const hashes = `has the hash ${found}, but the cluster had ${expected}`;
      throw new BackupError(
        `at revision ${revision}, ${this.#work.backup.id} ${hashes}. A member may ` +
          "have had wrong data. Restore another backup, or this one with --skip-hash-check",
      );
    }
    this.#hashedRevisions.push(revision);
  }
}
