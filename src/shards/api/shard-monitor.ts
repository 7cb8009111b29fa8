// Metrics and the health check of the shards. They use what the member knows, and ask no other.

import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Metrics } from "../../platform/metrics.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { KeyFigures } from "../../service/key-space.ts";
import type { KvStore, OperationCounts } from "../../state/mvcc/store/store.ts";
import type { ShardReplica } from "../node/shard-replica.ts";
import type { Layout } from "../protocol/layout.ts";
import type { Placement } from "../protocol/placement.ts";

export interface ShardMonitorOptions {
  readonly host: Pick<KeySpaceHost, "memberId" | "membership">;
  readonly layout: Layout;
  readonly placement: Placement;
  readonly node: () => { readonly raft: MultiRaft<ShardReplica> };
  readonly isReachable: (member: bigint) => boolean;
}

/** Every member judges all shards, because a shard whose members are all down reports nothing. */
export class ShardMonitor {
  readonly #options: ShardMonitorOptions;

  constructor(options: ShardMonitorOptions) {
    this.#options = options;
  }

  /** Why the health check fails, or null. */
  problem(): string | null {
    const count = this.#count((shard) => this.#lacksLeader(shard));
    const total = this.#options.layout.all.length;
    return count === 0 ? null : `${count} of ${total} shards have no leader`;
  }

  /**
   * Reads count as refused only when no shard has a leader. The reason appears on all members at
   * once, so a load balancer would otherwise also stop the requests for healthy shards.
   */
  refusals(): readonly Refusal[] {
    const problem = this.problem();
    if (problem === null) return NO_REFUSALS;
    const message = `${problem}; start the members that skeinctl shard status shows as down`;
    const refusesReads = this.#options.layout.all.every((shard) => this.#lacksLeader(shard));
    return [{ name: "SHARD_NO_LEADER", message, refusesReads }];
  }

  /** No metric has a series for each shard. Returns the sums for etcd's metrics. */
  registerMetrics(metrics: Metrics): KeyFigures {
    const { host, placement, node } = this.#options;
    const statusOf = (shard: number) => node().raft.status(shard);
    const gauge = (name: string, help: string, isCounted: (shard: number) => boolean): void =>
      metrics.sampled({ name, help, type: "gauge" }, () => this.#count(isCounted));
    gauge("skein_shards", "Shards of the cluster.", () => true);
    gauge("skein_shards_without_leader", "Shards that accept no writes.", (shard) =>
      this.#lacksLeader(shard),
    );
    gauge("skein_shards_under_replicated", "Shards with too few reachable replicas.", (shard) =>
      this.#lacksReplicas(shard),
    );
    gauge("skein_shards_moving", "Shards whose replicas are moving.", (shard) =>
      placement.moves.has(shard),
    );
    gauge("skein_shards_held", "Replicas on this member.", (shard) => !!statusOf(shard));
    gauge(
      "skein_shards_led",
      "Shards that this member leads.",
      (shard) => statusOf(shard)?.leader === host.memberId,
    );
    const counters = new Map<keyof OperationCounts, () => number>();
    for (const name of ["puts", "putBytes", "deletes", "ranges", "txns"] as const) {
      counters.set(name, this.#counter(name));
    }
    return {
      keyCount: () => this.#stores().reduce((sum, { keyCount }) => sum + keyCount, 0),
      count: (name) => counters.get(name)!(),
    };
  }

  #count(isCounted: (shard: number) => boolean): number {
    return this.#options.layout.all.filter(isCounted).length;
  }

  #reachableReplicas(shard: number): number {
    const { host, placement, isReachable } = this.#options;
    const isUp = (id: bigint): boolean => id === host.memberId || isReachable(id);
    return placement.replicasOf(shard).filter(isUp).length;
  }

  #lacksLeader(shard: number): boolean {
    const { placement, node } = this.#options;
    const quorum = quorumOf(placement.replicasOf(shard).length);
    return this.#reachableReplicas(shard) < quorum || node().raft.status(shard)?.leader === null;
  }

  #lacksReplicas(shard: number): boolean {
    const { host, layout } = this.#options;
    const wanted = Math.min(layout.replicas, host.membership.list().length);
    return this.#reachableReplicas(shard) < wanted;
  }

  #stores(): KvStore[] {
    const { raft } = this.#options.node();
    return raft.groups().map((shard) => raft.stateMachine(shard)!.state.keys.store);
  }

  /** Counts from now on. A plain sum would fall when a replica leaves, and look like a restart. */
  #counter(name: keyof OperationCounts): () => number {
    const seen = new WeakMap(this.#stores().map((store) => [store, store.counts[name]]));
    let total = 0;
    return () => {
      for (const store of this.#stores()) {
        total += store.counts[name] - (seen.get(store) ?? 0);
        seen.set(store, store.counts[name]);
      }
      return total;
    };
  }
}
