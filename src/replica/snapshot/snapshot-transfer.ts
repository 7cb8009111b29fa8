import type { Membership } from "../../state/membership/membership.ts";
import type { Group } from "../../consensus/group/group.ts";
import type { OutgoingSnapshot } from "../../consensus/transport/snapshot-post.ts";
import { DiskError, type DiskOp } from "../../platform/disk.ts";
import type { Platform } from "../../platform/platform.ts";
import type { DatabaseSnapshot } from "../../service/maintenance/snapshot-streams.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import type { ReplicaStorage } from "../storage/replica-storage.ts";
import { membershipTree } from "../storage/snapshotter.ts";
import type { ReceivedSnapshot } from "../../consensus/transport/snapshot-receiver.ts";

/** How often it checks whether the log is durable, ms. */
const POLL_MS = 1;

export interface SnapshotTransferOptions {
  readonly platform: Platform;
  readonly storage: ReplicaStorage;
  readonly membership: Membership;
  readonly group: () => Group;
  /** True when member `id` is connected. */
  readonly isReached: (id: bigint) => boolean;
  /** This member's state is about to be replaced: everything that works on it has to stop. */
  readonly onBegin: () => void;
  /** The state is replaced, except for what the next start does. */
  readonly onReplaced: () => void;
  readonly onFatal: (error: Error) => void;
}

/**
 * Sends and takes over whole states, for members that need entries which the log does not have any
 * more.
 */
export class SnapshotTransfer {
  readonly #options: SnapshotTransferOptions;
  #isTaking = false;
  #isStopped = false;

  constructor(options: SnapshotTransferOptions) {
    this.#options = options;
  }

  /** True once a leader's state is being taken over. */
  get isTaking(): boolean {
    return this.#isTaking;
  }

  /** Opens an image of the whole state; null when that is not possible at this moment. */
  openSnapshot(): OutgoingSnapshot | null {
    const { membership, storage } = this.#options;
    const image = storage.openSnapshot();
    if (image === null) return null;
    const metadata = { ...storage.committer.applied, confState: membership.confState() };
    return {
      snapshot: { data: membershipTree(membership), metadata },
      totalBytes: image.totalBytes,
      prepare: (bytes, onReady) => image.prepare(bytes, onReady),
      read: (into) => this.#read(image, into),
      close: () => image.close(),
    };
  }

  /**
   * Stops, as log and state are about to be closed. A state that was not taken over completely is
   * left as after a crash.
   */
  stop(): void {
    this.#isStopped = true;
  }

  /** @throws BoltError, DiskError: this member cannot send its state. */
  #read(image: DatabaseSnapshot, into: Uint8Array): number {
    try {
      return image.read(into);
    } catch (error) {
      if (error instanceof BoltError || error instanceof DiskError) this.#giveWay(error);
      throw error;
    }
  }

  /**
   * This leader cannot read its own state, so members that need it would wait for ever. Another
   * member with the whole log becomes the leader, and sends its state instead.
   */
  #giveWay({ message }: Error): void {
    const { platform, membership, storage, group: groupOf, isReached } = this.#options;
    const group = groupOf();
    const next = membership
      .list()
      .filter(({ id, isLearner }) => id !== group.id && !isLearner && isReached(id))
      .find(({ id }) => (group.matchOf(id) ?? 0) >= storage.committer.applied.index);
    const fields = next === undefined ? {} : { "next-leader": next.id.toString(16) };
    const text = "cannot read the state that another member needs";
    platform.logger.log("error", text, { error: message, ...fields });
    if (next !== undefined) group.transferLeadership(next.id);
  }

  /**
   * Takes over a state that a leader sent, as far as it goes while the member runs: the log begins
   * anew behind it. The database itself is changed at the next start (`adoptReceivedState`).
   */
  take({ message, path }: ReceivedSnapshot): void {
    const { platform, storage, group, onBegin, onReplaced, onFatal } = this.#options;
    const { disk, logger } = platform;
    const { wal } = storage;
    const files = new SnapDirectory(disk, storage.snapDir);
    // Another state that arrives meanwhile is removed by the next start.
    if (this.#isTaking) return;
    const { term } = message;
    const { data, metadata } = message.snapshot!;
    if (!group().wantsSnapshot(message.snapshot!, term)) {
      // If that fails, the next start removes it.
      disk.submit([{ op: "unlink", path }], () => {});
      return;
    }
    const { index, confState } = metadata;
    const hardState = group().hardStateAt(term, index);
    this.#isTaking = true;
    onBegin();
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
        logger.log("info", "took over the state of the leader", { index });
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

  /**
   * Calls `done` when the log is durable: it must never say that an entry is committed which it
   * does not have.
   */
  #whenDurable(ticket: number, done: () => void): void {
    const { platform, storage } = this.#options;
    if (this.#isStopped) return;
    if (storage.wal.durableTicket() >= ticket) done();
    else platform.clock.startTimer(POLL_MS, () => this.#whenDurable(ticket, done));
  }
}
