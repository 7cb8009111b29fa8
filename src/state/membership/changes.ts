import { assert } from "../../base/assert.ts";
import { MEMBER_DEMOTION } from "../../proto/features.ts";
import { type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { decodeMemberContext, type Membership } from "./membership.ts";

type Change = Omit<ConfChange, "id">;

type Refusal =
  | "demotionDisabled"
  | "lastVoter"
  | "memberNotVoter"
  | "memberNotFound"
  | "memberExists"
  | "memberNotLearner"
  | "notEnoughStarted"
  | "peerUrlExists"
  | "memberNeeded"
  | "tooManyLearners";

/**
 * Returns the reason for rejecting a committed change, or null (etcd: ValidateConfigurationChange).
 * `learnersMax` is the maximum number of learners, unless `Membership.allowsOneLearner` lowers it.
 */
export function refusalOfChange(
  membership: Membership,
  { type, nodeId, context }: Change,
  learnersMax: number,
): Refusal | null {
  if (membership.isRemoved(nodeId)) return "memberNotFound";
  const present = membership.get(nodeId);
  if (type === ConfChangeType.removeNode) {
    if (present === undefined) return "memberNotFound";
    // Two concurrent removals can both pass the checks before proposal. Applying the second would
    // make etcd panic at every start.
    if (membership.isOnlyVoter(nodeId)) return "notEnoughStarted";
    const isMember = (id: bigint): boolean => membership.get(id) !== undefined;
    return membership.rules.canLose(nodeId, isMember) ? null : "memberNeeded";
  }
  const wanted = decodeMemberContext(context);
  assert(wanted !== null && wanted.id === nodeId, "a change of membership names another member");
  if (wanted.demotion !== undefined) {
    return refusalOfDemotion(membership, nodeId, wanted.demotion.learnersMax);
  }
  if (wanted.isPromote) {
    if (present === undefined) return "memberNotFound";
    return present.isLearner ? null : "memberNotLearner";
  }
  const isUpdate = type === ConfChangeType.updateNode;
  if (isUpdate && present === undefined) return "memberNotFound";
  if (!isUpdate && present !== undefined) return "memberExists";
  const others = membership.list().filter(({ id }) => id !== nodeId);
  const taken = new Set(others.flatMap(({ peerUrls }) => peerUrls));
  if (wanted.peerUrls.some((url) => taken.has(url))) return "peerUrlExists";
  if (!wanted.isLearner || isUpdate) return null;
  const learners = others.filter(({ isLearner }) => isLearner).length;
  const isFull = learners >= learnersMax || (learners > 0 && membership.allowsOneLearner);
  return isFull ? "tooManyLearners" : null;
}

/** etcd refuses every demotion, as the addition of an existing member. So it needs the feature. */
function refusalOfDemotion(
  membership: Membership,
  id: bigint,
  learnersMax: number,
): Refusal | null {
  const isEnabled = membership.rules.choosesVoters || membership.features.includes(MEMBER_DEMOTION);
  if (!isEnabled) return "demotionDisabled";
  const member = membership.get(id);
  if (member === undefined) return "memberNotFound";
  if (member.isLearner) return "memberNotVoter";
  if (membership.isOnlyVoter(id)) return "lastVoter";
  return membership.confState().learners.length >= learnersMax ? "tooManyLearners" : null;
}

/** Applies a change that `refusalOfChange` has accepted. */
export function applyChange(membership: Membership, { type, nodeId, context }: Change): void {
  assert(!membership.isRemoved(nodeId), "membership: change of a removed member");
  if (type === ConfChangeType.removeNode) {
    assert(!membership.isOnlyVoter(nodeId), "membership: removal of the last voter");
    membership.remove(nodeId);
    return;
  }
  const { isPromote, demotion, ...wanted } = decodeMemberContext(context)!;
  const present = membership.get(nodeId);
  if (present === undefined) membership.add(wanted);
  else if (demotion !== undefined) membership.add({ ...present, isLearner: true, isDemoted: true });
  else if (isPromote) {
    const { isDemoted: _isDemoted, ...learner } = present;
    membership.add({ ...learner, isLearner: false });
  } else membership.add({ ...present, peerUrls: wanted.peerUrls });
}
