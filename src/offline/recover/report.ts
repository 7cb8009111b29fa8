/** A member of the old cluster. */
export interface OldMember {
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/** The revisions from `from` to `to`, both included. */
export interface RevisionSpan {
  readonly from: number;
  readonly to: number;
}

/** What a recovered store holds. */
export interface Contents {
  /** The last log entry that it includes, and the term of that entry. */
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  /** Its history begins at this revision; 0 if it has all of it. */
  readonly compactRevision: number;
  readonly keys: number;
  readonly leases: number;
  readonly users: number;
  readonly isKubernetes: boolean;
}

/** The outcome of a recovery. It has names of keys, but no values. */
export interface RecoveryReport extends Contents {
  /** "consistent": all evidence agrees that this is the store's state at `index`. */
  readonly verdict: "consistent" | "partial";
  /** Null if no file was written, because a partial result was not allowed. */
  readonly output: string | null;
  readonly isEncrypted: boolean;
  /** False if no WAL was found, perhaps because the member has a `--wal-dir`. */
  readonly hasWal: boolean;
  /** What the result was built from. */
  readonly source: string;
  readonly damage: readonly string[];
  readonly checked: readonly string[];
  /** True if neither the WAL nor checksums show that each page is of the same moment. */
  readonly hasUncheckedPages: boolean;
  /** Keys whose long values are not in the log, so that a changed byte in them cannot be seen. */
  readonly uncheckedKeys: readonly string[];
  /** Why the result is partial. */
  readonly doubts: readonly string[];
  /** The entries after `index` of which the directory has a trace. There may have been more. */
  readonly unusedEntries: number;
  /** The applied entries that the directory does not show as committed. */
  readonly uncommittedEntries: number;
  /** The highest revision of which the directory has a trace. */
  readonly newestRevision: number;
  /** The later revision that a partial result would reach, in a part that the log cannot check. */
  readonly partialRevision: number | null;
  /** Set if a server ran on the damaged files. What it wrote then is not in the result. */
  readonly otherHistory: string | null;
  /** The value of `--from-entry` that recovers that server's state instead, if there is one. */
  readonly otherHistoryEntry: number | null;
  readonly lostRevisions: readonly RevisionSpan[];
  /** Keys that may be missing, outdated or deleted. The list is cut at `LISTED_MAX`. */
  readonly keysInDoubt: readonly string[];
  /** Null if the directory no longer tells which member it belongs to. */
  readonly member: OldMember | null;
  readonly otherMembers: readonly OldMember[];
}

/** Bounds the memory of the report's lists. */
export const LISTED_MAX = 100_000;
