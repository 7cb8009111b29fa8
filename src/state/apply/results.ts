import type { LogRequest } from "../../proto/log-request.ts";
import type { Entry } from "../../raft/types.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { AuthInfo } from "../auth/auth-store.ts";
import type { Alarm } from "../membership/alarms.ts";
import type { GrantedLease, LeaseEntries, LeaseEvents } from "./lease-entries.ts";
import type { RequestError } from "../kv/errors.ts";
import type { Chunks, TxnResult } from "../kv/txn/result.ts";
import type { AuthRequest } from "./auth-entries.ts";

/**
 * Receives the results of applied entries, for the calls that proposed them on this member. A
 * `requestId` is the low 48 bits of the id. A `revision` is the store's revision after the entry.
 */
export interface ApplyResults {
  /** True if a call on this member waits for `requestId`. Otherwise no response need be built. */
  wants(requestId: number): boolean;
  /** `prevKv` is an encoded KeyValue, or null. */
  put(requestId: number, revision: number, prevKv: Uint8Array | null): void;
  /** `prevKvs`: framed as field 3 of the response. */
  deleted(requestId: number, revision: number, result: DeletedResult): void;
  txn(requestId: number, revision: number, result: TxnResult): void;
  /** The compaction is in effect; old revisions are removed in the background. */
  compacted(requestId: number, revision: number): void;
  alarms(requestId: number, revision: number, alarms: readonly Alarm[]): void;
  leaseGranted(requestId: number, revision: number, granted: GrantedLease): void;
  leaseRevoked(requestId: number, revision: number): void;
  /** The auth entry at `index` has succeeded. Every member updates its tokens from this. */
  auth(requestId: number, request: AuthRequest, index: number): void;
  /** An entry without a reply of its own (publish, cluster version) was applied. */
  done(requestId: number): void;
  failed(requestId: number, error: RequestError): void;
}

/** The result of a deletion. */
export interface DeletedResult {
  readonly deleted: number;
  readonly prevKvs: Chunks;
}

/** Callbacks that run while an entry is applied. They must not write to the store. */
export interface ApplyEvents extends LeaseEvents {
  /** A compaction was scheduled, and its background work must be started. */
  onCompaction(): void;
  /** This member is over its quota: the NOSPACE alarm has to be proposed. */
  onOverQuota(): void;
  /** The cluster's version or membership changed. */
  onClusterChange(): void;
  /** The first entry of a new leader was applied, and so everything from earlier terms. */
  onTermBegun(term: number): void;
  /** A settings entry was applied. */
  onSettingsChange?(): void;
}

/** Lets a key space decide what log entries mean. It must be deterministic. */
export interface ApplyHook {
  /** True while no entry may be applied. */
  readonly isBlocked: boolean;
  /**
   * Sees each normal entry that has data. Returns null to have the entry applied as one request.
   * Otherwise it returns steps, which call `run` for any number of requests. The database may be
   * committed between two of them, so the hook must record how far it is.
   */
  applyEntry(entry: Entry, run: RunEntry): Sliced<void> | null;
  /**
   * Sees each permitted request except puts and long transactions. Returns true if it has applied
   * the request, and will report the result. Returns false to leave the request to the applier.
   */
  applyRequest(
    entry: Entry,
    requestId: number,
    request: LogRequest,
    leases: LeaseEntries,
    user: AuthInfo,
  ): boolean;
}

/** Applies the encoded InternalRaftRequest `data` as a part of `entry`. */
export type RunEntry = (entry: Entry, data: Uint8Array) => Sliced<void>;

/** The hook that leaves all entries to the applier. */
export const NO_HOOK: ApplyHook = {
  isBlocked: false,
  applyEntry: () => null,
  applyRequest: () => false,
};

/** Observes apply for metrics. It is called for every entry, so it must be cheap. */
export interface ApplyObserver {
  /** A put begins; `requestId` is 0 when another member proposed it. */
  beginPut(requestId: number): void;
  /** The same for any request; `kind` is the name of its field in InternalRaftRequest. */
  begin(kind: string, requestId: number): void;
  /** The request that began last has failed. */
  failed(): void;
  /** The time slice that began at `startMs` has ended. `isWhole`: it ended between entries. */
  sliceEnded(startMs: number, isWhole: boolean): void;
}
