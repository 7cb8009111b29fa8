import { joinHostPort, type MemberUrl } from "../base/address.ts";
import type { LogRotation } from "../platform/log-file.ts";
import type { Logger } from "../platform/logger.ts";
import type { TlsConfig, TlsVersion } from "../platform/tls.ts";
import type { AutoCompaction } from "./compactor/auto-compactor.ts";
import type { JwtKeyOptions } from "../platform/crypto.ts";
import type { TracingConfig } from "../platform/tracer.ts";

export type { MemberUrl };

/** One member of the bootstrap cluster, from `--initial-cluster`. */
export interface InitialMember {
  readonly name: string;
  /** Sorted. */
  readonly peerUrls: readonly string[];
}

/** The kind of auth token that a member issues and accepts. */
export type AuthTokenConfig =
  | { readonly kind: "none" }
  | { readonly kind: "simple"; readonly ttlMs: number }
  | ({ readonly kind: "jwt"; readonly ttlMs: number } & JwtKeyOptions);

/** How a member proves who it is to another cluster. Empty fields are not used. */
export interface RemoteCredentials {
  readonly user: string;
  /** Present with a user. Called for each login. @throws Error */
  readonly readPassword?: () => string;
  readonly certFile: string;
  readonly keyFile: string;
  readonly trustedCaFile: string;
}

/** The local settings of a federation. Its mode and its witness are replicated. */
export interface FederationConfig {
  /** Client URLs of the primary, for a new standby. */
  readonly standbyOf: readonly string[];
  /** Empty: the cluster id. Only read when the cluster enters a federation. */
  readonly name: string;
  /** Where other clusters reach this one. Empty: the advertised client URLs of its members. */
  readonly advertiseUrls: readonly string[];
  readonly credentials: RemoteCredentials;
  readonly witnessCredentials: RemoteCredentials;
}

const NO_CREDENTIALS = {
  user: "",
  certFile: "",
  keyFile: "",
  trustedCaFile: "",
};

/** The settings of a member without any flag for federation. */
export const DEFAULT_FEDERATION: FederationConfig = {
  standbyOf: [],
  name: "",
  advertiseUrls: [],
  credentials: NO_CREDENTIALS,
  witnessCredentials: NO_CREDENTIALS,
};

/** The feature gates of etcd 3.7. One that is not set has etcd's default. */
export interface FeatureGates {
  readonly CompactHashCheck: boolean;
  readonly FastLeaseKeepAlive: boolean;
  readonly InitialCorruptCheck: boolean;
  readonly LeaseCheckpoint: boolean;
  readonly LeaseCheckpointPersist: boolean;
  /** From etcd 3.8. */
  readonly NonBlockingDefrag: boolean;
  readonly PriorityRequest: boolean;
  readonly SetMemberLocalAddr: boolean;
  readonly StopGRPCServiceOnDefrag: boolean;
  readonly TxnModeWriteWithSharedBuffer: boolean;
}

/**
 * The whole configuration of a member, already validated: `startMember` checks nothing again. Each
 * field has the setting of the etcd flag of that name; a 0 that stands for a default is already
 * replaced. Flags that have no effect have no field.
 */
export interface MemberConfig {
  readonly name: string;
  /** Directory that holds `member/`; created when missing. */
  readonly dataDir: string;
  /** Directory of the write-ahead log; `<dataDir>/member/wal` unless set. */
  readonly walDir: string;

  /** Not used where `discoverySrv` or `discoverCluster` is set. */
  readonly initialCluster: readonly InitialMember[];
  /** The domain whose SRV records list the initial cluster; empty to use `initialCluster`. */
  readonly discoverySrv: string;
  /** Suffix of the service name in those records; empty for none. */
  readonly discoverySrvName: string;
  /** Finds the initial cluster through a discovery service. Called only if there is no WAL. */
  readonly discoverCluster?: (logger: Logger) => Promise<readonly InitialMember[]>;
  readonly initialClusterState: "new" | "existing";
  readonly initialClusterToken: string;
  readonly initialAdvertisePeerUrls: readonly MemberUrl[];
  readonly advertiseClientUrls: readonly MemberUrl[];
  readonly strictReconfigCheck: boolean;
  readonly forceNewCluster: boolean;
  /** A forced start keeps the revision and the history, as in etcd. */
  readonly forceNewClusterNoBump: boolean;
  /** Set by the start, and by no flag: opening the storage ends with a `PendingForceError`. */
  readonly stopsBeforeForce?: boolean;
  /** Set for a restart within the process, which ignores `--force-new-cluster`. */
  readonly isRestart?: boolean;
  readonly maxLearners: number;
  /** As a learner, this member serves linearizable reads and watches. */
  readonly learnerReads: boolean;
  /** As a learner, this member promotes itself when it has caught up, unless it was demoted. */
  readonly learnerAutoPromote: boolean;
  /** The highest cluster version. If empty, a new cluster gets 3.7 and others keep theirs. */
  readonly maxClusterVersion: (typeof MAX_CLUSTER_VERSIONS)[number];
  /** The number of shards of a new cluster; 0 for none. A sharded directory remembers both. */
  readonly shards: number;
  readonly shardReplicas: number;
  /** Replicas of a shard are spread over zones. Empty for none. */
  readonly shardZone: string;
  /** The replicas of a member that is unreachable for this long are rebuilt on others. */
  readonly shardReplaceAfterMs: number;
  /** Not a flag: `MembershipRules.layout` as the data directory has it. Empty without shards. */
  readonly clusterLayout: string;

  readonly listenPeerUrls: readonly MemberUrl[];
  /** gRPC, and HTTP too unless `listenClientHttpUrls` is not empty. */
  readonly listenClientUrls: readonly MemberUrl[];
  /** HTTP only. */
  readonly listenClientHttpUrls: readonly MemberUrl[];
  /** Metrics and health only. */
  readonly listenMetricsUrls: readonly MemberUrl[];
  /** Whether TCP listeners set SO_REUSEPORT. */
  readonly socketReusePort: boolean;
  /** Time every gRPC call (etcd: --metrics=extensive). */
  readonly hasExtensiveMetrics: boolean;
  /** Allowed origins; `["*"]` is all. Empty is all too, except on an unprotected local member. */
  readonly cors: readonly string[];
  /** Allowed Host headers on plain HTTP; `["*"]` is all. */
  readonly hostWhitelist: readonly string[];
  /** Whether the JSON gateway serves `/v3/`. */
  readonly enableGrpcGateway: boolean;
  /** Which clients get the web console: all, none, or local ones. It needs the gateway. */
  readonly enableConsole: boolean | "loopback";

  /** For the client and metrics listeners with an https or unixs URL. */
  readonly clientTls: TlsConfig;
  /** For peer listeners and outgoing peer connections with such a URL. */
  readonly peerTls: TlsConfig;
  /** Go's names of the allowed TLS 1.2 suites; empty for the defaults. */
  readonly cipherSuites: readonly string[];
  readonly tlsMinVersion: TlsVersion;
  readonly tlsMaxVersion: TlsVersion;
  readonly selfSignedCertValidityYears: number;

  readonly authToken: AuthTokenConfig;
  /** From 4 to 31. */
  readonly bcryptCost: number;

  /** One raft tick. */
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  /** Whether a member that has reached others skips most of its first election timeout. */
  readonly initialElectionTickAdvance: boolean;
  readonly preVote: boolean;
  /** A leader hands over to a healthy voter with a higher number. It may be negative. */
  readonly leaderPriority: number;
  /** A peer's stream is closed after this long without data. */
  readonly raftReadTimeoutMs: number;
  /** A message that is posted to a peer fails after this long without a response. */
  readonly raftWriteTimeoutMs: number;
  /** Applied entries between raft snapshots. */
  readonly snapshotCount: number;
  /** Entries kept in the log for slow followers after a snapshot. */
  readonly snapshotCatchupEntries: number;
  /** Files kept; 0 is all. */
  readonly maxSnapshots: number;
  /** Files kept; 0 is all. */
  readonly maxWals: number;

  /** Size of the backend at which writes are refused; negative is no quota. */
  readonly quotaBackendBytes: number;
  /** The part of the quota at which the puts to one prefix are refused, in percent; 0 is off. */
  readonly quotaPrefixPercent: number;
  /** The memory that the process may use; 0 is the limit of its cgroup or machine. */
  readonly memoryLimitBytes: number;
  /** 0 is the default; see `CommitLimits`. */
  readonly backendBatchIntervalMs: number;
  readonly backendBatchLimitOps: number;
  readonly bootstrapDefragThresholdBytes: number;
  readonly autoCompaction: AutoCompaction;
  readonly compactionBatchLimitRevisions: number;
  readonly compactionSleepIntervalMs: number;
  /** 0 is off. */
  readonly corruptCheckTimeMs: number;
  readonly compactHashCheckTimeMs: number;
  /** `auto` leaves differing hashes to the alarm beside etcd's checks or members; `on` does not. */
  readonly selfRepair: "auto" | "on" | "off";
  /** If the data is missing, replaces this member's id in its running cluster. */
  readonly rejoin: boolean;
  /** The pause between two rounds of comparing hashes and verifying files. */
  readonly selfRepairIntervalMs: number;
  /** Acknowledges writes that a power loss can take back. For tests only. */
  readonly unsafeNoFsync: boolean;

  /** Operations in one branch of a transaction. */
  readonly maxTxnOps: number;
  /** Keys that a transaction with writes may visit again, by estimate; 0 is unlimited. */
  readonly maxTxnRepeatedKeys: number;
  /** Largest proposal; a gRPC message may have 512 KiB more, as in etcd. */
  readonly maxRequestBytes: number;
  /** Requests per second from one IP address; 0 is unlimited. */
  readonly rateLimitPerAddress: number;
  /** Requests per second of one authenticated user; 0 is unlimited. */
  readonly rateLimitPerUser: number;
  /** The IP addresses of proxies whose calls count for the client that they name. */
  readonly trustedProxies: readonly string[];
  /** True if the process also serves the v2 API (`--enable-v2`). */
  readonly servesV2?: true;
  /** Where the master keys come from; both are empty without encryption at rest. */
  readonly encryptionKey: { readonly file: string; readonly command: string };
  /** `--allow-unencrypted`: join an encrypted member although this one has no key. */
  readonly allowUnencrypted: boolean;
  /** The path of the audit log; empty for none. */
  readonly auditLog: string;
  readonly auditLogRotation: LogRotation;
  /** HTTP/2 streams on one connection; at most 4294967295. */
  readonly maxConcurrentStreams: number;
  /** A client that pings more often is disconnected; 0 disables the check. */
  readonly grpcKeepaliveMinTimeMs: number;
  /** The idle time after which the server pings; 0 is never. */
  readonly grpcKeepaliveIntervalMs: number;
  /** The connection is closed if a ping is unanswered for this long; 0 is gRPC's default. */
  readonly grpcKeepaliveTimeoutMs: number;
  readonly watchProgressNotifyIntervalMs: number;
  /** Work on the store that takes longer is logged. */
  readonly warningApplyDurationMs: number;
  /** A unary call that takes longer is logged. */
  readonly warningUnaryRequestDurationMs: number;
  /** Null is off. */
  readonly tracing: TracingConfig | null;
  /** Whether client listeners serve `/debug/pprof/`. */
  readonly enablePprof: boolean;

  readonly federation: FederationConfig;
  readonly featureGates: FeatureGates;
}

/** etcd's default quota, meant by `--quota-backend-bytes=0` (2 GiB). */
export const DEFAULT_QUOTA_BACKEND_BYTES = 2 * 1024 * 1024 * 1024;

/** etcd's default life of a token of either kind. */
export const DEFAULT_TOKEN_TTL_MS = 300_000;
/** etcd's default: some 50 ms for each password. */
export const DEFAULT_BCRYPT_COST = 10;

/** The default feature gates of etcd 3.7.1. */
export const DEFAULT_FEATURE_GATES: FeatureGates = {
  CompactHashCheck: false,
  FastLeaseKeepAlive: true,
  InitialCorruptCheck: false,
  LeaseCheckpoint: false,
  LeaseCheckpointPersist: false,
  NonBlockingDefrag: true,
  PriorityRequest: false,
  SetMemberLocalAddr: false,
  StopGRPCServiceOnDefrag: false,
  TxnModeWriteWithSharedBuffer: true,
};

/** Whether the URL's scheme uses TLS. */
export function isSecure({ scheme }: MemberUrl): boolean {
  return scheme === "https" || scheme === "unixs";
}

/** A TCP URL, for defaults, embedding and tests. */
export function httpUrl(host: string, port: number, scheme: "http" | "https" = "http"): MemberUrl {
  return {
    scheme,
    address: { kind: "tcp", host, port },
    text: `${scheme}://${joinHostPort(host, port)}`,
  };
}

/**
 * A configuration of one member with etcd's defaults, for embedding and tests. `overrides` replace
 * whole fields and are not checked.
 */
export function memberConfig(
  overrides: Partial<MemberConfig> & { readonly dataDir: string },
): MemberConfig {
  const name = overrides.name ?? "default";
  const peerUrl = httpUrl("localhost", 2380);
  const clientUrl = httpUrl("localhost", 2379);
  return {
    name,
    walDir: `${overrides.dataDir}/member/wal`,
    initialCluster: [{ name, peerUrls: [peerUrl.text] }],
    initialClusterState: "new",
    initialClusterToken: "etcd-cluster",
    initialAdvertisePeerUrls: [peerUrl],
    advertiseClientUrls: [clientUrl],
    listenPeerUrls: [peerUrl],
    listenClientUrls: [clientUrl],
    listenClientHttpUrls: [],
    listenMetricsUrls: [],
    ...DEFAULT_BEHAVIOUR,
    ...overrides,
  };
}

/** The values of `maxClusterVersion`. */
export const MAX_CLUSTER_VERSIONS = ["", "3.5", "3.6", "3.7"] as const;

/** Defaults that do not depend on other settings. */
const DEFAULT_BEHAVIOUR = {
  discoverySrv: "",
  discoverySrvName: "",
  strictReconfigCheck: true,
  forceNewCluster: false,
  forceNewClusterNoBump: false,
  maxLearners: 1,
  learnerReads: false,
  learnerAutoPromote: false,
  shards: 0,
  shardReplicas: 3,
  shardZone: "",
  shardReplaceAfterMs: 300_000,
  clusterLayout: "",
  maxClusterVersion: "" as const,
  cors: [],
  hostWhitelist: ["*"],
  enableGrpcGateway: true,
  enableConsole: "loopback" as const,
  clientTls: {},
  peerTls: {},
  cipherSuites: [],
  tlsMinVersion: "TLS1.2",
  tlsMaxVersion: "TLS1.3",
  selfSignedCertValidityYears: 1,
  heartbeatIntervalMs: 100,
  electionTimeoutMs: 1000,
  initialElectionTickAdvance: true,
  preVote: true,
  leaderPriority: 0,
  raftReadTimeoutMs: 5000,
  raftWriteTimeoutMs: 5000,
  authToken: { kind: "simple", ttlMs: DEFAULT_TOKEN_TTL_MS },
  bcryptCost: DEFAULT_BCRYPT_COST,
  snapshotCount: 10_000,
  snapshotCatchupEntries: 5000,
  maxSnapshots: 5,
  maxWals: 5,
  memoryLimitBytes: 0,
  rateLimitPerAddress: 0,
  rateLimitPerUser: 0,
  trustedProxies: [],
  encryptionKey: { file: "", command: "" },
  allowUnencrypted: false,
  auditLog: "",
  auditLogRotation: {
    maxSizeBytes: 100 * 1024 * 1024,
    maxBackups: 10,
    maxAgeMs: 0,
    compress: false,
    localTime: false,
  },
  quotaBackendBytes: DEFAULT_QUOTA_BACKEND_BYTES,
  quotaPrefixPercent: 0,
  backendBatchIntervalMs: 0,
  backendBatchLimitOps: 10_000,
  bootstrapDefragThresholdBytes: 0,
  autoCompaction: { mode: "off" },
  compactionBatchLimitRevisions: 1000,
  compactionSleepIntervalMs: 10,
  corruptCheckTimeMs: 0,
  compactHashCheckTimeMs: 60_000,
  selfRepair: "auto",
  rejoin: false,
  selfRepairIntervalMs: 300_000,
  unsafeNoFsync: false,
  maxTxnOps: 128,
  // About one second of apply.
  maxTxnRepeatedKeys: 2_000_000,
  maxRequestBytes: 1_572_864,
  maxConcurrentStreams: 4_294_967_295,
  grpcKeepaliveMinTimeMs: 5000,
  grpcKeepaliveIntervalMs: 7_200_000,
  grpcKeepaliveTimeoutMs: 20_000,
  watchProgressNotifyIntervalMs: 600_000,
  warningApplyDurationMs: 100,
  warningUnaryRequestDurationMs: 300,
  tracing: null,
  enablePprof: false,
  socketReusePort: false,
  hasExtensiveMetrics: false,
  federation: DEFAULT_FEDERATION,
  featureGates: DEFAULT_FEATURE_GATES,
} as const satisfies Partial<MemberConfig>;
