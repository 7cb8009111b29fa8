// skeinpb.Shards/Status: the placement, compared with what each member says that it holds.

import { createRequest, type HeldReplica, type Inventory } from "../../proto/gen/shardpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { Link } from "../node/link.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Placement } from "../protocol/placement.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

export interface ShardStatusesOptions {
  readonly host: KeySpaceHost;
  readonly ledger: Ledger;
  readonly placement: Placement;
  readonly flows: Flows;
  readonly node: () => { readonly link: Link };
  readonly isReachable: (member: bigint) => boolean;
}

/** One member's answer; null if it gave none. */
interface Polled {
  readonly id: bigint;
  readonly name: string;
  readonly inventory: Inventory | null;
}

/** Invariant: at most one poll is in flight, however many clients call. */
export class ShardStatuses implements Handler {
  readonly #options: ShardStatusesOptions;
  /** The calls that wait, and whether each wants all shards. */
  readonly #waiting = new Map<CallId, boolean>();
  #isPolling = false;

  constructor(options: ShardStatusesOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    this.#waiting.set(callId, pb.decodeShardStatusRequest(bytes, start, end).all);
    if (this.#isPolling) return;
    this.#isPolling = true;
    const { host, flows } = this.#options;
    const polls = host.membership.list().map(({ id, name }) => this.#poll(id, name));
    flows.run(flows.all(polls), (polled) => {
      const calls = [...this.#waiting];
      this.#waiting.clear();
      this.#isPolling = false;
      if (!(polled instanceof Failure)) return this.#answer(calls, this.#statusOf(polled));
      const { code, message } = WIRE_ERRORS[polled.code];
      for (const [id] of calls) host.service.sink.finish(id, code, message);
    });
  }

  cancel(callId: CallId): void {
    this.#waiting.delete(callId);
  }

  *#poll(id: bigint, name: string): Flow<Polled> {
    const { host, flows, node, isReachable } = this.#options;
    if (id !== host.memberId && !isReachable(id)) return { id, name, inventory: null };
    const request = { ...createRequest(), kind: { case: "inventory", value: true } } as const;
    const untilMs = flows.nowMs + host.config.electionTimeoutMs;
    const inventory = yield* flows.wait<Inventory>(untilMs, (done) => {
      node().link.ask(id, request, (answer) => done(answer.inventory ?? null));
    });
    return { id, name, inventory };
  }

  #answer(calls: readonly (readonly [CallId, boolean])[], status: pb.ShardStatus): void {
    const notable = status.shards.filter(
      ({ leader, available, moving }) =>
        leader === 0n || moving || available.length < status.replicaCount,
    );
    const full = pb.encodeShardStatusToBytes(status);
    const short = pb.encodeShardStatusToBytes({ ...status, shards: notable });
    for (const [callId, wantsAll] of calls) {
      const reply = wantsAll ? full : short;
      this.#options.host.service.sink.reply(callId, reply, 0, reply.length);
    }
  }

  #statusOf(polled: readonly Polled[]): pb.ShardStatus {
    const { host, ledger, placement } = this.#options;
    const { routing } = ledger;
    const held = new Map(routing.all.map((group) => [group, new Map<bigint, HeldReplica>()]));
    for (const { id, inventory } of polled) {
      for (const replica of inventory?.replicas ?? []) held.get(replica.group)?.set(id, replica);
    }
    const shards = routing.table.ranges.flatMap(({ group, first, end }) => {
      const info = groupInfo(group, placement, held.get(group)!);
      return Array.from({ length: end - first }, (_, at) => ({ ...info, shard: first + at }));
    });
    return {
      header: host.service.header.toObject(host.store.currentRevision),
      shardCount: shards.length,
      replicaCount: Math.min(placement.replicasWanted, polled.length),
      members: polled.map((member) => memberInfo(member, shards, placement)),
      shards,
    };
  }
}

function groupInfo(
  group: number,
  placement: Placement,
  held: ReadonlyMap<bigint, HeldReplica>,
): Omit<pb.ShardInfo, "shard"> {
  const move = placement.moves.get(group);
  const replicas = [...held];
  const term = Math.max(...replicas.map(([, replica]) => replica.term));
  // A leader of an earlier term has not heard of its successor yet.
  const leader = replicas.find(([, replica]) => replica.isLeader && replica.term === term);
  const [, best] = leader ?? replicas[0] ?? [];
  return {
    group,
    leader: leader?.[0] ?? 0n,
    members: [...(move?.to ?? placement.replicasOf(group))],
    available: replicas.filter(([, { isVoter }]) => isVoter).map(([id]) => id),
    // The group learns of a move after the control group, and never while it has no leader.
    moving: move !== undefined || best?.isMoving === true,
    groupKeys: best?.keys ?? 0,
  };
}

function memberInfo(
  { id, name, inventory }: Polled,
  shards: readonly pb.ShardInfo[],
  placement: Placement,
): pb.ShardMember {
  const held = inventory?.replicas.filter(({ group }) => shards.some((it) => it.group === group));
  const replicas = shards.filter(({ group, members }) => {
    return held?.some((replica) => replica.group === group) ?? members.includes(id);
  });
  return {
    id,
    name,
    reachable: inventory !== null,
    replicas: replicas.length,
    leaders: shards.filter(({ leader }) => leader === id).length,
    keys: held?.reduce((sum, { keys }) => sum + keys, 0) ?? 0,
    dbSize: inventory?.dbSize ?? 0,
    dbSizeInUse: inventory?.dbSizeInUse ?? 0,
    drained: placement.isDrained(id),
    zone: placement.zoneOf(id) ?? "",
  };
}
