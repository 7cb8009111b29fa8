/** The state of one voter, for strict checks. */
export interface VoterHealth {
  readonly id: bigint;
  /** True when it has started (and published its name). */
  readonly isStarted: boolean;
  /** Connected without interruption for long enough. Always true for the local member. */
  readonly isConnected: boolean;
}

/** Why a change of membership is refused: it could cost the cluster its quorum. */
export type StrictRefusal = "notEnoughStarted" | "unhealthyCluster";

/** Returns the reason to refuse adding a member, or null. The new member counts as down. */
export function refusalOfAdd(
  voters: readonly VoterHealth[],
  isLearner: boolean,
): StrictRefusal | null {
  const needed = quorumOf(voters.length + 1);
  const started = count(voters, ({ isStarted }) => isStarted);
  const isFirst = voters.length === 1;
  if (!isLearner && started < needed && !(isFirst && started === 1)) return "notEnoughStarted";
  const connected = count(voters, ({ isConnected }) => isConnected);
  return isFirst || connected >= needed ? null : "unhealthyCluster";
}

/** Returns the reason to refuse removing voter `id`, or null. `isDown`: it is unreachable. */
export function refusalOfRemoval(
  voters: readonly VoterHealth[],
  id: bigint,
  isDown: boolean,
): StrictRefusal | null {
  const others = voters.filter((voter) => voter.id !== id);
  if (count(others, ({ isStarted }) => isStarted) < quorumOf(others.length)) {
    return "notEnoughStarted";
  }
  if (isDown) return null;
  const connected = count(voters, ({ isConnected }) => isConnected);
  return connected - 1 >= quorumOf(voters.length - 1) ? null : "unhealthyCluster";
}

/** Returns the reason to refuse promoting a learner, or null. */
export function refusalOfPromotion(voters: readonly VoterHealth[]): StrictRefusal | null {
  const started = count(voters, ({ isStarted }) => isStarted) + 1;
  return started >= quorumOf(voters.length + 1) ? null : "notEnoughStarted";
}

function quorumOf(size: number): number {
  return Math.floor(size / 2) + 1;
}

function count(voters: readonly VoterHealth[], holds: (voter: VoterHealth) => boolean): number {
  return voters.filter(holds).length;
}
