import { alarmName } from "../../cluster/alarms.ts";
import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import { EMULATED_VERSION } from "../../cluster/emulated-version.ts";
import type { MemberConfig } from "../config.ts";
import type { Replica } from "../replica.ts";
import { registerClusterMetrics } from "./cluster-metrics.ts";
import { registerLeaseMetrics } from "./lease-metrics.ts";
import { watchMetrics } from "./watch-metrics.ts";

type Read = () => number;

/**
 * Registers the metrics of a member, under etcd's names. All values are read when they are scraped.
 */
export function registerMemberMetrics(
  metrics: MetricsRegistry,
  replica: Replica,
  config: MemberConfig,
): void {
  const gauge = (name: string, help: string, read: Read): void =>
    metrics.sampled({ name, help, type: "gauge" }, read);
  const counter = (name: string, help: string, read: Read): void =>
    metrics.sampled({ name, help, type: "counter" }, read);
  registerServer(replica, config, gauge, counter);
  registerClusterMetrics(metrics, replica);
  registerStore(replica, gauge);
  registerHashes(metrics, replica);
  registerLeaseMetrics(metrics, replica);
  watchMetrics(metrics, replica);
  registerInfo(metrics, replica);
}

type Register = (name: string, help: string, read: Read) => void;

function registerServer(
  replica: Replica,
  config: MemberConfig,
  gauge: Register,
  counter: Register,
): void {
  const { group } = replica;
  const hasLeader = (): number => (group.leader === 0n ? 0 : 1);
  const isLeader = (): number => (group.isLeader ? 1 : 0);
  gauge("etcd_server_has_leader", "1 while this member knows of a leader, else 0.", hasLeader);
  gauge("etcd_server_is_leader", "1 while this member leads, else 0.", isLeader);
  gauge("etcd_server_is_learner", "1 while this member is a learner, else 0.", () =>
    replica.service.cluster.isLearner ? 1 : 0,
  );
  counter(
    "etcd_server_leader_changes_seen_total",
    "How often this member has learnt of a new leader.",
    () => group.leaderChanges,
  );
  gauge(
    "etcd_server_proposals_committed_total",
    "Index of the last entry that is known to be committed.",
    () => group.commitIndex,
  );
  gauge(
    "etcd_server_proposals_applied_total",
    "Index of the last entry that was applied.",
    () => group.appliedIndex,
  );
  gauge(
    "etcd_server_proposals_pending",
    "Proposals that wait for their result.",
    () => replica.service.proposer.pending,
  );
  counter(
    "etcd_server_proposals_failed_total",
    "Proposals that ended without a result.",
    () => replica.service.proposer.failures,
  );
  gauge(
    "etcd_server_quota_backend_bytes",
    "Bytes that the database may grow to.",
    () => config.quotaBackendBytes,
  );
}

function registerStore(replica: Replica, gauge: Register): void {
  const { store, storage } = replica;
  const { backend } = storage;
  gauge(
    "etcd_mvcc_db_total_size_in_bytes",
    "Bytes of the database, free pages included.",
    () => backend.sizeBytes,
  );
  gauge(
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "Bytes of the database without its free pages.",
    () => backend.sizeInUseBytes,
  );
  gauge("etcd_debugging_mvcc_keys_total", "Keys that exist now.", () => store.keyCount);
  gauge(
    "etcd_debugging_mvcc_current_revision",
    "Revision of the latest write.",
    () => store.currentRevision,
  );
  gauge(
    "etcd_debugging_mvcc_compact_revision",
    "Oldest revision that compaction has left readable.",
    () => store.compactRevision,
  );
}

/** From 10 ms on, doubling, as etcd's. */
const HASH_BUCKETS = Array.from({ length: 15 }, (_, power) => 0.01 * 2 ** power);

function registerHashes(metrics: MetricsRegistry, { service }: Replica): void {
  service.hashes.durations = metrics.histogram({
    name: "etcd_mvcc_hash_rev_duration_seconds",
    help: "Seconds that each HashKV took.",
    buckets: HASH_BUCKETS,
  });
}

function registerInfo(metrics: MetricsRegistry, replica: Replica): void {
  const info = (name: string, help: string, label: string, read: () => string | null): void =>
    metrics.collected({ name, help, type: "gauge", labels: [label] }, (emit) => {
      const value = read();
      if (value !== null) emit(1, [value]);
    });
  info(
    "etcd_server_version",
    "Always 1; the label names the version of etcd that this member stands in for.",
    "server_version",
    () => EMULATED_VERSION,
  );
  info("etcd_server_id", "Always 1; the label has this member's id in hex.", "server_id", () =>
    replica.start.memberId.toString(16),
  );
  info(
    "etcd_cluster_version",
    "The label names the version that the members have agreed on.",
    "cluster_version",
    () => replica.membership.clusterVersion?.split(".").slice(0, 2).join(".") ?? null,
  );
  metrics.collected(
    {
      name: "etcd_debugging_server_alarms",
      help: "1 while the alarm of that member is raised, 0 once it is disarmed.",
      type: "gauge",
      labels: ["server_id", "alarm_type"],
    },
    (emit) => {
      // A cleared alarm stays, with value 0: a series that vanishes looks like a failed scrape.
      for (const { memberId, type } of replica.alarms.seen()) {
        const value = replica.alarms.has(memberId, type) ? 1 : 0;
        emit(value, [memberId.toString(16), alarmName(type)]);
      }
    },
  );
}
