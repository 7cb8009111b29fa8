// The one seam between the core and the features that change where keys are stored, or which log
// orders them (docs/design/standbys.md#key-space). It has three implementations, and they exclude
// each other:
//
//   replica/key-space/local.ts        this replica's log and store
//   federation/federation.ts          this replica's store, in the order of the primary's log
//   shards/api/sharded-key-space.ts   other Raft groups; this replica is their control group
import type { Metrics } from "../platform/metrics.ts";
import type { KeySpaceRequest } from "../proto/log-request.ts";
import type { Handler } from "../rpc/call.ts";
import type { WireError } from "../rpc/errors.ts";
import type { MethodPath, RpcMethod } from "../rpc/methods.ts";
import type { Refusal } from "../rpc/refusal.ts";
import type { SizedBackend } from "../state/apply/quota.ts";
import type { ApplyHook } from "../state/apply/results.ts";
import type { OperationCounts } from "../state/mvcc/store/store.ts";
import type { WatcherHub, WatchHubOptions } from "../state/mvcc/watch/hub.ts";
import type { NewChangeSource } from "./changes/change-source.ts";
import type { KeyConsensus } from "./consensus.ts";
import type { ServiceHandlers } from "./handlers.ts";
import type { RenewalCheck } from "./lease/keep-alives.ts";
import type { LeaseKeeper } from "./lease/lease-keeper.ts";
import type { LockStore } from "./lock/lock-store.ts";

/** Handlers for some methods. */
export type SomeHandlers = Partial<Record<MethodPath, Handler>>;

/** What etcd's metrics say about the keys that a member holds. */
export interface KeyFigures {
  keyCount(): number;
  count(name: keyof OperationCounts): number;
}

/** The parts that depend on where keys are stored. They stay when a key space is replaced. */
export interface KeyStorage {
  /** The database with the member's keys, for the sizes in its status and metrics. */
  readonly backend: SizedBackend;
  readonly lockStore: LockStore;
  /** Null if the local authorizer knows the keys of each lease. */
  readonly renewalCheck: RenewalCheck | null;
  /** More checks below `/readyz/`, by name. Each returns its problem, or null. */
  readonly healthChecks: ReadonlyMap<string, () => string | null>;
  /** For a member that has joined: why it does not hold and vote for its keys yet, or null. */
  readonly missingShare: () => string | null;
  readonly newHub: (options: WatchHubOptions) => WatcherHub;
  readonly newChangeSource: NewChangeSource;
  /** Registers the storage's own metrics, and returns the figures for etcd's. */
  readonly registerMetrics: (metrics: Metrics) => KeyFigures;
}

/**
 * Decides how a replica's keys, leases and users are ordered and stored.
 *
 * A log entry can replace a replica's key space. So keep the function that returns the current key
 * space, and not its result.
 */
export interface KeySpace extends ApplyHook {
  readonly storage: KeyStorage;
  readonly consensus: KeyConsensus;
  readonly leaseKeeper: LeaseKeeper;
  /** False if another cluster decides when to compact. */
  readonly mayCompact: boolean;
  /**
   * True if committed entries may be applied before this member's WAL has them
   * (docs/design/consensus.md#apply-ahead).
   */
  readonly appliesUnsynced: boolean;
  /** True if another cluster may have later users than this one, and may replace its database. */
  readonly sharesUsers?: true;

  /**
   * The handlers of all `KeySpaceMethod`s, and of the other methods that this key space answers in
   * its own way. `usual` has the service's handlers.
   */
  handlers(usual: ServiceHandlers): SomeHandlers;
  /** The error that refuses a call before it is authenticated, or null. */
  admit(method: RpcMethod): WireError | null;
  /** Why the key space makes this member refuse or delay requests now, for the health signals. */
  refusals(): readonly Refusal[];
  /** Why a request that a peer has forwarded must not enter the log, or null. @throws ProtoError */
  problemOf(request: KeySpaceRequest): string | null;

  /** This cluster has confirmed a ReadIndex round. The key space releases the reads of keys. */
  readable(round: number): void;
  /** The first entry of `term` was applied. The key space promotes the lessor when that is safe. */
  termBegun(term: number): void;
  /** An applied entry may have changed the enabled features. */
  featuresChanged(features: readonly string[]): void;

  /** The Raft group is running. */
  start(): void;
  /** The Raft group stops, so the key space must start no more work of its own. Idempotent. */
  stop(): void;
  /** The service stops, so the key space fails the calls that it still holds. */
  endCalls(): void;
}
