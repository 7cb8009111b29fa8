// Which members hold which shard. This is replicated state of the control group (ADR 0043).
//
// A move of a shard from member C to D, where D fails and E takes its place:
//
//     epoch 0   replicas A B C
//     epoch 1   replicas A B C   targets (A B D)
//     epoch 2   replicas A B C   targets (A B D) (A B E)
//     epoch 2   replicas A B E                              the shard's leader has reported it

import { copyOfSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import type { Layout } from "./layout.ts";

/** The ledger's bucket. */
const BUCKET = "cluster";
/** The first byte of a key: above those of the ledger, and below the letters of etcd's keys. */
const Kind = { shard: 16, member: 17 } as const;
const KEY_BYTES = 9;
/** Enough for any cloud's zone names. */
const ZONE_LENGTH_MAX = 63;
/** The limit of the multi-Raft library. */
const REPLICAS_MAX = 9;

/** A shard whose replicas are changing. The first member of a list is the preferred leader. */
export interface MoveInProgress {
  readonly shard: number;
  readonly from: readonly bigint[];
  readonly to: readonly bigint[];
  /** Rises with each new target of the shard. */
  readonly epoch: number;
}

type IsMember = (id: bigint) => boolean;

/**
 * A shard that has never moved is where `Layout` puts it. Lists may name removed members.
 *
 * Invariant: the voters of a shard's Raft group are its replicas or one of its targets, or are in
 * joint consensus between two of these.
 */
export class Placement {
  /** How many members should hold each shard. */
  readonly replicasWanted: number;
  readonly #backend: Backend;
  readonly #shards: pb.PlacedShard[];
  readonly #members = new Map<bigint, pb.PlacedMember>();
  readonly #moves = new Map<number, MoveInProgress>();

  constructor(backend: Backend, layout: Layout) {
    this.replicasWanted = layout.replicas;
    this.#backend = backend;
    this.#shards = layout.all.map((shard) => {
      return { epoch: 0, replicas: layout.firstReplicasOf(shard), targets: [] };
    });
    const cursor = backend.cursor(BUCKET);
    cursor.seek(Uint8Array.of(Kind.shard));
    while (cursor.next() && cursor.key.bytes[cursor.key.start]! <= Kind.member) {
      const key = new DataView(copyOfSpan(cursor.key).buffer);
      const [id, value] = [key.getBigUint64(1), copyOfSpan(cursor.value)];
      if (key.getUint8(0) === Kind.shard) {
        this.#set(Number(id), pb.decodePlacedShard(value, 0, value.length));
      } else this.#members.set(id, pb.decodePlacedMember(value, 0, value.length));
    }
  }

  /** The members that held `shard` when its last move ended, the preferred leader first. */
  replicasOf(shard: number): readonly bigint[] {
    return this.#shards[shard]!.replicas;
  }

  /** All members that may hold `shard`: first those that keep it, last those that receive it. */
  holdersOf(shard: number): readonly bigint[] {
    const { replicas, targets } = this.#shards[shard]!;
    if (targets.length === 0) return replicas;
    const staying = replicas.filter((id) => targets.every(({ members }) => members.includes(id)));
    return [...new Set([...staying, ...replicas, ...targets.flatMap(({ members }) => members)])];
  }

  /** The epoch of the shard's newest target; 0 if it has never moved. */
  epochOf(shard: number): number {
    return this.#shards[shard]!.epoch;
  }

  /** The moves in progress, by shard. */
  get moves(): ReadonlyMap<number, MoveInProgress> {
    return this.#moves;
  }

  /** True if `member` gives up its replicas, and gets no new ones. */
  isDrained(member: bigint): boolean {
    return this.#members.get(member)?.isDrained === true;
  }

  /** The member's `--shard-zone`, which may be empty; undefined until it has announced one. */
  zoneOf(member: bigint): string | undefined {
    const known = this.#members.get(member);
    return known?.hasStarted === true ? known.zone : undefined;
  }

  /** True if each shard that `member` may hold has a quorum of others that are `usable`. */
  canLose(member: bigint, isUsable: IsMember): boolean {
    const survives = (voters: readonly bigint[]): boolean =>
      !voters.includes(member) ||
      voters.filter((id) => id !== member && isUsable(id)).length >= quorumOf(voters.length);
    return this.#shards.every(({ replicas, targets }) => {
      return survives(replicas) && targets.every(({ members }) => survives(members));
    });
  }

  /** Applies a committed change. Repeated and late ones are harmless. `members` are all ids. */
  apply({ moves, arrivals, start, drain }: pb.PlacementChange, members: readonly bigint[]): void {
    const isOpen: IsMember = (id) => members.includes(id) && !this.isDrained(id);
    for (const move of moves) {
      // The planner may not have seen a removal yet.
      const present = move.target.filter((id) => members.includes(id));
      if (present.length >= quorumOf(move.target.length)) this.#move(move, isOpen);
    }
    for (const { shard, epoch } of arrivals) {
      const move = this.#moves.get(shard);
      if (move?.epoch === epoch) this.#store(shard, { epoch, replicas: [...move.to], targets: [] });
    }
    if (start !== undefined) this.#update(start.member, { hasStarted: true, zone: start.zone });
    if (drain !== undefined) {
      const { member, isDrained } = drain;
      const hasOthers = members.some((id) => id !== member && isOpen(id));
      if (hasOthers || !isDrained) this.#update(member, { isDrained });
    }
    for (const id of this.#members.keys()) {
      if (members.includes(id)) continue;
      this.#members.delete(id);
      this.#backend.delete(BUCKET, keyOf(Kind.member, id));
    }
  }

  #move({ shard, epoch, target }: pb.Move, isOpen: IsMember): void {
    const placed = this.#shards[shard]!;
    const { replicas, targets } = placed;
    const before = targets.at(-1)?.members ?? replicas;
    if (epoch !== placed.epoch || !target.every((id) => before.includes(id) || isOpen(id))) return;
    if (!isSameSet(before, target)) {
      const earlier = targets.filter(({ members }) => !isSameSet(members, target));
      this.#store(shard, {
        epoch: epoch + 1,
        replicas,
        targets: [...earlier, { members: target }],
      });
    } else if (targets.length === 0) this.#store(shard, { ...placed, replicas: target });
  }

  #store(shard: number, placed: pb.PlacedShard): void {
    this.#set(shard, placed);
    const key = keyOf(Kind.shard, BigInt(shard));
    this.#backend.put(BUCKET, key, pb.encodePlacedShardToBytes(placed));
  }

  #set(shard: number, placed: pb.PlacedShard): void {
    const { epoch, replicas, targets } = placed;
    this.#shards[shard] = placed;
    if (targets.length === 0) this.#moves.delete(shard);
    else this.#moves.set(shard, { shard, epoch, from: replicas, to: targets.at(-1)!.members });
  }

  #update(id: bigint, fields: Partial<pb.PlacedMember>): void {
    const member = { ...(this.#members.get(id) ?? pb.createPlacedMember()), ...fields };
    this.#members.set(id, member);
    this.#backend.put(BUCKET, keyOf(Kind.member, id), pb.encodePlacedMemberToBytes(member));
  }
}

/** Why a change from another member must not enter the log, or null. */
export function placementProblem(change: pb.PlacementChange, shards: number): string | null {
  const { moves, arrivals, start } = change;
  const isGroup = ({ target }: pb.Move): boolean =>
    target.length > 0 && target.length <= REPLICAS_MAX && new Set(target).size === target.length;
  const isValid =
    [...moves, ...arrivals].every(({ shard }) => shard < shards) &&
    moves.every(isGroup) &&
    (start?.zone.length ?? 0) <= ZONE_LENGTH_MAX;
  return isValid ? null : "invalid placement";
}

function isSameSet(a: readonly bigint[], b: readonly bigint[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

function keyOf(kind: number, id: bigint): Uint8Array {
  const key = new DataView(new ArrayBuffer(KEY_BYTES));
  key.setUint8(0, kind);
  key.setBigUint64(1, id);
  return new Uint8Array(key.buffer);
}
