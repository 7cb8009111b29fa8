// Decides which replicas move next. It is a pure function of the placement and the members' health.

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

/** A shard. The first member of a list is the preferred leader. Lists may name removed members. */
export interface PlanShard {
  readonly replicas: readonly bigint[];
  /** Set while the shard moves. */
  readonly target: readonly bigint[] | undefined;
}

/** All that the planner knows. */
export interface PlanInput {
  readonly replicasWanted: number;
  readonly members: readonly PlanMember[];
  /** By shard number. */
  readonly shards: readonly PlanShard[];
}

/**
 * Returns new targets, by shard. Each differs by one member, or only in its order, from the shard's
 * target or replicas. A member receives one replica at a time, which throttles the copying.
 *
 * Repairs come first, then zones, then even numbers of replicas, and last of leaders. Repeated
 * planning comes to an end, because each step improves one of these and harms no earlier one.
 */
export function planMoves(input: PlanInput): Map<number, readonly bigint[]> {
  return new Planner(input).plan();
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

interface Shard {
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
  /** The shards that have a quorum, without which nothing can move. */
  readonly #shards: Shard[] = [];
  readonly #size: number;

  constructor({ replicasWanted, members, shards }: PlanInput) {
    const counts = { replicas: 0, leaders: 0, isReceiving: false };
    for (const each of members)
      this.#holders.set(each.id, { ...each, ...counts, isRemoved: false });
    const holderOf = (id: bigint): Holder => {
      const removed = { id, zone: "", health: "down", isDrained: false, isRemoved: true } as const;
      return this.#holders.get(id) ?? { ...removed, ...counts };
    };
    this.#candidates = [...this.#holders.values()].filter(isCandidate);
    // A member that is down counts: a shard should not give up a replica that may come back.
    const undrained = members.filter(({ isDrained }) => !isDrained).length;
    this.#size = Math.max(1, Math.min(replicasWanted, undrained));
    for (const [number, { replicas: ids, target }] of shards.entries()) {
      const [replicas, goal] = [ids.map(holderOf), (target ?? ids).map(holderOf)];
      this.#count(goal, 1);
      if (!hasQuorum(replicas)) continue;
      this.#shards.push({ number, goal, isMoving: target !== undefined });
      for (const holder of goal) holder.isReceiving ||= !ids.includes(holder.id);
    }
  }

  plan(): Map<number, readonly bigint[]> {
    const available = ({ goal }: Shard): number => goal.filter(isUp).length;
    const byUrgency = this.#shards.toSorted((a, b) => available(a) - available(b));
    for (const shard of byUrgency) this.#repair(shard);
    const isSettled = ({ number, isMoving, goal }: Shard): boolean =>
      !isMoving && !this.#planned.has(number) && goal.every(isCandidate);
    for (const shard of this.#shards.filter(isSettled)) this.#spreadZones(shard);
    for (const receiver of this.#candidates.toSorted((a, b) => a.replicas - b.replicas)) {
      if (!receiver.isReceiving) this.#fill(receiver, this.#shards.filter(isSettled));
    }
    for (const shard of this.#shards.filter(isSettled)) this.#spreadLeaders(shard);
    return this.#planned;
  }

  /** Replaces a member that is removed, down or drained, or brings the shard to its size. */
  #repair(shard: Shard): void {
    const { goal, isMoving } = shard;
    const removed = goal.find(({ isRemoved }) => isRemoved);
    const drained = least(
      goal.filter(({ isDrained }) => isDrained),
      (each) => [Number(isUp(each))],
    );
    const surplus = goal.length > this.#size ? (removed ?? drained) : undefined;
    if (surplus !== undefined && hasQuorum(without(goal, surplus))) {
      return this.#setGoal(shard, without(goal, surplus));
    }
    const leaving = removed ?? goal.find(({ health }) => health === "down") ?? drained;
    if (leaving === undefined && (isMoving || goal.length >= this.#size)) return;
    const receiver = this.#receiverFor(shard, leaving);
    if (receiver !== undefined) this.#replace(shard, leaving, receiver);
  }

  #spreadZones(shard: Shard): void {
    const { goal } = shard;
    const crowded = least(goal, (each) => [-zoneMates(each, goal), -each.replicas])!;
    const mates = zoneMates(crowded, goal);
    const receiver = mates === 0 ? undefined : this.#receiverFor(shard, crowded);
    if (receiver === undefined || zoneMates(receiver, without(goal, crowded)) >= mates) return;
    this.#replace(shard, crowded, receiver);
  }

  /** Gives `receiver` a replica of the fullest member that has at least two more. */
  #fill(receiver: Holder, shards: readonly Shard[]): void {
    const options = shards.flatMap((shard) => {
      const { goal } = shard;
      if (goal.includes(receiver)) return [];
      const canGive = (giver: Holder): boolean =>
        giver.replicas >= receiver.replicas + 2 &&
        zoneMates(receiver, without(goal, giver)) <= zoneMates(giver, goal);
      return goal.filter(canGive).map((giver) => ({ shard, giver }));
    });
    const best = least(options, ({ giver }) => [-giver.replicas]);
    if (best !== undefined) this.#replace(best.shard, best.giver, receiver);
  }

  #spreadLeaders(shard: Shard): void {
    const { goal } = shard;
    const next = least(goal, ({ leaders }) => [leaders])!;
    if (goal[0]!.leaders >= next.leaders + 2) this.#setGoal(shard, [next, ...without(goal, next)]);
  }

  /** The emptiest member of the best zone. Waits if all members of that zone are receiving. */
  #receiverFor({ goal }: Shard, leaving: Holder | undefined): Holder | undefined {
    const staying = without(goal, leaving);
    const best = least(
      this.#candidates.filter((each) => !goal.includes(each)),
      (each) => [zoneMates(each, staying), Number(each.isReceiving), each.replicas],
    );
    return best?.isReceiving === false ? best : undefined;
  }

  #replace(shard: Shard, leaving: Holder | undefined, receiver: Holder): void {
    receiver.isReceiving = true;
    this.#setGoal(shard, [...without(shard.goal, leaving), receiver]);
  }

  #setGoal(shard: Shard, goal: readonly Holder[]): void {
    this.#count(shard.goal, -1);
    this.#count(goal, 1);
    shard.goal = goal;
    this.#planned.set(
      shard.number,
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
