// Decides what a peer means for this member: whether they may exchange data, and whether this
// member may continue to serve. `ForkGuard` gathers the evidence, and acts on the verdict
// (docs/design/split-brain.md).

/**
 * How the evidence has arrived.
 * - `handshake`: a request of the peer has presented its history.
 * - `etcd-dial`: the peer has dialled a Raft stream without a history, as etcd does. It dials
 *   only the members of its own cluster.
 * - `competing-quorum`: `SplitBrainDetector` has found that the peer's cluster serves too.
 */
export type Source = "handshake" | "etcd-dial" | "competing-quorum";

/** What this member knows about one peer, and about itself, at one moment. */
export interface Evidence {
  readonly source: Source;
  /** The peer's place in this member's membership. */
  readonly relation: "member" | "removed" | "unknown";
  /** No entry can be committed without this member. */
  readonly isSoleVoter: boolean;
  /** The two histories prove that neither log is a prefix of the other. */
  readonly hasForked: boolean;
  /** A leader has committed entries in the peer's log beyond the end of this member's. */
  readonly isAhead: boolean;
  /**
   * The wait for a member that is ahead, and whose history has a gap where the two would be
   * compared. It is `expired` once this side has proved that it has a quorum without those entries.
   */
  readonly wait: "none" | "pending" | "expired";
  /** The peer's history has a term with a leader, so its cluster may have acknowledged writes. */
  readonly hasHadLeader: boolean;
  /** One of the peer's other voters is or was a member here, or the peer has not listed them. */
  readonly maySharePastVoters: boolean;
  /**
   * The peer has never run in this cluster, and was restored at a revision above this cluster's.
   * A restore may bump the revision, so a higher one means nothing if the peer has run here.
   */
  readonly isRestoredAhead: boolean;
  /** This member was forced or restored, and nothing shows that the peer has joined since. */
  readonly mayPredateRecovery: boolean;
}

/** In each timeline, member a passes the verdict. */
export type Verdict =
  /**
   * Exchange data. Nothing shows a fork.
   *
   *     1. a, b and c commit entries 1 to 20. a goes down.
   *     2. b and c commit entries 21 to 30.
   *     3. a returns. Its log is a prefix of b's, so it catches up.
   */
  | "compatible"
  /**
   * Ignore the peer for now, and continue to serve.
   *
   *     1. a, b and c run etcd up to entry 150, and then Skein. Their histories begin there.
   *     2. a and b are wiped, and bootstrap again. a leads, at entry 20.
   *     3. c dials a. Neither history excludes the other, so a may be a deposed leader.
   *     4. A deposed leader would step down. If a keeps its quorum, c's history has diverged.
   */
  | "undecided"
  /**
   * Refuse the peer, and continue to serve. One member's accident does not stop a majority.
   *
   *     1. c begins alone. a and b join as learners, and are promoted.
   *     2. c is rolled back to when it was the only voter, and takes writes.
   *     3. c dials a. Only c has voted in that history, so a and b have lost nothing.
   */
  | "diverged"
  /**
   * Refuse the peer, and raise CORRUPT for this cluster.
   *
   *     1. a, b and c acknowledge a write. c goes down.
   *     2. a and b are rolled back to before the write, and elect a leader.
   *     3. c returns. a and b have voted in its history, and only c still has the write.
   */
  | "possible-data-loss"
  /**
   * Stop, and leave the mark `other-history`.
   *
   *     1. a begins alone, and then adds b and c.
   *     2. a is wiped. With its original flags, it bootstraps an empty cluster with the same id.
   *     3. b dials a, which has never heard of b. So a has forgotten its cluster.
   */
  | "stale-sole-voter"
  /**
   * Stop, and leave the mark `rival`.
   *
   *     1. a is cut off. b and c remove it, and continue.
   *     2. The operator starts a with `--force-new-cluster`.
   *     3. The partition heals. a finds that b has a quorum, and gives way.
   */
  | "superseded"
  /**
   * Raise CORRUPT for this cluster. Stopping one voter of several would not stop this side.
   *
   *     1. a is cut off. b and c remove it, and continue.
   *     2. The operator starts a with `--force-new-cluster`, and adds two new voters to it.
   *     3. The partition heals. a finds that b has a quorum, and both sides may have taken writes.
   */
  | "split-brain";

/** The verdict on a peer. The first rule that applies decides. */
export function judgePeer(evidence: Evidence): Verdict {
  const { source, relation, isSoleVoter, wait, hasHadLeader } = evidence;
  if (source === "competing-quorum") return isSoleVoter ? "superseded" : "split-brain";

  // A sole voter knows every member, unless it has lost data or an operator has recovered it.
  const isForgotten = relation === "unknown" && isSoleVoter && !evidence.mayPredateRecovery;
  if (source === "etcd-dial") return isForgotten ? "stale-sole-voter" : "compatible";

  // A sole voter has every committed entry, and so has a leader that keeps its quorum. This shows
  // a fork before its first commit, and also where a history has gaps.
  const lacksEntries = evidence.isAhead && (isSoleVoter || wait === "expired");
  if (!evidence.hasForked && !lacksEntries) return wait === "none" ? "compatible" : "undecided";

  if (isForgotten && hasHadLeader) return "stale-sole-voter";
  if (relation !== "member" || !evidence.maySharePastVoters) return "diverged";
  return hasHadLeader || evidence.isRestoredAhead ? "possible-data-loss" : "diverged";
}
