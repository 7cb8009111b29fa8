// How the revisions of a store show that it came from a restore.

/**
 * The `--bump-revision` that etcd's guide and our tools advise. It is more revisions than clients
 * can have seen beyond a snapshot.
 */
export const ADVISED_BUMP = 1_000_000_000;

/**
 * True if the log entries up to `index` cannot have led a store from revision `start` to
 * `revision`, because an entry makes at most one revision. A restore does that: it keeps the
 * revisions, and counts the entries from 1 again. By default, `start` is that of an empty store.
 */
export function hasMoreRevisionsThanEntries(
  { index, revision }: { readonly index: number; readonly revision: number },
  start = 1,
): boolean {
  return revision - start > index;
}
