// Makes the service of a control replica answer for the whole key space.

import { FEDERATION } from "../../proto/features.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { decodeRecord, type Revocation } from "../../proto/gen/shardpb.ts";
import { decodeFeatureRequest } from "../../proto/gen/skeinpb.ts";
import type { Entry } from "../../raft/types.ts";
import type { Replica } from "../../replica/replica.ts";
import type { Handler } from "../../rpc/call.ts";
import { type MethodPath, methodIdOf, METHODS } from "../../rpc/methods.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import { SHARDED } from "../../service/federation.ts";
import type { LargeReplies } from "../../service/kv/large-replies.ts";
import { DefragmentCalls } from "../../service/maintenance/defragment-calls.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { RequestObserver, ServiceContext, ServiceExtension } from "../../service/service.ts";
import type { LeaseEntries } from "../../state/apply/lease-entries.ts";
import { Quota, type SizedBackend } from "../../state/apply/quota.ts";
import type { AuthInfo } from "../../state/auth/auth-store.ts";
import { refusedByAlarm } from "../../state/kv/gate.ts";
import type { WatchHubOptions } from "../../state/mvcc/watch/hub.ts";
import type { ShardNode } from "../node/shard-node.ts";
import { DrainCalls } from "../placement/drain-calls.ts";
import type { Layout } from "../protocol/layout.ts";
import { recordProblem } from "../protocol/ledger.ts";
import { HistoryCalls } from "../snapshot/history-calls.ts";
import type { ShardDatabase } from "../store/shard-database.ts";
import { Coordinator } from "./coordinator.ts";
import { Failure, Flows } from "./flows.ts";
import { KvCalls } from "./kv-calls.ts";
import { LeaseChecks } from "./lease-checks.ts";
import { Permissions } from "./permissions.ts";
import { RangeStreams } from "./range-streams.ts";
import { RuleCalls } from "./rule-calls.ts";
import { Sequencer } from "./sequencer.ts";
import { ShardClient } from "./shard-client.ts";
import { ShardHub } from "./shard-hub.ts";
import { ShardMonitor } from "./shard-monitor.ts";
import { ShardStatuses } from "./shard-statuses.ts";
import { ShardLockStore } from "./shard-lock-store.ts";
import { WatchGate } from "./watch-gate.ts";

/** The methods that need only the control group. One that is not here or replaced is refused. */
const UNCHANGED: readonly RegExp[] = [
  /^etcdserverpb\.(Lease|Auth)\//u,
  /^etcdserverpb\.(KV\/Compact|Cluster\/\w+|Maintenance\/(Alarm|Status|MoveLeader))$/u,
  /^(v3lockpb|v3electionpb)\./u,
  /^grpc\.health\.v1\.Health\//u,
  /^skeinpb\.(Members\/(Statuses|TransferLeader)|Settings\/\w+|Insight\/Activity)$/u,
];

export interface ShardServiceOptions {
  readonly context: ServiceContext;
  /** Still under construction: only its storage may be used at once. */
  readonly replica: Replica;
  readonly layout: Layout;
  readonly database: ShardDatabase;
  readonly node: () => ShardNode;
  readonly isReachable: (member: bigint) => boolean;
  readonly heartbeatMs: number;
}

/** Lives as long as one replica of the control group. */
export class ShardService implements ServiceExtension {
  readonly sequencer: Sequencer;
  readonly lockStore: ShardLockStore;
  readonly leaseChecks: LeaseChecks;
  readonly #permissions: Permissions;
  readonly monitor: ShardMonitor;
  readonly backend: SizedBackend;
  requestObserver: RequestObserver = () => {};
  readonly #options: ShardServiceOptions;
  readonly #flows: Flows;
  readonly #quota: Quota;
  readonly #client: ShardClient;
  readonly #coordinator: Coordinator;

  constructor(options: ShardServiceOptions) {
    const { context, replica, layout, database, node } = options;
    const { clock, random, lessor, memberId, consensus, electionTimeoutMs } = context;
    const flows = new Flows(clock, context.scheduler);
    const quota = new Quota(database.backend, context.quota.configuredBytes, context.quota.disk);
    const { backend } = replica.storage;
    const sequencer = new Sequencer({ context, backend, layout, quota, flows });
    const { ledger } = sequencer;
    const client = new ShardClient({
      isReachable: options.isReachable,
      heartbeatMs: options.heartbeatMs,
      memberId,
      ledger,
      placement: sequencer.placement,
      flows,
      link: () => node().link,
    });
    this.#options = options;
    this.#flows = flows;
    this.#quota = quota;
    this.#client = client;
    this.sequencer = sequencer;
    this.monitor = new ShardMonitor({
      context,
      layout,
      database,
      node,
      isReachable: options.isReachable,
      placement: sequencer.placement,
    });
    this.backend = database.backend;
    this.#coordinator = new Coordinator({
      flows,
      client,
      sequencer,
      lessor,
      random,
      memory: context.memory.account("ranges"),
      readBytesMax: context.memory.totalBytes,
      patienceMs: electionTimeoutMs,
      term: () => consensus.appliedTerm(),
    });
    const timeoutMs = proposalTimeoutMs(electionTimeoutMs);
    this.lockStore = new ShardLockStore({ flows, coordinator: this.#coordinator, timeoutMs });
    this.#permissions = new Permissions({ context, flows, client, sequencer });
    this.leaseChecks = new LeaseChecks(context, flows, this.#permissions);
  }

  readonly newHub = (options: WatchHubOptions): ShardHub => {
    const { context } = this.#options;
    const parts = {
      ledger: this.sequencer.ledger,
      flows: this.#flows,
      client: this.#client,
      memory: context.memory,
    };
    return new ShardHub({
      store: options.store,
      hashSeed: options.hashSeed,
      onWork: options.onWork,
      memory: parts.memory,
      ledger: parts.ledger,
      flows: parts.flows,
      client: parts.client,
      patienceMs: context.electionTimeoutMs,
    });
  };

  apply(
    entry: Entry,
    requestId: number,
    request: NonNullable<pb.InternalRaftRequest["request"]>,
    leases: LeaseEntries,
    user: AuthInfo,
  ): boolean {
    const { replica, node } = this.#options;
    if (request.case === "shardEntry") {
      this.sequencer.apply(entry, request.value, leases);
      replica.service.results.done(requestId);
      replica.service.watch.published();
      node().driver.ledgerChanged();
      return true;
    }
    if (request.case !== "leaseRevoke") return false;
    const lease = request.value.id;
    const registered = this.sequencer.ledger.leaseShards(lease);
    if (registered === null) return false;
    // The entry itself changes nothing. The member that waits for it has the shards commit.
    if (replica.service.proposer.proposedMs(requestId) < Infinity) {
      const revocation = { lease, since: registered.since, term: entry.term };
      replica.clock.defer(() => this.#revoke(requestId, revocation, user));
    }
    return true;
  }

  bind(handlers: readonly (Handler | null)[], replies: LargeReplies): readonly (Handler | null)[] {
    const { context } = this.#options;
    const [flows, coordinator, quota] = [this.#flows, this.#coordinator, this.#quota];
    const { sequencer } = this;
    const { placement } = sequencer;
    const kv = new KvCalls({
      context,
      flows,
      coordinator,
      sequencer: this.sequencer,
      permissions: this.#permissions,
      quota,
      replies,
      onAnswered: (...request) => this.requestObserver(...request),
    });
    const history = new HistoryCalls({
      context,
      replica: this.#options.replica,
      layout: this.#options.layout,
      node: this.#options.node,
      flows,
      client: this.#client,
    });
    const rules = new RuleCalls({
      context,
      flows,
      coordinator,
      kv,
      client: this.#client,
      sequencer: this.sequencer,
      permissions: this.#permissions,
    });
    const usual = (path: MethodPath): Handler => handlers[methodIdOf(path)]!;
    const timeToLive = usual("etcdserverpb.Lease/LeaseTimeToLive");
    const own: Partial<Record<MethodPath, Handler>> = {
      "etcdserverpb.KV/Range": { request: kv.range.bind(kv) },
      "etcdserverpb.KV/RangeStream": new RangeStreams(context, flows, kv),
      "etcdserverpb.KV/Put": { request: kv.put.bind(kv) },
      "etcdserverpb.KV/DeleteRange": { request: kv.deleteRange.bind(kv) },
      "etcdserverpb.KV/Txn": { request: kv.txn.bind(kv) },
      "etcdserverpb.Watch/Watch": new WatchGate(context, usual("etcdserverpb.Watch/Watch")),
      "etcdserverpb.Lease/LeaseRevoke": this.leaseChecks.beforeRevoke(
        usual("etcdserverpb.Lease/LeaseRevoke"),
      ),
      "etcdserverpb.Lease/LeaseLeases": this.leaseChecks.beforeList(
        usual("etcdserverpb.Lease/LeaseLeases"),
      ),
      "etcdserverpb.Lease/LeaseTimeToLive": {
        ...timeToLive,
        request: (callId, bytes, start, end) => {
          const { id, keys } = pb.decodeLeaseTimeToLiveRequest(bytes, start, end);
          if (keys) kv.timeToLiveWithKeys(callId, id);
          else timeToLive.request!(callId, bytes, start, end);
        },
      },
      "skeinpb.Shards/Drain": new DrainCalls({
        context,
        layout: this.#options.layout,
        flows,
        sequencer,
      }),
      "skeinpb.Shards/Status": new ShardStatuses({
        context,
        layout: this.#options.layout,
        node: this.#options.node,
        isReachable: this.#options.isReachable,
        flows,
        placement,
      }),
      "etcdserverpb.Maintenance/Snapshot": history.snapshot,
      "etcdserverpb.Maintenance/Hash": history.hash,
      "etcdserverpb.Maintenance/HashKV": history.hashKv,
      "skeinpb.Shards/Rules": rules.list,
      "skeinpb.Shards/SetRule": rules.set,
      "skeinpb.Settings/FeatureEnable": this.#withoutFederation(
        usual("skeinpb.Settings/FeatureEnable"),
      ),
      "etcdserverpb.Maintenance/Defragment": new DefragmentCalls({
        sink: context.sink,
        defragment: (done) => context.defragment(() => this.#defragmentShards(done)),
      }),
    };
    return METHODS.map(({ id, path }) => {
      const message = `skein: a sharded cluster does not support ${path} yet`;
      const refuse = (callId: CallId): void =>
        context.sink.finish(callId, Code.unimplemented, message);
      const unchanged = UNCHANGED.some((pattern) => pattern.test(path)) ? handlers[id] : null;
      return own[path as MethodPath] ?? unchanged ?? { request: refuse, open: refuse };
    });
  }

  problemOf(record: Uint8Array): string | null {
    return recordProblem(decodeRecord(record, 0, record.length), this.#options.layout.all.length);
  }

  stop(): void {
    this.#flows.stop();
  }

  #revoke(requestId: number, revocation: Revocation, user: AuthInfo): void {
    const { context, replica } = this.#options;
    const { results } = replica.service;
    const untilMs = this.#flows.nowMs + proposalTimeoutMs(context.electionTimeoutMs);
    const refusal = () => refusedByAlarm(context.alarms, "leaseRevoke", 0);
    const demand = { user, right: "delete", leases: [revocation.lease], refusal } as const;
    const check = () => this.#permissions.check(demand, untilMs);
    this.#flows.run(this.#coordinator.revoke(revocation, untilMs, check), (outcome) => {
      if (!(outcome instanceof Failure)) results.leaseRevoked(requestId, outcome);
      // After "timeout", the leader would never again try to revoke an expired lease.
      else results.failed(requestId, outcome.code === "timeout" ? "leaderFailed" : outcome.code);
    });
  }

  #withoutFederation(enable: Handler): Handler {
    const { sink } = this.#options.context;
    return {
      ...enable,
      request: (callId, ...raw) => {
        if (decodeFeatureRequest(...raw).name !== FEDERATION) enable.request!(callId, ...raw);
        else sink.finish(callId, Code.failedPrecondition, SHARDED);
      },
    };
  }

  /** Compact is answered before the shards have removed anything, so this waits for them. */
  #defragmentShards(done: () => void): void {
    const { node, database } = this.#options;
    node().driver.compactNow(() => database.defragmentation.request(done));
  }
}
