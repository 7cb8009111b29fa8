/**
 * Types of requests and responses. Revisions, versions, counts and raft positions are numbers: the
 * cluster assigned them, they are below 2^53. Ids (cluster, member, lease) are bigint, exact.
 */

import type { KeyValue } from "./key-value.ts";

export type { KeyValue };

/** Bytes, or text that is sent as UTF-8. Text with a lone surrogate is refused. */
export type Bytes = Uint8Array | string;

/** What a key can be set to. A number is stored as decimal text. */
export type Value = Bytes | number | bigint;

/** The id of a lease, member or cluster: a bigint, or the decimal string that it is in JSON. */
export type Id = bigint | string;

/** A lease or session, or its id. */
export type LeaseRef = Id | { readonly id: Id };

/** The responding member, with its revision and Raft term. */
export interface ResponseHeader {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly revision: number;
  readonly raftTerm: number;
}

/**
 * The direction of the sort by `sortTarget`. `none` sorts ascending too, but with a `limit` it may
 * sort only the first keys of the range, as etcd does.
 */
export type SortOrder = "none" | "ascend" | "descend";
/** What to sort by. */
export type SortTarget = "key" | "version" | "create" | "mod" | "value";

/** A set of keys: one key, a half-open range, a prefix, or all from a key on. */
export interface KeySelector {
  /** The exclusive end of the range. `\0` alone means the end of the key space. */
  readonly rangeEnd?: Bytes;
  /** All keys that begin with the key; the empty key selects everything. */
  readonly prefix?: boolean;
  /** All keys ≥ the key; the empty key selects everything. */
  readonly fromKey?: boolean;
}

/** What to read, in which order, and at which revision. */
export interface RangeOptions extends KeySelector {
  readonly limit?: number;
  /** The revision to read at. With 0 or none, the newest revision is read. */
  readonly revision?: number;
  readonly sortOrder?: SortOrder;
  readonly sortTarget?: SortTarget;
  /** Read the member's local state, which may be stale, without contacting the leader. */
  readonly serializable?: boolean;
  /** Leave the values out. etcd 3.7 also leaves the leases out, so `lease` can be 0 there. */
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly minModRevision?: number;
  readonly maxModRevision?: number;
  readonly minCreateRevision?: number;
  readonly maxCreateRevision?: number;
}

/** The result of a read. The header has the current revision, even for a historical read. */
export interface RangeResult {
  readonly header: ResponseHeader;
  readonly kvs: readonly KeyValue[];
  /** More keys matched than the limit let through. */
  readonly more: boolean;
  /** Number of keys in the range, ignoring the limit and the revision filters. */
  readonly count: number;
}

/** How to write. */
export interface PutOptions {
  /** The key is deleted when this lease ends. A put without one detaches the key's lease. */
  readonly lease?: LeaseRef;
  /**
   * Seconds after which the key is deleted, unless it is put again. A lease is granted for it
   * first, and revoked if the put fails. Not together with `lease`.
   */
  readonly ttl?: number;
  readonly prevKv?: boolean;
  /** Keep the old value; the key must exist and the value given must be empty. */
  readonly ignoreValue?: boolean;
  /** Keep the old lease; the key must exist. */
  readonly ignoreLease?: boolean;
}

/** The response to a write. */
export interface PutResult {
  readonly header: ResponseHeader;
  /** The key before the put, if the key existed and the option `prevKv` was set. */
  readonly prevKv: KeyValue | undefined;
}

/** Which keys to delete, and whether to return them. */
export interface DeleteOptions extends KeySelector {
  readonly prevKv?: boolean;
}

/** The response to a deletion. */
export interface DeleteResult {
  readonly header: ResponseHeader;
  readonly deleted: number;
  readonly prevKvs: readonly KeyValue[];
}

/** One response in a transaction, in the order of the branch that ran. */
export type OpResult =
  | { readonly kind: "range"; readonly result: RangeResult }
  | { readonly kind: "put"; readonly result: PutResult }
  | { readonly kind: "delete"; readonly result: DeleteResult }
  | { readonly kind: "txn"; readonly result: TxnResult }
  /** An operation that only newer servers know. */
  | { readonly kind: "unknown" };

/** The response to a transaction. */
export interface TxnResult {
  readonly header: ResponseHeader;
  /** Whether the comparisons held. */
  readonly succeeded: boolean;
  readonly responses: readonly OpResult[];
}

/** The response to a compaction. */
export interface CompactResult {
  readonly header: ResponseHeader;
}

/** Whether the cluster is being taken to an older version. */
export interface DowngradeInfo {
  readonly enabled: boolean;
  readonly targetVersion: string;
}

/** The status of a member; sizes in bytes. */
export interface StatusResult {
  readonly header: ResponseHeader;
  readonly version: string;
  readonly dbSize: number;
  readonly leader: bigint;
  readonly raftIndex: number;
  readonly raftTerm: number;
  readonly raftAppliedIndex: number;
  readonly errors: readonly string[];
  readonly dbSizeInUse: number;
  readonly isLearner: boolean;
  readonly storageVersion: string;
  readonly dbSizeQuota: number;
  readonly downgradeInfo: DowngradeInfo | undefined;
}

/** The hash of a member's whole database. */
export interface HashResult {
  readonly header: ResponseHeader;
  readonly hash: number;
}

/** One chunk of a database snapshot. */
export interface SnapshotPiece {
  /** Database bytes after this chunk; 0 in the last data chunk and in the checksum chunk. */
  readonly remainingBytes: number;
  readonly blob: Uint8Array;
  /** Storage version of the database; empty if it has none. */
  readonly version: string;
}

/** The hash of a member's history. */
export interface HashKvResult {
  readonly header: ResponseHeader;
  readonly hash: number;
  /** The revision of the last compaction; -1 if the store was never compacted. */
  readonly compactRevision: number;
  readonly hashRevision: number;
}

/** The response to a change of the leader. */
export interface MoveLeaderResult {
  /** The response header. Undefined if the server is etcd, which sends none. */
  readonly header: ResponseHeader | undefined;
}

/** An alarm of one member. `alarm` is 1 for NOSPACE and 2 for CORRUPT; 0 in a request means any. */
export interface AlarmMember {
  readonly memberID: bigint;
  readonly alarm: number;
}

/** Alarms that are raised, or were cleared. */
export interface AlarmResult {
  /** The response header. Undefined if `alarmDisarm` was asked to clear all alarms. */
  readonly header: ResponseHeader | undefined;
  readonly alarms: readonly AlarmMember[];
}

/** One member of the cluster; without a name it has not started yet. */
export interface Member {
  readonly id: bigint;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}

/** The current members. */
export interface MemberListResult {
  readonly header: ResponseHeader;
  readonly members: readonly Member[];
}

/** The added member and the resulting membership. */
export interface MemberAddResult extends MemberListResult {
  readonly member: Member;
}

/** `validate` only checks that `enable` would succeed. */
export type DowngradeAction = "validate" | "enable" | "cancel";

/** The result of every downgrade action. */
export interface DowngradeResult {
  readonly header: ResponseHeader;
  /** The current cluster version, such as `3.7`. It falls a few seconds after `enable`. */
  readonly version: string;
}
