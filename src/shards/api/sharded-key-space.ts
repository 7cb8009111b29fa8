// Makes the service of a control replica answer for the whole key space.

import type { IdMap } from "../../base/id-map.ts";
import { FEDERATION } from "../../proto/features.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { createRevocation, decodeRecord } from "../../proto/gen/shardpb.ts";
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
import type { WatchHubOptions } from "../../state/mvcc/watch/hub.ts";
import { EffectSource } from "../changes/effect-source.ts";
import type { Link } from "../node/link.ts";
import type { ShardNode } from "../node/shard-node.ts";
import { DrainCalls } from "../placement/drain-calls.ts";
import { Splitter } from "../placement/splitter.ts";
import type { Layout } from "../protocol/layout.ts";
import { recordProblem } from "../protocol/ledger.ts";
import { HistoryCalls } from "../snapshot/history-calls.ts";
import type { GroupFiles } from "../store/group-files.ts";
import { CallMemories } from "./call-memory.ts";
import { Coordinator } from "./coordinator.ts";
import { Flows } from "./flows.ts";
import { KvCalls } from "./kv-calls.ts";
import { LeaseChecks } from "./lease-checks.ts";
import { Permissions } from "./permissions.ts";
import { RangeStreams } from "./range-streams.ts";
import { Revocations } from "./revocations.ts";
import { routeCalls } from "./route-calls.ts";
import { RuleCalls } from "./rule-calls.ts";
import { Sequencer } from "./sequencer.ts";
import { GroupClient } from "./group-client.ts";
import { ShardHub } from "../watch/shard-hub.ts";
import { ShardMonitor } from "./shard-monitor.ts";
import { ShardStatuses } from "./shard-statuses.ts";
import { ShardLockStore } from "./shard-lock-store.ts";
import { WatchGate } from "../watch/watch-gate.ts";
import { WriteBatches } from "./write-batches.ts";

const NO_FEDERATION = "skein: a sharded cluster cannot be in a federation";
/** The first of the two bytes of the tag with which a ShardEntry begins. */
const ENTRY_TAG = ((RequestField.shardEntry * 8 + 2) & 0x7f) | 0x80;
/** Of the memory limit. A response is held decoded and encoded, beside an earlier, unread one. */
const READ_FRACTION_MAX = 1 / 8;

export interface ShardedKeySpaceOptions {
  readonly host: KeySpaceHost;
  readonly layout: Layout;
  readonly files: GroupFiles;
  readonly node: () => ShardNode;
  readonly isReachable: (member: bigint) => boolean;
}

/** The key space of a sharded cluster. It lives as long as one replica of the control group. */
export class ShardedKeySpace implements KeySpace {
  readonly storage: KeyStorage;
  readonly consensus: KeyConsensus;
  readonly leaseKeeper: LeaseKeeper;
  readonly mayCompact = true;
  readonly appliesUnsynced = false;
  readonly isBlocked = false;
  readonly sequencer: Sequencer;
  readonly splitter: Splitter;
  readonly #batches: WriteBatches;
  readonly #revocations: Revocations;
  readonly #leaseChecks: LeaseChecks;
  readonly #permissions: Permissions;
  readonly #memories: CallMemories;
  readonly #monitor: ShardMonitor;
  readonly #options: ShardedKeySpaceOptions;
  readonly #flows: Flows;
  readonly #quota: Quota;
  readonly #client: GroupClient;
  readonly #coordinator: Coordinator;

  constructor(options: ShardedKeySpaceOptions) {
    const { host, layout, files, node, isReachable } = options;
    const { clock, memory } = host.platform;
    const { memberId, storage } = host;
    const { electionTimeoutMs, heartbeatIntervalMs: heartbeatMs } = host.config;
    const link = (): Link => node().link;
    const isUp = (member: bigint): boolean => member === memberId || isReachable(member);
    this.#options = options;
    const flows = (this.#flows = new Flows(clock, host.service.scheduler));
    // The second copy of a group that splits must not raise an alarm.
    const sizes = files.sizes((group) => this.sequencer.ledger.routing.all.includes(group));
    const quota = (this.#quota = new Quota(
      sizes,
      storage.quota.configuredBytes,
      storage.quota.disk,
    ));
    const sequencer = (this.sequencer = new Sequencer({
      host,
      backend: storage.backend,
      layout,
      quota,
      flows,
      onRevoked: (revocation, revision) => this.#revocations.revoked(revocation, revision),
    }));
    const { ledger, placement } = sequencer;
    const client = new GroupClient({ isUp, heartbeatMs, memberId, ledger, placement, flows, link });
    this.#client = client;
    this.#batches = new WriteBatches({
      clock,
      sequencer,
      link,
      isUp,
      memory: memory.account("proposals"),
      heartbeatMs,
      electionTimeoutMs,
    });
    const coordinator = (this.#coordinator = this.#newCoordinator());
    const memories = (this.#memories = new CallMemories(host));
    const permissions = new Permissions({ host, flows, client, sequencer, memories });
    this.#permissions = permissions;
    this.#revocations = this.#newRevocations();
    this.splitter = new Splitter({ host, flows, client, sequencer, coordinator, link });
    this.#monitor = new ShardMonitor({ host, ledger, node, isReachable, placement });
    this.#leaseChecks = new LeaseChecks(host, flows, permissions, memories);
    const timeoutMs = proposalTimeoutMs(electionTimeoutMs);
    this.consensus = {
      ...ownConsensus(host),
      pendingRevocations: () => this.#pendingRevocations(),
      // With shards, learners take writes too.
      isAlone: () => host.service.clusterConsensus.readNow() && host.membership.list().length === 1,
    };
    this.leaseKeeper = host.leaderLeases;
    this.storage = {
      backend: sizes,
      lockStore: new ShardLockStore({
        flows,
        coordinator,
        memory: memory.account("locks"),
        timeoutMs,
      }),
      renewalCheck: this.#leaseChecks,
      healthChecks: new Map([["shards", () => this.#monitor.problem()]]),
      missingShare: () => node().missingShare(),
      newHub: (hubOptions) => this.#newHub(hubOptions),
      newChangeSource: this.#newChangeSource,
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
      this.#batches.ledgerChanged();
      return true;
    }
    if (request.case !== "leaseRevoke") return false;
    const lease = request.value.id;
    const registered = this.sequencer.ledger.leaseGroups(lease);
    if (registered === null) return false;
    // The entry itself changes nothing. The member that waits for it has the groups commit.
    const { journal, ledger } = this.sequencer;
    journal.add({ index: entry.index, revision: ledger.revision, taken: 0, ended: [] });
    if (host.service.proposer.proposedMs(requestId) < Infinity) {
      const { since } = registered;
      const { term, index } = entry;
      this.#revocations.add(requestId, { ...createRevocation(), lease, since, term, index }, user);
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
    return recordProblem(decodeRecord(record, 0, record.length));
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
    this.#batches.stop();
  }

  #newRevocations(): Revocations {
    return new Revocations({
      host: this.#options.host,
      flows: this.#flows,
      client: this.#client,
      sequencer: this.sequencer,
      coordinator: this.#coordinator,
      permissions: this.#permissions,
    });
  }

  #newCoordinator(): Coordinator {
    const { platform, config, lessor } = this.#options.host;
    const { memory, random } = platform;
    return new Coordinator({
      flows: this.#flows,
      client: this.#client,
      batches: this.#batches,
      sequencer: this.sequencer,
      lessor,
      random,
      readBytesMax: Math.min(memory.totalBytes, memory.limitBytes * READ_FRACTION_MAX),
      resultBytesMax: memory.capBytes("replies"),
      repeatedKeysMax: config.maxTxnRepeatedKeys,
      patienceMs: config.electionTimeoutMs,
    });
  }

  #ownHandlers(usual: ServiceHandlers): Record<PathWith<"onShards", "own">, Handler> {
    const { host, layout, node, isReachable } = this.#options;
    const flows = this.#flows;
    const coordinator = this.#coordinator;
    const client = this.#client;
    const sequencer = this.sequencer;
    const permissions = this.#permissions;
    const { placement, ledger } = sequencer;
    const kv = new KvCalls({
      host,
      flows,
      coordinator,
      sequencer,
      permissions,
      memories: this.#memories,
      quota: this.#quota,
      client,
      batches: this.#batches,
    });
    const history = new HistoryCalls({ host, ledger, node, flows, client });
    const rules = new RuleCalls({ host, flows, coordinator, kv, client, sequencer, permissions });
    const cancel = kv.cancel.bind(kv);
    const timeToLive = usual["etcdserverpb.Lease/LeaseTimeToLive"];
    return {
      "etcdserverpb.KV/Range": { request: kv.range.bind(kv), cancel },
      "etcdserverpb.KV/RangeStream": new RangeStreams(host, flows, kv),
      "etcdserverpb.KV/Put": { request: kv.writes.put.bind(kv.writes), cancel },
      "etcdserverpb.KV/DeleteRange": { request: kv.writes.deleteRange.bind(kv.writes), cancel },
      "etcdserverpb.KV/Txn": { request: kv.writes.txn.bind(kv.writes), cancel },
      "etcdserverpb.Watch/Watch": new WatchGate(host, usual["etcdserverpb.Watch/Watch"]),
      "etcdserverpb.Lease/LeaseRevoke": this.#leaseChecks.beforeRevoke(
        usual["etcdserverpb.Lease/LeaseRevoke"],
      ),
      "etcdserverpb.Lease/LeaseLeases": this.#leaseChecks.beforeList(
        usual["etcdserverpb.Lease/LeaseLeases"],
      ),
      "etcdserverpb.Lease/LeaseTimeToLive": {
        ...this.#leaseChecks.cancellable(timeToLive),
        request: (callId, bytes, start, end) => {
          const { id, keys } = pb.decodeLeaseTimeToLiveRequest(bytes, start, end);
          if (keys) kv.timeToLiveWithKeys(callId, id);
          else timeToLive.request!(callId, bytes, start, end);
        },
      },
      "skeinpb.Shards/Drain": new DrainCalls({ host, layout, flows, sequencer }),
      "skeinpb.Shards/Status": new ShardStatuses({
        host,
        ledger,
        node,
        isReachable,
        flows,
        placement,
      }),
      "etcdserverpb.Maintenance/Snapshot": history.snapshot,
      "etcdserverpb.Maintenance/Hash": history.hash,
      "etcdserverpb.Maintenance/HashKV": history.hashKv,
      "skeinpb.Shards/Routes": routeCalls(host, sequencer),
      "skeinpb.Changes/Snapshot": history.seed,
      "skeinpb.Shards/KeyHash": history.keyHash,
      "skeinpb.Shards/Rules": rules.list,
      "skeinpb.Shards/SetRule": rules.set,
      "skeinpb.Settings/FeatureEnable": this.#withoutFederation(
        usual["skeinpb.Settings/FeatureEnable"],
      ),
      "etcdserverpb.Maintenance/Defragment": new DefragmentCalls({
        sink: host.service.sink,
        defragment: (done) => this.#defragment(done),
      }),
    };
  }

  readonly #newChangeSource: KeyStorage["newChangeSource"] = (cursor, wake) => {
    const { host, node } = this.#options;
    const { ledger, journal } = this.sequencer;
    const flows = this.#flows;
    const client = this.#client;
    return new EffectSource({ host, ledger, journal, flows, client, node }, cursor, wake);
  };

  #newHub({ store, hashSeed, onWork }: WatchHubOptions): ShardHub {
    const { host, node, isReachable } = this.#options;
    const { memory, random } = host.platform;
    return new ShardHub({
      store,
      hashSeed,
      onWork,
      memory,
      feeds: {
        ledger: this.sequencer.ledger,
        flows: this.#flows,
        client: this.#client,
        link: () => node().link,
        isReachable,
        random,
        eventMemory: memory.account("replicaAnswers"),
        heartbeatMs: host.config.heartbeatIntervalMs,
        electionTimeoutMs: host.config.electionTimeoutMs,
      },
    });
  }

  /** The commit of the shards completes a revocation, so that entry counts too. */
  #pendingRevocations(): IdMap<true> {
    const entries = this.#options.host.group.unapplied();
    const ids = revocationsIn(entries);
    for (const { data } of entries) {
      if (data[0] !== ENTRY_TAG) continue;
      const { request } = pb.decodeInternalRaftRequest(data, 0, data.length);
      if (request?.case !== "shardEntry") continue;
      const { record } = decodeRecord(request.value.record, 0, request.value.record.length);
      if (record?.case !== "commit") continue;
      for (const { lease } of record.value.revocations) ids.set(lease, true);
    }
    return ids;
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

  #defragment(done: (damage?: Error) => void): void {
    this.#options.host.storage.defragment((damage) => {
      if (damage === undefined) this.#defragmentShards(done);
      else done(damage);
    });
  }

  /** Compact is answered before the shards have removed anything, so this waits for them. */
  #defragmentShards(done: (error?: Error) => void): void {
    const { node, files } = this.#options;
    node().driver.compactNow(() => files.defragment(done));
  }
}
