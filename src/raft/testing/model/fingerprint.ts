import type { Raft } from "../../core/raft.ts";
import type { Message } from "../../message.ts";
import type { JointConfig } from "../../quorum/joint.ts";
import type { ProgressTracker } from "../../tracker/tracker.ts";
import { type Entry, StateType } from "../../types.ts";
import type { AsyncTestNode } from "../async-test-node.ts";
import type { PacingCheck } from "../pacing-check.ts";

/** Everything that matters about a message, as a text. */
export function messageText(message: Message): string {
  const { type, from, to, term, logTerm, index, entries, commit, snapshot } = message;
  const { reject, rejectHint, context, vote, responses } = message;
  const fields = [type, from, to, term, logTerm, index, commit, reject, rejectHint, vote, context];
  const shot = snapshot === null ? "" : `${snapshot.metadata.index}/${snapshot.metadata.term}`;
  return `${fields.join()}|${entries.map(entryText).join()}|${shot}|${responses
    .map(messageText)
    .join(";")}`;
}

/** Everything that matters about an entry, as a text. */
export function entryText({ type, term, index, data }: Entry): string {
  return `${term}/${index}/${type}/${data.join(".")}`;
}

/**
 * Everything that decides what a member does next, as a text. Timers are left out, as any of them
 * may run out at any time in the model. What a leader knows of its peers, and a candidate of its
 * votes, is included only in that role. Which peers were recently active is left out: it matters
 * only for snapshots, which the model does not have, and for the check of the quorum, which may
 * fail at any time in the model. The length of a pause between repetitions is left out too.
 *
 * The member is unusable afterwards, because some private state can be read only by taking it.
 */
export function memberText(testNode: AsyncTestNode, pacing: PacingCheck): string {
  const { core } = testNode.node;
  const { log, tracker } = core;
  const { hardState, confState } = testNode.storage.initialState();
  const isCampaigning = core.state === StateType.candidate || core.state === StateType.preCandidate;
  const ledPeers = core.state === StateType.leader ? tracker.peers : [];
  const peers = ledPeers.map((peer) =>
    [
      peer.id,
      peer.match,
      peer.next,
      peer.state,
      peer.pendingSnapshot,
      peer.isFlowPaused,
      peer.isLearner,
      peer.commitSent,
      peer.inflights.lastIndexes().join("."),
      peer.previous,
      peer.pacer?.holdsEntries(0),
      peer.pacer?.takeResume(),
      peer.pacer === null ? "" : pacing.describe(peer.id),
    ].join(),
  );
  return [
    [core.term, core.vote, core.lead, core.state, core.transferee, core.pendingConfIndex].join(),
    [log.committed, log.window.applying, log.applied].join(),
    [log.unstable.offset, log.unstable.offsetInProgress].join(),
    entriesOf(testNode).map(entryText).join(),
    String(tracker.config.voters) + tracker.config.learners.join() + tracker.config.autoLeave,
    peers.join(";"),
    isCampaigning ? votesText(tracker) : "",
    takeReadsText(core),
    [hardState.term, hardState.vote, hardState.commit].join(),
    [...confState.voters, "-", ...confState.votersOutgoing].join(),
    durableEntriesOf(testNode).map(entryText).join(),
    testNode.writes.map(messageText).join(";"),
    testNode.applies.map(messageText).join(";"),
  ].join("|");
}

/** Takes all read requests from a member, by means of a quorum that confirms everything. */
function takeReadsText({ reads, parkedReads }: Raft): string {
  const texts = [String(reads.needsRound), ...parkedReads.map(messageText)];
  const committedIndex = (acks: ReadonlyMap<bigint, number>): number => {
    texts.push([...acks].map(String).toSorted().join(" "));
    return Number.POSITIVE_INFINITY;
  };
  const requests = reads.takeConfirmed({ committedIndex } as unknown as JointConfig);
  return [...texts, ...requests.map(({ message, index }) => index + messageText(message))].join(
    ";",
  );
}

function votesText({ voterIds, votes }: ProgressTracker): string {
  return voterIds.map((id) => votes.get(id)).join();
}

/** The log of a member, with entries that are not durable. */
export function entriesOf({ node }: AsyncTestNode): readonly Entry[] {
  const { log } = node.core;
  return log.entriesFrom(log.firstIndex(), Infinity)!;
}

/** The log that a member would have after a crash. */
export function durableEntriesOf({ storage }: AsyncTestNode): readonly Entry[] {
  const last = storage.lastIndex();
  return last === 0 ? [] : storage.entries(1, last + 1, Infinity)!;
}
