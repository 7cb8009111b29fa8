// What the doctor takes from a member's `/metrics`.

import { increase, type Metrics, quantile, total } from "../base/metrics/scrape.ts";

/** A summary of a histogram. */
export interface Durations {
  readonly count: number;
  readonly medianMs: number;
  readonly p99Ms: number;
}

/** Durations between two scrapes, and since the member's start. */
export interface Latency {
  readonly recent: Durations;
  readonly overall: Durations;
}

/** A prefix for which a member refuses puts, because of its `--quota-prefix-percent`. */
export interface RefusedPrefix {
  /** The prefix as printable text, or a description such as `(scattered keys)`. */
  readonly label: string;
  readonly usedBytes: number;
  readonly limitBytes: number;
}

/** Member ids are hexadecimal. */
export interface Vitals {
  readonly isSkein: boolean;
  /** Empty for etcd, and for a release of Skein that does not tell it. */
  readonly skeinVersion: string;
  readonly hasLeader: boolean;
  /** The leader changes since the member's start. Its first leader is not a change. */
  readonly leaderChanges: number;
  readonly quotaBytes: number;
  /** The time of the last compaction since the member's start, or 0. */
  readonly compactedAtMs: number;
  /** The time of the member's start, or 0 if it is unknown. */
  readonly startedAtMs: number;
  /** The calls of HashKV that it has begun, and not ended. */
  readonly runningHashes: number;
  /** If both scrapes found a disk operation running: the greater age, in ms. Otherwise 0. */
  readonly diskWaitMs: number;
  /** The value of `--io-threads` that a busy Skein member asks for, or 0. */
  readonly advisedIoThreads: number;
  /** Hexadecimal; empty for etcd. A Skein member tells it even while it answers no call. */
  readonly clusterId: string;
  /** If a Skein member's database has probably lost keys: the path of its copy. Otherwise empty. */
  readonly doubtedCopy: string;
  /** The releases of etcd beside which a Skein member with authentication can lose writes. */
  readonly unsafePeers: readonly string[];
  /** True if a Skein member's last reload of its encryption keys has failed. */
  readonly hasKeyReloadFailed: boolean;
  readonly refusedPrefixes: readonly RefusedPrefix[];
  readonly walSync: Latency;
  readonly commit: Latency;
  /** The round trips to the members that this one is connected to, by their ids. */
  readonly peers: Readonly<Record<string, Latency>>;
}

/** The id of the member that `metrics` describe. */
export function memberIdOf(metrics: Metrics): string | undefined {
  return labelsOf(metrics, /^etcd_server_id\{server_id="(\w+)"/)[0];
}

/** The first group of `pattern`, for each matching series that is not zero. */
function labelsOf(metrics: Metrics, pattern: RegExp): string[] {
  return [...metrics].flatMap(([series, value]) => (value > 0 && pattern.exec(series)?.[1]) || []);
}

/** A label value without the escapes of Prometheus' text format. */
function unescaped(label: string): string {
  return label.replaceAll(/\\(.)/gu, (_, escaped: string) => (escaped === "n" ? "\n" : escaped));
}

function refusedPrefixesIn(metrics: Metrics): RefusedPrefix[] {
  return labelsOf(metrics, /^skein_prefix_quota_exceeded\{prefix="(.*)"\}$/s).map((escaped) => ({
    label: unescaped(escaped),
    usedBytes: metrics.get(`skein_prefix_quota_used_bytes{prefix="${escaped}"}`) ?? 0,
    limitBytes: metrics.get("skein_prefix_quota_limit_bytes") ?? 0,
  }));
}

/** Compares two scrapes of one member. Without a first scrape, nothing counts as recent. */
export function vitalsOf(before: Metrics | null, after: Metrics): Vitals {
  const gain = increase(before ?? after, after);
  const latency = (name: string, label = ""): Latency => {
    const buckets = new RegExp(`^${name}_seconds_bucket.*${label}`);
    const durations = (metrics: Metrics): Durations => ({
      count: total(metrics, new RegExp(`^${name}_seconds_count.*${label}`)),
      medianMs: 1000 * (quantile(metrics, buckets, 0.5) ?? 0),
      p99Ms: 1000 * (quantile(metrics, buckets, 0.99) ?? 0),
    });
    return { recent: durations(gain), overall: durations(after) };
  };
  // The connection to a frozen peer stays active for a while, but a leader misses its answers.
  const expectsAnswers = before !== null && after.get("etcd_server_is_leader") === 1;
  const heard = labelsOf(gain, /^etcd_network_peer_received_bytes_total\{From="(\w+)"/);
  const peers = labelsOf(after, /^etcd_network_active_peers\{.*Remote="(\w+)"/)
    .filter((id) => !expectsAnswers || heard.includes(id))
    .map((id) => [id, latency("etcd_network_peer_round_trip_time", `To="${id}"`)] as const);
  const ages = [before, after].map(
    (each) => each?.get("skein_disk_oldest_operation_age_seconds") ?? 0,
  );
  return {
    isSkein: [...after.keys()].some((series) => series.startsWith("skein_")),
    skeinVersion: labelsOf(after, /^skein_version\{version="([\w.+-]+)"/u)[0] ?? "",
    hasLeader: after.get("etcd_server_has_leader") === 1,
    leaderChanges: Math.max(0, (after.get("etcd_server_leader_changes_seen_total") ?? 0) - 1),
    quotaBytes: after.get("etcd_server_quota_backend_bytes") ?? 0,
    compactedAtMs: 1000 * (after.get("etcd_debugging_mvcc_db_compaction_last") ?? 0),
    startedAtMs: 1000 * (after.get("process_start_time_seconds") ?? 0),
    runningHashes:
      total(after, /^grpc_server_started_total\{.*"HashKV"/) -
      total(after, /^grpc_server_handled_total\{.*"HashKV"/),
    diskWaitMs: ages.includes(0) ? 0 : 1000 * Math.max(...ages),
    advisedIoThreads: after.get("skein_io_threads_advised") ?? 0,
    clusterId: labelsOf(after, /^skein_cluster_id\{cluster_id="(\w+)"/u)[0] ?? "",
    doubtedCopy: unescaped(labelsOf(after, /^skein_database_in_doubt\{copy="(.+)"\}/su)[0] ?? ""),
    unsafePeers: labelsOf(after, /^skein_unsafe_etcd_peer\{version="([\d.]+)"/u),
    hasKeyReloadFailed: after.get("skein_encryption_reload_failed") === 1,
    refusedPrefixes: refusedPrefixesIn(after),
    walSync: latency("etcd_disk_wal_fsync_duration"),
    commit: latency("etcd_disk_backend_commit_duration"),
    peers: Object.fromEntries(peers),
  };
}
