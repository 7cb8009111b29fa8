// skeinpb.Shards/Drain: makes a member give up its replicas, or take replicas again.

import { createPlacementChange } from "../../proto/gen/shardpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { Failure, type Flow, type Flows } from "../api/flows.ts";
import type { Sequencer } from "../api/sequencer.ts";
import type { Layout } from "../protocol/layout.ts";

export interface DrainCallsOptions {
  readonly host: KeySpaceHost;
  readonly layout: Layout;
  readonly flows: Flows;
  readonly sequencer: Sequencer;
}

/** Answers once the mark is replicated. The planner then moves the replicas. */
export class DrainCalls implements Handler {
  readonly #options: DrainCallsOptions;

  constructor(options: DrainCallsOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { host, flows } = this.#options;
    flows.run(this.#drain(callId, pb.decodeShardDrainRequest(bytes, start, end)), (outcome) => {
      if (outcome instanceof Failure) {
        const { code, message } = WIRE_ERRORS[outcome.code];
        return host.service.sink.finish(callId, code, message);
      }
      const reply = pb.encodeShardDrainResponseToBytes(outcome);
      host.service.sink.reply(callId, reply, 0, reply.length);
    });
  }

  *#drain(
    callId: CallId,
    { id: member, action }: pb.ShardDrainRequest,
  ): Flow<pb.ShardDrainResponse> {
    const { host, layout, flows, sequencer } = this.#options;
    const { membership, store } = host;
    const { header } = host.service;
    const { placement } = sequencer;
    const untilMs = flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
    const undrained = (): bigint[] =>
      membership.list().flatMap(({ id }) => (placement.isDrained(id) ? [] : [id]));
    const isDrained = action === pb.ShardDrainRequestAction.DRAIN;
    const isChange = isDrained || action === pb.ShardDrainRequestAction.UNDO;
    for (;;) {
      yield* sequencer.catchUp(untilMs);
      if (membership.get(member) === undefined) throw new Failure("memberNotFound");
      if (!isChange || placement.isDrained(member) === isDrained) break;
      if (isDrained && undrained().length === 1) throw new Failure("lastUndrained");
      if (flows.nowMs >= untilMs || !host.service.isLive(callId)) throw new Failure("timeout");
      const value = { ...createPlacementChange(), drain: { member, isDrained } };
      // The record may be lost, or lose to another drain.
      yield* sequencer.record({ case: "placement", value }, untilMs);
    }
    const isHeld = (group: number): boolean => placement.holdersOf(group).includes(member);
    return {
      header: header.toObject(store.currentRevision),
      drained: placement.isDrained(member),
      // During a split, the member may hold a group without shards.
      replicas:
        sequencer.ledger.routing.countShards(isHeld) || Number(placement.groups.some(isHeld)),
      replicaCount: Math.min(layout.replicas, undrained().length),
      reduced: undrained().length < layout.replicas,
    };
  }
}
