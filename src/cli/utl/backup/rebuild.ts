// Makes a database file from one backup: its snapshot, and then its changes up to a goal.

import { REVISION_BUMP } from "../../../federation/state.ts";
import { type Backup, changesFiles, snapshotFiles } from "../../../programs/backup/catalog.ts";
import {
  decodeBatches,
  type Repository,
  type StoredBatch,
} from "../../../programs/backup/repository.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import type { ProgressBar } from "../../common/progress.ts";
import type { World } from "../world.ts";
import { Replay } from "./replay.ts";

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
}

/**
 * Checks each file that it needs, and the revisions and hashes that the cluster reported.
 * @throws BackupError that names the file; DiskError and the errors of a damaged database.
 */
export async function rebuild(work: Rebuild): Promise<Rebuilt> {
  await download(work);
  using replay = new Replay(work.world, work.path, work.goal.revision);
  const rebuilt = await new ChangeReader(work, replay).run();
  replay.commit();
  return rebuilt;
}

async function download({ world, progress, repository, backup, path }: Rebuild): Promise<void> {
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
  if (Buffer.compare(digest.finish(), trailer) !== 0) {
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

  constructor(work: Rebuild, replay: Replay) {
    this.#work = work;
    this.#replay = replay;
    this.#unchecked = work.backup.hashes;
    this.#index = work.backup.start.index;
    this.#completeMs = work.backup.start.completeMs;
  }

  async run(): Promise<Rebuilt> {
    const { backup, goal } = this.#work;
    this.#checkHashes();
    if (backup.hasChanges) this.#checkRevision(backup.start.revision, `${backup.id}'s snapshot`);
    if (!this.#isAtGoal && (await this.#applyFiles())) {
      if (this.#index !== backup.end.index) {
        throw new BackupError(`${backup.id} ends at entry ${this.#index}, not ${backup.end.index}`);
      }
      this.#completeMs = backup.end.completeMs;
    }
    return {
      index: this.#index,
      revision: this.#replay.store.currentRevision,
      completeMs: this.#completeMs,
      hasGap: goal.timeMs !== Infinity && this.#completeMs < goal.timeMs && !this.#isNextLater,
      hashedRevisions: this.#hashedRevisions,
    };
  }

  get #isAtGoal(): boolean {
    return this.#replay.store.currentRevision >= this.#work.goal.revision;
  }

  /** Resolves with false if the goal comes before the end. */
  async #applyFiles(): Promise<boolean> {
    const { backup, repository, progress, goal } = this.#work;
    const { start, end } = backup;
    const revisions = Math.min(goal.revision, end.revision) - start.revision;
    for await (const [name, content] of repository.readEach(changesFiles(backup))) {
      if (!this.#applyFile(name, content)) return false;
      this.#replay.maintain();
      const done = this.#replay.store.currentRevision - start.revision;
      progress.show("applying changes", done, revisions);
    }
    return true;
  }

  #applyFile(name: string, content: Buffer): boolean {
    for (const batch of decodeBatches(content)) {
      const { entries, effects, revision, timeMs, completeMs } = batch;
      this.#completeMs = completeMs;
      if (timeMs > this.#work.goal.timeMs) {
        this.#isNextLater = batch.isLive;
        return false;
      }
      this.#replay.effects.beginBatch(effects);
      for (const entry of entries) {
        if (entry.index !== this.#index + 1) {
          throw new BackupError(`${name} has entry ${entry.index} after entry ${this.#index}`);
        }
        this.#apply(entry);
        this.#index = entry.index;
        this.#checkHashes();
        if (this.#isAtGoal) return false;
      }
      if (revision !== 0) this.#checkRevision(revision, name);
    }
    return true;
  }

  #apply(entry: StoredBatch["entries"][number]): void {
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
      if (found !== each.hash) {
        const hashes = `has the hash ${found}, but the cluster had ${each.hash}`;
        throw new BackupError(
          `at revision ${each.revision}, ${this.#work.backup.id} ${hashes}. A member may ` +
            "have had wrong data. Restore another backup, or this one with --skip-hash-check",
        );
      }
      this.#unchecked = this.#unchecked.filter((other) => other !== each);
      this.#hashedRevisions.push(each.revision);
    }
  }
}
