import type { Alarm } from "../membership/alarms.ts";
import type { GrantedLease, LeaseEvents } from "./lease-entries.ts";
import type { RequestError } from "../kv/errors.ts";
import type { Chunks, TxnResult } from "../kv/txn/result.ts";

/**
 * Gets the results of applied entries, for the calls that proposed them on this member. Request ids
 * are the low 48 bits.
 */
export interface ApplyResults {
  /** True when a call on this member waits for `requestId`: only then a reply is made. */
  wants(requestId: number): boolean;
  /**
   * `prevKv`: encoded KeyValue, or null. `revision`: the store's after the change, as in all below.
   */
  put(requestId: number, revision: number, prevKv: Uint8Array | null): void;
  /** `prevKvs`: framed as field 3 of the response. */
  deleted(requestId: number, revision: number, result: DeletedResult): void;
  txn(requestId: number, revision: number, result: TxnResult): void;
  /** The compaction is in effect; old revisions are removed in the background. */
  compacted(requestId: number, revision: number): void;
  alarms(requestId: number, revision: number, alarms: readonly Alarm[]): void;
  leaseGranted(requestId: number, revision: number, granted: GrantedLease): void;
  leaseRevoked(requestId: number, revision: number): void;
  /** An entry without a reply of its own (publish, cluster version) was applied. */
  done(requestId: number): void;
  failed(requestId: number, error: RequestError): void;
  /**
   * The write was applied although this member has no room for it. Its caller gets an error, once
   * the alarm is raised that `ApplyEvents.onOverQuota` asked for just before.
   */
  overQuota(requestId: number): void;
}

/** The result of a deletion. */
export interface DeletedResult {
  readonly deleted: number;
  readonly prevKvs: Chunks;
}

/**
 * Events of applied entries. They are called while an entry is applied, so they must not write to
 * the store.
 */
export interface ApplyEvents extends LeaseEvents {
  /** A compaction was accepted: its work has to begin. */
  onCompaction(): void;
  /** This member is over its quota: the NOSPACE alarm has to be proposed. */
  onOverQuota(): void;
  /** The cluster's version or membership changed. */
  onClusterChange(): void;
  /** The first entry of a new leader was applied, and so everything from earlier terms. */
  onTermBegun(term: number): void;
}

/** Follows the work of apply, for metrics. It is called for each entry, so it has to be cheap. */
export interface ApplyObserver {
  /** A put begins; `requestId` is 0 when another member proposed it. */
  beginPut(requestId: number): void;
  /** The same for any request; `kind` is the name of its field in InternalRaftRequest. */
  begin(kind: string, requestId: number): void;
  /** The request that began last has failed. */
  failed(): void;
  /** The slice that began at `startMs` is over; `isWhole`: not in the middle of an entry. */
  sliceEnded(startMs: number, isWhole: boolean): void;
}
