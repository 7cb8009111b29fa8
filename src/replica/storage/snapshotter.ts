import { assert } from "../../base/assert.ts";
import { beforeCreating } from "../../platform/disk.ts";
import type { Committer } from "../../state/apply/committer.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Logger } from "../../platform/logger.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import type { SnapFile } from "../../storage/snap/snap-file.ts";
import { encodeV2Tree } from "../../storage/snap/v2-tree.ts";
import type { Wal, WalSnapshot } from "../../storage/wal/wal.ts";

/**
 * A snapshot is also due after this many WAL bytes. By count alone, 10,000 maximum-size entries
 * would make 15 GB to keep and to read at each start.
 */
export const SNAPSHOT_BYTES = 128 * 1024 * 1024;

/** A failed snapshot that a barrier waits for is repeated after this many ticks. */
const RETRY_TICKS = 50;

/** Times a `.snap` file, for metrics. */
export interface SnapshotTimes {
  nowMs(): number;
  /** `writingMs` is the disk's own work, without the wait for it. */
  saved(encodingMs: number, writingMs: number): void;
}

export interface SnapshotterOptions {
  readonly disk: Disk;
  readonly logger: Logger;
  /** `<data>/member/snap`. */
  readonly dir: string;
  readonly wal: Wal;
  readonly committer: Committer;
  readonly membership: Membership;
  /** Index of the snapshot that the member was started from. */
  readonly startIndex: number;
  /** A snapshot is due after more than this many entries (etcd: --snapshot-count). */
  readonly entries: number;
  /** Bytes of log after which a snapshot is due, too. */
  readonly bytes: number;
  /** Files kept of each kind; 0 is all (etcd: --max-snapshots, --max-wals). */
  readonly snapshotsMax: number;
  readonly segmentsMax: number;
  readonly times?: SnapshotTimes;
}

/**
 * Truncates the WAL. It periodically writes a `.snap` file and a WAL record for the database's
 * durable index, and then purges older segments. The database holds the data; the file holds only
 * the membership, which etcd 3.5 and 3.6 need.
 */
export class Snapshotter {
  readonly #options: SnapshotterOptions;
  readonly #files: SnapDirectory;
  /** The last snapshot that was tried, and the log's `savedBytes` then. */
  #tried: { readonly index: number; readonly term: number; readonly savedBytes: number };
  /** Index of the last snapshot that the log knows of. */
  #recordedIndex: number;
  /** The previous snapshot. The WAL is kept from there, as a restart may not use the newest. */
  #previousIndex: number;
  /** The cluster version in the last snapshot that was tried since the start. */
  #triedVersion: Membership["clusterVersion"] = null;
  #ticksSinceTry = 0;
  #isBusy = false;
  #isStopped = false;
  /** The WAL ticket of the snapshot record in flight, or -1. */
  #ticket = -1;
  #recordedTerm = 0;
  /** The first durable entry seen of the current term. All later durable entries have its term. */
  #firstOfTerm = { index: 0, term: -1 };

  constructor(options: SnapshotterOptions) {
    this.#options = options;
    this.#files = new SnapDirectory(options.disk, options.dir);
    for (const { message } of this.#files.removeTemporaries()) {
      options.logger.log("warn", "failed to remove temp file(s) in snapshot directory", {
        error: message,
        remedy: "The member does not use it: remove it by hand.",
      });
    }
    this.#tried = {
      index: options.startIndex,
      term: options.committer.durable.term,
      savedBytes: 0,
    };
    this.#recordedIndex = options.startIndex;
    this.#previousIndex = options.startIndex;
  }

  /** Call once per tick. */
  tick(): void {
    const { committer, membership, wal } = this.#options;
    if (this.#ticket >= 0 && wal.durableTicket() >= this.#ticket) this.#recorded();
    if (this.#isBusy || this.#isStopped) return;
    this.#ticksSinceTry += 1;
    const { durable } = committer;
    const { term } = durable;
    if (term !== this.#firstOfTerm.term) this.#firstOfTerm = durable;
    if (!this.#isDue(durable.index, term)) return;
    const index = this.#indexFor(durable.index);
    // The membership is only known as it is now, not as it was at `index`.
    if (membership.changeIndex > index || wal.wouldReviveEntries(index)) return;
    this.#isBusy = true;
    this.#ticksSinceTry = 0;
    this.#triedVersion = membership.clusterVersion;
    this.#tried = { index, term, savedBytes: wal.savedBytes() };
    this.#save(index, term);
  }

  /** Index of the newest snapshot whose WAL record is on disk. */
  get durableIndex(): number {
    return this.#ticket >= 0 ? this.#previousIndex : this.#recordedIndex;
  }

  /** Makes no further snapshots. */
  stop(): void {
    this.#isStopped = true;
  }

  /** After many entries, after many bytes, and once the database has an entry of a new leader. */
  #isDue(index: number, term: number): boolean {
    const { entries, bytes, membership, wal } = this.#options;
    const tried = this.#tried;
    // An etcd that takes over this directory sends followers all entries after the last snapshot.
    const barrier = membership.replayBarrier;
    const isAwaited = this.#recordedIndex < barrier && barrier <= index;
    if (index <= tried.index) return isAwaited && this.#ticksSinceTry >= RETRY_TICKS;
    if (isAwaited) return true;
    // etcd 3.4 does not read the settings record. It stops at the cluster version in a snapshot.
    if (membership.features.length > 0 && membership.clusterVersion !== this.#triedVersion)
      return true;
    if (index - tried.index > entries || wal.savedBytes() - tried.savedBytes >= bytes) return true;
    // A single member begins a term at each start, which changes no leadership.
    return term > tried.term && membership.list().length > 1;
  }

  /**
   * etcd checks after each apply, so with a count of 10 it snapshots at 11, 22 and 33. Returns the
   * last such index if its term and membership are known, and otherwise `durableIndex`.
   */
  #indexFor(durableIndex: number): number {
    const { entries, membership } = this.#options;
    const index = durableIndex - ((durableIndex - this.#tried.index) % (entries + 1));
    const lowest = Math.max(
      this.#tried.index + 1,
      this.#firstOfTerm.index,
      membership.changeIndex,
      membership.replayBarrier,
    );
    return index >= lowest ? index : durableIndex;
  }

  #save(index: number, term: number): void {
    const { disk, dir, membership, logger, times } = this.#options;
    const beganMs = times?.nowMs() ?? 0;
    const confState = membership.confState();
    const data = membershipTree(membership);
    const snapshot: SnapFile = { index, term, confState, data };
    const encodingMs = (times?.nowMs() ?? 0) - beganMs;
    const done = (error: Error | null): void => {
      if (error === null) {
        times?.saved(encodingMs, disk.completedTimes().totalMs);
        this.#record(snapshot);
        return;
      }
      // The WAL only stays longer. The next attempt follows when a snapshot is due again.
      logger.log("warn", "failed to write a snapshot of the log", { error: error.message });
      this.#isBusy = false;
    };
    beforeCreating(disk, `${dir}/tmp`, () => {
      if (!this.#isStopped) this.#files.save(snapshot, done);
    });
  }

  #record(snapshot: WalSnapshot): void {
    if (this.#isStopped) return;
    const { wal, committer } = this.#options;
    const { index, term, confState } = snapshot;
    // The record lets the WAL drop entries. `tick` has used the durable index, which only rises.
    assert(index <= committer.durable.index, "snapshotter: a record is ahead of the database file");
    // A start ignores snapshots beyond the log's commit index, and an idle follower writes that
    // late; older snapshots may be gone by then. So the commit index is noted now.
    wal.noteCommit(index);
    this.#ticket = wal.saveSnapshot({ index, term, confState });
    wal.flush();
    this.#previousIndex = this.#recordedIndex;
    this.#recordedIndex = index;
    this.#recordedTerm = term;
  }

  #recorded(): void {
    const { disk, logger, wal, segmentsMax, snapshotsMax } = this.#options;
    logger.log("info", "saved snapshot to disk", { "snapshot-index": this.#recordedIndex });
    this.#ticket = -1;
    this.#isBusy = false;
    wal.release(this.#previousIndex);
    wal.purge(segmentsMax);
    // Interrupted installs leave newer files, which must not displace the one in use.
    const inUse = { term: this.#recordedTerm, index: this.#recordedIndex };
    // What cannot be removed now is tried again with the next snapshot.
    disk.submit(this.#files.purgeOps(inUse, snapshotsMax), () => {});
  }
}

/** The members in the form that etcd 3.5 and 3.6 expect in a `.snap` file. */
export function membershipTree(membership: Membership): Uint8Array {
  return encodeV2Tree({
    members: membership.list(),
    removed: membership.removed,
    clusterVersion: membership.clusterVersion,
  });
}
