/** The result of the votes so far, with etcd's numbers and names. */
export const VoteResult = { pending: 1, lost: 2, won: 3 } as const;
export type VoteResult = (typeof VoteResult)[keyof typeof VoteResult];

const NAMES: Readonly<Record<VoteResult, string>> = {
  [VoteResult.pending]: "VotePending",
  [VoteResult.lost]: "VoteLost",
  [VoteResult.won]: "VoteWon",
};

/** `VotePending`, `VoteLost` or `VoteWon`. */
export function describeVoteResult(result: VoteResult): string {
  return NAMES[result];
}

/** The smallest number of members that is a majority of `size`. */
export function quorumOf(size: number): number {
  return (size >> 1) + 1;
}

/**
 * The result among `size` members, of which `granted` have said yes, and `missing` have not
 * answered. An empty set has won, so that an empty half of a joint configuration decides nothing.
 */
export function majorityVote(size: number, granted: number, missing: number): VoteResult {
  if (size === 0) return VoteResult.won;
  const quorum = quorumOf(size);
  if (granted >= quorum) return VoteResult.won;
  return granted + missing >= quorum ? VoteResult.pending : VoteResult.lost;
}

/** The result of two halves that must agree: lost as soon as one is lost, won when both are won. */
export function jointVote(incoming: VoteResult, outgoing: VoteResult): VoteResult {
  if (incoming === outgoing) return incoming;
  const isLost = incoming === VoteResult.lost || outgoing === VoteResult.lost;
  return isLost ? VoteResult.lost : VoteResult.pending;
}
