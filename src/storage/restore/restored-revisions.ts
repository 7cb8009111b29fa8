// How the revisions of a store show that it came from a restore.

/**
 * The `--bump-revision` that etcd's guide and our tools advise. It is more revisions than clients
 * can have seen beyond a snapshot.
 */
export const ADVISED_BUMP = 1_000_000_000;
