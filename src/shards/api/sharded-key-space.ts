// Makes the service of a control replica answer for the whole key space.

import type { IdMap } from "../../base/id-map.ts";
import { FEDERATION } from "../../proto/features.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { decodeRecord, type Revocation } from "../../proto/gen/shardpb.ts";
import { decodeFeatureRequest } from "../../proto/gen/skeinpb.ts";
import { type KeySpaceRequest, type LogRequest, RequestField } from "../../proto/log-request.ts";
import type { Entry } from "../../raft/types.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { FOREIGN_REQUESTS, ownConsensus, promoteLessor } from "../../replica/key-space/local.ts";
import type { Handler } from "../../rpc/call.ts";
import { type MethodPath, METHODS, type PathWith } from "../../rpc/methods.ts";
import type { Refusal } from "../../rpc/refusal.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import type { KeyConsensus } from "../../service/consensus.ts";
import type { ServiceHandlers } from "../../service/handlers.ts";
import type { KeySpace, KeyStorage, SomeHandlers } from "../../service/key-space.ts";
import type { LeaseKeeper } from "../../service/lease/lease-keeper.ts";
import { revocationsIn } from "../../service/lease/pending-revocations.ts";
import { DefragmentCalls } from "../../service/maintenance/defragment-calls.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { LeaseEntries } from "../../state/apply/lease-entries.ts";
import { Quota } from "../../state/apply/quota.ts";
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

const NO_FEDERATION = "skein: a sharded cluster cannot be in a federation";
/** The first of the two bytes of the tag with which a ShardEntry begins. */
const ENTRY_TAG = ((RequestField.shardEntry * 8 + 2) & 0x7f) | 0x80;

export interface ShardedKeySpaceOptions {
  readonly host: KeySpaceHost;
  readonly layout: Layout;
  readonly database: ShardDatabase;
  readonly node: () => ShardNode;
  readonly isReachable: (member: bigint) => boolean;
}

/** The key space of a sharded cluster. It lives as long as one replica of the control group. */
export class ShardedKeySpace implements KeySpace {
  readonly storage: KeyStorage;
  readonly consensus: KeyConsensus;
  readonly leaseKeeper: LeaseKeeper;
  readonly mayCompact = true;
  readonly isBlocked = false;
  readonly sequencer: Sequencer;
  readonly #leaseChecks: LeaseChecks;
  readonly #permissions: Permissions;
  readonly #monitor: ShardMonitor;
  readonly #options: ShardedKeySpaceOptions;
  readonly #flows: Flows;
  readonly #quota: Quota;
  readonly #client: ShardClient;
  readonly #coordinator: Coordinator;

  constructor(options: ShardedKeySpaceOptions) {
    const { host, layout, database, node, isReachable } = options;
    const { clock, random } = host.platform;
    const { lessor, memberId } = host;
    const { clusterConsensus } = host.service;
    const { electionTimeoutMs } = host.config;
    const flows = new Flows(clock, host.service.scheduler);
    const quota = new Quota(
      database.backend,
      host.storage.quota.configuredBytes,
      host.storage.quota.disk,
    );
    const { backend } = host.storage;
    const sequencer = new Sequencer({ host, backend, layout, quota, flows });
    const { ledger, placement } = sequencer;
    const client = new ShardClient({
      isReachable,
      heartbeatMs: host.config.heartbeatIntervalMs,
      memberId,
      ledger,
      placement,
      flows,
      link: () => node().link,
    });
    this.#options = options;
    this.#flows = flows;
    this.#quota = quota;
    this.#client = client;
    this.sequencer = sequencer;
    this.#monitor = new ShardMonitor({ host, layout, node, isReachable, placement });
    this.#coordinator = new Coordinator({
      flows,
      client,
      sequencer,
      lessor,
      random,
      memory: host.platform.memory.account("ranges"),
      readBytesMax: host.platform.memory.totalBytes,
      patienceMs: electionTimeoutMs,
      term: () => clusterConsensus.appliedTerm(),
    });
    const timeoutMs = proposalTimeoutMs(electionTimeoutMs);
    this.#permissions = new Permissions({ host, flows, client, sequencer });
    this.#leaseChecks = new LeaseChecks(host, flows, this.#permissions);
    this.consensus = {
      ...ownConsensus(host),
      pendingRevocations: () => this.#pendingRevocations(),
    };
    this.leaseKeeper = host.leaderLeases;
    this.storage = {
      backend: database.backend,
      lockStore: new ShardLockStore({ flows, coordinator: this.#coordinator, timeoutMs }),
      renewalCheck: this.#leaseChecks,
      healthChecks: new Map([["shards", () => this.#monitor.problem()]]),
      newHub: (hubOptions) => this.#newHub(hubOptions),
      registerMetrics: (metrics) => this.#monitor.registerMetrics(metrics),
    };
  }

  applyEntry(): null {
    return null;
  }

  applyRequest(
    entry: Entry,
    requestId: number,
    request: LogRequest,
    leases: LeaseEntries,
    user: AuthInfo,
  ): boolean {
    const { host, node } = this.#options;
    if (request.case === "shardEntry") {
      this.sequencer.apply(entry, request.value, leases);
      host.service.results.done(requestId);
      host.watch().published();
      node().driver.ledgerChanged();
      return true;
    }
    if (request.case !== "leaseRevoke") return false;
    const lease = request.value.id;
    const registered = this.sequencer.ledger.leaseShards(lease);
    if (registered === null) return false;
    // The entry itself changes nothing. The member that waits for it has the shards commit.
    if (host.service.proposer.proposedMs(requestId) < Infinity) {
      const revocation = { lease, since: registered.since, term: entry.term };
      host.platform.clock.defer(() => this.#revoke(requestId, revocation, user));
    }
    return true;
  }

  handlers(usual: ServiceHandlers): SomeHandlers {
    const { sink } = this.#options.host.service;
    const handlers: SomeHandlers = this.#ownHandlers(usual);
    for (const { path } of METHODS.filter(({ onShards }) => onShards === "refused")) {
      const message = `skein: a sharded cluster does not support ${path} yet`;
      const refuse = (callId: CallId): void => sink.finish(callId, Code.unimplemented, message);
      handlers[path as MethodPath] = { request: refuse, open: refuse };
    }
    return handlers;
  }

  admit(): null {
    return null;
  }

  refusals(): readonly Refusal[] {
    return this.#monitor.refusals();
  }

  problemOf(request: KeySpaceRequest): string | null {
    if (request.case !== "shardEntry") return FOREIGN_REQUESTS[request.case];
    const { record } = request.value;
    return recordProblem(decodeRecord(record, 0, record.length), this.#options.layout.all.length);
  }

  readable(round: number): void {
    this.#options.host.service.keyReads.readable(round);
  }

  termBegun(term: number): void {
    promoteLessor(this.#options.host, term);
  }

  featuresChanged(): void {}

  // The shards belong to `Sharding`, and run on without this replica.
  start(): void {}
  stop(): void {}

  endCalls(): void {
    this.#flows.stop();
  }

  #ownHandlers(usual: ServiceHandlers): Record<PathWith<"onShards", "own">, Handler> {
    const { host, layout, node, isReachable } = this.#options;
    const [flows, coordinator, client] = [this.#flows, this.#coordinator, this.#client];
    const [sequencer, permissions] = [this.sequencer, this.#permissions];
    const { placement } = sequencer;
    const kv = new KvCalls({
      host,
      flows,
      coordinator,
      sequencer,
      permissions,
      quota: this.#quota,
      replies: host.service.replies,
      onAnswered: host.observeRequest,
    });
    const history = new HistoryCalls({ host, layout, node, flows, client });
    const rules = new RuleCalls({ host, flows, coordinator, kv, client, sequencer, permissions });
    const timeToLive = usual["etcdserverpb.Lease/LeaseTimeToLive"];
    return {
      "etcdserverpb.KV/Range": { request: kv.range.bind(kv) },
      "etcdserverpb.KV/RangeStream": new RangeStreams(host, flows, kv),
      "etcdserverpb.KV/Put": { request: kv.put.bind(kv) },
      "etcdserverpb.KV/DeleteRange": { request: kv.deleteRange.bind(kv) },
      "etcdserverpb.KV/Txn": { request: kv.txn.bind(kv) },
      "etcdserverpb.Watch/Watch": new WatchGate(host, usual["etcdserverpb.Watch/Watch"]),
      "etcdserverpb.Lease/LeaseRevoke": this.#leaseChecks.beforeRevoke(
        usual["etcdserverpb.Lease/LeaseRevoke"],
      ),
      "etcdserverpb.Lease/LeaseLeases": this.#leaseChecks.beforeList(
        usual["etcdserverpb.Lease/LeaseLeases"],
      ),
      "etcdserverpb.Lease/LeaseTimeToLive": {
        ...timeToLive,
        request: (callId, bytes, start, end) => {
          const { id, keys } = pb.decodeLeaseTimeToLiveRequest(bytes, start, end);
          if (keys) kv.timeToLiveWithKeys(callId, id);
          else timeToLive.request!(callId, bytes, start, end);
        },
      },
      "skeinpb.Shards/Drain": new DrainCalls({ host, layout, flows, sequencer }),
      "skeinpb.Shards/Status": new ShardStatuses({
        host,
        layout,
        node,
        isReachable,
        flows,
        placement,
      }),
      "etcdserverpb.Maintenance/Snapshot": history.snapshot,
      "etcdserverpb.Maintenance/Hash": history.hash,
      "etcdserverpb.Maintenance/HashKV": history.hashKv,
      "skeinpb.Shards/Rules": rules.list,
      "skeinpb.Shards/SetRule": rules.set,
      "skeinpb.Settings/FeatureEnable": this.#withoutFederation(
        usual["skeinpb.Settings/FeatureEnable"],
      ),
      "etcdserverpb.Maintenance/Defragment": new DefragmentCalls({
        sink: host.service.sink,
        defragment: (done) => host.storage.defragment(() => this.#defragmentShards(done)),
      }),
    };
  }

  #newHub({ store, hashSeed, onWork }: WatchHubOptions): ShardHub {
    const { platform, config } = this.#options.host;
    return new ShardHub({
      store,
      hashSeed,
      onWork,
      ledger: this.sequencer.ledger,
      flows: this.#flows,
      client: this.#client,
      memory: platform.memory,
      patienceMs: config.electionTimeoutMs,
    });
  }

  /** The commit of the shards completes a revocation, so that entry counts too. */
  #pendingRevocations(): IdMap<true> {
    const entries = this.#options.host.group.unapplied();
    const ids = revocationsIn(entries);
    for (const { data } of entries) {
      if (data[0] !== ENTRY_TAG) continue;
      const { request } = pb.decodeInternalRaftRequest(data, 0, data.length);
      if (request?.case === "shardEntry") ids.set(request.value.revokedLease, true);
    }
    return ids;
  }

  #revoke(requestId: number, revocation: Revocation, user: AuthInfo): void {
    const { host } = this.#options;
    const { results } = host.service;
    const untilMs = this.#flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
    const refusal = () => refusedByAlarm(host.alarms, "leaseRevoke", 0);
    const demand = { user, right: "delete", leases: [revocation.lease], refusal } as const;
    const check = () => this.#permissions.check(demand, untilMs);
    this.#flows.run(this.#coordinator.revoke(revocation, untilMs, check), (outcome) => {
      if (!(outcome instanceof Failure)) results.leaseRevoked(requestId, outcome);
      // After "timeout", the leader would never again try to revoke an expired lease.
      else results.failed(requestId, outcome.code === "timeout" ? "leaderFailed" : outcome.code);
    });
  }

  #withoutFederation(enable: Handler): Handler {
    const { sink } = this.#options.host.service;
    return {
      ...enable,
      request: (callId, ...raw) => {
        if (decodeFeatureRequest(...raw).name !== FEDERATION) enable.request!(callId, ...raw);
        else sink.finish(callId, Code.failedPrecondition, NO_FEDERATION);
      },
    };
  }

  /** Compact is answered before the shards have removed anything, so this waits for them. */
  #defragmentShards(done: () => void): void {
    const { node, database } = this.#options;
    node().driver.compactNow(() => database.defragmentation.request(done));
  }
}
