import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { Replica } from "../replica.ts";

/** Registers the metrics of leading and following, under etcd's names. */
export function registerClusterMetrics(metrics: MetricsRegistry, replica: Replica): void {
  const counter = (name: string, help: string, read: () => number): void =>
    metrics.sampled({ name, help, type: "counter" }, read);
  const { group, lateHeartbeats } = replica;
  const { changes } = replica.service.cluster;
  counter(
    "etcd_server_heartbeat_send_failures_total",
    "Heartbeats that left over two intervals after the ones before.",
    () => lateHeartbeats.count,
  );
  counter(
    "etcd_server_slow_read_indexes_total",
    "Read indexes that were requested again after half a second without an answer.",
    () => group.troubles.slowRounds,
  );
  counter(
    "etcd_server_read_indexes_failed_total",
    "Read indexes that were lost with a leader.",
    () => group.troubles.lostRounds,
  );
  counter(
    "etcd_server_slow_apply_total",
    "How often the next committed entry took over 100 ms to be applied.",
    () => group.troubles.slowApplies,
  );
  counter(
    "etcd_server_learner_promote_successes",
    "Learners that this member made voters while it led.",
    () => changes.promotions,
  );
  metrics.collected(
    {
      name: "etcd_server_learner_promote_failures",
      help: "Promotions that came to nothing while this member led.",
      type: "counter",
      labels: ["Reason"],
    },
    (emit) => {
      for (const [error, count] of changes.failedPromotions) {
        emit(count, [WIRE_ERRORS[error].message]);
      }
    },
  );
  metrics.sampled(
    {
      name: "etcd_server_snapshot_apply_in_progress_total",
      help: "1 while a Raft snapshot is being installed, else 0.",
      type: "gauge",
    },
    () => (replica.isInstallingSnapshot ? 1 : 0),
  );
  registerKnownPeers(metrics, replica);
  registerFailover(metrics, replica);
}

function registerFailover(metrics: MetricsRegistry, { group }: Replica): void {
  metrics.collected(
    {
      name: "skein_early_elections_total",
      help: "How often this member has given up its leader and begun an early election.",
      type: "counter",
      labels: ["reason"],
    },
    (emit) => {
      for (const [reason, count] of Object.entries(group.earlyElections)) emit(count, [reason]);
    },
  );
  metrics.sampled(
    {
      name: "skein_proposals_repeated_total",
      help: "Proposals that an old leader has lost, and that this member has proposed again.",
      type: "counter",
    },
    () => group.repeatedProposals,
  );
  metrics.sampled(
    {
      name: "skein_wal_lag_entries",
      help: "Committed entries that this member has received, and that its WAL has not synced yet.",
      type: "gauge",
    },
    () => Math.max(0, group.commitIndex - group.durableIndex),
  );
}

function registerKnownPeers(metrics: MetricsRegistry, { membership, start }: Replica): void {
  const local = start.memberId.toString(16);
  metrics.collected(
    {
      name: "etcd_network_known_peers",
      help: "1 for each member, this one included; 0 for each that was removed.",
      type: "gauge",
      labels: ["Local", "Remote"],
    },
    (emit) => {
      for (const { id } of membership.list()) emit(1, [local, id.toString(16)]);
      for (const id of membership.removed) emit(0, [local, id.toString(16)]);
    },
  );
}
