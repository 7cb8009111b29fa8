/** A member of the cluster, as the chart sees it. */
export interface Member {
  /** Hexadecimal. */
  readonly id: string;
  readonly peerUrl: string;
  /** The first part of the peer URL's host. */
  readonly pod: string;
  /** What its pod is for. The member of a voter's pod is a learner until it is promoted. */
  readonly role: Role;
  readonly isLearner: boolean;
  /** True once the member has caught up for the first time, and has published its name. */
  readonly hasStarted: boolean;
}

/** A "foreign" member runs in no pod of this release. */
export type Role = "voter" | "read replica" | "foreign";
