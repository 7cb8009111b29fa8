// The lower half of the service: the parts that the handlers, the applier and the key space share.
import type { KeySetting } from "../storage/encryption/key-setting.ts";
import type { CommittedLog } from "../consensus/group/committed-log.ts";
import type { MemoryAccount } from "../platform/sched/memory-budget.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";
import type { Scheduler } from "../platform/sched/scheduler.ts";
import type { RpcService } from "../rpc/call.ts";
import type { Dispatcher } from "../rpc/dispatcher.ts";
import { InProcessFrontEnd } from "../rpc/in-process.ts";
import { WIRE_ERRORS } from "../rpc/errors.ts";
import type { CallId, ReplySink } from "../rpc/rpc.ts";
import type { Quota, SizedBackend } from "../state/apply/quota.ts";
import type { ApplyResults } from "../state/apply/results.ts";
import type { Stores } from "../state/apply/stores.ts";
import type { BackendReader, BackendRoot } from "../storage/backend/backend.ts";
import { AccessControl } from "./auth/access-control.ts";
import type { TokenProvider } from "./auth/authenticator.ts";
import { WriteGate } from "./auth/write-gate.ts";
import type { ClusterControl } from "./cluster/cluster-control.ts";
import type { ClusterConsensus, KeyConsensus } from "./consensus.ts";
import { HeaderWriter } from "./header.ts";
import type { KeySpace } from "./key-space.ts";
import { CompactionWaits } from "./kv/compaction-waits.ts";
import { KvResults } from "./kv/kv-results.ts";
import { LargeReplies } from "./kv/large-replies.ts";
import { ReadTimes } from "./kv/read-times.ts";
import { NoSpaceAlarm } from "./maintenance/no-space-alarm.ts";
import type { DatabaseSnapshot } from "./maintenance/snapshot-streams.ts";
import { Proposer } from "./propose/proposer.ts";
import { timeoutReason } from "./propose/timeout-reason.ts";
import { PrefixQuota } from "./quota/prefix-quota.ts";
import { PendingReads } from "./reads.ts";
import { ReplyBuffers } from "./reply-buffers.ts";
import { UnreadReplies } from "./unread-replies.ts";
import type { BoltBackend } from "../storage/bolt/tree/bolt-backend.ts";

/** The settings that the service reads. `MemberConfig` explains them. */
export interface ServiceConfig extends KeySetting {
  readonly dataDir: string;
  readonly bcryptCost: number;
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  readonly maxRequestBytes: number;
  readonly maxTxnOps: number;
  readonly maxTxnRepeatedKeys: number;
  readonly quotaPrefixPercent: number;
  readonly watchProgressNotifyIntervalMs: number;
  readonly featureGates: Readonly<Record<"PriorityRequest" | "FastLeaseKeepAlive", boolean>>;
}

/** The database file of a replica. */
export interface Database {
  readonly backend: SizedBackend & BackendReader & Pick<BoltBackend, "damage">;
  readonly quota: Quota;
  /** The storage version; empty if the database has none. */
  readonly versionText: string;
  /** See `CompactionDriver.afterAccepted`. */
  afterCompaction(done: () => void): void;
  /** Defragments the file, and calls `done` at the end. */
  defragment(done: (damage?: Error) => void): void;
  /** Opens the present state. Returns null if that is not possible at this moment. */
  openRoot(): BackendRoot | null;
  /** Commits, and opens a database snapshot. Returns null if the caller should try again later. */
  openSnapshot(): DatabaseSnapshot | null;
}

/** What a replica gives to both halves of its service. */
export interface ServiceOptions {
  readonly platform: ProcessPlatform;
  readonly config: ServiceConfig;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly dispatcher: Dispatcher;
  readonly tokens: TokenProvider;
  readonly stores: Stores;
  readonly database: Database;
  readonly log: CommittedLog;
  readonly control: ClusterControl;
  readonly clusterConsensus: ClusterConsensus;
  readonly keySpace: () => KeySpace;
  readonly hasEtcdPeer: () => boolean;
  /** See `Replica.keepsEtcdOut`. */
  readonly keepsEtcdOut: () => boolean;
}

/** The upper half of the service, which is built later. */
type Upper = RpcService & { readonly authApplied: ApplyResults["auth"] };

/** Authorizes calls, proposes their writes, delays their reads, and answers them after apply. */
export class SharedParts {
  /** For the tasks of the service. It stops with the service. */
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  readonly header: HeaderWriter;
  readonly log: CommittedLog;
  readonly clusterConsensus: ClusterConsensus;
  readonly clusterReads: PendingReads<"cluster">;
  /** Passes each call on to the current key space. */
  readonly keyConsensus: KeyConsensus;
  readonly keyReads: PendingReads<"keys">;
  /** Latencies of Range and of read-only transactions. */
  readonly rangeTimes: ReadTimes;
  readonly txnTimes: ReadTimes;
  readonly access: AccessControl;
  readonly gate: WriteGate;
  readonly inProcess: InProcessFrontEnd;
  /** False once a call has ended. An in-process call ends with the client's call that it serves. */
  readonly isLive: (callId: CallId) => boolean;
  readonly compactions: CompactionWaits;
  readonly proposer: Proposer;
  readonly noSpace: NoSpaceAlarm;
  /** Null without `--quota-prefix-percent`, or without a quota. */
  readonly prefixQuota: PrefixQuota | null;
  readonly buffers: ReplyBuffers;
  /** Transactions, deletions and lease lists share this account for their large replies. */
  readonly replyMemory: MemoryAccount;
  readonly unread: UnreadReplies;
  readonly replies: LargeReplies;
  /** The applier reports the outcome of each write here. */
  readonly results: ApplyResults;

  constructor(options: ServiceOptions, service: () => Upper) {
    const { platform, dispatcher, database, clusterConsensus, clusterId, memberId } = options;
    const { clock, memory, logger } = platform;
    const { alarms, authorizer } = options.stores;
    const scheduler = (this.scheduler = platform.scheduler.scope());
    const sink = (this.sink = dispatcher.sink);
    const term = (): number => clusterConsensus.appliedTerm();
    this.header = new HeaderWriter({ clusterId, memberId, term });
    this.log = options.log;

    // Reads.
    this.clusterConsensus = clusterConsensus;
    this.clusterReads = new PendingReads(clusterConsensus, clock, sink.fault);
    this.keyConsensus = currentConsensus(options.keySpace);
    this.keyReads = new PendingReads(this.keyConsensus, clock, sink.fault);
    this.rangeTimes = new ReadTimes(clock, this.keyReads);
    this.txnTimes = new ReadTimes(clock, this.keyReads);

    // Permissions.
    this.access = this.#newAccessControl(options);
    // Streams outlive a replica, and a Raft snapshot may have disabled authentication.
    if (!this.access.isEnabled) this.access.waiveAll();
    this.gate = new WriteGate({
      dispatcher,
      access: this.access,
      authorizer,
      alarms,
      consensus: this.keyConsensus,
      reads: this.keyReads,
      maxRequestBytes: options.config.maxRequestBytes,
    });

    // Writes.
    this.inProcess = new InProcessFrontEnd(dispatcher, service);
    this.isLive = (callId) => dispatcher.calls.find(this.inProcess.originOf(callId)) !== null;
    this.compactions = new CompactionWaits((done) => database.afterCompaction(done));
    const proposer = (this.proposer = this.#newProposer(options));
    this.noSpace = new NoSpaceAlarm({ alarms, memberId, proposer, logger, quota: database.quota });
    this.prefixQuota = this.#newPrefixQuota(options);

    // Replies.
    this.buffers = new ReplyBuffers(scheduler, memory, options.stores.store.reads);
    this.replyMemory = memory.account("replies");
    const unread = (this.unread = new UnreadReplies(this.replyMemory));
    this.replies = new LargeReplies({ scheduler, sink, memory: this.replyMemory, unread });
    this.results = new KvResults({
      header: this.header,
      proposer,
      sink,
      compactions: this.compactions,
      replies: this.replies,
      access: this.access,
      onAuth: (requestId, request, index) => service().authApplied(requestId, request, index),
    });
  }

  #newAccessControl(options: ServiceOptions): AccessControl {
    const { platform, stores, dispatcher, tokens, keySpace } = options;
    return new AccessControl({
      dispatcher,
      tokens,
      authorizer: stores.authorizer,
      authStore: stores.authStore,
      consensus: this.clusterConsensus,
      reads: this.clusterReads,
      metrics: platform.metrics,
      memory: platform.memory,
      logger: platform.logger,
      newSha256: () => platform.crypto.newSha256(),
      sharesUsers: () => keySpace().sharesUsers === true,
    });
  }

  #newPrefixQuota(options: ServiceOptions): PrefixQuota | null {
    const { platform, config, stores, dispatcher } = options;
    const { backend, quota } = options.database;
    if (config.quotaPrefixPercent === 0 || quota.configuredBytes < 0) return null;
    return new PrefixQuota({
      percent: config.quotaPrefixPercent,
      maxRequestBytes: config.maxRequestBytes,
      platform,
      stores,
      backend,
      quota,
      dispatcher,
      scheduler: this.scheduler,
      proposer: this.proposer,
    });
  }

  #newProposer(options: ServiceOptions): Proposer {
    const { platform, config, stores, memberId, control, dispatcher } = options;
    const { membership } = stores;
    const cluster = { memberId, membership, control, consensus: this.clusterConsensus };
    return new Proposer({
      clock: platform.clock,
      random: platform.random,
      consensus: this.keyConsensus,
      memberId,
      maxTxnOps: config.maxTxnOps,
      maxRequestBytes: config.maxRequestBytes,
      electionTimeoutMs: config.electionTimeoutMs,
      prioritizesRevoke: config.featureGates.PriorityRequest,
      waitingBytesMax: platform.memory.capBytes("proposals"),
      sink: this.sink,
      access: this.access,
      proposeChange: (change) => control.proposeChange(change),
      timeoutReason: (startedMs) => timeoutReason(cluster, startedMs),
      isLive: this.isLive,
      sendBack: (callId) => dispatcher.calls.sendBack(callId, WIRE_ERRORS.leaderless),
      onGivenUp: (callId) => this.compactions.cancel(callId),
      lateHandlerOf: (callId) => this.inProcess.beginLate(callId),
    });
  }
}

function currentConsensus(keySpace: () => KeySpace): KeyConsensus {
  return {
    scope: "keys",
    propose: (data, hasPriority) => keySpace().consensus.propose(data, hasPriority),
    proposeAsLeader: (data) => keySpace().consensus.proposeAsLeader(data),
    withdraw: (matches) => keySpace().consensus.withdraw(matches),
    pendingRevocations: () => keySpace().consensus.pendingRevocations(),
    isAlone: () => keySpace().consensus.isAlone(),
    readNow: () => keySpace().consensus.readNow(),
    readIndex: () => keySpace().consensus.readIndex(),
    ledMs: () => keySpace().consensus.ledMs(),
    hasLeader: () => keySpace().consensus.hasLeader(),
    appliedTerm: () => keySpace().consensus.appliedTerm(),
    status: () => keySpace().consensus.status(),
  };
}
