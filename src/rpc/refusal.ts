// Skein's own reasons why a member refuses reads or writes. `Dispatcher.refusals` lists them, and
// every health signal reads that list. etcd's reasons (alarms, no leader, a learner) are not in the
// list, because they keep etcd's answers.

/**
 * A state in which a member refuses ordinary writes, whichever client sends them, or cannot read a
 * part of its data.
 *
 * Invariant: the component that refuses computes the reason from the condition by which it refuses.
 * So a reason appears and clears without any client request.
 */
export interface Refusal {
  /** In UPPER_SNAKE_CASE. It is the metric's label, and the value for `?exclude=`. */
  readonly name: string;
  /** The cause and the remedy. Callers without a login can read it. */
  readonly message: string;
  /** True if linearizable reads are refused too. */
  readonly refusesReads: boolean;
  /** True if only the requests that need a certain part of the data fail. */
  readonly servesWrites?: boolean;
  /** True if reads and writes are served, and only maintenance, such as Defragment, is refused. */
  readonly refusesOnlyMaintenance?: boolean;
  /** True if even serializable reads are refused. */
  readonly refusesSerializableReads?: boolean;
  /** True if a restart could destroy the last copy of the data, so no liveness probe may fail. */
  readonly forbidsRestart?: boolean;
  /** True if it is why the member has no leader. `/health` then names it instead. */
  readonly explainsNoLeader?: boolean;
}

/** The list of a component that refuses nothing. */
export const NO_REFUSALS: readonly Refusal[] = [];

/** How a reason appears in `/health`, `/readyz` and the errors of Status. */
export function refusalText({ name, message }: Refusal): string {
  return `${name}: ${message}`;
}
