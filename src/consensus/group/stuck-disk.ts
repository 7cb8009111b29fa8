import type { RawNode } from "../../raft/raw-node.ts";
import { NONE, StateType } from "../../raft/types.ts";
import type { Acknowledgement } from "./durable-log.ts";

/** A write is stuck if it takes this many times as long as recent writes. */
const SLOWER = 3;

/**
 * Transfers leadership away from a leader whose disk is stuck. The followers can commit without it,
 * but it applies only entries that are durable locally, so its clients and lease expiry would wait.
 * (etcd sends no heartbeats while it writes, so another member is elected.)
 *
 * The transfer needs a write that lags an election timeout behind the followers, and a quorum of
 * active followers. The write must also be much slower than recent ones: if all disks are slow, the
 * next leader would be no better, and its election would be slow too.
 */
export class StuckDisk {
  #oldest: Acknowledgement | undefined;
  /** Ticks since the current write began, and since the followers committed its entries. */
  #ticks = 0;
  #lateTicks = 0;
  /** The duration of recent slow writes. It decays while writes are faster. */
  #usualTicks = 0;

  /** To be called once a tick; `oldest` are the responses that have waited longest for the disk. */
  tick(node: RawNode, oldest: Acknowledgement | undefined): void {
    const { state, settings, transferee, tracker, id, log } = node.core;
    if (oldest !== undefined && oldest === this.#oldest) {
      this.#ticks += 1;
      if ((tracker.progress(id)?.match ?? 0) < log.committed) this.#lateTicks += 1;
    } else {
      this.#usualTicks = Math.max(this.#ticks, this.#usualTicks - 1);
      this.#ticks = 0;
      this.#lateTicks = 0;
    }
    this.#oldest = oldest;
    const isStuck = this.#ticks >= SLOWER * this.#usualTicks;
    if (!isStuck || this.#lateTicks < settings.electionTicks) return;
    if (state !== StateType.leader || transferee !== NONE) return;
    const others = tracker.peers.filter((peer) => {
      return peer.id !== id && !peer.isLearner && peer.recentActive;
    });
    if (others.length * 2 <= tracker.voterIds.length) return;
    const next = others.reduce((best, peer) => (peer.match > best.match ? peer : best));
    node.transferLeader(next.id);
  }
}
