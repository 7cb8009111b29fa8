// Decides which replicas move next. It is a pure function of the placement and the members' health.

import type { ShardRange } from "../../proto/gen/shardpb.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";

/**
 * - `up`: reachable, and has announced its zone.
 * - `away`: not up, but expected back. It keeps its replicas and gets no new ones.
 * - `down`: not up for `--shard-replace-after`.
 */
export type Health = "up" | "away" | "down";

/** A member of the cluster. */
export interface PlanMember {
  readonly id: bigint;
  /** Empty for a member without a zone, which shares its zone with no other. */
  readonly zone: string;
  readonly health: Health;
  readonly isDrained: boolean;
}

/** A group. The first member of a list is the preferred leader. Lists may name removed members. */
export interface PlanGroup {
  readonly replicas: readonly bigint[];
  /** Set while the group moves. */
  readonly target: readonly bigint[] | undefined;
}

/** All that the planner knows. */
export interface PlanInput {
  readonly replicasWanted: number;
  readonly members: readonly PlanMember[];
  readonly groups: readonly PlanGroup[];
}

/**
 * Returns new targets, by position in `groups`. Each differs by one member, or only in its order,
 * from the group's target or replicas. A member receives one replica at a time, which throttles the
 * copying.
 *
 * Repairs come first, then zones, then even numbers of replicas, and last of leaders. Repeated
 * planning comes to an end, because each step improves one of these and harms no earlier one.
 */
export function planMoves(input: PlanInput): Map<number, readonly bigint[]> {
  return new Planner(input).plan();
}

/**
 * The group to split next, or null. A group splits while it has more than one member's share of the
 * shards. So each member can lead one group, there are at most two for each member, and groups
 * that began with equal sizes end with equal sizes.
 */
export function planSplit(
  ranges: readonly ShardRange[],
  members: readonly PlanMember[],
  replicasOf: (group: number) => readonly bigint[],
): number | null {
  const usable = members.filter(isCandidate).map(({ id }) => id);
  const shareMax = Math.ceil(ranges.at(-1)!.end / usable.length);
  const due = ranges.filter(({ group, first, end }) => {
    return end - first > shareMax && replicasOf(group).every((id) => usable.includes(id));
  });
  return least(due, ({ first, end }) => [first - end])?.group ?? null;
}

/** How many of `others` are in the zone of `member`. */
export function zoneMates(member: PlanMember, others: readonly PlanMember[]): number {
  if (member.zone === "") return 0;
  return others.filter(({ id, zone }) => zone === member.zone && id !== member.id).length;
}

/** A member, with its share once all moves have ended. */
interface Holder extends PlanMember {
  readonly isRemoved: boolean;
  replicas: number;
  leaders: number;
  isReceiving: boolean;
}

interface Group {
  readonly number: number;
  readonly isMoving: boolean;
  /** The target, or else the replicas. */
  goal: readonly Holder[];
}

class Planner {
  readonly #planned = new Map<number, readonly bigint[]>();
  readonly #holders = new Map<bigint, Holder>();
  /** The members that may get replicas. */
  readonly #candidates: readonly Holder[];
  /** The groups that have a quorum, without which nothing can move. */
  readonly #groups: Group[] = [];
  readonly #size: number;

  constructor({ replicasWanted, members, groups }: PlanInput) {
    const counts = { replicas: 0, leaders: 0, isReceiving: false };
    for (const each of members)
      this.#holders.set(each.id, { ...each, ...counts, isRemoved: false });
    const holderOf = (id: bigint): Holder => {
      const removed = { id, zone: "", health: "down", isDrained: false, isRemoved: true } as const;
      return this.#holders.get(id) ?? { ...removed, ...counts };
    };
    this.#candidates = [...this.#holders.values()].filter(isCandidate);
    // A member that is down counts: a group should not give up a replica that may come back.
    const undrained = members.filter(({ isDrained }) => !isDrained).length;
    this.#size = Math.max(1, Math.min(replicasWanted, undrained));
    for (const [number, { replicas: ids, target }] of groups.entries()) {
      const replicas = ids.map(holderOf);
      const goal = (target ?? ids).map(holderOf);
      this.#count(goal, 1);
      if (!hasQuorum(replicas)) continue;
      this.#groups.push({ number, goal, isMoving: target !== undefined });
      for (const holder of goal) holder.isReceiving ||= !ids.includes(holder.id);
    }
  }

  plan(): Map<number, readonly bigint[]> {
    const available = ({ goal }: Group): number => goal.filter(isUp).length;
    const byUrgency = this.#groups.toSorted((a, b) => available(a) - available(b));
    for (const group of byUrgency) this.#repair(group);
    const isSettled = ({ number, isMoving, goal }: Group): boolean =>
      !isMoving && !this.#planned.has(number) && goal.every(isCandidate);
    for (const group of this.#groups.filter(isSettled)) this.#spreadZones(group);
    for (const receiver of this.#candidates.toSorted((a, b) => a.replicas - b.replicas)) {
      if (!receiver.isReceiving) this.#fill(receiver, this.#groups.filter(isSettled));
    }
    for (const group of this.#groups.filter(isSettled)) this.#spreadLeaders(group);
    return this.#planned;
  }

  /** Replaces a member that is removed, down or drained, or brings the group to its size. */
  #repair(group: Group): void {
    const { goal, isMoving } = group;
    const removed = goal.find(({ isRemoved }) => isRemoved);
    const drained = least(
      goal.filter(({ isDrained }) => isDrained),
      (each) => [Number(isUp(each))],
    );
    const surplus = goal.length > this.#size ? (removed ?? drained) : undefined;
    if (surplus !== undefined && hasQuorum(without(goal, surplus))) {
      return this.#setGoal(group, without(goal, surplus));
    }
    const leaving = removed ?? goal.find(({ health }) => health === "down") ?? drained;
    if (leaving === undefined && (isMoving || goal.length >= this.#size)) return;
    const receiver = this.#receiverFor(group, leaving);
    if (receiver !== undefined) this.#replace(group, leaving, receiver);
  }

  #spreadZones(group: Group): void {
    const { goal } = group;
    const crowded = least(goal, (each) => [-zoneMates(each, goal), -each.replicas])!;
    const mates = zoneMates(crowded, goal);
    const receiver = mates === 0 ? undefined : this.#receiverFor(group, crowded);
    if (receiver === undefined || zoneMates(receiver, without(goal, crowded)) >= mates) return;
    this.#replace(group, crowded, receiver);
  }

  /** Gives `receiver` a replica of the fullest member that has at least two more. */
  #fill(receiver: Holder, groups: readonly Group[]): void {
    const options = groups.flatMap((group) => {
      const { goal } = group;
      if (goal.includes(receiver)) return [];
      const canGive = (giver: Holder): boolean =>
        giver.replicas >= receiver.replicas + 2 &&
        zoneMates(receiver, without(goal, giver)) <= zoneMates(giver, goal);
      return goal.filter(canGive).map((giver) => ({ group, giver }));
    });
    const best = least(options, ({ giver }) => [-giver.replicas]);
    if (best !== undefined) this.#replace(best.group, best.giver, receiver);
  }

  #spreadLeaders(group: Group): void {
    const { goal } = group;
    const next = least(goal, ({ leaders }) => [leaders])!;
    if (goal[0]!.leaders >= next.leaders + 2) this.#setGoal(group, [next, ...without(goal, next)]);
  }

  /** The emptiest member of the best zone. Waits if all members of that zone are receiving. */
  #receiverFor({ goal }: Group, leaving: Holder | undefined): Holder | undefined {
    const staying = without(goal, leaving);
    const best = least(
      this.#candidates.filter((each) => !goal.includes(each)),
      (each) => [zoneMates(each, staying), Number(each.isReceiving), each.replicas],
    );
    return best?.isReceiving === false ? best : undefined;
  }

  #replace(group: Group, leaving: Holder | undefined, receiver: Holder): void {
    receiver.isReceiving = true;
    this.#setGoal(group, [...without(group.goal, leaving), receiver]);
  }

  #setGoal(group: Group, goal: readonly Holder[]): void {
    this.#count(group.goal, -1);
    this.#count(goal, 1);
    group.goal = goal;
    this.#planned.set(
      group.number,
      goal.map(({ id }) => id),
    );
  }

  #count(goal: readonly Holder[], change: 1 | -1): void {
    for (const holder of goal) holder.replicas += change;
    goal[0]!.leaders += change;
  }
}

/** The first item with the lowest score. Scores are compared element by element. */
export function least<T>(items: readonly T[], score: (item: T) => number[]): T | undefined {
  let best: { readonly item: T; readonly score: number[] } | undefined;
  for (const item of items) {
    const own = score(item);
    const at = own.findIndex((value, index) => value !== best?.score[index]);
    if (best === undefined || (at >= 0 && own[at]! < best.score[at]!)) best = { item, score: own };
  }
  return best?.item;
}

function isUp({ health }: PlanMember): boolean {
  return health === "up";
}

function isCandidate(member: PlanMember): boolean {
  return isUp(member) && !member.isDrained;
}

function hasQuorum(voters: readonly Holder[]): boolean {
  return voters.filter(isUp).length >= quorumOf(voters.length);
}

function without(holders: readonly Holder[], left: Holder | undefined): Holder[] {
  return holders.filter((holder) => holder !== left);
}
