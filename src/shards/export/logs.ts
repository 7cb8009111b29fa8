// What the logs of stopped replicas say about their group. Raft does not make the commit index
// durable, so the end of a log may have been acknowledged although no file says so.

import { type Entry, type HardState, NONE } from "../../raft/types.ts";

interface EntryId {
  readonly index: number;
  readonly term: number;
}

/** How far one replica's log goes. */
export interface LogEnd {
  readonly last: EntryId;
  /** The newest entry that the replica knows to be committed. */
  readonly committed: EntryId;
  /** It has heard of a later leader that it did not elect, which may have replaced its end. */
  readonly hasMissedLeader: boolean;
}

/** `entries` follow `base`. The replica's state machine has applied the log up to `applied`. */
export function logEndOf(
  log: { readonly base: EntryId; readonly entries: readonly Entry[]; readonly applied: number },
  { term, vote, commit }: HardState,
): LogEnd {
  const { base, entries, applied } = log;
  const idAt = (wanted: number): EntryId => {
    const { index, term } = entries.findLast((entry) => entry.index <= wanted) ?? base;
    return { index, term };
  };
  const last = idAt(Infinity);
  const hasMissedLeader = term > last.term && vote === NONE;
  return { last, committed: idAt(Math.max(commit, applied)), hasMissedLeader };
}

/** The first of the replicas that would win an election among them. */
export function newestOf<T extends { readonly end: LogEnd }>(
  replicas: readonly T[],
): T | undefined {
  return replicas.toSorted(
    ({ end: { last: a } }, { end: { last: b } }) => b.term - a.term || b.index - a.index,
  )[0];
}

/** Splits `entries` into those that one of the replicas knows to be committed, and the rest. */
export function splitAtCommit(
  entries: readonly Entry[],
  replicas: readonly { readonly end: LogEnd }[],
): { readonly committed: readonly Entry[]; readonly tail: readonly Entry[] } {
  const isKnown = ({ index, term }: Entry): boolean =>
    replicas.some(({ end }) => end.committed.index === index && end.committed.term === term);
  const count = entries.findLastIndex(isKnown) + 1;
  return { committed: entries.slice(0, count), tail: entries.slice(count) };
}
