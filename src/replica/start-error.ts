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

/** A running member has found a damaged WAL segment. A start shows whether it is needed. */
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
  /** The cluster's `ShardRules.layout`; empty if it has no shards. */
  readonly layout: string;

  constructor(layout: string) {
    super("the cluster has other shards", "Start with an empty data directory, without --shards.");
    this.layout = layout;
  }
}

/** Ends a member that was removed from its cluster. */
export class RemovedError extends StartError {
  constructor() {
    super(
      "this member has been permanently removed from the cluster",
      "Remove its data directory; to let it take part again, add it as a new member.",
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
