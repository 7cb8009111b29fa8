// Which members hold which group. This is replicated state of the control group
// (docs/design/shards.md#placement).
//
// A move of a group from member C to D, where D fails and E takes its place:
//
//     epoch 0   replicas A B C
//     epoch 1   replicas A B C   targets (A B D)
//     epoch 2   replicas A B C   targets (A B D) (A B E)
//     epoch 2   replicas A B E                              the group's leader has reported it

import { copyOfSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/read.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import type { Layout } from "./layout.ts";

/** The ledger's bucket. */
const BUCKET = "cluster";
/** The first byte of a key: above those of the ledger, and below the letters of etcd's keys. */
const Kind = { group: 16, member: 17, nextGroup: 18 } as const;
const KEY_BYTES = 9;
/** Enough for any cloud's zone names. */
const ZONE_LENGTH_MAX = 63;
/** The limit of the multi-Raft library. */
const REPLICAS_MAX = 9;

/** A group whose replicas are changing. The first member of a list is the preferred leader. */
export interface MoveInProgress {
  readonly group: number;
  readonly from: readonly bigint[];
  readonly to: readonly bigint[];
  /** Rises with each new target of the group. */
  readonly epoch: number;
}

const NO_GROUP: Readonly<pb.PlacedGroup> = pb.createPlacedGroup();

type IsMember = (id: bigint) => boolean;

/**
 * A first group that has never moved is where `Layout` puts it. Lists may name removed members.
 *
 * Invariant: the voters of a group's Raft group are its replicas or one of its targets, or are in
 * joint consensus between two of these.
 */
export class Placement {
  /** How many members should hold each group. */
  readonly replicasWanted: number;
  /** The id of the next group to be created. Ids are never used again. */
  nextGroup: number;
  readonly #backend: Backend;
  readonly #groups = new Map<number, pb.PlacedGroup>();
  readonly #members = new Map<bigint, pb.PlacedMember>();
  readonly #moves = new Map<number, MoveInProgress>();

  constructor(backend: Backend, layout: Layout) {
    this.replicasWanted = layout.replicas;
    this.#backend = backend;
    this.nextGroup = layout.routing.all.length;
    for (const group of layout.routing.all) {
      this.#set(group, newGroup({ group, members: layout.firstReplicasOf(group), term: 0 }));
    }
    const cursor = backend.cursor(BUCKET);
    cursor.seek(Uint8Array.of(Kind.group));
    while (cursor.next() && cursor.key.bytes[cursor.key.start]! <= Kind.nextGroup) {
      const key = new DataView(copyOfSpan(cursor.key).buffer);
      const id = key.getBigUint64(1);
      const value = copyOfSpan(cursor.value);
      if (key.getUint8(0) === Kind.group) {
        this.#set(Number(id), pb.decodePlacedGroup(value, 0, value.length));
      } else if (key.getUint8(0) === Kind.nextGroup) this.nextGroup = Number(id);
      else this.#members.set(id, pb.decodePlacedMember(value, 0, value.length));
    }
  }

  /** All groups. During a split, some have no shards yet, or none any more. */
  get groups(): number[] {
    return [...this.#groups.keys()];
  }

  /** How `group` was created; undefined if there is no such group. */
  creationOf(group: number): pb.Creation | undefined {
    return this.#placed(group).creation;
  }

  /** The members that held `group` when its last move ended, the preferred leader first. */
  replicasOf(group: number): readonly bigint[] {
    return this.#placed(group).replicas;
  }

  /** All members that may hold `group`: first those that keep it, last those that receive it. */
  holdersOf(group: number): readonly bigint[] {
    const { replicas, targets } = this.#placed(group);
    if (targets.length === 0) return replicas;
    const staying = replicas.filter((id) => targets.every(({ members }) => members.includes(id)));
    return [...new Set([...staying, ...replicas, ...targets.flatMap(({ members }) => members)])];
  }

  /** The epoch of the group's newest target; 0 if it has never moved. */
  epochOf(group: number): number {
    return this.#placed(group).epoch;
  }

  /** The moves in progress, by group. */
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

  /** True if each group that `member` may hold has a quorum of others that are `usable`. */
  canLose(member: bigint, isUsable: IsMember): boolean {
    const survives = (voters: readonly bigint[]): boolean =>
      !voters.includes(member) ||
      voters.filter((id) => id !== member && isUsable(id)).length >= quorumOf(voters.length);
    return [...this.#groups.values()].every(({ replicas, targets }) => {
      return survives(replicas) && targets.every(({ members }) => survives(members));
    });
  }

  /** Applies a committed change. Repeated and late ones are harmless. `members` are all ids. */
  apply(change: pb.PlacementChange, members: readonly bigint[]): void {
    const { moves, arrivals, start, drain, creations, removals } = change;
    const isOpen: IsMember = (id) => members.includes(id) && !this.isDrained(id);
    for (const creation of creations) if (creation.members.every(isOpen)) this.#create(creation);
    // The empty record hides the layout's.
    for (const group of removals) if (this.#groups.has(group)) this.#store(group, NO_GROUP);
    for (const move of moves.filter(({ group }) => this.#groups.has(group))) {
      // The planner may not have seen a removal yet.
      const present = move.target.filter((id) => members.includes(id));
      if (present.length >= quorumOf(move.target.length)) this.#move(move, isOpen);
    }
    for (const { group, epoch } of arrivals) {
      const move = this.#moves.get(group);
      if (move?.epoch !== epoch) continue;
      this.#store(group, { ...this.#placed(group), replicas: [...move.to], targets: [] });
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

  #placed(group: number): pb.PlacedGroup {
    return this.#groups.get(group) ?? NO_GROUP;
  }

  #create(creation: pb.Creation): void {
    if (creation.group !== this.nextGroup) return;
    this.#store(creation.group, newGroup(creation));
    this.#backend.delete(BUCKET, keyOf(Kind.nextGroup, BigInt(this.nextGroup)));
    this.nextGroup += 1;
    this.#backend.put(BUCKET, keyOf(Kind.nextGroup, BigInt(this.nextGroup)), EMPTY_BYTES);
  }

  #move({ group, epoch, target }: pb.Move, isOpen: IsMember): void {
    const placed = this.#placed(group);
    const { replicas, targets } = placed;
    const before = targets.at(-1)?.members ?? replicas;
    if (epoch !== placed.epoch || !target.every((id) => before.includes(id) || isOpen(id))) return;
    if (!isSameSet(before, target)) {
      const earlier = targets.filter(({ members }) => !isSameSet(members, target));
      this.#store(group, {
        ...placed,
        epoch: epoch + 1,
        targets: [...earlier, { members: target }],
      });
    } else if (targets.length === 0) this.#store(group, { ...placed, replicas: target });
  }

  #store(group: number, placed: pb.PlacedGroup): void {
    this.#set(group, placed);
    const key = keyOf(Kind.group, BigInt(group));
    this.#backend.put(BUCKET, key, pb.encodePlacedGroupToBytes(placed));
  }

  #set(group: number, placed: pb.PlacedGroup): void {
    const { epoch, replicas, targets } = placed;
    if (placed.creation === undefined) this.#groups.delete(group);
    else this.#groups.set(group, placed);
    if (targets.length === 0) this.#moves.delete(group);
    else this.#moves.set(group, { group, epoch, from: replicas, to: targets.at(-1)!.members });
  }

  #update(id: bigint, fields: Partial<pb.PlacedMember>): void {
    const member = { ...(this.#members.get(id) ?? pb.createPlacedMember()), ...fields };
    this.#members.set(id, member);
    this.#backend.put(BUCKET, keyOf(Kind.member, id), pb.encodePlacedMemberToBytes(member));
  }
}

/** Why a change from another member must not enter the log, or null. */
export function placementProblem({ moves, creations, start }: pb.PlacementChange): string | null {
  const isGroup = (ids: readonly bigint[]): boolean =>
    ids.length > 0 && ids.length <= REPLICAS_MAX && new Set(ids).size === ids.length;
  const isValid =
    moves.every(({ target }) => isGroup(target)) &&
    creations.every(({ members }) => isGroup(members)) &&
    (start?.zone.length ?? 0) <= ZONE_LENGTH_MAX;
  return isValid ? null : "invalid placement";
}

function newGroup(creation: pb.Creation): pb.PlacedGroup {
  return { epoch: 0, replicas: creation.members, targets: [], creation };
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
