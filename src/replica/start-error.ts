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

/**
 * A member without a log has to know the first members of its cluster, and DNS has not been asked
 * yet.
 */
export class UnknownClusterError extends StartError {
  constructor() {
    super(
      "nobody has said who the first members are",
      "Give --initial-cluster or --discovery-srv.",
    );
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

/**
 * The error for a URL that cannot be listened on. `error` has a POSIX code in its text; `who`
 * decides which flags the remedy names.
 */
export function listenError(
  url: string,
  error: Error,
  who: "client" | "peer" = "client",
): StartError {
  const flags = who === "client" ? "advertise-client-urls" : "initial-advertise-peer-urls";
  const isTaken = error.message.includes("EADDRINUSE");
  return new StartError(
    isTaken ? `${url} is taken by another process` : `cannot listen on ${url}: ${error.message}`,
    isTaken
      ? `Stop that process, or choose other ports with --listen-${who}-urls and --${flags}.`
      : `Choose an address of this machine with --listen-${who}-urls.`,
    error,
  );
}
