// A member that rejoins proposes two changes under its new id, which is no member yet. Any other
// change by a sender outside the membership is refused, whatever the sender's files say.

import { ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { ForwardedProposals } from "../../service/propose/forwarded.ts";
import { decodeMemberContext, type Membership } from "../../state/membership/membership.ts";
import { replacesVoter } from "./replacement-id.ts";

/** The answer to an outsider that adds itself, although no member has named it as its successor. */
export const NO_SUCCESSOR = "the cluster has no record that this member has begun a rejoin";
const NO_REJOIN = "only members may change the membership";

/** Why `message` must not reach Raft; null unless an outsider proposes a conf change in it. */
export function refusalOfOutsider(membership: Membership, message: Message): string | null {
  const { type, from, entries } = message;
  if (type !== MessageType.prop || membership.get(from) !== undefined) return null;
  const changes = entries.filter((entry) => entry.type !== EntryType.normal);
  return changes.map((entry) => refusalOf(membership, from, entry)).find(Boolean) ?? null;
}

function refusalOf(membership: Membership, from: bigint, entry: Entry): string | null {
  const problem = new ForwardedProposals(() => null).problemOf(entry);
  if (problem !== null) return problem;
  const { type, context } = decodeV1(entry.data);
  const learner = decodeMemberContext(context);
  if (learner?.id !== from) return NO_REJOIN;
  if (type === ConfChangeType.removeNode) return null;
  const joinsAsVoter = type === ConfChangeType.addNode && !learner.isPromote && replacesVoter(from);
  if (type !== ConfChangeType.addLearnerNode && !joinsAsVoter) return NO_REJOIN;
  if (membership.successors.has(from)) return null;
  // NO_SUCCESSOR ends a rejoin, so a member that has yet to apply the removal must not say it.
  const urls = membership.list().flatMap(({ peerUrls }) => peerUrls);
  return learner.peerUrls.some((url) => urls.includes(url)) ? NO_REJOIN : NO_SUCCESSOR;
}
