import { assert } from "../base/assert.ts";
import { type PeerMetrics, registerPeerMetrics } from "../consensus/transport/peer-metrics.ts";
import type { Platform } from "../platform/platform.ts";
import { type ProcessPlatform, withResources } from "../platform/sched/resources.ts";
import type { MemberConfig } from "../replica/config.ts";
import { checkBeforeServing } from "../replica/corruption/initial-check.ts";
import { faultFields } from "../replica/disk-fault.ts";
import { Listeners } from "./listeners.ts";
import { guardedPlatform } from "./guarded-platform.ts";
import { inTurns } from "../replica/in-turns.ts";
import { fetchCluster, firstCluster } from "../replica/bootstrap/first-cluster.ts";
import { joinCluster } from "../replica/bootstrap/join.ts";
import { registerMemberMetrics } from "../replica/metrics/member-metrics.ts";
import { publish } from "../replica/bootstrap/publish.ts";
import {
  openingReplica,
  type Replica,
  type ReplicaEvents,
  type ReplicaTuning,
} from "../replica/replica.ts";
import { learnersError, type StartError, UnknownClusterError } from "../replica/start-error.ts";
import { StartWaits } from "./start-waits.ts";
import { prepareDirectories } from "../replica/storage/directories.ts";
import { Dispatcher } from "../rpc/dispatcher.ts";

/** Time that open calls have to end when the member stops (etcd: 5 s + 2 × election timeout). */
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
  /** The log had a torn tail, which was cut off. */
  readonly repaired: boolean;
  status(): MemberStatus;
  /** Bytes that gRPC calls in flight hold of the memory budget; 0 while it does not serve. */
  callBytes(): number;
  /** Ends calls in flight, makes everything durable and closes. Idempotent. */
  close(): Promise<void>;
  /** Resolves when the member is closed; with the reason if it stopped by a fatal fault. */
  readonly closed: Promise<Error | null>;
}

/** Options of a start. */
export interface StartTuning extends ReplicaTuning {
  /** Gives up the start; without effect once the member serves. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Starts one member and resolves when it serves. Order: directories, log, state, consensus; the
 * doors open last, so that no client sees a member that has not applied its log.
 * @throws StartError, WalError, DiskError, or the reason of `signal`, by rejection; everything is
 * closed then.
 */
export async function startMember(
  config: MemberConfig,
  platform: Platform,
  { signal, ...tuning }: StartTuning = {},
): Promise<Member> {
  signal?.throwIfAborted();
  prepareDirectories(platform.disk, config);
  const running = new RunningMember(config, platform, tuning);
  const giveUp = (): void => running.giveUp(signal!.reason);
  signal?.addEventListener("abort", giveUp);
  try {
    await running.start();
    signal?.throwIfAborted();
  } catch (error) {
    await running.close();
    throw error;
  } finally {
    signal?.removeEventListener("abort", giveUp);
  }
  return running;
}

/**
 * A member from the start to the end. It opens a replica and, once the cluster knows of it, the
 * doors; when a leader's state has replaced its own, it closes both and begins again.
 */
class RunningMember implements Member {
  readonly closed: Promise<Error | null>;
  clientUrls: readonly string[] = [];
  /** As given, or with what the start found out: the initial cluster, the ports. */
  #config: MemberConfig;
  readonly #platform: ProcessPlatform;
  readonly #tuning: ReplicaTuning;
  readonly #waits: StartWaits;
  /** They outlast a replica: else nobody would ever see that a state was received. */
  readonly #peerMetrics: PeerMetrics;
  /** Forgets the metrics that replica and doors have registered. */
  readonly #forgetMetrics: () => void;
  /** Null until log and state were read. */
  #opened: Replica | null = null;
  #listeners: Listeners | null = null;
  #closing: Promise<void> | null = null;
  /** Resolves when log and state are opened, or cannot be. */
  #opening: Promise<void> = Promise.resolve();
  #resolveClosed: (reason: Error | null) => void = () => {};
  #fatal: Error | null = null;
  /** A leader's state has replaced the one that was opened. */
  #isReplaced = false;
  /** The state of the first start was checked. */
  #isChecked = false;

  constructor(config: MemberConfig, platform: Platform, tuning: ReplicaTuning) {
    this.#config = config;
    const guarded = guardedPlatform(platform, (error) => this.#fail(error));
    this.#platform = withResources(guarded, config.memoryLimitBytes);
    this.#tuning = tuning;
    this.#waits = new StartWaits(this.#platform);
    this.#peerMetrics = registerPeerMetrics(platform.metrics);
    this.#forgetMetrics = platform.metrics.mark();
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
  }

  /** Ends a start that is waiting: `start` rejects with `reason`. Only the first call counts. */
  giveUp(reason: unknown): void {
    this.#waits.giveUp(reason);
  }

  get #replica(): Replica {
    assert(this.#opened !== null, "member: used before it was opened");
    return this.#opened;
  }

  get repaired(): boolean {
    return this.#replica.start.repaired;
  }

  callBytes(): number {
    return this.#listeners?.callBytes ?? 0;
  }

  status(): MemberStatus {
    const { group, store, start } = this.#replica;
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

  /** Opens log and state, and serves them when the cluster knows of this member. */
  async start(): Promise<void> {
    await this.#findCluster();
    for (;;) {
      this.#isReplaced = false;
      await this.#openReplica();
      // A forced start leaves behind those that the checks are about.
      if (!this.#isChecked && !this.#config.forceNewCluster) await this.#checkState();
      this.#isChecked = true;
      // The flag is for this start only. When a leader's state is taken over later, it would remove
      // the members that have joined since, and two clusters would go on.
      this.#config = { ...this.#config, forceNewCluster: false };
      this.#replica.run();
      await this.#until(() => this.#replica.isReady);
      await this.#publish();
      if (!this.#isReplaced) break;
      await this.#closeReplica();
      this.#forgetMetrics();
    }
    await this.#openListeners();
  }

  /**
   * Before the first start: finds the other members through DNS if it is so configured, and asks an
   * existing cluster for this member's id.
   */
  #findCluster(): Promise<void> {
    return this.#waits.ask(async (platform) => {
      this.#config = await firstCluster(platform, this.#config);
      const error = await new Promise<StartError | null>((resolve) => {
        joinCluster(platform, this.#config, resolve);
      });
      if (error !== null) throw error;
    });
  }

  async #openReplica(): Promise<void> {
    const work = openingReplica(
      { ...this.#platform, dispatcher: new Dispatcher(this.#platform) },
      this.#config,
      this.#events,
      this.#tuning,
      this.#peerMetrics,
    );
    const opened = inTurns(this.#platform.clock, work).then((replica) => {
      this.#opened = replica;
      replica.dispatcher.attach(replica.service);
    });
    this.#opening = opened.catch(() => {});
    try {
      await opened;
    } catch (error) {
      if (!(error instanceof UnknownClusterError)) throw error;
      // An earlier start was cut off when it had made an empty log, so this one has to find the
      // cluster, too.
      await this.#waits.ask(async (platform) => {
        this.#config = await fetchCluster(platform, this.#config);
      });
      this.#forgetMetrics();
      await this.#openReplica();
    }
    // Reading cannot be interrupted, so it is checked only now whether the start was given up.
    await this.#waits.check();
  }

  /**
   * Checks the number of learners, and compares this member's keys with the others' before it
   * serves (etcd's gate InitialCorruptCheck).
   */
  async #checkState(): Promise<void> {
    const refusal = learnersError(this.#replica.membership.list(), this.#config.maxLearners);
    if (refusal !== null) throw refusal;
    if (!this.#config.featureGates.InitialCorruptCheck) return;
    const outcomes: (StartError | null)[] = [];
    checkBeforeServing(this.#platform, this.#config, this.#replica, (error) => {
      outcomes.push(error);
    });
    await this.#until(() => outcomes.length > 0);
    const [error = null] = outcomes;
    if (error !== null) throw error;
  }

  #publish(): Promise<void> {
    const until = (condition: () => boolean): Promise<boolean> => this.#until(condition);
    return publish(this.#replica, this.#config, { clock: this.#platform.clock, until });
  }

  /** Waits for a condition; false when a leader's state has replaced this member's meanwhile. */
  async #until(condition: () => boolean): Promise<boolean> {
    await this.#waits.until(() => this.#isReplaced || condition());
    return !this.#isReplaced;
  }

  async #openListeners(): Promise<void> {
    registerMemberMetrics(this.#platform.metrics, this.#replica, this.#config);
    this.#listeners = new Listeners(this.#config, this.#platform, this.#replica);
    const listenClientUrls = await this.#listeners.listen();
    this.clientUrls = listenClientUrls.map(({ text }) => text);
    // When the member is opened anew, it listens on the same ports, also on those that the system
    // chose.
    this.#config = { ...this.#config, listenClientUrls };
    this.#platform.logger.log("info", "ready to serve client requests", {
      "member-id": this.#replica.start.memberId.toString(16),
      "listen-client-urls": this.clientUrls,
    });
  }

  readonly #events: ReplicaEvents = {
    onFatal: (error) => this.#fail(error),
    // Not while the entry is being applied.
    onClusterChange: () => this.#platform.clock.defer(() => this.#leaveIfRemoved()),
    onSnapshotInstalled: () => {
      this.#isReplaced = true;
      // During a start, its loop takes care of it.
      if (this.#listeners !== null) this.#reopen(this.#listeners);
    },
  };

  /** Once this member is removed from the cluster, it sends its clients away before it stops. */
  #leaveIfRemoved(): void {
    const replica = this.#opened;
    if (this.#listeners === null || replica === null) return;
    if (!replica.membership.isRemoved(replica.start.memberId)) return;
    replica.service.endStreams();
    this.#listeners.shutdown(() => {});
  }

  /**
   * A leader's state has replaced this member's, so everything is closed and opened anew. Clients
   * are cut off and come back, as if the process had been restarted.
   */
  #reopen(listeners: Listeners): void {
    this.#listeners = null;
    listeners.shutdown(() => {});
    listeners.close();
    const again = async (): Promise<void> => {
      await this.#closeReplica();
      if (this.#closing !== null) return;
      this.#forgetMetrics();
      await this.start();
    };
    again().catch((error: unknown) => {
      if (this.#closing !== null) void this.#closeReplica();
      else this.#fail(error instanceof Error ? error : new Error(String(error)));
    });
  }

  #fail(error: Error): void {
    if (this.#fatal !== null) return;
    this.#fatal = error;
    this.giveUp(error);
    this.#opened?.failed();
    this.#platform.logger.log("error", "member stops after a fatal fault", {
      error: error.message,
      ...faultFields(error),
    });
    // Not inside the work that failed.
    this.#platform.clock.defer(() => void this.close());
  }

  close(): Promise<void> {
    this.giveUp(new Error("the member was closed while it started"));
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.#opening;
    if (this.#listeners !== null) {
      this.#replica.service.endStreams();
      const graceMs = STOP_BASE_MS + 2 * this.#config.electionTimeoutMs;
      await this.#listeners.drain(this.#fatal === null ? graceMs : 0);
    }
    const error = await this.#closeReplica();
    this.#resolveClosed(this.#fatal ?? error);
  }

  #closeReplica(): Promise<Error | null> {
    return new Promise((resolve) => {
      if (this.#opened === null) resolve(null);
      else this.#opened.close(resolve);
    });
  }
}
