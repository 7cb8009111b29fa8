// Decides when a member that has joined holds its share of the shards. Until then `/readyz` fails,
// because a rollout that went on to the next member could take a group's majority away.

import type { GroupStatus } from "../../consensus/multi/types.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Placement } from "../protocol/placement.ts";
import type { Routing } from "../protocol/routing.ts";
import { type PlanMember, planMoves, planSplit } from "./planner.ts";

/** What a member waits for until it knows the present placement. */
export const STILL_JOINING = "this member is still joining its cluster";

/** What one member knows about its cluster. */
export interface ShareView {
  readonly memberId: bigint;
  readonly members: readonly ClusterMember[];
  readonly placement: Placement;
  readonly routing: Routing;
  /** The state of this member's replica of `group`, if it has one. */
  readonly statusOf: (group: number) => Pick<GroupStatus, "voters" | "isMoving"> | undefined;
  readonly isReachable: (member: bigint) => boolean;
}

/** What the member still waits for, or null if it holds and votes for its share. */
export function missingShare(view: ShareView): string | null {
  const { memberId, members, placement, routing } = view;
  const own = members.find(({ id }) => id === memberId);
  // The member announces its zone through the log, so its view is then as new as its join.
  if (own === undefined || placement.zoneOf(memberId) === undefined) {
    return STILL_JOINING;
  }
  // A demoted learner is a spare, which the cluster promotes when it needs a voter.
  if (own.isLearner && own.isDemoted !== true) return "this learner has not been promoted yet";
  if (placement.isDrained(memberId)) return null;
  const planned = plannedGroups(view);
  const count = routing.countShards((group) => planned.includes(group) || isAwaited(view, group));
  if (count === 0) return null;
  return `this member waits for the replicas of ${count} shards to move; see skeinctl shard status`;
}

function isAwaited({ memberId, members, placement, statusOf }: ShareView, group: number): boolean {
  const replicas = placement.replicasOf(group);
  const target = placement.moves.get(group)?.to;
  if (replicas.includes(memberId)) {
    // The group's leader reports the end of a move before this replica may know of it.
    const status = statusOf(group);
    return status?.voters.includes(memberId) !== true || (status.isMoving && target === undefined);
  }
  // A group that has lost this member's former id counts, whichever member gets that replica.
  const present = members.filter(({ id }) => replicas.includes(id));
  const undrained = members.filter(({ id }) => !placement.isDrained(id));
  const wanted = Math.min(placement.replicasWanted, undrained.length);
  return present.length < wanted || target?.includes(memberId) === true;
}

/** The groups from which the balancer's next step would give this member a replica. */
function plannedGroups(view: ShareView): readonly number[] {
  const { memberId, placement, routing, isReachable } = view;
  const members = view.members.map(({ id }): PlanMember => {
    const zone = placement.zoneOf(id);
    const health = zone !== undefined && (id === memberId || isReachable(id)) ? "up" : "away";
    return { id, zone: zone ?? "", health, isDrained: placement.isDrained(id) };
  });
  const replicasOf = (group: number): readonly bigint[] => placement.replicasOf(group);
  const isHeld = (group: number): boolean => replicasOf(group).includes(memberId);
  const groups = routing.all.map((group) => {
    return { replicas: replicasOf(group), target: placement.moves.get(group)?.to };
  });
  const moves = planMoves({ replicasWanted: placement.replicasWanted, members, groups });
  // If the groups are too few, the member gets its first replica only after a split.
  const split = routing.all.some(isHeld)
    ? null
    : planSplit(routing.table.ranges, members, replicasOf);
  return routing.all.filter((group, at) => {
    return group === split || (!isHeld(group) && moves.get(at)?.includes(memberId) === true);
  });
}
