/** What etcd requires of the caller while authentication is enabled. */
export type Access =
  | "none"
  /** A valid token or client certificate. */
  | "authenticated"
  /** Permission on the keys that the request names. */
  | "keys"
  /** Authenticated, with permission on the attached keys that the request affects or reveals. */
  | "leaseKeys"
  /** Each message of the stream is checked, like `keys` or `leaseKeys`. */
  | "perMessage"
  /** The in-process calls that the method makes for the caller are checked. */
  | "delegated"
  /** Authenticated to read, root to change. */
  | "rootToChange"
  /** Checked when its entry is applied: root, except to read the status or one's own account. */
  | "atApply"
  | "root";

/** What a call can change. The functions of `rpc/reads.ts` interpret this column. */
export type Effect =
  /** Nothing that a client can read. A login is a read too: it only issues a token. */
  | "read"
  /** Only the time at which a lease expires, so a second call does no harm. */
  | "renewal"
  /** Some requests of the method read, and others write. */
  | "byRequest"
  | "write";

/** Priority under overload, highest first. */
export type Lane = "liveness" | "normal" | "bulk";

/** The properties of a method that the .proto files do not state. No column has a default. */
export interface MethodRules {
  /**
   * Decodes a request in one step. A Txn can hold a million operations, so check its size first.
   * @throws ProtoError
   */
  readonly decode: (bytes: Uint8Array, start: number, end: number) => unknown;
  readonly effect: Effect;
  readonly access: Access;
  readonly lane: Lane;
  /** A call may last indefinitely, so a graceful shutdown does not wait for it. */
  readonly isLongLived: boolean;
  /** `withReads`: allowed with --learner-reads, unless the request writes. */
  readonly onLearner: "allowed" | "withReads" | "refused";
  /**
   * The handler in a sharded cluster. `usual`: the method needs only the control group. `own`: the
   * compiler requires a handler of the sharded key space.
   */
  readonly onShards: "usual" | "own" | "refused";
  /**
   * Whether a cluster of a federation answers while it has no data that it may show.
   * - `allowed`: also on an unseeded standby, which has no users yet and so serves any caller.
   * - `ifFenced`: on a fenced cluster, so that an operator can end the fence.
   * - `ifFencedWithoutSeed`: the same, until chunks of the primary's seed are in the database. This
   *   cluster's users have no right to those chunks.
   */
  readonly withoutData: "allowed" | "ifFenced" | "ifFencedWithoutSeed" | "refused";
}
