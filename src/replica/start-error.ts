/** Why a member could not start, with what the operator can do. */
export class StartError extends Error {
  override readonly name = "StartError";
  /** One sentence for the operator. */
  readonly remedy: string;

  constructor(message: string, remedy: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.remedy = remedy;
  }
}

/** The refusal to serve without authentication, although `setting` asks for it. */
export function authDisabledError(setting: string): StartError {
  return new StartError(
    `${setting} asks for authentication, but does not enable it, so anyone could use all keys`,
    "Start without that variable, and run: etcdctl user add root && etcdctl auth enable",
  );
}

/** The log stands for the term and the vote too, because the WAL holds all three. */
export type DamagedPart = "database" | "log";

/** A part of this member's data is lost or wrong. Self-repair may be able to replace it. */
export class DamageError extends StartError {
  readonly part: DamagedPart;

  constructor(part: DamagedPart, message: string, remedy: string) {
    super(message, remedy);
    this.part = part;
  }
}

/**
 * Stops a running member for the repair of a page that fails its checksum. The member has checked
 * that the others agree with all data that it can still read. So members with a copied database
 * count towards the majority for this repair.
 */
export class PlannedRepairError extends DamageError {
  constructor(message: string) {
    super("database", message, "Check the disk, and start the member again.");
  }
}

/**
 * A member that has run before does not find its data. A wrong flag or a volume that is not mounted
 * looks the same as a lost disk, so only `--rejoin` allows a repair.
 */
export class MissingDataError extends StartError {
  /** `lastResort` ends the remedy, for a directory that still has a part of the data. */
  constructor(message: string, lastResort = "") {
    super(
      message,
      "Give it the data directory that it had: check --data-dir, --wal-dir and the volume. If " +
        "its data is lost and the other members are a healthy majority, start it once with " +
        "--rejoin. Or remove the member from the cluster, add it again, and start it with " +
        // Text: this is our own message.
        `--initial-cluster-state existing. ${lastResort}`.trimEnd(),
    );
  }
}

/** The remedy for intact data that is older than what the other members know of this member. */
export const OLDER_DATA_REMEDY =
  "Check --data-dir. To take the whole cluster back to a snapshot or a copy, stop and restore " +
  "all members before you start any. To give this member the cluster's data instead, move its " +
  "data directory aside, and start it once with --rejoin.";

/** A running member has found a damaged WAL segment or group file. The next start handles it. */
export class RecheckError extends StartError {
  constructor(message: string) {
    super(message, "Check the disk, and start the member again.");
  }
}

/** A member must bootstrap, but its initial cluster has not been discovered yet. */
export class UnknownClusterError extends StartError {
  constructor() {
    super("the initial cluster is not configured", "Give --initial-cluster or --discovery-srv.");
  }
}

/** A member without data has found that its cluster has other shards than its directory. */
export class OtherLayoutError extends StartError {
  /** The cluster's `MembershipRules.layout`; empty if it has no shards. */
  readonly layout: string;

  constructor(layout: string) {
    super("the cluster has other shards", "Start with a new data directory, without --shards.");
    this.layout = layout;
  }
}

/** Ends a member that was removed from its cluster. */
export class RemovedError extends StartError {
  constructor(remedy?: string) {
    super(
      // Start scripts wait for this text.
      "the member has been permanently removed from the cluster",
      remedy ??
        "To let it take part again, move its data directory aside, and add it as a new member.",
    );
  }
}

/**
 * The error for a cluster with more learners than `--max-learners`, or null. Such a member would
 * refuse changes that the others apply.
 */
export function learnersError(
  members: readonly { readonly isLearner: boolean }[],
  maxLearners: number,
): StartError | null {
  if (members.filter(({ isLearner }) => isLearner).length <= maxLearners) return null;
  return new StartError(
    "membership: too many learner members in cluster",
    "Give --max-learners the same value on all members.",
  );
}

/** The remedy for members whose logs have different histories. */
export function forkRemedy({ clusterLayout }: { readonly clusterLayout: string }): string {
  const recovery =
    clusterLayout === ""
      ? "and start one of that side with --force-new-cluster"
      : "run skeinutl shard export on the directories of that side only, and restore its " +
        "snapshot with skeinutl snapshot restore --shards";
  return (
    "Some members were wiped, rolled back, restored (without the others, or from another " +
    "snapshot) or started on a wrong --data-dir, and each side may have writes that the other " +
    "lacks. Keep all data directories, and choose one side. " +
    `If it has no majority, stop all members, ${recovery}. Otherwise move the other side's ` +
    "directories aside, start those members with --rejoin or add them as new ones, and run " +
    "skeinctl alarm disarm if the CORRUPT alarm was raised."
  );
}

/** How to go on after a majority has lost its data, as the end of a sentence. */
export function majorityRecovery({ clusterLayout }: { readonly clusterLayout: string }): string {
  return clusterLayout === ""
    ? "start a member that still has its data with --force-new-cluster"
    : "stop all members, run skeinutl shard export on the remaining data directories, and " +
        "restore its snapshot with skeinutl snapshot restore --shards";
}
