import type { KeyFigures } from "../../service/key-space.ts";
import { alarmName } from "../../state/membership/alarms.ts";
import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";
import { stopwatch } from "../../platform/metrics.ts";
import { DEFAULT_FEATURE_GATES, type FeatureGates, type MemberConfig } from "../config.ts";
import type { Replica } from "../replica.ts";
import { registerClusterMetrics } from "./cluster-metrics.ts";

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
  gauge(
    "skein_server_leader_priority",
    "The value of --leader-priority.",
    () => config.leaderPriority,
  );
  gauge("skein_server_max_learners", "The most learners that this member accepts.", () =>
    Math.min(config.maxLearners, replica.membership.allowsOneLearner ? 1 : Infinity),
  );
  const keys = replica.keySpace.storage.registerMetrics(metrics);
  registerStore(replica, keys, gauge);
  registerOperations(replica, keys, gauge, counter);
  metrics.sampled(
    {
      name: "etcd_debugging_mvcc_total_put_size_in_bytes",
      help: "Bytes of keys and values in all puts.",
      type: "gauge",
      isCumulative: true,
    },
    () => keys.count("putBytes"),
  );
  registerGates(metrics, config.featureGates);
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

function registerStore({ keySpace, store }: Replica, keys: KeyFigures, gauge: Register): void {
  const { backend } = keySpace.storage;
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
  gauge("etcd_debugging_mvcc_keys_total", "Keys that exist now.", () => keys.keyCount());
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

function registerOperations(
  replica: Replica,
  keys: KeyFigures,
  gauge: Register,
  counter: Register,
): void {
  const { store, storage, authStore } = replica;
  const count = (name: Parameters<KeyFigures["count"]>[0]) => () => keys.count(name);
  counter("etcd_mvcc_put_total", "Puts, also those in transactions.", count("puts"));
  counter("etcd_mvcc_delete_total", "Deletions of a key or a range.", count("deletes"));
  counter("etcd_mvcc_range_total", "Reads of a key or a range, compares too.", count("ranges"));
  counter("etcd_mvcc_txn_total", "Reads and writes of several operations.", count("txns"));
  counter(
    "etcd_debugging_mvcc_db_compaction_keys_total",
    "Old revisions of keys that compactions have removed.",
    () => store.removedChanges,
  );
  gauge(
    "etcd_mvcc_db_open_read_transactions",
    "Views that long reads, hashes and watchers hold on a revision.",
    () => store.openViews,
  );
  gauge("etcd_disk_defrag_inflight", "1 while a defragmentation runs, else 0.", () =>
    storage.isDefragmenting ? 1 : 0,
  );
  gauge(
    "etcd_debugging_auth_revision",
    "Grows with each change of users and roles.",
    () => authStore.revision,
  );
}

function registerGates(metrics: MetricsRegistry, gates: FeatureGates): void {
  metrics.collected(
    {
      name: "etcd_server_feature_enabled",
      help: "1 for each gate of --feature-gates that is on, 0 for the others.",
      type: "gauge",
      labels: ["name", "stage"],
    },
    (emit) => {
      for (const name of Object.keys(gates) as (keyof FeatureGates)[]) {
        // In etcd 3.7.1 the gates that are on by default are those in beta.
        emit(gates[name] ? 1 : 0, [name, DEFAULT_FEATURE_GATES[name] ? "BETA" : "ALPHA"]);
      }
    },
  );
}

/** From 10 ms on, doubling, as etcd's. */
const HASH_BUCKETS = Array.from({ length: 15 }, (_, power) => 0.01 * 2 ** power);

function registerHashes(metrics: MetricsRegistry, { service, clock }: Replica): void {
  const whole = metrics.histogram({
    name: "etcd_mvcc_hash_duration_seconds",
    help: "Seconds that each Hash of the whole database took.",
    buckets: HASH_BUCKETS,
  });
  service.backendHashes.stopwatch = stopwatch(clock, whole);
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
  info("skein_cluster_id", "Always 1; the label has the cluster's id in hex.", "cluster_id", () =>
    replica.start.clusterId.toString(16),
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

/** Registers the metrics of watchers, under etcd's names. */
function watchMetrics(metrics: MetricsRegistry, replica: Replica): void {
  const { watch } = replica.service;
  const register = (
    type: "gauge" | "counter",
    name: string,
    help: string,
    read: () => number,
  ): void => metrics.sampled({ name: `etcd_debugging_mvcc_${name}`, help, type }, read);
  register("gauge", "watch_stream_total", "Open calls of Watch.", () => watch.streams);
  register("gauge", "watcher_total", "Watchers on all streams.", () => watch.hub.watchers);
  register(
    "gauge",
    "slow_watcher_total",
    "Watchers that are behind the current revision.",
    () => watch.hub.slowWatchers,
  );
  register("counter", "events_total", "Events that went out to watchers.", () => watch.eventsSent);
  register(
    "gauge",
    "pending_events_total",
    "Events that wait to go out to watchers.",
    () => watch.hub.pendingRevisions,
  );
}

/** Registers the metrics of leases, under etcd's names. */
function registerLeaseMetrics(metrics: MetricsRegistry, { lessor, service }: Replica): void {
  const counter = (name: string, help: string, read: () => number): void =>
    metrics.sampled({ name, help, type: "counter" }, read);
  const { expiry } = service.leases;
  counter("etcd_debugging_lease_granted_total", "Leases that were granted.", () => lessor.granted);
  counter("etcd_debugging_lease_revoked_total", "Leases that were revoked.", () => lessor.revoked);
  counter(
    "etcd_debugging_lease_renewed_total",
    "Keep-alives that this member served while it led.",
    () => lessor.renewed,
  );
  counter(
    "etcd_debugging_server_lease_expired_total",
    "Leases whose time ran out.",
    () => expiry.expired,
  );
}
