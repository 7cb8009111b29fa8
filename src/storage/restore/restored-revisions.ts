// How the revisions of a store show that it came from a restore.

/**
 * The `--bump-revision` that etcd's guide and our tools advise. It is more revisions than clients
 * can have seen beyond a snapshot.
 */
export const ADVISED_BUMP = 1_000_000_000;

/** No cluster keeps up 100,000 writes in a second. Revisions have at most 14 digits until 2051. */
const REVISIONS_PER_MS = 100;
/** The beginning of 2020. */
const ORIGIN_MS = 1_577_836_800_000;

/**
 * The revision at which a cluster begins if one of our tools restores it at the time `wallMs`.
 * `known` is the highest revision that the tool has found.
 *
 * Clients may have seen far higher revisions, from another member or after an earlier restore. So
 * the result depends only on the time, and grows faster than a cluster writes. Adding to it would
 * put a cluster ahead of the next restore. `known` counts only if it is ahead already, as after a
 * wrong clock. It is then rounded, so that members agree although a backup is still growing.
 */
export function restoredRevision(known: number, wallMs: number): number {
  const byTime = REVISIONS_PER_MS * Math.floor(wallMs - ORIGIN_MS);
  return byTime > known ? byTime : ADVISED_BUMP * (2 + Math.floor(known / ADVISED_BUMP));
}
