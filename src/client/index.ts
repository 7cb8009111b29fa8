/** The client library: `import { Client } from "skeindb/client"`. See docs/guides/client.md. */
export { PERMISSION_TYPES } from "./admin/auth.ts";
export type {
  Auth,
  AuthResult,
  AuthStatusResult,
  KeyRange,
  Permission,
  PermissionsResult,
  PermissionType,
  RolesResult,
  UsersResult,
} from "./admin/auth.ts";
export type {
  ChangeBatch,
  ChangePosition,
  Changes,
  CommittedEntry,
  EntryEffect,
  PositionedSnapshot,
} from "./admin/changes.ts";
export { Client } from "./client.ts";
export type { ClientOptions } from "./client-options.ts";
export type { CallOptions, RetryNotice } from "./transport/channel.ts";
export type { Cluster } from "./admin/cluster.ts";
export type { Keepalive } from "./transport/connection.ts";
export { Election } from "./concurrency/election.ts";
export type { ElectionRunOptions, Leader, Leadership } from "./concurrency/election.ts";
export { Mutex } from "./concurrency/mutex.ts";
export type { Lock } from "./concurrency/mutex.ts";
export { Session } from "./concurrency/session.ts";
export type { SessionOptions, TtlOptions } from "./concurrency/session.ts";
export { transact } from "./concurrency/stm.ts";
export type { Isolation, Transacted, TransactOptions, Transaction } from "./concurrency/stm.ts";
export { CODE_NAMES } from "../wire/grpc/status.ts";
export { encodeResult } from "./encode-result.ts";
export { ClusterHistoryError, EtcdError, GrpcCode, NotOwnerError } from "./errors.ts";
export type { ErrorCode } from "./errors.ts";
export type { ConnectionEvent, ConnectionListener } from "./transport/events.ts";
export type {
  DivergenceReport,
  Federation,
  FederationCluster,
  FederationRole,
  FederationStatus,
  Promotion,
} from "./admin/federation.ts";
export type {
  DrainStatus,
  ShardInfo,
  ShardMember,
  ShardRule,
  ShardRules,
  Shards,
  ShardStatus,
} from "./shards/shards.ts";
export { prefixEnd } from "./keys.ts";
export type { JsonBytes } from "./json.ts";
export type { KeyValueJson } from "./key-value.ts";
export type { Kv, PrefixOptions, RangeChunk, TxnBuilder } from "./kv.ts";
export type { KeyScan, ScanOptions } from "./recipes/scan.ts";
export type { KeptLease } from "./lease/kept-lease.ts";
export type {
  GraceOptions,
  Lease,
  LeaseListResult,
  LeaseResult,
  TimeToLiveResult,
} from "./lease/lease.ts";
export type { Maintenance } from "./admin/maintenance.ts";
export type {
  DeleteDenial,
  MemberFeatures,
  Settings,
  SettingsChangeResult,
  SettingsResult,
} from "./admin/settings.ts";
export { loadCertificates, TlsConfigError } from "./tls.ts";
export { compare, ops } from "./ops.ts";
export type { Condition, Op, Relation, TxnParts } from "./ops.ts";
export type {
  CallEvent,
  ClientPlatform,
  ClientSocket,
  SocketHandler,
  Target,
  TlsOptions,
} from "./platform.ts";
export type * from "./types.ts";
export { WatchCanceledError, WatchCompactedError, WatchRewoundError } from "./watch.ts";
export type { WatchBatch, Watches, WatchEvent, WatchOptions } from "./watch.ts";
export type { ClientView } from "./view.ts";
export { Barrier } from "./recipes/barrier.ts";
export { children, watchChildren } from "./recipes/children.ts";
export { Config } from "./recipes/config.ts";
export type { ConfigOptions, ConfigSchemaOptions } from "./recipes/config.ts";
export type { StandardSchema } from "./recipes/config-fields.ts";
export { createEphemeral, createSequential } from "./recipes/create.ts";
export { registerGrpcResolver } from "./recipes/grpc-resolver.ts";
export type { GrpcModule } from "./recipes/grpc-resolver.ts";
export type { BackgroundOptions, Follower, Live } from "./recipes/live.ts";
export { LiveMap } from "./recipes/live-map.ts";
export type { LiveMapOptions, MapChange } from "./recipes/live-map.ts";
export { Queue } from "./recipes/queue.ts";
export type { PushOptions, QueueOptions } from "./recipes/queue.ts";
export type { Job } from "./recipes/job.ts";
export type { HealthOptions, Registration, RegistrationStatus } from "./recipes/registration.ts";
export { Registry } from "./recipes/registry.ts";
export type { Instance, RegisterOptions, Service } from "./recipes/registry.ts";
export { ReadWriteLock, Semaphore } from "./recipes/shared-locks.ts";
export type { Immutable, Json } from "./recipes/values.ts";
