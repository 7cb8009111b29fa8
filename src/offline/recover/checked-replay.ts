// Applies the entries after a base with the member's state machine, and checks each step.

import { byteBuffer, byteText } from "../../base/text.ts";
import type { Clock } from "../../platform/clock.ts";
import { FEDERATION } from "../../proto/features.ts";
import {
  createInternalRaftRequest,
  encodeInternalRaftRequestToBytes,
  type TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import type { Applier } from "../../state/apply/applier.ts";
import { NO_HOOK } from "../../state/apply/results.ts";
import { readV2Entry } from "../../state/apply/v2-entry.ts";
import { ROOT } from "../../state/auth/auth-store.ts";
import { readsEntry } from "../../state/kv/txn/compare.ts";
import { AlarmType } from "../../state/membership/alarms.ts";
import { isBumpingRemoval } from "../../state/membership/bumping-removal.ts";
import { type BucketList, isDated } from "../../storage/salvage/bucket-lists.ts";
import type { SalvagedChange } from "../../storage/salvage/leaves.ts";
import type { LeaseRecord } from "../../storage/schema/leases.ts";
import { isWithin } from "./base.ts";
import type { UncheckedValues } from "./copy-base.ts";
import { authRevisionOf, federationRefusal } from "./evidence.ts";
import type { Trial } from "./findings.ts";
import { type Leases, leasesOf } from "./leases.ts";
import { intactCommit } from "./bases.ts";
import { BOOTSTRAP_TERM } from "./log.ts";
import { keyAt } from "./look-back.ts";
import {
  changesAuth,
  covers,
  isSame,
  type LoggedRequest,
  mayHaveStored,
  requestOf,
  type Writes,
  writesOf,
} from "./requests.ts";
import { StoredHistory } from "./stored-history.ts";
import { AUTH_BUCKETS, failsChecksum, usersOf, usersText } from "./users.ts";

/** A member raises a short TTL to 1.5 election timeouts, of at most 50 s each. */
const RAISED_TTL_MAX_S = 75;

export interface ReplayOptions {
  readonly clock: Clock;
  /** See `Users.index`. */
  readonly usersIndex: number;
  readonly leases: Leases;
  readonly unchecked: UncheckedValues;
  /** Called after each entry, to write and compact the file. */
  readonly onApplied: (index: number) => void;
}

/**
 * Before `usersIndex`, the permissions of the time are unknown. Whether an entry was refused is
 * then read from the stored changes, or assumed.
 *
 * Invariant: a result is in doubt unless an anchor confirms its revisions after the last
 * assumption.
 */
export class CheckedReplay {
  readonly history: StoredHistory;
  /** The last entry that was applied. */
  index: number;
  readonly #trial: Trial;
  readonly #options: ReplayOptions;
  readonly #applier: Applier;
  readonly #lists: Map<number, BucketList[]>;
  readonly #mayHaveHadAuth: boolean;
  /** The revision of the store before the last entry whose outcome was assumed. */
  #assumedAt = 0;
  #assumedIndex = 0;
  /** The last entry that the applier's hook has seen, so that it was not refused. */
  #permittedIndex = 0;
  /** The revision that the replay had at the index of the last commit. */
  #revisionAtCommit = 0;
  /** Keys that the replay has created, but that a later compaction may have taken from the base. */
  readonly #unconfirmedKeys = new Set<string>();

  constructor(trial: Trial, options: ReplayOptions) {
    const { evidence, base, state } = trial;
    this.#trial = trial;
    this.#options = options;
    this.index = base.index;
    this.history = new StoredHistory(trial);
    const applyRequest = ({ index }: Entry): boolean => {
      this.#permittedIndex = index;
      return false;
    };
    this.#applier = state.newApplier(options.clock, { ...NO_HOOK, applyRequest }, 0);
    // etcd before 3.5 stores no term, and its index lags behind its leases.
    const lists = evidence.lists.filter(
      (list) => list.term > 0 && isWithin(list, base) && !failsChecksum(list, ["meta"]),
    );
    this.#lists = Map.groupBy(lists, ({ index }) => index);
    this.#mayHaveHadAuth =
      state.authStore.isEnabled ||
      base.run.events.some(({ request }) => request.case === "authDisable");
  }

  /** Brings users from before the base to its index. They do not depend on keys. */
  catchUpUsers(): void {
    const { run, index: baseIndex } = this.#trial.base;
    for (const { index, request } of run.events) {
      if (index > this.#options.usersIndex && index <= baseIndex && changesAuth(request))
        this.#apply(run.entry(index));
    }
  }

  /** Ends early at a contradiction, unless the base is known to be incomplete. */
  run(): void {
    const { base, state, findings, evidence } = this.#trial;
    const confirm = (key: Uint8Array): void => {
      if (this.#unconfirmedKeys.size > 0) this.#unconfirmedKeys.delete(byteText(key));
    };
    this.#compareLists();
    findings.committedRevision = state.store.currentRevision;
    while (this.index < base.end && (!findings.isRefuted || base.trust === "salvaged")) {
      const entry = base.run.entry(this.index + 1);
      // After a start on a damaged file, the last commit has fewer revisions than the term before.
      const [last] = evidence.commits;
      const isStart = entry.term > base.run.termAt(this.index) && this.index >= base.run.first;
      if (
        isStart &&
        last &&
        last.list.term >= entry.term &&
        last.revision < state.store.currentRevision
      )
        findings.hasTwoHistories = true;
      if (!this.#step(entry)) break;
      this.index = entry.index;
      if (entry.index <= evidence.committedIndex)
        findings.committedRevision = state.store.currentRevision;
      this.history.compare(entry, confirm);
      this.#compareLists();
      this.#options.onApplied(entry.index);
    }
    for (const name of this.#unconfirmedKeys) {
      const key = byteBuffer(name);
      findings.doubt("tree", "the replay has created keys that may have existed", key);
    }
    if (findings.isRefuted || this.index < base.end) return;
    if (this.#mayHaveMetLoss()) {
      findings.hasTwoHistories = true;
      findings.doubt("history", "a server may have refused requests on the damaged database");
    }
    this.#checkAssumptions();
    const entries = this.index - base.index;
    findings.prove("replay", `${entries} entries gave ${this.history.agreements} stored changes`);
  }

  /** True if the replay had the revision of an intact last commit at that commit's index. */
  get fitsCommit(): boolean {
    const { base, evidence } = this.#trial;
    return base.trust === "intact" && this.#revisionAtCommit === evidence.commits[0]?.revision;
  }

  /**
   * True if a restart was followed by entries that make revisions here, but made none in a commit
   * that was not torn. A server refuses requests for keys, leases or users that it has lost.
   */
  #mayHaveMetLoss(): boolean {
    const { evidence } = this.#trial;
    const { run } = this.#trial.base;
    if (this.#revisionAtCommit <= evidence.newestRevision) return false;
    if (evidence.likelyLoss === null && intactCommit(evidence) === null) return false;
    const index = Math.min(this.index, evidence.commits[0]?.list.index ?? 0);
    return run.termAt(index) > Math.max(run.termAt(run.first), BOOTSTRAP_TERM + 1);
  }

  #checkAssumptions(): void {
    const { base, evidence, state, findings } = this.#trial;
    const isAtCommit = this.fitsCommit && this.#assumedIndex <= evidence.commits[0]!.list.index;
    if (this.#assumedAt >= this.history.anchoredRevision && !isAtCommit)
      findings.doubt("replay", "it is not known whether some requests were refused");
    for (const { index, revision } of evidence.puts.anchors()) {
      if (index <= this.index && revision > state.store.currentRevision)
        findings.doubt(
          "replay",
          "the database has changes that the replay of their entries did not make",
        );
    }
    const seen = base.run.authRevisions.findLast(({ index }) => index <= this.index);
    const isSameRevision = (list: BucketList): boolean =>
      list.index > this.index && authRevisionOf(list) === state.authStore.revision;
    if (
      (seen?.revision ?? 0) > state.authStore.revision ||
      !evidence.lists.filter(isSameRevision).every((list) => this.#hasUsersOf(list))
    )
      findings.doubt("users", "the users and roles differ from those that later requests found");
  }

  /** Returns false if the entry cannot be applied. */
  #step(entry: Entry): boolean {
    const logged = requestOf(entry);
    if (logged === null) return this.#apply(entry);
    const { request } = logged;
    const isEarly = entry.index <= this.#options.usersIndex;
    if (isEarly && changesAuth(request)) return true;
    const writes = writesOf(request);
    this.#noteReads(writes);
    const { store, authStore } = this.#trial.state;
    const isWrite =
      writes.puts.length + writes.deletes.length > 0 || request.case === "leaseRevoke";
    const lacksUsers = isEarly && isWrite && this.#mayHaveHadAuth;
    if (lacksUsers || writes.puts.some(({ put }) => this.#isAssumed(put.lease, entry.index))) {
      this.#assumedAt = store.currentRevision;
      this.#assumedIndex = entry.index;
      if (this.#wasRefused(logged, writes)) return true;
    }
    const revision = store.currentRevision;
    const header = { ...logged.header, username: ROOT, authRevision: authStore.revision };
    const asRoot = () =>
      encodeInternalRaftRequestToBytes({ ...createInternalRaftRequest(), header, request });
    if (!this.#apply(lacksUsers ? { ...entry, data: asRoot() } : entry)) return false;
    const isRefused = store.currentRevision === revision && this.#permittedIndex !== entry.index;
    if (isRefused && request.case === "txn" && this.#mayOlderEtcdAccept(request.value, writes)) {
      this.#assumedAt = revision;
      this.#assumedIndex = entry.index;
    }
    return true;
  }

  /**
   * Before its recent patch releases, etcd checked neither permissions nor NOSPACE in a nested
   * transaction, nor the permissions for the lease and the previous value of a put in any.
   */
  #mayOlderEtcdAccept({ success, failure }: TxnRequest, { puts, deletes }: Writes): boolean {
    const { authStore, alarms } = this.#trial.state;
    if (puts.length + deletes.length === 0) return false;
    const isNested = [...success, ...failure].some(({ request }) => request?.case === "requestTxn");
    if (!authStore.isEnabled) return isNested && alarms.active(AlarmType.noSpace);
    return isNested || puts.some(({ put }) => put.lease !== 0n || put.prevKv);
  }

  #hasKeys(lease: bigint): boolean {
    const { lessor } = this.#trial.state;
    return lessor.has(lease) && lessor.keyCountOf(lessor.find(lease)) > 0;
  }

  #isAssumed(lease: bigint, index: number): boolean {
    return lease !== 0n && this.#options.leases.isAssumed(lease, index) && !this.#hasKeys(lease);
  }

  /** True if the file has the next revision, and this request cannot have made it. */
  #wasRefused({ request, header }: LoggedRequest, { puts, deletes }: Writes): boolean {
    const {
      state: { store },
      evidence,
    } = this.#trial;
    const stored = this.history.peek();
    if (stored.length === 0) return false;
    if (request.case === "leaseRevoke") {
      const { id } = request.value;
      if (!this.#hasKeys(id)) return false;
      return !stored.some(
        ({ isTombstone, kv }) => isTombstone && keyAt(store, kv.key)?.lease === id,
      );
    }
    const isMade = ({ isTombstone, kv }: SalvagedChange): boolean => {
      if (isTombstone) return deletes.some(({ range }) => covers(range, kv.key));
      if (puts.some(({ put }) => mayHaveStored(put, kv))) return true;
      const isDamaged = header.username === ROOT && evidence.puts.firstEntryOf(kv) === 0;
      return (
        isDamaged &&
        puts.some(({ put }) => isSame(put.key, kv.key) && put.value.length === kv.value.length)
      );
    };
    return !stored.some(isMade);
  }

  /** Notes where the outcome of a request depends on a part of the base that is not proven. */
  #noteReads({ puts, deletes }: Writes): void {
    const {
      base,
      evidence,
      state: { store },
      findings,
    } = this.#trial;
    if (base.trust === "linked" && store.currentRevision < evidence.compactRevision) {
      for (const { put, guard } of puts) {
        const isGuarded = guard?.compares.some(({ key }) => isSame(key, put.key)) === true;
        if (!isGuarded && keyAt(store, put.key) === null)
          this.#unconfirmedKeys.add(byteText(put.key));
      }
    }
    // A creation that failed in the true store succeeds here if the key is in a hole.
    for (const { put, guard } of findings.lostRevisions.length > 0 ? puts : []) {
      if (guard !== null && keyAt(store, put.key) === null)
        this.#unconfirmedKeys.add(byteText(put.key));
    }
    const { unchecked } = this.#options;
    if (unchecked.size === 0) return;
    const read = puts.filter(({ put }) => put.ignoreValue).map(({ put }) => put.key);
    for (let { guard } of [...puts, ...deletes]) {
      for (; guard !== null; guard = guard.outer)
        read.push(...guard.compares.filter(readsEntry).map(({ key }) => key));
    }
    for (const key of read) {
      if (unchecked.get(byteText(key)) === (keyAt(store, key)?.modRevision ?? 0))
        findings.doubt("replay", "a request has read a value that may be damaged", key);
    }
  }

  /** A restore replaces the membership, and has no place for keys of the v2 API. */
  #apply(entry: Entry): boolean {
    const { state, findings } = this.#trial;
    if (isBumpingRemoval(entry))
      findings.doubt("replay", `a forced start has bumped the revision after entry ${entry.index}`);
    if (entry.type !== EntryType.normal) return true;
    try {
      if (readV2Entry(entry.data)?.kind !== "data") while (this.#applier.apply([entry], 0) === 0);
    } catch (error) {
      // The applier throws a plain error for an entry that it does not support.
      const isUnsupported = error instanceof Error && error.constructor === Error;
      if (!isUnsupported && !(error instanceof ProtoError)) throw error;
      findings.doubt("replay", `entry ${entry.index} of the log cannot be applied by this version`);
      return false;
    }
    if (state.membership.features.includes(FEDERATION)) throw federationRefusal();
    return true;
  }

  #compareLists(): void {
    const {
      state: { lessor, store, authStore },
      findings,
      evidence,
    } = this.#trial;
    if (this.index <= (evidence.commits[0]?.list.index ?? 0))
      this.#revisionAtCommit = store.currentRevision;
    for (const list of this.#lists.get(this.index) ?? []) {
      const leases = isDated(list, "lease") ? leasesOf(list)?.flat() : undefined;

      if (
        leases !== undefined &&
        (leases.length !== lessor.size || !leases.every((lease) => this.#hasLease(lease)))
      )
        findings.refute("leases", "the leases differ from those that the database had");
      if (list.compactRevision > store.currentRevision)
        findings.refute(
          "replay",
          "the database was compacted at a revision that the replay has not reached",
        );
      if (this.index < this.#options.usersIndex || !isDated(list, "auth")) continue;
      if (authRevisionOf(list) !== authStore.revision || !this.#hasUsersOf(list))
        findings.refute("users", "the users differ from those that the database had");
    }
  }

  #hasLease({ id, ttl }: LeaseRecord): boolean {
    const { lessor } = this.#trial.state;
    if (!lessor.has(id)) return false;
    const own = lessor.ttlOf(lessor.find(id));
    return own === ttl || Math.max(own, ttl) <= RAISED_TTL_MAX_S;
  }

  #hasUsersOf(list: BucketList): boolean {
    const stored = AUTH_BUCKETS.every((name) => isDated(list, name)) ? usersOf(list) : null;
    return stored === null || usersText(stored) === usersText(this.#trial.state.backend);
  }
}
