import type { DiskWait } from "../platform/disk-reads.ts";
import type { Entry, HardState } from "../raft/types.ts";

/** The replicated state, as consensus sees it. `state/apply/applier.ts` implements it. */
export interface StateMachine {
  /**
   * Applies `entries[from]` and as many of those after it as fit in a slice of about two
   * milliseconds, each exactly once and in order. Returns how many were applied to their end; 0
   * when a long entry needs further calls with the same arguments. Readers see an entry whole or
   * not at all. It asks `mayApply` right before each entry, and stops if the answer is false.
   */
  apply(entries: readonly Entry[], from: number, mayApply: (entry: Entry) => boolean): number;
  /** True when nothing can be applied for now, because the disk is too far behind. */
  readonly isBlocked: boolean;
  /** Set while the next entry waits for values that are not cached. `apply` must wait too. */
  readonly wait?: DiskWait | null;
  /** Applied entries up to this index are not sent to followers: they get a Raft snapshot. */
  readonly replayBarrier?: number;
}

/** The part of the write-ahead log that the Ready loop uses; see storage/wal. */
export interface LogStorage {
  save(hardState: HardState | null, entries: readonly Entry[]): number;
  /** As `save`, for a commit index that has to be durable. */
  saveCommit(hardState: HardState): number;
  flush(): void;
  durableTicket(): number;
  pendingBytes(): number;
  isFull(): boolean;
  keepFrom(index: number): number;
  readerAt(index: number): LogReader;
  isUnreadable(error: unknown): error is Error;
}

/** Reads durable entries of the log, each once and in order. */
export interface LogReader {
  /** Set if the last call has ended early, because the log is not cached. */
  readonly wait?: DiskWait | null;
  read(last: number, termOf: (index: number) => number, bytesMax: number): readonly Entry[];
  close(): void;
}
