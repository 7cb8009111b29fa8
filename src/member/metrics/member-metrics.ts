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
  gauge(
    "etcd_server_has_leader",
    "Whether or not a leader exists. 1 is existence, 0 is not.",
    hasLeader,
  );
  gauge(
    "etcd_server_is_leader",
    "Whether or not this member is a leader. 1 if is, 0 otherwise.",
    isLeader,
  );
  gauge(
    "etcd_server_is_learner",
    "Whether or not this member is a learner. 1 if is, 0 otherwise.",
    () => (replica.service.cluster.isLearner ? 1 : 0),
  );
  counter(
    "etcd_server_leader_changes_seen_total",
    "How often this member has learnt of a new leader.",
    () => group.leaderChanges,
  );
  gauge(
    "etcd_server_proposals_committed_total",
    "The total number of consensus proposals committed.",
    () => group.commitIndex,
  );
  gauge(
    "etcd_server_proposals_applied_total",
    "The total number of consensus proposals applied.",
    () => group.appliedIndex,
  );
  gauge(
    "etcd_server_proposals_pending",
    "The current number of pending proposals to commit.",
    () => replica.service.proposer.pending,
  );
  counter(
    "etcd_server_proposals_failed_total",
    "The total number of failed proposals seen.",
    () => replica.service.proposer.failures,
  );
  gauge(
    "etcd_server_quota_backend_bytes",
    "Current backend storage quota size in bytes.",
    () => config.quotaBackendBytes,
  );
}

function registerStore(replica: Replica, gauge: Register): void {
  const { store, storage } = replica;
  const { backend } = storage;
  gauge(
    "etcd_mvcc_db_total_size_in_bytes",
    "Total size of the underlying database physically allocated in bytes.",
    () => backend.sizeBytes,
  );
  gauge(
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "Total size of the underlying database logically in use in bytes.",
    () => backend.sizeInUseBytes,
  );
  gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", () => store.keyCount);
  gauge(
    "etcd_debugging_mvcc_current_revision",
    "The current revision of store.",
    () => store.currentRevision,
  );
  gauge(
    "etcd_debugging_mvcc_compact_revision",
    "The revision of the last compaction in store.",
    () => store.compactRevision,
  );
}

/** From 10 ms on, doubling, as etcd's. */
const HASH_BUCKETS = Array.from({ length: 15 }, (_, power) => 0.01 * 2 ** power);

function registerHashes(metrics: MetricsRegistry, { service }: Replica): void {
  service.hashes.durations = metrics.histogram({
    name: "etcd_mvcc_hash_rev_duration_seconds",
    help: "The latency distribution of storage hash by revision operation.",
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
    "Which version is running. 1 for 'server_version' label with current version.",
    "server_version",
    () => EMULATED_VERSION,
  );
  info(
    "etcd_server_id",
    "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
    "server_id",
    () => replica.start.memberId.toString(16),
  );
  info(
    "etcd_cluster_version",
    "Which version is running. 1 for 'cluster_version' label with current cluster version",
    "cluster_version",
    () => replica.membership.clusterVersion?.split(".").slice(0, 2).join(".") ?? null,
  );
  metrics.collected(
    {
      name: "etcd_debugging_server_alarms",
      help:
        "Alarms for every member in cluster. 1 for 'server_id' label with current ID. " +
        "2 for 'alarm_type' label with type of this alarm",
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
