import { type Entry, EntryType } from "../types.ts";

/**
 * A lower bound for the commit index, derived from `entries`, the tail of a log; 0 if there is
 * none. A leader appends a configuration change only after applying the previous one (thesis 4.1),
 * so all changes except the last are committed.
 *
 * A member must not start with a lower commit index. A crash between writing entries and hard state
 * could leave it two configurations behind its own log. A majority of that configuration need not
 * overlap the current majority, and could elect a second leader.
 *
 * The bound does not hold with `disableConfChangeValidation`.
 */
export function impliedCommit(entries: readonly Entry[]): number {
  return entries.filter(({ type }) => type !== EntryType.normal).at(-2)?.index ?? 0;
}
