import type { RawNode } from "../../raft/raw-node.ts";
import { NONE, StateType } from "../../raft/types.ts";
import type { Acknowledgement } from "./durable-log.ts";

/** A write is stuck if it takes this many times as long as recent writes. */
const SLOWER = 3;
const NOBODY: readonly bigint[] = [];

/**
 * Measures how long the log waits for the disk. It counts ticks, so a pause of the process does not
 * look like a slow disk.
 *
 * A leader's disk is stuck if a write lags an election timeout behind the followers. The write must
 * also be much slower than recent ones: if all disks are slow, the next leader would be no better,
 * and its election would be slow too.
 */
export class DiskLag {
  /** Ticks since the current write began. */
  waitTicks = 0;
  /**
   * The active voters that can replace this leader because its disk is stuck. The list is empty if
   * they do not form a quorum, or while a leadership transfer is in progress.
   */
  successors = NOBODY;
  #oldest: Acknowledgement | undefined;
  /** Ticks since the followers committed the entries of the current write. */
  #lateTicks = 0;
  /** The duration of recent slow writes. It decays while writes are faster. */
  #usualTicks = 0;

  /** To be called once a tick; `oldest` are the responses that have waited longest for the disk. */
  tick(node: RawNode, oldest: Acknowledgement | undefined): void {
    const { state, settings, transferee, tracker, id, log } = node.core;
    if (oldest !== undefined && oldest === this.#oldest) {
      this.waitTicks += 1;
      if ((tracker.progress(id)?.match ?? 0) < log.committed) this.#lateTicks += 1;
    } else {
      this.#usualTicks = Math.max(this.waitTicks, this.#usualTicks - 1);
      this.waitTicks = 0;
      this.#lateTicks = 0;
    }
    this.#oldest = oldest;
    this.successors = NOBODY;
    const isStuck = this.waitTicks >= SLOWER * this.#usualTicks;
    if (!isStuck || this.#lateTicks < settings.electionTicks) return;
    if (state !== StateType.leader || transferee !== NONE) return;
    const others = tracker.peers.filter((peer) => {
      return peer.id !== id && !peer.isLearner && peer.recentActive;
    });
    if (others.length * 2 > tracker.voterIds.length)
      this.successors = others.map((peer) => peer.id);
  }
}
