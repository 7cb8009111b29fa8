import { assert } from "../../base/assert.ts";
import type { Sliced } from "../../base/sliced.ts";
import { ANONYMOUS, type AuthInfo, type AuthStore } from "../auth/auth-store.ts";
import { newSpan } from "../../base/span.ts";
import type { Alarms } from "../membership/alarms.ts";
import type { Membership } from "../membership/membership.ts";
import type { StateMachine } from "../../consensus/state-machine.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { Prefetch } from "../mvcc/index/prefetch.ts";
import type { KvStore } from "../mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import { DiskReads, type DiskWait } from "../../platform/disk-reads.ts";
import { SLICE_MS } from "../../platform/sched/scheduler.ts";
import {
  decodeInternalRaftRequest,
  type DeleteRangeRequest,
  type InternalRaftRequest,
  type LeaseGrantRequest,
  type PutRequest,
  type TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { ConfChangeV2 } from "../../raft/conf-change.ts";
import { type ConfState, type Entry, EntryType } from "../../raft/types.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { applyAlarm } from "./alarm-entries.ts";
import { applyAuth, type AuthRequest, isAuthRequest } from "./auth-entries.ts";
import { ClusterEntries, type EntryRequest } from "./cluster-entries.ts";
import type { Committer } from "./committer.ts";
import { putCost, refusedByAlarm, requestCost } from "../kv/gate.ts";
import type { RequestError } from "../kv/errors.ts";
import { LeaseEntries } from "./lease-entries.ts";
import { MembershipEntries } from "./membership-entries.ts";
import { newPutEntry, ownId, peekPutKey, PutEntryReader } from "./put-entry.ts";
import type { Quota } from "./quota.ts";
import type { ApplyEvents, ApplyHook, ApplyObserver, ApplyResults, RunEntry } from "./results.ts";
import { keepEtcdOut } from "./settings-entries.ts";
import { STEP_BYTES } from "../kv/steps.ts";
import { Comparer } from "../kv/txn/compare.ts";
import { Executor, hasSeveralOperations, readsFirst, type TxnRun } from "../kv/txn/execute.ts";
import { type LongTxnEntry, readLongTxnEntry, scanningLongTxn } from "../kv/txn/long-entry.ts";
import { LongTxn } from "../kv/txn/long-txn.ts";
import { PlanChecker, planTxn, type TxnPlan } from "../kv/txn/plan.ts";
import { RangeReader } from "../kv/range/range-reader.ts";
import { readV2Entry } from "./v2-entry.ts";
import type { Authorizer } from "../kv/authorizer.ts";
import { comparesValues, planReadsValues, ValueFetcher } from "./value-fetcher.ts";

/** Small entries between two looks at the clock. */
const CLOCK_EVERY_ENTRIES = 16;
/** Entries whose keys are prefetched together. Without it a put takes six cache misses in a row. */
const PREFETCH_ENTRIES = 32;

export interface ApplierOptions {
  /** This member's id, used to recognise the requests that it proposed. */
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly store: KvStore;
  /** The reads of the store, if the caller of `apply` heeds `wait`. Otherwise all reads block. */
  readonly reads?: DiskReads;
  /** See `MemoryBudget.replyBytesMax`. It decides only the reply, and never what is written. */
  readonly replyBytesMax?: number;
  /** The database below the store, for everything that is not a key. */
  readonly backend: Backend;
  readonly committer: Committer;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly lessor: Lessor;
  readonly authStore: AuthStore;
  readonly authorizer: Authorizer;
  readonly results: ApplyResults;
  readonly events: ApplyEvents;
  /** Returns the current hook. An applied entry may replace it. */
  readonly hook: () => ApplyHook;
  readonly quota: Quota;
  /** For metrics. */
  readonly times?: ApplyObserver;
  /** Maximum number of learners (`--max-learners`). */
  readonly learnersMax: number;
  /** Reports a change of membership to the Raft core; returns the configuration after it. */
  readonly applyConfChange: (change: ConfChangeV2) => ConfState;
}

/**
 * Applies committed entries to the state, in log order and in time slices.
 *
 * Invariant: the state changes depend only on the entries and on the previous state.
 * Invariant: an entry at or below the consistent index is never applied again.
 * Invariant: readers see all of an entry's key changes or none of them.
 * Invariant: the consistent index advances only while no store write is open.
 */
export class Applier implements StateMachine {
  readonly #options: ApplierOptions;
  readonly #store: KvStore;
  readonly #results: ApplyResults;
  readonly #times: ApplyObserver | undefined;
  readonly #comparer: Comparer;
  readonly #checker: PlanChecker;
  readonly #executor: Executor;
  readonly #leases: LeaseEntries;
  readonly #members: MembershipEntries;
  readonly #cluster: ClusterEntries;
  readonly #putReader: PutEntryReader;
  readonly #putEntry = newPutEntry();
  readonly #prefetch: Prefetch;
  readonly #values: ValueFetcher;
  readonly #key = newSpan();
  /** The unfinished entry, to be resumed in the next time slice. */
  #long: Sliced<void> | null = null;
  /** The current entry is a put that read the previous value, which may be large. */
  #hasReadValue = false;

  constructor(options: ApplierOptions) {
    this.#options = options;
    this.#store = options.store;
    this.#results = options.results;
    this.#times = options.times;
    this.#comparer = new Comparer(options.store);
    this.#checker = new PlanChecker(options.store, options.lessor);
    this.#executor = new Executor(options.store, new RangeReader(options.store), false);
    this.#leases = new LeaseEntries(options);
    this.#members = new MembershipEntries(options);
    this.#cluster = new ClusterEntries(options);
    this.#putReader = new PutEntryReader(options.memberId);
    this.#prefetch = options.store.newPrefetch();
    const { clock, store, reads = new DiskReads(), results, memberId } = options;
    const wants = (id: bigint): boolean => results.wants(ownId(memberId, id));
    this.#values = new ValueFetcher({ clock, store, reads, wants });
  }

  get wait(): DiskWait | null {
    return this.#values.wait;
  }

  /** The age of `wait` in ms; 0 if there is none. */
  get waitMs(): number {
    return this.#values.waitMs;
  }

  get isBlocked(): boolean {
    const { committer, hook } = this.#options;
    return committer.isBehind || hook().isBlocked;
  }

  get replayBarrier(): number {
    return this.#options.membership.replayBarrier;
  }

  apply(entries: readonly Entry[], from: number, mayApply?: (entry: Entry) => boolean): number {
    const { clock, committer } = this.#options;
    const startMs = clock.monotonicMs();
    const deadlineMs = startMs + SLICE_MS.apply;
    let at = from;
    while (at < entries.length && !this.isBlocked) {
      const entry = entries[at]!;
      if (mayApply?.(entry) === false) break;
      if ((at - from) % PREFETCH_ENTRIES === 0) this.#prefetchKeys(entries, at);
      if (this.#long === null) this.#start(entry);
      if (this.#long !== null && !this.#resume(this.#long, deadlineMs)) break;
      assert(this.#store.pendingChanges === 0, "apply: an entry left unpublished changes");
      committer.advance(entry.index, entry.term);
      at += 1;
      const isLarge = this.#hasReadValue || entry.data.length >= STEP_BYTES;
      this.#hasReadValue = false;
      const isDue = isLarge || (at - from) % CLOCK_EVERY_ENTRIES === 0;
      if (isDue && clock.monotonicMs() >= deadlineMs) break;
    }
    if (this.wait !== null) this.#values.fetchAhead(entries, at + 1);
    this.#times?.sliceEnded(startMs, this.#long === null);
    committer.hasPartialEntry = this.#store.pendingChanges > 0;
    committer.isMidEntry = this.#long !== null;
    return at - from;
  }

  #prefetchKeys(entries: readonly Entry[], from: number): void {
    const to = Math.min(entries.length, from + PREFETCH_ENTRIES);
    if (to - from < 2) return;
    for (let at = from; at < to; at++) {
      if (peekPutKey(entries[at]!.data, this.#key)) this.#prefetch.add(this.#key);
    }
    this.#prefetch.forWrites();
  }

  #start(entry: Entry): void {
    // Log replay after a restart: the backend already contains this entry.
    if (entry.index <= this.#options.committer.consistentIndex) return;
    if (entry.type !== EntryType.normal) {
      this.#applyConfChange(entry);
      return;
    }
    if (entry.data.length === 0) {
      this.#options.events.onTermBegun(entry.term);
      return;
    }
    this.#long = this.#options.hook().applyEntry(entry, this.#run);
    if (this.#long === null) this.#startRequest(entry);
  }

  readonly #run: RunEntry = ({ index, term, type }, data) =>
    this.#runRequest({ index, term, type, data });

  /** Applies a request as a part of the long entry in progress. */
  *#runRequest(entry: Entry): Sliced<void> {
    const outer = this.#long;
    this.#startRequest(entry);
    const inner = this.#long;
    this.#long = outer;
    if (inner !== outer) yield* inner!;
  }

  #startRequest(entry: Entry): void {
    if (this.#putReader.read(entry.data, this.#putEntry)) {
      this.#times?.beginPut(this.#putEntry.requestId);
      this.#applyPut(this.#putEntry.requestId, this.#putEntry.request, this.#putEntry);
      return;
    }
    const v2 = readV2Entry(entry.data);
    if (v2 !== null) return this.#cluster.applyV2(entry.index, v2);
    const long = readLongTxnEntry(entry.data);
    if (long !== null) this.#long = this.#applyLongTxn(entry.data, long);
    else this.#applyRequest(entry, decodeInternalRaftRequest(entry.data, 0, entry.data.length));
  }

  #applyRequest(entry: Entry, request: InternalRaftRequest): void {
    const requestId = ownId(this.#options.memberId, request.header?.id ?? request.id);
    const inner = request.request;
    if (inner === undefined) return;
    this.#times?.begin(inner.case, requestId);
    const user = request.header ?? ANONYMOUS;
    if (inner.case === "put") {
      this.#applyPut(requestId, inner.value, user);
      return;
    }
    const { alarms, authorizer } = this.#options;
    // etcd cannot replay a settings entry even if it is refused below.
    if (inner.case === "settingsChange") keepEtcdOut(this.#options, entry.index);
    const cost = requestCost(inner);
    const refused = refusedByAlarm(alarms, inner.case, cost) ?? authorizer.check(user, inner);
    if (refused !== null) {
      this.#fail(requestId, refused);
      return;
    }
    if (this.#options.hook().applyRequest(entry, requestId, inner, this.#leases, user)) return;
    switch (inner.case) {
      case "deleteRange":
        this.#long = this.#applyDelete(requestId, inner.value);
        return;
      case "txn":
        this.#long = this.#applyTxn(requestId, inner.value, cost);
        return;
      case "compaction":
        this.#applyCompaction(requestId, inner.value.revision);
        return;
      case "alarm":
        this.#results.alarms(
          requestId,
          this.#store.currentRevision,
          applyAlarm(this.#options, inner.value),
        );
        return;
      case "leaseGrant":
        this.#applyGrant(requestId, inner.value, cost);
        return;
      case "leaseRevoke":
        this.#long = this.#applyRevoke(requestId, inner.value.id);
        return;
      case "leaseCheckpoint":
        this.#leases.checkpoint(inner.value);
        this.#results.done(requestId);
        return;
      default:
        if (isAuthRequest(inner)) this.#applyAuth(entry, requestId, inner);
        else this.#applyCluster(entry, requestId, inner);
    }
  }

  #applyPut(requestId: number, request: PutRequest, user: AuthInfo): void {
    const { alarms, authorizer } = this.#options;
    const cost = putCost(request.key.length, request.value.length);
    const error =
      refusedByAlarm(alarms, "put", cost) ??
      authorizer.checkPut(user, request) ??
      this.#checker.checkPut(request);
    if (error !== null) this.#fail(requestId, error);
    else if (readsFirst(request)) this.#long = this.#fetchAndPut(requestId, request, cost);
    else this.#put(requestId, request, cost, false);
  }

  *#fetchAndPut(requestId: number, value: PutRequest, cost: number): Sliced<void> {
    const isWanted = this.#results.wants(requestId);
    yield* this.#values.fetching({ case: "requestPut", value }, isWanted);
    this.#put(requestId, value, cost, isWanted);
  }

  #put(requestId: number, request: PutRequest, cost: number, wantsPrevKv: boolean): void {
    this.#checkQuota(cost);
    this.#store.begin();
    const run = wantsPrevKv ? this.#newRun(true) : undefined;
    const prevKv = this.#executor.put(request, wantsPrevKv, run);
    if (readsFirst(request)) this.#store.counts.txns += 1;
    this.#hasReadValue = prevKv !== null || request.ignoreValue || request.ignoreLease;
    const revision = this.#store.end();
    if (run?.failure) this.#fail(requestId, run.failure);
    else this.#results.put(requestId, revision, prevKv);
  }

  #newRun(isWanted: boolean): TxnRun {
    const { replyBytesMax } = this.#options;
    const run = this.#executor.newRun(isWanted, this.#store.currentRevision, replyBytesMax);
    run.survivesDamage = true;
    return run;
  }

  /** Resumes a long entry. Returns false if the time slice ends first, or the entry has to wait. */
  #resume(long: Sliced<void>, deadlineMs: number): boolean {
    const { clock } = this.#options;
    do {
      if (long.next().done === true) {
        this.#long = null;
        return true;
      }
    } while (this.wait === null && clock.monotonicMs() < deadlineMs);
    return false;
  }

  *#applyTxn(requestId: number, request: TxnRequest, cost: number): Sliced<void> {
    const store = this.#store;
    const isLong = request instanceof LongTxn;
    const isWanted = this.#results.wants(requestId);
    const fetchesFirst = !isLong && comparesValues(request);
    if (fetchesFirst)
      yield* this.#values.fetching({ case: "requestTxn", value: request }, isWanted);
    const plan = yield* planTxn(request, this.#comparer, store.currentRevision);
    // For the metrics: etcd uses one store transaction for the compares and one for the writes.
    if (request.compare.length > 1) store.counts.txns += 1;
    const error = isLong ? yield* this.#checker.checkInSteps(plan) : this.#checker.check(plan);
    if (error !== null) return this.#fail(requestId, error);
    if (!isLong && !fetchesFirst && planReadsValues(plan, isWanted)) {
      yield* this.#values.fetching({ case: "requestTxn", value: request }, isWanted);
    }
    this.#checkQuota(cost);
    store.begin();
    const run = this.#newRun(isWanted);
    const result = yield* this.#executor.runInSteps(plan, run);
    const hasWritten = store.pendingChanges > 0;
    const revision = store.end();
    if (hasSeveralOperations(plan)) store.counts.txns += 1;
    if (result === "replyDamaged") this.#fail(requestId, damagedReplyOf(plan, hasWritten));
    else if (typeof result === "string") this.#fail(requestId, result);
    else this.#results.txn(requestId, revision, result);
  }

  *#applyLongTxn(data: Uint8Array, { rest, start, end }: LongTxnEntry): Sliced<void> {
    const requestId = ownId(this.#options.memberId, rest.header?.id ?? rest.id);
    this.#times?.begin("txn", requestId);
    const { txn, cost } = yield* scanningLongTxn(data, start, end);
    const { alarms, authorizer } = this.#options;
    const refused =
      refusedByAlarm(alarms, "txn", cost) ??
      (yield* authorizer.checkLongTxn(rest.header ?? ANONYMOUS, txn));
    if (refused !== null) this.#fail(requestId, refused);
    else yield* this.#applyTxn(requestId, txn, cost);
  }

  *#applyDelete(requestId: number, request: DeleteRangeRequest): Sliced<void> {
    const store = this.#store;
    const isWanted = request.prevKv && this.#results.wants(requestId);
    if (isWanted)
      yield* this.#values.fetching({ case: "requestDeleteRange", value: request }, true);
    store.begin();
    const run = this.#newRun(isWanted);
    const { deleted, prevKvs } = yield* this.#executor.delete(request, run);
    const revision = store.end();
    if (request.prevKv) store.counts.txns += 1;
    if (run.failure !== null) this.#fail(requestId, run.failure);
    else this.#results.deleted(requestId, revision, { deleted, prevKvs });
  }

  #applyGrant(requestId: number, request: LeaseGrantRequest, cost: number): void {
    this.#checkQuota(cost);
    const granted = this.#leases.grant(request);
    if (typeof granted === "string") this.#fail(requestId, granted);
    else this.#results.leaseGranted(requestId, this.#store.currentRevision, granted);
  }

  *#applyRevoke(requestId: number, id: bigint): Sliced<void> {
    const revision = yield* this.#leases.revokeInSteps(id);
    if (typeof revision === "string") this.#fail(requestId, revision);
    else this.#results.leaseRevoked(requestId, revision);
  }

  #applyCompaction(requestId: number, revision: number): void {
    const error = this.#store.compact(revision);
    if (error !== null) {
      this.#fail(requestId, error === "future" ? "futureRevision" : "compacted");
      return;
    }
    this.#options.events.onCompaction();
    this.#results.compacted(requestId, this.#store.currentRevision);
  }

  #applyAuth(entry: Entry, requestId: number, request: AuthRequest): void {
    const error = applyAuth(this.#options.authStore, entry.index, request);
    if (error === null) this.#results.auth(requestId, request, entry.index);
    else this.#fail(requestId, error);
  }

  #applyCluster(entry: Entry, requestId: number, request: EntryRequest): void {
    const error = this.#cluster.apply(entry, request);
    if (error === null) this.#results.done(requestId);
    else this.#fail(requestId, error);
  }

  #applyConfChange(entry: Entry): void {
    const { id, error } = this.#members.apply(entry);
    const requestId = ownId(this.#options.memberId, id);
    this.#options.events.onClusterChange();
    if (error === null) this.#results.done(requestId);
    else this.#results.failed(requestId, error);
  }

  #fail(requestId: number, error: RequestError): void {
    this.#times?.failed();
    this.#results.failed(requestId, error);
  }

  /**
   * Raises the alarm for a write that exceeds the quota. The write is applied anyway, because
   * database sizes differ between members, and must not make their keys diverge. Its caller is told
   * of its success. etcd returns an error, after which a retry applies the write twice.
   */
  #checkQuota(cost: number): void {
    if (!this.#options.quota.hasCapacity(cost)) this.#options.events.onOverQuota();
  }
}

/** The error that tells a client what its transaction has done, in place of the damaged reply. */
function damagedReplyOf({ succeeded }: TxnPlan, hasWritten: boolean): RequestError {
  if (succeeded) return hasWritten ? "replyDamaged" : "replyDamagedUnwritten";
  return hasWritten ? "elseReplyDamaged" : "elseReplyDamagedUnwritten";
}
