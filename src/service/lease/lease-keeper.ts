/**
 * - "not found": the lease does not exist.
 * - "again": this member has become the primary lessor; retry locally.
 * - "timeout": the leader did not respond.
 * - "noLeader": no leader was known at the deadline.
 */
export type KeeperFailure = "not found" | "again" | "timeout" | "noLeader";

/**
 * Forwards lease requests to the leader while this member is not the primary lessor. If requests
 * have to wait, their owners (see `ownerOf`) take turns.
 */
export interface LeaseKeeper {
  /** Keeps lease `id` alive; `done` is called once, with its TTL in seconds or with why not. */
  renew(id: bigint, done: (result: number | KeeperFailure) => void, owner?: string): void;
  /** The remaining time of lease `id`, seconds. */
  secondsLeft(id: bigint, done: (result: number | KeeperFailure) => void, owner?: string): void;
}
