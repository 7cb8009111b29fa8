import { trimAscii } from "../../base/text.ts";
import type { DiskWait } from "../../platform/disk-reads.ts";
import { POLL_MS } from "../../platform/sched/retry.ts";
import type { Membership } from "../../state/membership/membership.ts";
import type { Group } from "../../consensus/group/group.ts";
import type { OutgoingSnapshot } from "../../consensus/transport/snapshot-post.ts";
import { DiskError, type DiskOp } from "../../platform/disk.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { DatabaseSnapshot } from "../../service/maintenance/snapshot-streams.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import { Marks } from "../../storage/marks.ts";
import { saveHistory } from "../storage/history-file.ts";
import type { ReplicaStorage } from "../storage/replica-storage.ts";
import { membershipTree } from "../storage/snapshotter.ts";
import type { ReceivedSnapshot } from "../../consensus/transport/snapshot-receiver.ts";
import { verifyingSnapshot } from "./verify-snapshot.ts";
import { snapshotObstacle } from "../../state/apply/v2-store.ts";
import { StartError } from "../start-error.ts";

const STOPPED = "the replica has stopped";

export interface SnapshotTransferOptions {
  readonly platform: ProcessPlatform;
  readonly dataDir: string;
  readonly storage: ReplicaStorage;
  readonly membership: Membership;
  readonly group: () => Group;
  /** True when member `id` is connected. */
  readonly isReached: (id: bigint) => boolean;
  readonly hasEtcdPeer: () => boolean;
  /** An install begins: everything that changes the state must stop. */
  readonly onBegin: () => void;
  /** The snapshot is durable. Reopening the storage completes the install. */
  readonly onReplaced: () => void;
  readonly onFatal: (error: Error) => void;
}

/** Creates Raft snapshots on the leader, and installs them on a follower. */
export class SnapshotTransfer {
  readonly #options: SnapshotTransferOptions;
  #isInstalling = false;
  #isStopped = false;
  /** For each verification in flight, the function that ends it. */
  readonly #verifications = new Set<(problem: string) => void>();

  constructor(options: SnapshotTransferOptions) {
    this.#options = options;
  }

  /** True once an install has begun. */
  get isInstalling(): boolean {
    return this.#isInstalling;
  }

  /**
   * Opens a Raft snapshot of the applied state. Null while an entry is half applied, or while the
   * receiver may be an etcd that could not open the database yet.
   */
  openSnapshot(): OutgoingSnapshot | null {
    const { membership, storage, hasEtcdPeer } = this.#options;
    if (storage.awaitsBarrier && hasEtcdPeer()) return null;
    const database = storage.openSnapshot();
    if (database === null) return null;
    const metadata = { ...storage.committer.applied, confState: membership.confState() };
    return {
      snapshot: { data: membershipTree(membership), metadata },
      totalBytes: database.totalBytes,
      prepare: (bytes, onReady) => database.prepare(bytes, onReady),
      read: (into) => this.#read(database, into),
      close: () => database.close(),
    };
  }

  /** Call before closing the storage. An unfinished install is left as after a crash. */
  stop(): void {
    this.#isStopped = true;
    for (const finish of this.#verifications) finish(STOPPED);
  }

  /**
   * Checks a received database in background time slices, while the member keeps serving. Calls
   * `done` once, with the problem or null.
   */
  verify(snapshot: ReceivedSnapshot, done: (problem: string | null) => void): void {
    if (this.#isStopped) return done(STOPPED);
    const { disk, scheduler } = this.#options.platform;
    const work = verifyingSnapshot(disk, snapshot, () => this.#witnesses(snapshot.message.from));
    const finish = (problem: string | null): void => {
      if (!this.#verifications.delete(finish)) return;
      // Closes the file of an unfinished check.
      work.return();
      done(problem);
    };
    this.#verifications.add(finish);
    // The check changes no state, so no error in it is a reason to stop the member.
    scheduler.run(
      work,
      () => finish(null),
      (error) => finish(problemOf(error)),
    );
  }

  /**
   * The members that a snapshot of member `from` must know. After a force or a restore, an unknown
   * sender may lead the former cluster. If it is etcd, it presents no history that would show this.
   */
  #witnesses(from: bigint): bigint[] {
    const { platform, dataDir, membership } = this.#options;
    if (membership.get(from) !== undefined) return [];
    const marks = new Marks(platform.disk, dataDir);
    const hasBegunAnew = marks.has("former-members") || marks.has("new-cluster");
    return hasBegunAnew ? membership.list().map(({ id }) => id) : [];
  }

  #read(database: DatabaseSnapshot, into: Uint8Array): number | DiskWait | "unreadable" {
    try {
      return this.#options.platform.disk.reads.attempt(() => database.read(into));
    } catch (error) {
      if (!(error instanceof BoltError || error instanceof DiskError)) throw error;
      this.#transferLeadership(error);
      return "unreadable";
    }
  }

  /**
   * A leader that cannot read its database would leave lagging followers waiting forever. It
   * transfers leadership to an up-to-date voter, which then sends the snapshot.
   */
  #transferLeadership({ message }: Error): void {
    const { platform, membership, storage, group: groupOf, isReached } = this.#options;
    const group = groupOf();
    const next = membership
      .list()
      .filter(({ id, isLearner }) => id !== group.id && !isLearner && isReached(id))
      .find(({ id }) => (group.matchOf(id) ?? 0) >= storage.committer.applied.index);
    const fields = next === undefined ? {} : { "next-leader": next.id.toString(16) };
    const text = "cannot read the database for a Raft snapshot";
    platform.logger.log("error", text, { error: message, ...fields });
    if (next !== undefined) group.transferLeadership(next.id);
  }

  /**
   * Makes a received snapshot durable: database file, `.snap` file, WAL record, then hard state.
   * `adoptReceivedSnapshot` replaces the database when the storage is reopened.
   */
  install({ message, path, history = "" }: ReceivedSnapshot): void {
    const { platform, storage, group, onBegin, onReplaced, onFatal } = this.#options;
    const { disk, logger } = platform;
    const { wal } = storage;
    const files = new SnapDirectory(disk, storage.snapDir);
    // The file of a second snapshot is removed when the storage is reopened.
    if (this.#isInstalling) return;
    const { term } = message;
    const { data, metadata } = message.snapshot!;
    if (!group().wantsSnapshot(message.snapshot!, term)) {
      // If that fails, the next start removes it.
      disk.submit([{ op: "unlink", path }], () => {});
      return;
    }
    const obstacle = snapshotObstacle(data);
    if (obstacle !== null) return onFatal(new StartError(obstacle.message, obstacle.remedy));
    const { index, confState } = metadata;
    const hardState = group().hardStateAt(term, index);
    logger.log("info", "applying snapshot", {
      "current-applied-index": storage.committer.applied.index,
      "incoming-leader-snapshot-index": index,
      "incoming-leader-snapshot-term": metadata.term,
    });
    this.#isInstalling = true;
    onBegin();
    saveHistory({ disk, dataDir: this.#options.dataDir }, history, "received");
    const next = (step: () => void) => (error: Error | null) => {
      if (this.#isStopped) return;
      if (error === null) step();
      else onFatal(error);
    };
    const record = next(() => {
      const ticket = wal.saveSnapshot({ index, term: metadata.term, confState });
      wal.flush();
      this.#whenDurable(ticket, () => {
        wal.save(hardState, []);
        logger.log("info", "received and saved database snapshot", {
          "remote-snapshot-sender-id": message.from.toString(16),
          "incoming-snapshot-index": index,
        });
        onReplaced();
      });
    });
    // Saving the `.snap` file syncs the directory, which makes this name durable, too.
    const naming: DiskOp = { op: "rename", from: path, to: files.databasePath(index) };
    disk.submit(
      [naming],
      next(() => files.save({ ...metadata, data }, record)),
    );
  }

  /** Like the end of `install`, for a database that has exactly the applied entries. */
  replace(): void {
    if (this.#isInstalling) return;
    this.#isInstalling = true;
    this.#options.onBegin();
    this.#options.onReplaced();
  }

  /** Waits for a WAL sync. The commit index must not reach the disk before the snapshot record. */
  #whenDurable(ticket: number, done: () => void): void {
    const { platform, storage } = this.#options;
    if (this.#isStopped) return;
    if (storage.wal.durableTicket() >= ticket) done();
    else platform.clock.startTimer(POLL_MS.disk, () => this.#whenDurable(ticket, done));
  }
}

/** The message without a storage error's remedy, which is meant for the member's own database. */
function problemOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return "remedy" in error
    ? trimAscii(error.message.replace(String(error.remedy), ""))
    : error.message;
}
