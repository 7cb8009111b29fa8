/**
 * Names of the opt-in features that make a cluster incompatible with etcd
 * (docs/design/consensus.md#opt-in-features).
 */

/** Lets a role be denied deletion on a key range. */
export const DELETE_DENIAL = "delete-denial";

/** Lets a voter become a learner. */
export const MEMBER_DEMOTION = "member-demotion";

/** Lets other clusters follow this one, and take over from it (docs/design/standbys.md). */
export const FEDERATION = "federation";

/**
 * The features that this binary supports. A name stands for fixed behaviour at apply: if that
 * behaviour changes, the feature needs a new name.
 */
export const CAPABILITIES: readonly string[] = [DELETE_DENIAL, MEMBER_DEMOTION, FEDERATION];

/** Where the database has a federation's state. A restore keeps it, but disables the feature. */
export const FEDERATION_RECORD = { bucket: "cluster", key: "skein/federation/record" } as const;
