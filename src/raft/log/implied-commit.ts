import { type Entry, EntryType } from "../types.ts";

/**
 * The index up to which `entries`, the end of a log, are committed whatever its hard state says; 0
 * when they do not tell. A leader appends a configuration change only when it has applied the one
 * before (thesis 4.1), so all changes but the last are committed.
 *
 * A member must not start with a lower commit index. A crash between the writes of entries and hard
 * state could leave it two configurations behind its own log, and a majority of that configuration
 * need have no member in common with the present one: it would elect a second leader.
 *
 * Does not hold with `disableConfChangeValidation`.
 */
export function impliedCommit(entries: readonly Entry[]): number {
  return entries.filter(({ type }) => type !== EntryType.normal).at(-2)?.index ?? 0;
}
