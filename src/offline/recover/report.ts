import type { Property, Verdict } from "./properties.ts";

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

/**
 * What has happened to a key.
 * - "missing", "outdated", "revived": the files have a later put or deletion than the result;
 * - "leftOut", "olderVersion": its value was damaged, and the result has none or an earlier one;
 * - "repaired": its value was damaged, and the result has an intact copy of the same change;
 * - "undecodable": its value does not decode, but a client has written it so;
 * - "fromWal": the database had lost its last write, which was taken from the WAL;
 * - "dropped": a free page had it, and it is left out because another page shows its deletion;
 * - "doubtful": a check has failed for it;
 * - "unchecked": nothing confirms its long value, and nothing speaks against it.
 */
export type Effect =
  | "missing"
  | "outdated"
  | "revived"
  | "leftOut"
  | "olderVersion"
  | "repaired"
  | "undecodable"
  | "fromWal"
  | "dropped"
  | "doubtful"
  | "unchecked";

/** A key to look at. `resource`, `namespace` and `name` are empty unless it is of Kubernetes. */
export interface AffectedKey {
  readonly key: string;
  readonly effect: Effect;
  /** True if the files have all later writes, up to the last one of which they have a trace. */
  readonly isCertain: boolean;
  /** The revision of the change in question; 0 if it is not known. */
  readonly revision: number;
  readonly resource: string;
  readonly namespace: string;
  readonly name: string;
}

/** An object of Kubernetes that the result lacks, although other objects name it. */
export interface DanglingReference {
  readonly missing: "namespace" | "owner" | "definition";
  readonly kind: string;
  /** For an owner, that of its dependents. */
  readonly namespace: string;
  readonly name: string;
  /** The keys of the objects that name it. */
  readonly dependents: readonly string[];
}

/** One of two results, and the flags that write it. */
export interface Alternative {
  /** Null if the last commit of that state cannot be read. */
  readonly revision: number | null;
  /** The number of its keys; null if that is not known yet. */
  readonly keys: number | null;
  readonly flags: readonly string[];
}

/** Two results: the one with the best proof, and one that leads further. */
export interface Choice {
  /** True if neither was written, because the user has to choose. */
  readonly isOpen: boolean;
  readonly recommended: "older" | "later";
  readonly older: Alternative;
  readonly later: Alternative & {
    readonly doubts: readonly string[];
    /** The number of its keys that may be wrong; null if that is not known yet. */
    readonly affectedKeys: number | null;
  };
}

/** The outcome of a recovery. It has names of keys, but no values. */
export interface RecoveryReport extends Contents {
  /** "undecided" while a choice is open. The report is then of the older result. */
  readonly verdict: Verdict | "undecided";
  readonly properties: readonly Property[];
  /** The evidence of the properties that make the result partial. */
  readonly doubts: readonly string[];
  readonly choice: Choice | null;
  /** Null if no file was written, because the result is partial or a choice is open. */
  readonly output: string | null;
  /** The snapshot beside `output` that has the damaged values; null if there are none. */
  readonly damagedValues: string | null;
  /** As of when the state is, and the time of the last write in the files; null if unknown. */
  readonly time: string | null;
  readonly lastWriteTime: string | null;
  /** The most urgent ones first. */
  readonly affected: readonly AffectedKey[];
  /** False if keys that are not in `affected` may differ from the last state in the files. */
  readonly isAffectedComplete: boolean;
  readonly dangling: readonly DanglingReference[];
  /** True if the users are lost, so that the result has authentication off. */
  readonly hasLostUsers: boolean;
  /** The number of values that an API server has encrypted, so that most damage does not show. */
  readonly encryptedValues: number;
  readonly isEncrypted: boolean;
  /** False if only a database file was given. */
  readonly hasDirectory: boolean;
  /** False if no WAL was found, perhaps because the member has a `--wal-dir`. */
  readonly hasWal: boolean;
  /** True if the member came from a restore. No snapshot from before that can be a base. */
  readonly wasRestored: boolean;
  /** What the result was built from. */
  readonly source: string;
  /** The state of the files in a few words, and in detail. */
  readonly files: readonly string[];
  readonly damage: readonly string[];
  /** The revisions after the result's of which the directory has a trace. */
  readonly unusedRevisions: number;
  /** The entries after `index` of which the directory has a trace. There may have been more. */
  readonly unusedEntries: number;
  /** The applied entries that the directory does not show as committed. */
  readonly uncommittedEntries: number;
  /** The highest revision of which the directory has a trace. */
  readonly newestRevision: number;
  /** The highest revision and the highest log index that the files show to be committed. */
  readonly committedRevision: number;
  readonly committedIndex: number;
  /** True if the member had keys of etcd's v2 API. The result has none of them. */
  readonly lacksV2Keys: boolean;
  /** False if the revisions of the last writes are lost, so that `newestRevision` says nothing. */
  readonly hasOwnRevisions: boolean;
  /** The `--bump-revision` that puts the result beyond all revisions that clients may have seen. */
  readonly advisedBump: number;
  /** Set if the files have the writes of another history, which are not in the result. */
  readonly otherHistory: string | null;
  /** The value of `--from-entry` that recovers that server's state instead. */
  readonly otherHistoryEntry: number | null;
  readonly lostRevisions: readonly RevisionSpan[];
  /** Null if the directory no longer tells which member it belongs to. */
  readonly member: OldMember | null;
  readonly otherMembers: readonly OldMember[];
}

/** Bounds the memory of the report's lists. */
export const LISTED_MAX = 100_000;
