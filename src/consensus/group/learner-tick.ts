import type { RawNode } from "../../raft/raw-node.ts";
import { NONE, StateType } from "../../raft/types.ts";

/** To be called once a tick. Does for a learner what elections do for a voter. */
export function tickLearner(node: RawNode): void {
  const { isLearner, state, lead, transferee, tracker, electionElapsed, settings } = node.core;
  if (!isLearner) return;
  if (state !== StateType.leader) {
    // A learner never campaigns. If it kept a silent leader, its watches would stall for ever.
    if (lead !== NONE && electionElapsed >= 2 * settings.electionTicks) node.forgetLeader();
    return;
  }
  // This member was elected while its demotion was in flight. It leads until a voter takes over:
  // if it stepped down, the voters might never learn that the demotion is committed.
  const voters = tracker.peers.filter((peer) => !peer.isLearner && peer.recentActive);
  if (transferee !== NONE || voters.length === 0) return;
  node.transferLeader(voters.reduce((best, peer) => (peer.match > best.match ? peer : best)).id);
}
