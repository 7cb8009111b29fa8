// The one relation between log indexes and revisions: an entry makes at most one revision.

/** The revision of a store after the log entry `index`. */
export interface LogPoint {
  readonly index: number;
  readonly revision: number;
}

/** A store before its first entry, unless it came from a restore. */
const EMPTY_STORE: LogPoint = { index: 0, revision: 1 };

/** The number of entries between two points that made no revision. It is negative if none fit. */
export function entriesWithoutRevision(to: LogPoint, from = EMPTY_STORE): number {
  return to.index - from.index - (to.revision - from.revision);
}

/**
 * True if the entries between two points cannot have led a store from one to the other. From the
 * empty store, only a restore explains that: it keeps the revisions, and counts the entries from 1.
 */
export function hasMoreRevisionsThanEntries(to: LogPoint, from = EMPTY_STORE): boolean {
  return entriesWithoutRevision(to, from) < 0;
}
