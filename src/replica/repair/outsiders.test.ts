import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { encodeConfChange } from "../../raft/conf-change-codec.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { type Entry, EntryType, NO_DATA } from "../../raft/types.ts";
import {
  encodeMemberContext,
  encodePromoteContext,
  Membership,
} from "../../state/membership/membership.ts";
import { NO_SUCCESSOR, refusalOfOutsider } from "./outsiders.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import { replacementId } from "./replacement-id.ts";
import { member } from "./testing/rig.ts";

const { addNode, addLearnerNode, removeNode, updateNode } = ConfChangeType;
const OTHER = "only members may change the membership";
const learner = (n: number, peerUrls = member(n).peerUrls) =>
  encodeMemberContext(member(n, { isLearner: true, peerUrls }));
const FOR_VOTER = replacementId(new SeededRandom(1), true);
const voter = encodeMemberContext(member(7, { id: FOR_VOTER }));
const promotion = encodePromoteContext(FOR_VOTER);

/** The answer to sender `from`, in a cluster of member 1 in which 7 is a successor. */
function refusalOf(from: bigint, entry: Pick<Entry, "type" | "data">): string | null {
  const membership = new Membership();
  membership.add(member(1));
  membership.successors.add(7n).add(FOR_VOTER);
  const message = new Message(MessageType.prop, 1n);
  message.from = from;
  message.entries = [{ ...entry, term: 0, index: 0 }];
  return refusalOfOutsider(membership, message);
}

for (const [name, from, type, nodeId, context, refusal] of [
  ["a member adds a learner", 1n, addLearnerNode, 8n, learner(8), null],
  ["a successor adds itself", 7n, addLearnerNode, 7n, learner(7), null],
  ["an outsider names itself in a removal", 8n, removeNode, 1n, learner(8), null],
  ["an outsider adds itself", 8n, addLearnerNode, 8n, learner(8), NO_SUCCESSOR],
  ["its URL is still taken", 8n, addLearnerNode, 8n, learner(8, member(1).peerUrls), OTHER],
  ["a successor adds another id", 7n, addLearnerNode, 8n, learner(8), OTHER],
  ["a successor adds itself as a voter", 7n, addNode, 7n, encodeMemberContext(member(7)), OTHER],
  ["a voter's successor adds itself as a voter", FOR_VOTER, addNode, FOR_VOTER, voter, null],
  ["a voter's successor promotes itself", FOR_VOTER, addNode, FOR_VOTER, promotion, OTHER],
  ["an outsider only removes", 8n, removeNode, 1n, NO_DATA, OTHER],
  ["an outsider changes a member's URL", 8n, updateNode, 1n, learner(1), OTHER],
] as const) {
  test(`a change is ${refusal === null ? "taken" : "refused"} if ${name}`, () => {
    assert.equal(refusalOf(from, encodeConfChange({ id: 5n, type, nodeId, context })), refusal);
  });
}

test("an outsider's malformed change is refused without an exception", () => {
  assert.notEqual(refusalOf(8n, { type: EntryType.confChange, data: Uint8Array.of(0xff) }), null);
});
