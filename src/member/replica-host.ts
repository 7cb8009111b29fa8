// Connects a replica to the parts that the process owns, and replaces it when it has installed a
// Raft snapshot. It uses callbacks only, so that the simulator can run it step by step.

import { assert } from "../base/assert.ts";
import type { MetricsRegistry } from "../base/metrics/registry.ts";
import type { Sliced } from "../base/sliced.ts";
import type { Transport } from "../consensus/transport/transport.ts";
import type { Versions } from "../edge/http/health-source.ts";
import type { PeerPort } from "../edge/peer/peer-port.ts";
import { isOnlyMember, passesSeal, refuseAtSeal, SEALED } from "../edge/peer/sealed-port.ts";
import { refuseFork } from "../edge/peer/fork-gate.ts";
import { PeerRoutes } from "../edge/peer/peer-routes.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";
import { POLL_MS, pollUntil } from "../platform/sched/retry.ts";
import type { MemberConfig } from "../replica/config.ts";
import { hasEncryptionKey } from "../storage/encryption/key-setting.ts";
import { authDisabledError } from "../replica/start-error.ts";
import type { KeySpaceProvider, ProviderOptions } from "../replica/key-space/provider.ts";
import { registerMemberMetrics } from "../replica/metrics/member-metrics.ts";
import { openingReplica, type Replica, type ReplicaTuning } from "../replica/replica.ts";
import type { ReplicaEvents } from "../replica/replica-events.ts";
import { interimRenewals } from "../replica/snapshot/interim-renewals.ts";
import { markForRepair } from "../replica/repair/damage.ts";
import { refusalOfOutsider } from "../replica/repair/outsiders.ts";
import { forkReadGate } from "../replica/peers/read-gate.ts";
import { DirectoryGuard } from "./directory-guard.ts";
import { DiskMonitor, type WithoutDisk } from "./disk-monitor.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { EMULATED_VERSION, reportedStorageVersion } from "../state/membership/emulated-version.ts";
import { runWithPauses } from "./run-with-pauses.ts";
import { newTokenProvider } from "./token-provider.ts";
import type { TokenProvider } from "../service/auth/authenticator.ts";

/**
 * A stopping member deletes the keys of its waiting Lock and Campaign calls for at most this long.
 * With the default timeouts, that leaves time for an election.
 */
const LOCK_CLEAN_UP_MS = 4000;

/** The parts of the process, all of which outlive a replica. */
export interface ReplicaHostOptions extends ReplicaTuning {
  readonly platform: ProcessPlatform;
  readonly dispatcher: Dispatcher;
  readonly transport: Transport;
  readonly peerPort: PeerPort;
  /** The replica cannot continue, or could not be reopened. The owner must call `close`. */
  readonly onFatal: (error: Error) => void;
  /** See `StartTuning`. */
  readonly authRequiredBy?: string | undefined;
  /** An applied entry has changed the membership or the cluster version. */
  readonly onClusterChange?: () => void;
  /** A Raft snapshot is durable, and the replica is about to be replaced. */
  readonly onSnapshotInstalled?: () => void;
  readonly newProvider: (options: ProviderOptions) => KeySpaceProvider;
  /** Intercepts the start of each replica's Raft group, for tests. */
  readonly beforeRun?: (replica: Replica, run: () => void) => void;
}

/**
 * The life cycle of a replica: `open`, `run`, `serve`, `stopServing`, `close`.
 *
 * Invariant: dispatcher and peer port are never attached to a replica that is being replaced.
 */
export class ReplicaHost {
  readonly keySpaces: KeySpaceProvider;
  readonly #options: ReplicaHostOptions;
  readonly #diskMonitor: DiskMonitor;
  readonly #directoryGuard: DirectoryGuard;
  #replica: Replica | null = null;
  /** The configuration with which `#replica` was opened. */
  #config: MemberConfig | null = null;
  #phase: "empty" | "opening" | "open" | "installing" = "empty";
  #isServing = false;
  /** Shared by successive replicas, so that clients stay logged in. */
  #tokens: TokenProvider = null;
  /** No replica may be opened or started any more. */
  #isStopping = false;
  /** When `close` stops waiting for the deletion of lock keys, in monotonic ms. */
  #lockCleanUpEndMs: number | null = null;
  /** Calls of `close` that wait for `open`, which cannot be interrupted. */
  readonly #afterOpen: (() => void)[] = [];

  constructor(options: ReplicaHostOptions) {
    this.#options = options;
    const onFatal = (error: Error): void => this.#fatal(error);
    const { platform, transport } = options;
    this.keySpaces = options.newProvider({ platform, transport, onFatal });
    options.dispatcher.addRefusals(() => this.#replica?.forks.refusals() ?? []);
    options.dispatcher.addRefusals(() => this.#replica?.storage.damageReport.refusals() ?? []);
    options.dispatcher.addRefusals(() => this.#replica?.selfCheck?.refusals() ?? []);
    options.dispatcher.intercept(forkReadGate(() => this.#replica?.forks));
    this.#directoryGuard = this.#newDirectoryGuard();
    this.#diskMonitor = new DiskMonitor(platform, options.dispatcher, {
      isBehind: () => this.#isBehind(),
      diskWaitMs: () => (this.isOpen ? this.replica.diskWaitMs : 0),
      withoutDisk: () => this.#withoutDisk(),
      isCommitStalled: () => this.isOpen && this.replica.group.availability.isCommitStalled,
      handOver: (done) =>
        this.isServing && !this.#isStopping
          ? this.replica.service.cluster.leader.handOver(done)
          : done(),
    });
  }

  #newDirectoryGuard(): DirectoryGuard {
    return new DirectoryGuard(this.#options.platform, this.#options.dispatcher, {
      openPaths: () => {
        const own = this.isOpen && !this.#isStopping ? this.replica.openPaths : [];
        return own.length === 0 ? own : [...own, ...this.keySpaces.openPaths()];
      },
      decidesAlone: () => {
        const { group, keySpace, forks } = this.replica;
        return group.readNow() && !keySpace.sharesUsers && !forks.mayLackWrites;
      },
      freeze: () => {
        this.replica.freeze();
        this.keySpaces.freeze();
      },
      expireReads: () => {
        const { clusterReads, keyReads } = this.replica.service.shared;
        for (const reads of [clusterReads, keyReads]) reads.expire(Infinity);
      },
    });
  }

  /** The replica that was opened last. Unless `isOpen`, only its in-memory state may be read. */
  get replica(): Replica {
    assert(this.#replica !== null, "member: the replica is used before it was opened");
    return this.#replica;
  }

  /** False before the first replica is open, and while a Raft snapshot is installed. */
  get isOpen(): boolean {
    return this.#phase === "open";
  }

  /** Whether client calls reach the replica now. */
  get isServing(): boolean {
    return this.#isServing && this.isOpen;
  }

  /** What `/version` reports to clients and peers. */
  versions(): Versions {
    const cluster = this.#replica?.membership.clusterVersion ?? null;
    const storage = reportedStorageVersion(cluster, this.#replica?.storage.lastVersionText ?? "");
    return { server: EMULATED_VERSION, cluster: cluster ?? "not_decided", storage };
  }

  /** Opens the replica in the background. After an error it may be called again. */
  open(config: MemberConfig, done: (error: Error | null) => void): void {
    const finish = (error: Error | null): void => {
      done(error);
      for (const close of this.#afterOpen.splice(0)) close();
    };
    assert(!this.isOpen, "member: the files of a running replica are opened again");
    this.#phase = "opening";
    const { platform } = this.#options;
    const failed = (error: unknown): void =>
      finish(error instanceof Error ? error : new Error(String(error)));
    const work = this.opening(config);
    // Only between two replicas are there renewals to forward.
    if (this.#replica === null) platform.scheduler.run(work, () => finish(null), failed);
    else runWithPauses(platform, work, () => finish(null), failed);
  }

  /** The steps of `open`. @throws StartError, BoltError, WalError, DiskError. */
  *opening(config: MemberConfig): Sliced<void> {
    const metrics = this.#options.platform.metrics.scope();
    const platform = { ...this.#options.platform, metrics };
    const events = this.#events(config, metrics);
    this.#config = config;
    try {
      const tokens = (this.#tokens ??= newTokenProvider(this.#options.platform, config.authToken));
      yield* this.keySpaces.opening(config);
      this.#replica = yield* openingReplica({
        platform,
        config,
        events,
        tokens,
        dispatcher: this.#options.dispatcher,
        transport: this.#options.transport,
        walSegmentBytes: this.#options.walSegmentBytes,
        newKeySpace: (host) => this.keySpaces.newKeySpace(host),
      });
      this.keySpaces.opened();
    } catch (error) {
      this.#phase = "empty";
      metrics.release();
      throw error;
    }
    registerMemberMetrics(metrics, this.#replica, config);
    this.#phase = "open";
  }

  /** Starts the Raft group of the open replica, which then answers its peers. */
  run(): void {
    const { replica } = this;
    const { beforeRun = (_replica, run) => run() } = this.#options;
    if (this.#isStopping) return;
    beforeRun(replica, () => replica.run());
  }

  /** Sends client calls to this replica and its successors, beginning with the calls that wait. */
  serve(): void {
    const { authRequiredBy } = this.#options;
    if (authRequiredBy !== undefined && this.isOpen && !this.replica.authStore.isEnabled) {
      return this.#fatal(authDisabledError(authRequiredBy));
    }
    this.#isServing = true;
    if (this.isOpen) this.#options.dispatcher.attach(this.replica.service);
  }

  /** Ends long-lived calls and calls that wait for a replica. Other calls in flight may finish. */
  stopServing(): void {
    this.#isServing = false;
    this.#options.dispatcher.close();
    if (!this.isOpen) return;
    const { service } = this.replica;
    // A replica that has failed can delete no keys.
    if (this.#isStopping) service.locks.stop();
    else this.#lockCleanUpEndMs ??= this.#options.platform.clock.monotonicMs() + LOCK_CLEAN_UP_MS;
    service.endStreams();
  }

  /**
   * Call after a fatal fault: nothing more is committed, sent or applied. Returns true if a restart
   * will repair the member.
   */
  fail(config: MemberConfig, error: Error): boolean {
    this.#isStopping = true;
    this.keySpaces.fail();
    if (this.#replica === null) return false;
    this.#replica.failed();
    if (this.#directoryGuard.isGone) return false;
    const cause = this.keySpaces.damageOf(error) ?? error;
    return markForRepair(this.#options.platform.disk, config, this.#replica, cause);
  }

  /** Closes the replica in any phase. `done` gets the error of the last WAL write, if any. */
  close(done: (error: Error | null) => void): void {
    this.#isStopping = true;
    this.#directoryGuard.stop();
    if (this.#directoryGuard.isGone) {
      // A last commit or an index checkpoint could write into another member's directory.
      this.keySpaces.fail();
      this.replica.failed();
    }
    const closed = (error: Error | null): void =>
      this.keySpaces.close(() => {
        // The monitor stops last, so that the log says why a shutdown does not end.
        this.#diskMonitor.stop();
        done(error);
      });
    if (this.#phase === "opening") this.#afterOpen.push(() => this.close(done));
    else if (this.#replica === null) closed(null);
    else this.#afterLockCleanUp(() => this.keySpaces.handOver(() => this.replica.close(closed)));
  }

  /** A waiter's key that stays would own the lock one day, and its caller would not know that. */
  #afterLockCleanUp(next: () => void): void {
    const { clock, logger } = this.#options.platform;
    const { locks } = this.replica.service;
    const endMs = this.#lockCleanUpEndMs ?? -Infinity;
    const isOver = (): boolean => locks.isIdle || clock.monotonicMs() >= endMs;
    pollUntil(clock, POLL_MS.step, isOver, () => {
      if (locks.keys.size > 0) {
        logger.log(
          "warn",
          "stopping before the keys of ended Lock and Campaign calls are deleted",
          {
            keys: locks.keys.size,
            remedy: "Clients must repeat these calls with the same lease, or revoke that lease.",
          },
        );
      }
      next();
    });
  }

  /** True if a linearizable read must wait for committed entries that are not applied yet. */
  #isBehind(): boolean {
    if (!this.isOpen) return true;
    const { group, keySpace } = this.replica;
    const { isDiskOptional, isLagging } = group.availability;
    if (keySpace.appliesUnsynced && isDiskOptional) return isLagging;
    return !group.readNow() && group.appliedIndex < group.commitIndex;
  }

  #withoutDisk(): WithoutDisk {
    if (!this.isOpen) return "refuses";
    const { group, keySpace } = this.replica;
    if (!keySpace.appliesUnsynced) return "refuses";
    const { isDiskOptional, lasting } = group.availability;
    return isDiskOptional && lasting === null ? "serves" : "holds";
  }

  #events(config: MemberConfig, metrics: MetricsRegistry): ReplicaEvents {
    const { dispatcher, peerPort, onClusterChange, onSnapshotInstalled } = this.#options;
    return {
      onFatal: (error) => this.#fatal(error),
      onClusterChange: () => onClusterChange?.(),
      onPeerService: (isOn) => (isOn ? this.#servePeers() : peerPort.detach()),
      onSnapshotInstalling: () => {
        this.#phase = "installing";
        // Watch streams record their positions now, while the old store is still readable.
        dispatcher.detach(() => interimRenewals(this.#options.platform, config, this.replica));
        // Health checks are not calls, and the stopped group would never answer their reads.
        this.replica.service.clusterReads.expire(Infinity);
      },
      onSnapshotInstalled: () => {
        onSnapshotInstalled?.();
        // This samples each metric once more, and some of them read the database.
        metrics.release();
        this.replica.close((error) => {
          if (error === null) this.#reopen(config);
          else this.#fatal(error);
        });
      },
    };
  }

  #reopen(config: MemberConfig): void {
    if (this.#isStopping) return;
    // Forcing again would remove the members that have joined since, and split the cluster.
    this.open({ ...config, forceNewCluster: false }, (error) => {
      if (error !== null) this.#fatal(error);
      if (this.#isStopping) return;
      this.run();
      // Do not wait for a leader: the quorum may be gone, and serializable reads need none.
      if (this.#isServing) this.serve();
      const fields = { "incoming-leader-snapshot-index": this.replica.group.appliedIndex };
      this.#options.platform.logger.log("info", "applied snapshot", fields);
    });
  }

  #fatal(error: Error): void {
    this.#directoryGuard.unlessGone(error, () => {
      this.#isStopping = true;
      this.#options.onFatal(error);
    });
  }

  #newRoutes(): PeerRoutes {
    const { platform, transport } = this.#options;
    const { replica } = this;
    const { service, membership } = replica;
    return new PeerRoutes({
      clock: platform.clock,
      disk: platform.disk,
      logger: platform.logger,
      transport,
      membership,
      clusterId: replica.start.clusterId,
      memberId: replica.start.memberId,
      snapDir: replica.storage.snapDir,
      leases: service.leases.peers,
      onIdleLeases: (term, leases) => replica.leaseHandover.receive(term, leases),
      changes: service.cluster.changes,
      hashes: service.hashes,
      statuses: service.cluster.statuses,
      transfereeCheck: service.cluster.transfereeCheck,
      reads: service.clusterReads,
      keepsEtcdOut: () => replica.keepsEtcdOut,
      repairHelper: replica.selfCheck,
      versions: () => this.versions(),
      // A forced start serves peers before it has applied its removals.
      isRemoved: (id) => membership.isRemoved(id) || replica.forks.isForceRemoved(id),
      refusalOf: (message) =>
        refusalOfOutsider(membership, message) ??
        (this.#isPeerPortSealed() && !passesSeal(membership, message) ? SEALED : null),
      isEncrypted: hasEncryptionKey(this.#config!),
      isSealed: () => this.#isPeerPortSealed(),
      verifySnapshot: (snapshot, done) => replica.verifySnapshot(snapshot, done),
      onSnapshot: (snapshot) => replica.installSnapshot(snapshot),
    });
  }

  #isPeerPortSealed(): boolean {
    const { authStore, membership, start } = this.replica;
    const { clientCertAuth, trustedCaFile } = this.#config!.clientTls;
    const hasLogin = authStore.isEnabled || Boolean(clientCertAuth || trustedCaFile);
    return hasLogin && isOnlyMember(membership, start.memberId);
  }

  #servePeers(): void {
    const { replica } = this;
    const { identity } = this.#options.transport;
    const routes = this.#newRoutes();
    this.#options.peerPort.attach(
      (exchange, connection) =>
        refuseFork(exchange, identity, replica.forks) ??
        (this.#isPeerPortSealed() ? refuseAtSeal(exchange) : null) ??
        this.keySpaces.servePeer(exchange, connection) ??
        routes.serve(exchange, connection),
    );
  }
}
