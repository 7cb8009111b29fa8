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

function revisionAt(wallMs: number): number {
  return REVISIONS_PER_MS * Math.max(0, Math.floor(wallMs - ORIGIN_MS));
}

/** The clock passed this revision in April 2020. Fixed bumps would need a thousand restores. */
const CLOCK_REVISION_MIN = 1000 * ADVISED_BUMP;

/** True for a revision that shows when a restore ran, and not how much its snapshot had. */
export function isClockRevision(revision: number): boolean {
  return revision >= CLOCK_REVISION_MIN;
}

/**
 * The revision at which a cluster begins if one of our tools restores it at the time `wallMs`.
 * `known` is the highest revision that the tool has found, and `knownMs` the time of that revision.
 *
 * Clients may have seen far higher revisions, from another member or after an earlier restore. So
 * the result depends only on the time, and grows faster than a cluster writes. Adding to it would
 * put a cluster ahead of the next restore. `known` counts only if it was ahead already, as after a
 * wrong clock or a promotion in a federation.
 */
export function restoredRevision(known: number, wallMs: number, knownMs = wallMs): number {
  const then = revisionAt(Math.min(knownMs, wallMs));
  const lead = then > known ? 0 : known + ADVISED_BUMP - then;
  return revisionAt(wallMs) + lead;
}
