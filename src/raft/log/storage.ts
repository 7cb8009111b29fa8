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
   * The state that was persisted; read once, at the start. The configuration is that after the
   * entry `RaftConfig.applied`, or that of the snapshot when everything behind it is applied again.
   */
  initialState(): { readonly hardState: HardState; readonly confState: ConfState };
  /**
   * Entries from `low` to before `high`: at most `maxBytes` of encoded size, but always at least
   * one. Null when `low` is compacted. Empty while the entries have to be fetched from somewhere
   * slower; the member that needs them gets nothing until `RawNode.fetched` is called. Entries that
   * are not applied yet must come at once.
   * @throws AssertionError when `high` is beyond the log.
   */
  entries(low: number, high: number, maxBytes: number): readonly Entry[] | null;
  /** The term of an entry in [firstIndex - 1, lastIndex]; TERM_UNKNOWN elsewhere. */
  term(index: number): number;
  firstIndex(): number;
  lastIndex(): number;
  /** The newest snapshot; null when there is none at the moment. */
  snapshot(): Snapshot | null;
}
