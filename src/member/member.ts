// The composition root: builds the parts of a process, and starts and stops them in order.

import { Transport } from "../consensus/transport/transport.ts";
import type { HttpMount } from "../edge/http/routes.ts";
import { PeerPort } from "../edge/peer/peer-port.ts";
import { socketPair } from "../platform/memory-socket.ts";
import type { ByteSocket } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import {
  clientHandshakesMax,
  type ProcessPlatform,
  withResources,
} from "../platform/sched/resources.ts";
import type { MemberConfig } from "../replica/config.ts";
import { guardedPlatform } from "./guarded-platform.ts";
import { type MemberRun, restartConfig, Restarts } from "./repair/restarts.ts";
import type { ReplicaTuning } from "../replica/replica.ts";
import { OtherLayoutError } from "../replica/start-error.ts";
import { Dispatcher } from "../rpc/dispatcher.ts";
import { logWaits } from "./wait-log.ts";
import { FrontEnds } from "./front-ends.ts";
import { installInterceptors } from "./interceptors.ts";
import { adoptLayout, chooseKeySpace, type KeySpaceChoice } from "./key-spaces.ts";
import { Listeners, logClientListeners } from "./listeners.ts";
import { ReplicaHost } from "./replica-host.ts";
import { StartSequence } from "./start-sequence.ts";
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
  /** A setting that asks for authentication. The start then fails unless the cluster has it. */
  readonly authRequiredBy?: string | undefined;
  /** More HTTP routes for the client listeners. They get requests as soon as those are bound. */
  readonly mounts?: (platform: ProcessPlatform) => readonly HttpMount[];
  /** Creates the transport to the other members, for an observer of Raft's messages. */
  readonly newTransport?: (platform: ProcessPlatform) => Transport;
  /** Gets the replica's host at each start, for an observer of the log. It must only read. */
  readonly onHost?: (host: ReplicaHost) => void;
}

/**
 * Starts one member and resolves when it serves.
 * @throws StartError, WalError, DiskError, or the reason of `signal`, by rejection; everything is
 * closed then.
 */
export async function startMember(
  given: MemberConfig,
  platform: Platform,
  tuning: StartTuning = {},
): Promise<Member> {
  const { signal } = tuning;
  const { config, newProvider } = await chooseKeySpace(platform.disk, given);
  signal?.throwIfAborted();
  let lastStatus: MemberStatus;
  const newRun = (metrics: Platform["metrics"], isRestart: boolean): RunningMember => {
    const own = { ...platform, metrics };
    if (!isRestart) return new RunningMember(config, own, newProvider, tuning);
    if (runs.hasServed) lastStatus = runs.run.status();
    return new RunningMember(restartConfig(config, runs.run.clientUrls), own, newProvider, tuning);
  };
  const { promise: serving, resolve: onServing } = Promise.withResolvers<void>();
  const { promise: closed, resolve: onClosed } = Promise.withResolvers<Error | null>();
  const runs = new Restarts(platform, newRun, { onServing, onClosed });
  const abort = (): void => runs.close();
  signal?.addEventListener("abort", abort);
  runs.start();
  const failure = await Promise.race([serving, closed]);
  signal?.removeEventListener("abort", abort);
  if (failure instanceof OtherLayoutError) {
    await adoptLayout(platform.disk, given, failure);
    return startMember(given, platform, tuning);
  }
  if (failure !== undefined) throw failure ?? signal!.reason;
  return {
    clientUrls: runs.run.clientUrls,
    repaired: runs.run.repaired,
    closed,
    close: async () => {
      runs.close();
      await closed;
    },
    status: () => (runs.hasServed ? runs.run.status() : lastStatus),
    callBytes: () => runs.run.callBytes(),
    connect: (...args) => runs.run.connect(...args),
    get memory() {
      return runs.run.memory;
    },
  };
}

/** Owns everything that exists once per process. */
class RunningMember implements MemberRun {
  clientUrls: readonly string[] = [];
  readonly #config: MemberConfig;
  readonly #platform: ProcessPlatform;
  readonly #tls: MemberTls;
  readonly #dispatcher: Dispatcher;
  readonly #peerPort: PeerPort;
  readonly #host: ReplicaHost;
  readonly #frontEnds: FrontEnds;
  readonly #clientListeners: Listeners;
  readonly #peerListeners: Listeners;
  readonly #sequence: StartSequence;
  readonly #stopWaitLog: () => void;
  #closeInterceptors: (() => Promise<void>) | null = null;
  #isClosing = false;
  #onFailed = (): void => {};

  /** Builds the parts. Touches neither disk nor network. */
  constructor(
    config: MemberConfig,
    world: Platform,
    newProvider: KeySpaceChoice["newProvider"],
    { mounts = () => [], walSegmentBytes, newTransport, onHost, authRequiredBy }: StartTuning,
  ) {
    const onFatal = (error: Error): void => this.#fail(error);
    this.#tls = new MemberTls(config, world, () => clientHandshakesMax(this.#platform));
    // The guard goes below the scheduler, so that it also catches disk faults in scheduled tasks.
    const guarded = guardedPlatform(this.#tls.platform, onFatal);
    const platform = withResources(guarded, config.memoryLimitBytes);
    const dispatcher = new Dispatcher(platform);
    this.#config = config;
    this.#platform = platform;
    this.#dispatcher = dispatcher;
    this.#peerPort = new PeerPort(platform);
    const transport = newTransport?.(platform) ?? new Transport(platform);
    this.#host = new ReplicaHost({
      newProvider,
      walSegmentBytes,
      authRequiredBy,
      platform,
      dispatcher,
      transport,
      peerPort: this.#peerPort,
      onFatal,
      // Deferred, because the entry is still being applied.
      onClusterChange: () => platform.clock.defer(() => this.#leaveIfRemoved()),
    });
    onHost?.(this.#host);
    this.#frontEnds = new FrontEnds(config, platform, dispatcher, this.#host, mounts(platform));
    this.#clientListeners = new Listeners(
      platform.clientNetwork ?? platform.network,
      config.socketReusePort,
    );
    this.#peerListeners = new Listeners(platform.network, config.socketReusePort);
    this.#sequence = new StartSequence({
      platform,
      config,
      host: this.#host,
      peerPort: this.#peerPort,
      // Until this member serves again, gRPC clients should send their calls to the others.
      onRepair: () => this.#frontEnds.setRepair(() => this.#sequence.refusals()),
    });
    this.#stopWaitLog = logWaits(platform, { config, host: this.#host, transport, dispatcher });
  }

  start(started: (error: Error | null) => void, failed: () => void): void {
    this.#onFailed = failed;
    this.#start().then(() => started(this.#sequence.fatal), started);
  }

  async #start(): Promise<void> {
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
    const error = await new Promise((resolve) => this.#sequence.start(this.clientUrls, resolve));
    if (error !== null) throw error;
    if (this.#sequence.fatal !== null) return;
    this.#frontEnds.serve();
    this.#frontEnds.setRepair(null);
    this.#platform.logger.log("info", "ready to serve client requests", {
      "member-id": this.#host.replica.start.memberId.toString(16),
      "listen-client-urls": this.clientUrls,
    });
    logClientListeners(this.#platform.logger, this.#config, this.clientUrls);
  }

  close(done: (reason: Error | null) => void): void {
    this.#isClosing = true;
    this.#stopWaitLog();
    void this.#stop().then(done);
  }

  async #stop(): Promise<Error | null> {
    // Clients go first, because their calls in flight need the replica and its peers to finish.
    this.#clientListeners.close();
    const graceMs = STOP_BASE_MS + 2 * this.#config.electionTimeoutMs;
    const hasServed = this.#host.isServing;
    this.#host.stopServing();
    await this.#frontEnds.drain(hasServed && this.#sequence.fatal === null ? graceMs : 0);
    // Peers stay connected while the replica closes, because a leader transfers its leadership.
    const error = await new Promise<Error | null>((resolve) => this.#host.close(resolve));
    this.#peerListeners.close();
    this.#tls.close();
    this.#peerPort.detach();
    // All calls have ended, so the audit log is complete.
    await this.#closeInterceptors?.();
    // The scheduler goes last, because closing the storage uses it.
    this.#platform.scheduler.stop();
    return this.#sequence.fatal ?? error;
  }

  abort(reason: Error): void {
    this.#sequence.abort(reason);
  }

  get wantsRestart(): boolean {
    return this.#sequence.wantsRestart;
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
    if (!this.#isClosing) this.#frontEnds.clientPort.accept(server);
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
    await this.#tls.open(this.#platform.memory.limitLog);
    const config = this.#config;
    const { clientPort, httpPort, metricsPort } = this.#frontEnds;
    const bound = await this.#clientListeners.bind("client", config.listenClientUrls, clientPort);
    this.clientUrls = bound.map(({ text }) => text);
    await this.#clientListeners.bind("client-http", config.listenClientHttpUrls, httpPort);
    await this.#clientListeners.bind("metrics", config.listenMetricsUrls, metricsPort);
    await this.#peerListeners.bind("peer", config.listenPeerUrls, this.#peerPort);
  }

  /** A removed member sends its clients to other members at once, although it stops only later. */
  #leaveIfRemoved(): void {
    const { membership, start } = this.#host.replica;
    if (this.#isClosing || !membership.isRemoved(start.memberId)) return;
    this.#clientListeners.close();
    this.#host.stopServing();
    this.#frontEnds.shutdown(() => {});
  }

  #fail(error: Error): void {
    // Deferred, so that the failed operation unwinds first.
    if (this.#sequence.fail(error)) this.#platform.clock.defer(this.#onFailed);
  }
}
