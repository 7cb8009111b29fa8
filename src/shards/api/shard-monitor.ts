// Metrics and the health check of the shards. They use what the member knows, and ask no other.

import type { MultiRaft } from "../../consensus/multi/multi-raft.ts";
import type { Metrics } from "../../platform/metrics.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import type { KeyFigures } from "../../service/key-space.ts";
import type { KvStore, OperationCounts } from "../../state/mvcc/store/store.ts";
import type { GroupMachine } from "../node/group-machine.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Placement } from "../protocol/placement.ts";

export interface ShardMonitorOptions {
  readonly host: Pick<KeySpaceHost, "memberId" | "membership">;
  readonly ledger: Ledger;
  readonly placement: Placement;
  readonly node: () => { readonly raft: MultiRaft<GroupMachine> };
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
    const count = this.#count((group) => this.#lacksLeader(group));
    const total = this.#options.ledger.routing.shards;
    return count === 0 ? null : `${count} of ${total} shards have no leader`;
  }

  /**
   * Reads count as refused only when no shard has a leader. The reason appears on all members at
   * once, so a load balancer would otherwise also stop the requests for healthy shards.
   */
  refusals(): readonly Refusal[] {
    const problem = this.problem();
    if (problem === null) return NO_REFUSALS;
    const message =
      `${problem}; start the members that skeinctl shard status shows as down, ` +
      "and check that all members can connect to each other's peer ports. If those members " +
      "have lost their data, stop all members, run skeinutl shard export on the remaining data " +
      "directories, and restore its snapshot with skeinutl snapshot restore --shards";
    const refusesReads = this.#options.ledger.routing.all.every((group) =>
      this.#lacksLeader(group),
    );
    return [{ name: "SHARD_NO_LEADER", message, refusesReads }];
  }

  /** No metric has a series for each shard. Returns the sums for etcd's metrics. */
  registerMetrics(metrics: Metrics): KeyFigures {
    const { host, placement, node } = this.#options;
    const statusOf = (group: number) => node().raft.status(group);
    const gauge = (name: string, help: string, isCounted: (group: number) => boolean): void =>
      metrics.sampled({ name, help, type: "gauge" }, () => this.#count(isCounted));
    gauge("skein_shards", "Shards of the cluster.", () => true);
    gauge("skein_shards_without_leader", "Shards that accept no writes.", (group) =>
      this.#lacksLeader(group),
    );
    gauge("skein_shards_under_replicated", "Shards with too few reachable replicas.", (group) =>
      this.#lacksReplicas(group),
    );
    gauge("skein_shards_moving", "Shards whose replicas are moving.", (group) =>
      placement.moves.has(group),
    );
    gauge("skein_shards_held", "Replicas on this member.", (group) => !!statusOf(group));
    gauge(
      "skein_shards_led",
      "Shards that this member leads.",
      (group) => statusOf(group)?.leader === host.memberId,
    );
    metrics.sampled(
      { name: "skein_shard_groups", help: "Raft groups that have shards.", type: "gauge" },
      () => this.#options.ledger.routing.all.length,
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

  #count(isCounted: (group: number) => boolean): number {
    return this.#options.ledger.routing.countShards(isCounted);
  }

  #reachableReplicas(group: number): number {
    const { host, placement, isReachable } = this.#options;
    const isUp = (id: bigint): boolean => id === host.memberId || isReachable(id);
    return placement.replicasOf(group).filter(isUp).length;
  }

  #lacksLeader(group: number): boolean {
    const { placement, node } = this.#options;
    const quorum = quorumOf(placement.replicasOf(group).length);
    return this.#reachableReplicas(group) < quorum || node().raft.status(group)?.leader === null;
  }

  #lacksReplicas(group: number): boolean {
    const { host, placement, node } = this.#options;
    const wanted = Math.min(placement.replicasWanted, host.membership.list().length);
    const lost = node().raft.status(group)?.lost.length ?? 0;
    return this.#reachableReplicas(group) - lost < wanted;
  }

  #stores(): KvStore[] {
    const { raft } = this.#options.node();
    const held = raft.groups().filter((group) => this.#options.ledger.routing.all.includes(group));
    return held.map((group) => raft.stateMachine(group)!.state.keys.store);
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
