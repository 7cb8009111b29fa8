// The composition root: builds the parts of a process, and starts and stops them in order.

import { Transport } from "../consensus/transport/transport.ts";
import type { HttpMount } from "../edge/http/routes.ts";
import { PeerPort } from "../edge/peer/peer-port.ts";
import { socketPair } from "../platform/memory-socket.ts";
import type { ByteSocket } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import { type ProcessPlatform, withResources } from "../platform/sched/resources.ts";
import { fetchCluster, firstCluster } from "../replica/bootstrap/first-cluster.ts";
import { joinCluster } from "../replica/bootstrap/join.ts";
import { publish } from "../replica/bootstrap/publish.ts";
import { type MemberConfig, shardsDirOf } from "../replica/config.ts";
import { checkBeforeServing } from "../replica/corruption/initial-check.ts";
import { faultFields } from "../replica/disk-fault.ts";
import { guardedPlatform } from "../replica/guarded-platform.ts";
import { joinedBefore, pendingDamage, reasonOf } from "../replica/repair/damage.ts";
import { Repairs } from "../replica/repair/repair.ts";
import { restartConfig, Restarts } from "../replica/repair/restarts.ts";
import type { ReplicaTuning } from "../replica/replica.ts";
import {
  learnersError,
  OtherLayoutError,
  RemovedError,
  type StartError,
  UnknownClusterError,
} from "../replica/start-error.ts";
import { prepareDirectories } from "../replica/storage/directories.ts";
import { Dispatcher } from "../rpc/dispatcher.ts";
import { FrontEnds } from "./front-ends.ts";
import { installInterceptors } from "./interceptors.ts";
import { Listeners, logClientListeners } from "./listeners.ts";
import { ReplicaHost, type ReplicaHostOptions } from "./replica-host.ts";
import { StartWaits } from "./start-waits.ts";
import { MemberTls } from "./tls-network.ts";

/** The grace period for calls at shutdown is this plus two election timeouts, as in etcd. */
const STOP_BASE_MS = 5000;

/** A snapshot of a member's state, for embedding and tools. */
export interface MemberStatus {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** 0n while unknown. */
  readonly leader: bigint;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly revision: number;
  readonly compactRevision: number;
  readonly keys: number;
}

/** A running member. */
export interface Member {
  /** Client URLs that it listens on, with the ports that the system chose. */
  readonly clientUrls: readonly string[];
  /** True if the WAL had a torn tail, which was truncated. */
  readonly repaired: boolean;
  status(): MemberStatus;
  /** Bytes that gRPC calls in flight hold of the memory budget. */
  callBytes(): number;
  /**
   * Opens a connection to the client port in memory, for `localClient`. It has the rights of
   * `user`, as if by a client certificate; by default no more than any other connection.
   */
  connect(user?: string): ByteSocket;
  /** The memory budget of the process. */
  readonly memory: ProcessPlatform["memory"];
  /** Ends calls in flight, makes everything durable and closes. Idempotent. */
  close(): Promise<void>;
  /** Resolves when the member is closed; with the reason if it stopped by a fatal fault. */
  readonly closed: Promise<Error | null>;
}

/** Settings that are not part of a member's configuration. */
export interface StartTuning extends ReplicaTuning {
  /** Aborts the start. Has no effect once the member serves. */
  readonly signal?: AbortSignal | undefined;
  /** More HTTP routes for the client listeners. They get requests as soon as those are bound. */
  readonly mounts?: (platform: ProcessPlatform) => readonly HttpMount[];
}

type OwnTuning = StartTuning & Pick<ReplicaHostOptions, "newSharding">;

/**
 * Starts one member and resolves when it serves.
 * @throws StartError, WalError, DiskError, or the reason of `signal`, by rejection; everything is
 * closed then.
 */
export async function startMember(
  given: MemberConfig,
  platform: Platform,
  { signal, ...rest }: StartTuning = {},
): Promise<Member> {
  const isSharded = given.shards > 0 || platform.disk.existsSync(shardsDirOf(given));
  const shards = isSharded ? await import("../scale/shard/sharding.ts") : undefined;
  const config = shards?.controlConfig(platform.disk, given) ?? given;
  const tuning: OwnTuning = { ...rest, newSharding: shards?.newSharding };
  signal?.throwIfAborted();
  let lastStatus: MemberStatus;
  const runs: Restarts<RunningMember> = new Restarts(platform, (own, isRestart) => {
    if (!isRestart) return new RunningMember(config, own, tuning);
    if (runs.hasServed) lastStatus = runs.run.status();
    return new RunningMember(restartConfig(config, runs.run.clientUrls), own, tuning);
  });
  const abort = (): void => runs.abort(signal!.reason);
  signal?.addEventListener("abort", abort);
  try {
    await runs.start().finally(() => signal?.removeEventListener("abort", abort));
  } catch (error) {
    if (!(error instanceof OtherLayoutError)) throw error;
    (await import("../scale/shard/sharding.ts")).adoptLayout(platform.disk, given, error);
    return startMember(given, platform, { signal, ...rest });
  }
  const { clientUrls, repaired } = runs.run;
  return {
    ...{ clientUrls, repaired, closed: runs.closed, close: () => runs.close() },
    status: () => (runs.hasServed ? runs.run.status() : lastStatus),
    callBytes: () => runs.run.callBytes(),
    connect: (...args) => runs.run.connect(...args),
    get memory() {
      return runs.run.memory;
    },
  };
}

/** Owns everything that exists once per process. */
class RunningMember implements Member {
  readonly closed: Promise<Error | null>;
  clientUrls: readonly string[] = [];
  wantsRestart = false;
  readonly #config: MemberConfig;
  readonly #platform: ProcessPlatform;
  readonly #tls: MemberTls;
  readonly #dispatcher: Dispatcher;
  readonly #peerPort: PeerPort;
  readonly #host: ReplicaHost;
  readonly #frontEnds: FrontEnds;
  readonly #clientListeners: Listeners;
  readonly #peerListeners: Listeners;
  readonly #waits: StartWaits;
  readonly #repairs: Repairs;
  #closeInterceptors: (() => Promise<void>) | null = null;
  #closing: Promise<void> | null = null;
  #resolveClosed: (reason: Error | null) => void = () => {};
  #fatal: Error | null = null;

  /** Builds the parts. Touches neither disk nor network. */
  constructor(config: MemberConfig, world: Platform, { mounts = () => [], ...tuning }: OwnTuning) {
    const onFatal = (error: Error): void => this.#fail(error);
    this.#tls = new MemberTls(config, world);
    // The guard goes below the scheduler, so that it also catches disk faults in scheduled tasks.
    const guarded = guardedPlatform(this.#tls.platform, onFatal);
    const platform = withResources(guarded, config.memoryLimitBytes);
    const dispatcher = new Dispatcher(platform);
    this.#config = config;
    this.#platform = platform;
    this.#dispatcher = dispatcher;
    this.#peerPort = new PeerPort(platform);
    this.#repairs = new Repairs(platform, this.#peerPort);
    this.#host = new ReplicaHost({
      ...tuning,
      platform,
      dispatcher,
      transport: new Transport(platform),
      peerPort: this.#peerPort,
      onFatal,
      // Deferred, because the entry is still being applied.
      onClusterChange: () => platform.clock.defer(() => this.#leaveIfRemoved()),
    });
    this.#frontEnds = new FrontEnds(config, platform, dispatcher, this.#host, mounts(platform));
    this.#clientListeners = new Listeners(
      platform.clientNetwork ?? platform.network,
      config.socketReusePort,
    );
    this.#peerListeners = new Listeners(platform.network, config.socketReusePort);
    this.#waits = new StartWaits(platform);
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
  }

  /** Resolves when the member serves. After a rejection the caller must call `close`. */
  async start(): Promise<void> {
    // No call may arrive before the audit log and the rate limits are in place.
    this.#closeInterceptors = await installInterceptors(
      this.#config,
      this.#platform,
      this.#dispatcher,
    );
    if (this.#config.enablePprof) await this.#frontEnds.enableProfiles();
    // Listeners come next: a taken port must leave no data behind, and liveness probes need an
    // answer during the steps below, which can take any time.
    await this.#bind();
    prepareDirectories(this.#platform.disk, this.#config);
    await this.#repair(this.#config, pendingDamage(this.#platform.disk, this.#config));
    // A new WAL begins with the member id and the cluster id, so these must be known before it.
    await this.#openReplica(await this.#findCluster());
    // A member with bad data must not vote. A forced start has no peers to compare with.
    if (!this.#config.forceNewCluster) await this.#checkReplica();
    this.#host.run();
    // Calls wait until the member has applied an entry of its own, and so has caught up.
    await this.#publish();
    this.#host.serve();
    this.#frontEnds.serve();
    this.#frontEnds.refuseGrpc(false);
    this.#platform.logger.log("info", "ready to serve client requests", {
      "member-id": this.#host.replica.start.memberId.toString(16),
      "listen-client-urls": this.clientUrls,
    });
    logClientListeners(this.#platform.logger, this.#config, this.clientUrls);
  }

  close(): Promise<void> {
    this.abort(new Error("the member was closed while it started"));
    this.#closing ??= this.#stop();
    return this.#closing;
  }

  async #stop(): Promise<void> {
    // Clients go first, because their calls in flight need the replica and its peers to finish.
    this.#clientListeners.close();
    const graceMs = STOP_BASE_MS + 2 * this.#config.electionTimeoutMs;
    const hasServed = this.#host.isServing;
    this.#host.stopServing();
    await this.#frontEnds.drain(hasServed && this.#fatal === null ? graceMs : 0);
    // Peers stay connected while the replica closes, because a leader transfers its leadership.
    const error = await new Promise<Error | null>((resolve) => this.#host.close(resolve));
    this.#peerListeners.close();
    this.#tls.close();
    this.#peerPort.detach();
    // All calls have ended, so the audit log is complete.
    await this.#closeInterceptors?.();
    // The scheduler goes last, because closing the storage uses it.
    this.#platform.scheduler.stop();
    this.#resolveClosed(this.#fatal ?? error);
  }

  /** Ends a start that is waiting: `start` rejects with `reason`. Only the first call counts. */
  abort(reason: unknown): void {
    this.#waits.abort(reason);
    this.#repairs.stop();
  }

  get repaired(): boolean {
    return this.#host.replica.start.repaired;
  }

  callBytes(): number {
    return this.#frontEnds.callBytes;
  }

  get memory(): ProcessPlatform["memory"] {
    return this.#platform.memory;
  }

  connect(user?: string): ByteSocket {
    const [client, server] = socketPair(this.#platform.clock, "in-process");
    if (user !== undefined) Object.assign(server, { tls: { commonName: user } });
    if (this.#closing === null) this.#frontEnds.clientPort.accept(server);
    else server.destroy();
    return client;
  }

  status(): MemberStatus {
    const { group, store, start } = this.#host.replica;
    const { leader, term, commitIndex, appliedIndex } = group;
    return {
      memberId: start.memberId,
      clusterId: start.clusterId,
      leader,
      term,
      commitIndex,
      appliedIndex,
      revision: store.currentRevision,
      compactRevision: store.compactRevision,
      keys: store.keyCount,
    };
  }

  async #bind(): Promise<void> {
    await this.#tls.open();
    const config = this.#config;
    const { clientPort, httpPort, metricsPort } = this.#frontEnds;
    const bound = await this.#clientListeners.bind("client", config.listenClientUrls, clientPort);
    this.clientUrls = bound.map(({ text }) => text);
    await this.#clientListeners.bind("client-http", config.listenClientHttpUrls, httpPort);
    await this.#clientListeners.bind("metrics", config.listenMetricsUrls, metricsPort);
    await this.#peerListeners.bind("peer", config.listenPeerUrls, this.#peerPort);
    await this.#waits.check();
  }

  /**
   * For a member without a WAL: discovers the initial cluster through DNS if so configured, and
   * fetches the member's id from an existing cluster. Resolves with the completed configuration.
   */
  async #findCluster(): Promise<MemberConfig> {
    const config = await this.#waits.request((platform) => firstCluster(platform, this.#config));
    const refusal = await this.#waits.request((platform) => {
      return new Promise<StartError | null>((resolve) => joinCluster(platform, config, resolve));
    });
    await this.#repair(config, refusal ?? joinedBefore(this.#platform.disk, config));
    return config;
  }

  /** Resolves at once without a `cause`. Rejects unless a repair has cured it. */
  async #repair(config: MemberConfig, cause: Error | null): Promise<void> {
    if (cause === null) return;
    // Until this member serves again, gRPC clients should send their calls to the others.
    this.#frontEnds.refuseGrpc(true);
    const error = await new Promise((resolve) => this.#repairs.repair(config, cause, resolve));
    await this.#waits.check();
    if (error !== null) throw error;
  }

  async #openReplica(config: MemberConfig): Promise<void> {
    const error = await new Promise<Error | null>((resolve) => this.#host.open(config, resolve));
    if (error instanceof UnknownClusterError) {
      // An interrupted first start left an empty WAL, so discovery was skipped but is needed.
      return this.#openReplica(
        await this.#waits.request((platform) => fetchCluster(platform, config)),
      );
    }
    if (error !== null) {
      await this.#repair(config, error);
      return this.#openReplica(config);
    }
    // Opening cannot be interrupted, so an abort takes effect only now.
    await this.#waits.check();
  }

  /**
   * Checks the number of learners, and compares this member's keys with the others' before it
   * serves (etcd's gate InitialCorruptCheck).
   */
  async #checkReplica(): Promise<void> {
    const refusal = learnersError(this.#host.replica.membership.list(), this.#config.maxLearners);
    if (refusal !== null) throw refusal;
    if (!this.#config.featureGates.InitialCorruptCheck) return;
    const outcomes: (StartError | null)[] = [];
    checkBeforeServing(this.#platform, this.#config, this.#host.replica, (error) => {
      outcomes.push(error);
    });
    await this.#waits.until(() => outcomes.length > 0);
    const [error = null] = outcomes;
    if (error === null) return;
    this.wantsRestart = this.#host.fail(this.#config, error);
    throw error;
  }

  /** Publishes the member's attributes. Starts over if a Raft snapshot replaces the replica. */
  async #publish(): Promise<void> {
    const host = this.#host;
    const urls = this.#config.advertiseClientUrls;
    // No client can connect to port 0, so the ports that the system chose are advertised instead.
    const isChosen = urls.some(({ address }) => address.kind === "tcp" && address.port === 0);
    const clientUrls = isChosen ? this.clientUrls : urls.map(({ text }) => text);
    for (;;) {
      await this.#waits.until(() => host.isOpen && host.replica.isReady);
      const { replica } = host;
      const until = async (condition: () => boolean): Promise<boolean> => {
        await this.#waits.until(() => replica.isInstallingSnapshot || condition());
        return !replica.isInstallingSnapshot;
      };
      await publish(replica, this.#config, clientUrls, { clock: this.#platform.clock, until });
      if (!replica.isInstallingSnapshot) return;
    }
  }

  /** A removed member sends its clients to other members at once, although it stops only later. */
  #leaveIfRemoved(): void {
    const { membership, start } = this.#host.replica;
    if (this.#closing !== null || !membership.isRemoved(start.memberId)) return;
    this.#clientListeners.close();
    this.#host.stopServing();
    this.#frontEnds.shutdown(() => {});
  }

  #fail(error: Error): void {
    if (this.#fatal !== null) return;
    this.#fatal = error;
    this.abort(error);
    this.wantsRestart = this.#host.fail(this.#config, error);
    const { logger } = this.#platform;
    if (error instanceof RemovedError) {
      logger.log("warn", "data-dir used by this member must be removed", { error: error.message });
    } else if (this.wantsRestart) {
      logger.log("error", "member stops serving to repair itself", { error: reasonOf(error) });
    } else {
      const fields = { error: error.message, ...faultFields(error) };
      logger.log("error", "member stops after a fatal fault", fields);
    }
    // Deferred, so that the failed operation unwinds first.
    this.#platform.clock.defer(() => void this.close());
  }
}
