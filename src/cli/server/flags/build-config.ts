import { trimAscii } from "../../../base/text.ts";
import { absolutePath, lastingPath } from "../../../platform/node/system.ts";
import type { TlsConfig, TlsRole, TlsVersion } from "../../../platform/tls.ts";
import type { InitialMember, MemberConfig, MemberUrl } from "../../../replica/config.ts";
import { DEFAULT_QUOTA_BACKEND_BYTES } from "../../../replica/config.ts";
import { firstClusterError } from "../../../member/bootstrap/own-urls.ts";
import { needsResolving } from "../../../member/bootstrap/resolved-urls.ts";
import type { AutoCompaction } from "../../../replica/compactor/auto-compactor.ts";
import { StartError } from "../../../replica/start-error.ts";
import type { Logger } from "../../../platform/logger.ts";
import type { Parsed } from "../../../base/go/go-number.ts";
import { federationConfig } from "./federation.ts";
import { parseRetention } from "./retention.ts";
import { auditRotation } from "./rotation.ts";
import type { Settings } from "./settings.ts";
import { isUnspecified, parseUrl } from "../../../base/address.ts";
import type { AuthSettings } from "./auth-settings.ts";

const BYTES_PER_MEGABYTE = 1024 * 1024;
/** The default of --max-concurrent-streams. gRPC for Go gives 0 the same meaning. */
const STREAMS_UNLIMITED = 2 ** 32 - 1;
/** As in etcd: three heartbeats of an idle peer stream. */
const RAFT_TIMEOUT_MS_MIN = 5000;

/** The data directory: the flag, or by default the member's name with `.etcd`. */
export function dataDirOf(settings: Settings): string {
  return settings.text("data-dir") || `${settings.text("name")}.etcd`;
}

/**
 * The URLs advertised to clients. Unlike etcd, Skein defaults them to the listen URLs. A wildcard
 * listen address cannot be advertised, and gets etcd's error.
 */
export function advertiseClientUrls(settings: Settings): Parsed<readonly MemberUrl[]> {
  const listens = settings.urls("listen-client-urls");
  if (
    settings.isSet("advertise-client-urls") ||
    !settings.isSet("listen-client-urls") ||
    settings.file !== ""
  ) {
    return { value: settings.urls("advertise-client-urls") };
  }
  if (!listens.some(isUnspecified)) return { value: listens };
  return {
    error: "--advertise-client-urls is required when --listen-client-urls is set explicitly",
  };
}

/**
 * The members in `--initial-cluster`. If only `--name` is given, the cluster is this member at its
 * advertised URLs. Empty with discovery.
 */
export function initialCluster(settings: Settings): Parsed<readonly InitialMember[]> {
  if (usesDiscovery(settings)) return { value: [] };
  const name = settings.text("name");
  // As in etcd, an empty name is listed as "default", so a new member without a name is refused.
  const listed = name || "default";
  const own = settings.urls("initial-advertise-peer-urls").map((url) => `${listed}=${url.text}`);
  const isDefault = !settings.isChanged("initial-cluster");
  const text = name !== "default" && isDefault ? own.join(",") : settings.text("initial-cluster");
  return parseCluster(text);
}

function usesDiscovery(settings: Settings): boolean {
  return ["discovery-srv", "discovery-token", "discovery"].some(
    (name) => settings.text(name) !== "",
  );
}

function discoveryConfig(
  settings: Settings,
): Pick<
  MemberConfig,
  "discoverySrv" | "discoverySrvName" | "initialClusterToken" | "discoverCluster"
> {
  const token = settings.text("discovery-token");
  return {
    discoverySrv: settings.text("discovery-srv"),
    discoverySrvName: settings.text("discovery-srv-name"),
    initialClusterToken: token || settings.text("initial-cluster-token"),
    ...(token === "" ? {} : { discoverCluster: (logger) => discoverCluster(settings, logger) }),
    ...(settings.text("discovery") === "" ? {} : { discoverCluster: refuseV2Discovery }),
  };
}

/** Only a member without data asks for its cluster. It must not start as a cluster of its own. */
function refuseV2Discovery(): Promise<never> {
  return Promise.reject(
    new StartError(
      "this member has no data, and --discovery needs etcd's v2 discovery service",
      "Check --data-dir. For a new member, replace --discovery with --initial-cluster, " +
        "or with --discovery-endpoints and --discovery-token.",
    ),
  );
}

async function discoverCluster(
  settings: Settings,
  logger: Logger,
): Promise<readonly InitialMember[]> {
  if (settings.text("initial-cluster-state") === "existing") {
    throw new StartError(
      "discovery URL should not be set when joining existing initial cluster",
      "Replace the discovery flags with the --initial-cluster that member add printed.",
    );
  }
  // Only a member that uses discovery loads the client library.
  const { discover } = await import("../discovery.ts");
  const cluster = parseCluster(await discover(settings, logger));
  if ("value" in cluster) return cluster.value;
  throw new StartError(
    `discovery: invalid peer URL: ${cluster.error}`,
    "Start all members with a new --discovery-token.",
  );
}

function parseCluster(text: string): Parsed<readonly InitialMember[]> {
  const members = new Map<string, Set<string>>();
  for (const part of text.split(",").map(trimAscii)) {
    if (part === "") continue;
    const member = part.slice(0, part.indexOf("="));
    const url = part.slice(part.indexOf("=") + 1);
    if (!part.includes("=") || url === "") {
      return { error: `empty URL given for "${part.replace(/=.*/, "")}"` };
    }
    const parsed = parseUrl(url);
    if ("error" in parsed) return parsed;
    if (!members.has(member)) members.set(member, new Set());
    members.get(member)!.add(parsed.value.text);
  }
  return {
    value: [...members].map(([member, urls]) => ({ name: member, peerUrls: [...urls].sort() })),
  };
}

/**
 * etcd's checks for a member that has no data yet: the error, or null. If DNS is needed to find out
 * whether this member is in the cluster, the member checks that when it starts.
 */
export function bootstrapError(
  settings: Settings,
  cluster: readonly InitialMember[],
): string | null {
  if (usesDiscovery(settings)) return null;
  const name = settings.text("name");
  const advertised = settings.urls("initial-advertise-peer-urls").map((url) => url.text);
  const own = cluster.find((member) => member.name === name)?.peerUrls ?? [];
  if (needsResolving(advertised, own)) return null;
  return firstClusterError({ name, advertised, cluster });
}

function autoCompaction(settings: Settings): AutoCompaction {
  const mode = settings.text("auto-compaction-mode");
  const parsed = parseRetention(mode, settings.text("auto-compaction-retention"));
  return "value" in parsed ? parsed.value : { mode: "off" };
}

/** A WAL inside the data directory has a path that begins with that directory's. */
function walDirOf(dataDir: string, given: string): string {
  const path = absolutePath(given || `${dataDir}/member/wal`);
  const prefix = `${absolutePath(dataDir)}/`;
  if (path.startsWith(prefix)) return `${dataDir}/${path.slice(prefix.length)}`;
  if (path === absolutePath(dataDir)) return dataDir;
  return given === "" ? path : lastingPath(given);
}

/** The configuration of the member. `settings` must have passed all checks. */
export function buildConfig(
  settings: Settings,
  cluster: readonly InitialMember[],
  advertised: readonly MemberUrl[],
  auth: AuthSettings,
): MemberConfig {
  const dataDir = lastingPath(dataDirOf(settings));
  const walDir = settings.text("wal-dir");
  const quota = settings.number("quota-backend-bytes");
  return {
    name: settings.text("name"),
    dataDir,
    walDir: walDirOf(dataDir, walDir),
    initialCluster: cluster,
    ...discoveryConfig(settings),
    initialClusterState: settings.text("initial-cluster-state") as "new" | "existing",
    initialAdvertisePeerUrls: settings.urls("initial-advertise-peer-urls"),
    advertiseClientUrls: advertised,
    strictReconfigCheck: settings.bool("strict-reconfig-check"),
    forceNewCluster: settings.bool("force-new-cluster"),
    forceNewClusterNoBump: settings.bool("force-new-cluster-no-bump"),
    maxLearners: settings.number("max-learners"),
    learnerReads: settings.bool("learner-reads"),
    learnerAutoPromote: settings.bool("learner-auto-promote"),
    shards: settings.number("shards"),
    shardReplicas: settings.number("shard-replicas"),
    clusterLayout: "",
    shardZone: settings.text("shard-zone"),
    shardReplaceAfterMs: settings.number("shard-replace-after"),
    maxClusterVersion: settings.text("max-cluster-version") as MemberConfig["maxClusterVersion"],
    listenPeerUrls: settings.urls("listen-peer-urls"),
    listenClientUrls: settings.urls("listen-client-urls"),
    listenClientHttpUrls: settings.urls("listen-client-http-urls"),
    listenMetricsUrls: settings.urls("listen-metrics-urls"),
    enableGrpcGateway: settings.bool("enable-grpc-gateway"),
    enableConsole: settings.isSet("enable-console") ? settings.bool("enable-console") : "loopback",
    cors: settings.isSet("cors") ? settings.list("cors") : [],
    hostWhitelist: settings.list("host-whitelist"),
    memoryLimitBytes: settings.number("memory-limit"),
    quotaBackendBytes: quota || DEFAULT_QUOTA_BACKEND_BYTES,
    quotaPrefixPercent: settings.number("quota-prefix-percent"),
    autoCompaction: autoCompaction(settings),
    hasExtensiveMetrics: settings.text("metrics") === "extensive",
    tracing: tracing(settings),
    enablePprof: settings.bool("enable-pprof"),
    socketReusePort: settings.bool("socket-reuse-port"),
    federation: federationConfig(settings),
    featureGates: settings.gates(),
    ...tlsSettings(settings),
    ...auth,
    ...raftSettings(settings),
    ...storageSettings(settings),
    ...requestSettings(settings),
  };
}

function tracing(settings: Settings): MemberConfig["tracing"] {
  if (!settings.bool("enable-distributed-tracing")) return null;
  return {
    address: settings.text("distributed-tracing-address"),
    serviceName: settings.text("distributed-tracing-service-name"),
    instanceId: settings.text("distributed-tracing-instance-id"),
    samplesPerMillion: settings.number("distributed-tracing-sampling-rate"),
  };
}

function tlsSettings(settings: Settings) {
  const years = settings.number("self-signed-cert-validity");
  return {
    clientTls: tlsConfig(settings, "client"),
    peerTls: tlsConfig(settings, "peer"),
    cipherSuites: settings.list("cipher-suites"),
    tlsMinVersion: (settings.text("tls-min-version") || "TLS1.2") as TlsVersion,
    tlsMaxVersion: (settings.text("tls-max-version") || "TLS1.3") as TlsVersion,
    // etcd takes 0 for the default in a file, but for an error on the command line.
    selfSignedCertValidityYears: years === 0 && settings.file !== "" ? 1 : years,
  };
}

/** Leaves out the fields that are off. */
function tlsConfig(settings: Settings, role: TlsRole): TlsConfig {
  const prefix = role === "peer" ? "peer-" : "";
  const all: Required<TlsConfig> = {
    certFile: settings.text(`${prefix}cert-file`),
    keyFile: settings.text(`${prefix}key-file`),
    clientCertFile: settings.text(`${prefix}client-cert-file`),
    clientKeyFile: settings.text(`${prefix}client-key-file`),
    trustedCaFile: settings.text(`${prefix}trusted-ca-file`),
    clientCertAuth: settings.bool(`${prefix}client-cert-auth`),
    crlFile: settings.text(`${role}-crl-file`),
    allowedCommonNames: settings.list(`${role}-cert-allowed-cn`),
    allowedHostnames: settings.list(`${role}-cert-allowed-hostname`),
    skipClientSanVerification: settings.bool(`${prefix}skip-client-san-verification`),
    autoTls: settings.bool(`${prefix}auto-tls`),
  };
  return Object.fromEntries(
    Object.entries(all).filter(([, value]) =>
      typeof value === "boolean" ? value : value.length > 0,
    ),
  );
}

function raftSettings(settings: Settings) {
  return {
    heartbeatIntervalMs: settings.number("heartbeat-interval"),
    electionTimeoutMs: settings.number("election-timeout"),
    initialElectionTickAdvance: settings.bool("initial-election-tick-advance"),
    preVote: settings.bool("pre-vote"),
    leaderPriority: settings.number("leader-priority"),
    raftReadTimeoutMs: Math.max(settings.number("raft-read-timeout"), RAFT_TIMEOUT_MS_MIN),
    raftWriteTimeoutMs: Math.max(settings.number("raft-write-timeout"), RAFT_TIMEOUT_MS_MIN),
    snapshotCount: settings.number("snapshot-count") || 10_000,
    snapshotCatchupEntries: settings.number("snapshot-catchup-entries") || 5000,
    maxSnapshots: settings.number("max-snapshots"),
    maxWals: settings.number("max-wals"),
  };
}

function storageSettings(settings: Settings) {
  return {
    backendBatchIntervalMs: settings.number("backend-batch-interval"),
    backendBatchLimitOps: settings.number("backend-batch-limit") || 10_000,
    bootstrapDefragThresholdBytes:
      settings.number("bootstrap-defrag-threshold-megabytes") * BYTES_PER_MEGABYTE,
    compactionBatchLimitRevisions: settings.number("compaction-batch-limit") || 1000,
    compactionSleepIntervalMs: settings.number("compaction-sleep-interval") || 10,
    corruptCheckTimeMs: settings.number("corrupt-check-time"),
    compactHashCheckTimeMs: settings.number("compact-hash-check-time"),
    selfRepair: selfRepairMode(settings),
    rejoin: settings.bool("rejoin"),
    selfRepairIntervalMs: Math.max(settings.number("self-repair-interval") || 300_000, 100),
    unsafeNoFsync: settings.bool("unsafe-no-fsync"),
  };
}

function selfRepairMode(settings: Settings): MemberConfig["selfRepair"] {
  if (!settings.bool("self-repair")) return "off";
  return settings.isSet("self-repair") ? "on" : "auto";
}

/** Interval of watch progress notifications, in ms: at least 100; 0 means ten minutes. */
function watchProgressInterval(settings: Settings): number {
  const intervalMs = settings.number("watch-progress-notify-interval") || 600_000;
  return Math.max(intervalMs, 100);
}

function requestSettings(settings: Settings) {
  return {
    encryptionKey: {
      file: settings.text("encryption-key-file"),
      command: settings.text("encryption-key-command"),
    },
    allowUnencrypted: settings.bool("allow-unencrypted"),
    auditLog: settings.text("audit-log"),
    auditLogRotation: auditRotation(settings),
    rateLimitPerAddress: settings.number("rate-limit-per-address"),
    rateLimitPerUser: settings.number("rate-limit-per-user"),
    trustedProxies: settings.list("trusted-proxies"),
    warningApplyDurationMs: settings.number("warning-apply-duration"),
    warningUnaryRequestDurationMs: settings.number("warning-unary-request-duration") || 300,
    maxTxnOps: settings.number("max-txn-ops"),
    maxTxnRepeatedKeys: settings.number("max-txn-repeated-keys"),
    maxRequestBytes: settings.number("max-request-bytes"),
    maxConcurrentStreams: settings.number("max-concurrent-streams") || STREAMS_UNLIMITED,
    grpcKeepaliveMinTimeMs: settings.number("grpc-keepalive-min-time"),
    grpcKeepaliveIntervalMs: settings.number("grpc-keepalive-interval"),
    grpcKeepaliveTimeoutMs: settings.number("grpc-keepalive-timeout"),
    watchProgressNotifyIntervalMs: watchProgressInterval(settings),
  };
}
