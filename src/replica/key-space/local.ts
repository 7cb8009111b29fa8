import { FEDERATION } from "../../proto/features.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import type { KeySpaceRequest, LogRequest } from "../../proto/log-request.ts";
import type { Entry } from "../../raft/types.ts";
import type { Handler } from "../../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { KeySpaceMethod } from "../../rpc/methods.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import { logSource } from "../../service/changes/change-source.ts";
import type { KeyConsensus } from "../../service/consensus.ts";
import type { ServiceHandlers } from "../../service/handlers.ts";
import type { KeySpace, KeyStorage } from "../../service/key-space.ts";
import type { LeaseKeeper } from "../../service/lease/lease-keeper.ts";
import { revocationsIn } from "../../service/lease/pending-revocations.ts";
import { LocalLockStore } from "../../service/lock/lock-store.ts";
import { promotionExtensionMs } from "../../state/lease/limits.ts";
import { WatchHub } from "../../state/mvcc/watch/hub.ts";
import type { KeySpaceHost } from "./host.ts";

/** The key space of an ordinary cluster: the replica's log orders the keys in its store. */
export class LocalKeySpace implements KeySpace {
  readonly storage: KeyStorage;
  readonly consensus: KeyConsensus;
  readonly leaseKeeper: LeaseKeeper;
  readonly mayCompact = true;
  readonly appliesUnsynced = true;
  readonly isBlocked = false;
  readonly #host: KeySpaceHost;
  readonly #newFederation: (local: KeySpace) => KeySpace;

  /** `newFederation` builds the key space that replaces this one when a federation begins. */
  constructor(host: KeySpaceHost, newFederation: (local: KeySpace) => KeySpace) {
    const { store, platform } = host;
    this.#host = host;
    this.#newFederation = newFederation;
    this.consensus = ownConsensus(host);
    this.leaseKeeper = host.leaderLeases;
    this.storage = {
      backend: host.storage.backend,
      lockStore: new LocalLockStore(store, platform.clock),
      renewalCheck: null,
      healthChecks: new Map(),
      missingShare: () => null,
      newHub: (options) => new WatchHub(options),
      newChangeSource: logSource,
      registerMetrics: () => ({
        keyCount: () => store.keyCount,
        count: (name) => store.counts[name],
      }),
    };
  }

  handlers(usual: ServiceHandlers): Record<KeySpaceMethod, Handler> {
    const { service, store } = this.#host;
    const header = () => service.header.toObject(store.currentRevision);
    const notFederated = this.#answering(() => WIRE_ERRORS.notFederated);
    const notSharded = this.#answering(() => WIRE_ERRORS.notSharded);
    return {
      "skeinpb.Federation/Status": this.#answering(() =>
        pb.encodeFederationStatusToBytes({ ...pb.createFederationStatus(), header: header() }),
      ),
      "skeinpb.Federation/Configure": notFederated,
      "skeinpb.Federation/Remove": notFederated,
      "skeinpb.Federation/Switchover": notFederated,
      "skeinpb.Federation/Promote": notFederated,
      "skeinpb.Federation/Rejoin": notFederated,
      "skeinpb.Federation/Divergence": notFederated,
      // The caller may remember a federation that this cluster has forgotten.
      "skeinpb.Federation/Peer": {
        request: (callId, bytes, start, end) => {
          const peer = this.#federate().handlers(usual)["skeinpb.Federation/Peer"]!;
          peer.request!(callId, bytes, start, end);
        },
      },
      "skeinpb.Shards/Status": this.#answering(() =>
        pb.encodeShardStatusToBytes({ ...pb.createShardStatus(), header: header() }),
      ),
      "skeinpb.Shards/Routes": this.#answering(() =>
        pb.encodeShardRoutesToBytes({ ...pb.createShardRoutes(), header: header() }),
      ),
      "skeinpb.Shards/Rules": notSharded,
      "skeinpb.Shards/KeyHash": notSharded,
      "skeinpb.Shards/SetRule": notSharded,
      "skeinpb.Shards/Drain": notSharded,
    };
  }

  admit(): null {
    return null;
  }

  refusals(): readonly Refusal[] {
    return NO_REFUSALS;
  }

  problemOf(request: KeySpaceRequest): string {
    return FOREIGN_REQUESTS[request.case];
  }

  applyEntry(): null {
    return null;
  }

  /** An entry of a federation can reach the log after the federation has ended. */
  applyRequest(_entry: Entry, requestId: number, request: LogRequest): boolean {
    if (request.case !== "federation") return false;
    this.#host.service.results.done(requestId);
    return true;
  }

  readable(round: number): void {
    this.#host.service.keyReads.readable(round);
  }

  termBegun(term: number): void {
    promoteLessor(this.#host, term);
  }

  featuresChanged(features: readonly string[]): void {
    if (features.includes(FEDERATION)) this.#federate();
  }

  // The service and the Raft group do all the work of this key space.
  start(): void {}
  stop(): void {}
  endCalls(): void {}

  #federate(): KeySpace {
    const next = this.#newFederation(this);
    this.#host.replaceKeySpace(next);
    return next;
  }

  /** A handler that gives the same answer to every well-formed request. */
  #answering(answer: () => Uint8Array | WireError): Handler {
    const { calls } = this.#host.dispatcher;
    return {
      request: (callId, bytes, start, end) => {
        calls.find(callId)!.method.decode(bytes, start, end);
        const result = answer();
        if (result instanceof Uint8Array) calls.reply(callId, result, 0, result.length);
        else calls.finish(callId, result.code, result.message);
      },
    };
  }
}

/** Why a key space refuses the log entries of another one. */
export const FOREIGN_REQUESTS: Readonly<Record<KeySpaceRequest["case"], string>> = {
  federation: "the cluster is in no federation",
  shardEntry: "the cluster has no shards",
};

/** The consensus on keys of a cluster that follows no other: that of its own Raft group. */
export function ownConsensus({ service, group }: KeySpaceHost): KeyConsensus {
  return {
    ...service.clusterConsensus,
    scope: "keys",
    pendingRevocations: () => revocationsIn(group.unapplied()),
    isAlone: () => service.clusterConsensus.readNow(),
  };
}

/** Lets a leader expire leases. Only after the first entry of its term does it know all leases. */
export function promoteLessor(host: KeySpaceHost, term: number): void {
  const { lessor, group, config, platform } = host;
  // A refused conf change is also an empty entry, so the lessor may be primary already.
  if (lessor.isPrimary || !group.isLeader || term !== group.term) return;
  lessor.promote(promotionExtensionMs(config.electionTimeoutMs), platform.clock.monotonicMs());
}
