import type { ConfState, Entry, HardState, Snapshot } from "../types.ts";

/** Why storage refuses something; the values are the texts of etcd's raft library. */
export const StorageError = {
  compacted: "requested index is unavailable due to compaction",
  snapshotOutOfDate: "requested index is older than the existing snapshot",
  unavailable: "requested entry at index is unavailable",
  snapshotTemporarilyUnavailable: "snapshot is temporarily unavailable",
} as const;
export type StorageError = (typeof StorageError)[keyof typeof StorageError];

/** Returned in place of a term when the entry was compacted, or does not exist yet. */
export const TERM_UNKNOWN = -1;

/**
 * The durable log as the core reads it. Reads are synchronous: the core only asks for entries that
 * it replicates or applies now, and these should be in memory. An empty storage has first index 1
 * and last index 0.
 */
export interface Storage {
  /**
   * The persisted state, read once at startup. The configuration must be the one at
   * `RaftConfig.applied`, or the snapshot's if all later entries are applied again.
   */
  initialState(): { readonly hardState: HardState; readonly confState: ConfState };
  /**
   * Entries [low, high), limited to `maxBytes` of encoded size but at least one. Null if `low` is
   * compacted. May be empty while old entries are fetched from slower storage; call
   * `RawNode.fetched` when they are available. Unapplied entries must be returned immediately.
   * @throws AssertionError if `high` is beyond the log.
   */
  entries(low: number, high: number, maxBytes: number): readonly Entry[] | null;
  /** The term of an entry in [firstIndex - 1, lastIndex]; TERM_UNKNOWN elsewhere. */
  term(index: number): number;
  firstIndex(): number;
  lastIndex(): number;
  /** The newest snapshot; null when there is none at the moment. */
  snapshot(): Snapshot | null;
}
