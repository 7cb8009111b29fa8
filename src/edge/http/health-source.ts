import type { Refusal } from "../../rpc/refusal.ts";

/**
 * The read whose success proves that a member can serve. A `linearizable` read takes the path of a
 * client's read. A `quorum` read asks only this cluster, and never the rest of its federation.
 */
export type ReadKind = "serializable" | "linearizable" | "quorum";

/** What the health endpoints have to know about a member. */
export interface HealthSource {
  /**
   * Alarms raised on any member, in the order in which they are reported: `NOSPACE`, `CORRUPT`, or
   * the number of another alarm.
   */
  alarms(): readonly string[];
  /** True while the member opens its storage or installs a Raft snapshot. Reads fail then. */
  isOpening(): boolean;
  /** Skein's own reasons to refuse requests. */
  refusals(): readonly Refusal[];
  hasLeader(): boolean;
  isLearner(): boolean;
  /** See `KeyStorage.missingShare`. It fails `non_learner`, although the member serves. */
  missingShare?(): string | null;
  /**
   * The key space's check for `/readyz/NAME`, if it has one, which returns its problem or null. It
   * is no part of `/readyz`: it fails on all members at once, and a load balancer would then also
   * stop the requests for healthy keys.
   */
  keySpaceCheck?(name: string): (() => string | null) | undefined;
  /**
   * Checks that a read of this kind could be served. Calls `done` once, with null or an error text.
   * The source enforces the timeout.
   */
  read(kind: ReadKind, done: (error: string | null) => void): void;
}

/** The versions that `/version` shows. */
export interface Versions {
  readonly server: string;
  /** `not_decided` until the members have agreed on one. */
  readonly cluster: string;
  /** `unknown` when it is not stored. */
  readonly storage: string;
}
