/**
 * Decides whether a user may make a request. The applier asks for log entries, and the service for
 * everything else.
 *
 * Invariant: for a log entry the decision equals etcd's. Otherwise a mixed cluster would diverge.
 * Delete denials are the only exception, and they cannot exist in a mixed cluster.
 */
import { assert } from "../../base/assert.ts";
import { Recursion, type Sliced } from "../../base/sliced.ts";
import { type ByteSpan, newSpan } from "../../base/span.ts";
import type {
  DeleteRangeRequest,
  InternalRaftRequest,
  PutRequest,
  RequestOp,
  TxnRequest,
} from "../../proto/gen/etcdserverpb.ts";
import { isKeySpaceRequest } from "../../proto/log-request.ts";
import type { Account, AuthInfo, AuthStore } from "../auth/auth-store.ts";
import type { AuthError } from "../auth/errors.ts";
import type { KeySet } from "../auth/key-set.ts";
import type { KeyRange } from "../auth/permissions.ts";
import { v2ExpiryOf } from "../auth/v2-expiry.ts";
import { NO_SLOT } from "../lease/lease-table.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { KvStore } from "../mvcc/store/store.ts";
import { STEP_KEYS } from "./steps.ts";
import { LongTxn } from "./txn/long-txn.ts";

/** Leases with fewer keys are scanned on every check, which takes about a microsecond. */
const CACHED_LEASE_KEYS_MIN = 16;
/** Bounds the cache of lease checks to about a megabyte. It is cleared when it is full. */
const CACHED_CHECKS_MAX = 4096;

/** A log entry's request, or a read that does not go through the log. */
export type AuthorizedRequest =
  | NonNullable<InternalRaftRequest["request"]>
  /** A watch, or the keys of a lock or an election. */
  | { readonly case: "read"; readonly value: KeyRange }
  | { readonly case: "leaseKeepAlive" | "leaseKeys"; readonly value: { readonly id: bigint } };

type Right = "read" | "write";
/** Why a request is refused; null if it is allowed. */
type Verdict = AuthError | null;

/** etcd's permission rules. Everything is allowed while authentication is disabled. */
export class Authorizer {
  readonly #auth: AuthStore;
  readonly #lessor: Lessor;
  readonly #store: KvStore;
  readonly #key = newSpan();
  /**
   * By lease slot. Without this cache, attaching n keys to one lease would take n² steps.
   *
   * Invariant: each listed set contains all keys of that lease.
   */
  readonly #covering = new Map<number, Set<KeySet>>();
  #cachedChecks = 0;

  constructor(auth: AuthStore, lessor: Lessor, store: KvStore) {
    this.#auth = auth;
    this.#lessor = lessor;
    this.#store = store;
    lessor.onAttach = (slot, key) => this.#attached(slot, key);
  }

  /** Checks a decoded request against the current state. A LongTxn needs `checkLongTxn`. */
  check(info: AuthInfo, request: AuthorizedRequest): Verdict {
    if (!this.#auth.isEnabled) return null;
    const { case: kind, value } = request;
    switch (kind) {
      case "range":
      case "read":
        return this.#checkRange(info, "read", value);
      case "put":
        return this.checkPut(info, value);
      case "deleteRange":
        return this.#checkDelete(info, value);
      case "txn":
        return this.#checkTxn(info, value);
      case "leaseRevoke":
        return this.#checkRevoke(info, this.#lessor.find(value.id));
      case "leaseKeepAlive":
        return this.#checkLease(info, "write", this.#lessor.find(value.id));
      case "leaseKeys":
        return this.#checkLease(info, "read", this.#lessor.find(value.id));
      case "authUserGet":
        return value.name === info.username ? null : this.checkRoot(info);
      case "authRoleGet": {
        const roles = this.#auth.account(info.username)?.roles ?? [];
        return roles.includes(value.role) ? null : this.checkRoot(info);
      }
      // Members propose these without a user. A client's call is checked before it is proposed.
      case "compaction":
      case "alarm":
      case "leaseGrant":
      case "leaseCheckpoint":
      case "authenticate":
      case "authStatus":
      case "clusterVersionSet":
      case "clusterMemberAttrSet":
      case "downgradeInfoSet":
      case "downgradeVersionTest":
        return null;
      default:
        return isKeySpaceRequest(request) ? null : this.checkRoot(info);
    }
  }

  /** Requires the root role. As in etcd, the auth revision does not matter here. */
  checkRoot({ username }: AuthInfo): Verdict {
    if (!this.#auth.isEnabled) return null;
    if (username === "") return "userEmpty";
    const account = this.#auth.account(username);
    if (account === null) return "userNotFound";
    return account.isRoot ? null : "permissionDenied";
  }

  /** Requires a user who was identified at the present auth revision, and maybe the root role. */
  checkCurrent(info: AuthInfo, needsRoot: boolean): Verdict {
    if (!this.#auth.isEnabled) return null;
    const account = this.#currentAccount(info);
    if (typeof account === "string") return account;
    return account.isRoot || !needsRoot ? null : "permissionDenied";
  }

  /** The rule for a put, which the put fast path calls directly. */
  checkPut(info: AuthInfo, put: PutRequest): Verdict {
    if (!this.#auth.isEnabled) return null;
    const key = this.#key;
    key.bytes = put.key;
    key.start = 0;
    key.end = put.key.length;
    return (
      this.checkKey(info, "write", key) ??
      (put.lease !== 0n || put.ignoreLease ? this.#checkDeletable(info, key) : null) ??
      this.#checkV2Expiry(info, put) ??
      (put.prevKv ? this.checkKey(info, "read", key) : null) ??
      (put.lease === 0n ? null : this.#checkLease(info, "write", this.#lessor.find(put.lease)))
    );
  }

  /** The rule for a single key, which the get fast path calls directly. */
  checkKey(info: AuthInfo, right: Right, key: ByteSpan): Verdict {
    if (!this.#auth.isEnabled) return null;
    const account = this.#currentAccount(info);
    if (typeof account === "string") return account;
    return account.isRoot || account[right].has(key) ? null : "permissionDenied";
  }

  /** The rule for a transaction, in steps. `txn` is closed before and after. */
  *checkLongTxn(info: AuthInfo, txn: LongTxn, recursion = new Recursion()): Sliced<Verdict> {
    if (!this.#auth.isEnabled) return null;
    // etcd logs such a caller's transaction. Refusing it costs nothing.
    if (info.username === "") return "userEmpty";
    yield* txn.open();
    let verdict = this.#checkCompares(info, txn);
    for (const op of txn.success.concat(txn.failure)) {
      const inner = op.request?.value;
      verdict ??=
        inner instanceof LongTxn
          ? yield* recursion.call(this.checkLongTxn(info, inner, recursion))
          : this.#checkOp(info, op);
      if (txn.counter.isDue()) yield;
    }
    txn.close();
    return verdict;
  }

  /** The rule for listing leases, in steps: the user must be able to read all their keys. */
  *checkAllLeases(info: AuthInfo): Sliced<Verdict> {
    const lessor = this.#lessor;
    if (this.checkRoot(info) === null) return null;
    for (let slot = 1, work = 0; slot < lessor.slotsEnd; slot += 1) {
      const verdict = this.#checkLease(info, "read", slot);
      if (verdict !== null) return verdict;
      work += 1 + lessor.keyCountOf(slot);
      if (work < STEP_KEYS) continue;
      work = 0;
      yield;
    }
    return null;
  }

  /** Both branches are checked, whichever would run. */
  #checkTxn(info: AuthInfo, txn: TxnRequest): Verdict {
    assert(!(txn instanceof LongTxn), "auth: a long transaction must be checked in steps");
    let verdict = this.#checkCompares(info, txn);
    for (const op of txn.success) verdict ??= this.#checkOp(info, op);
    for (const op of txn.failure) verdict ??= this.#checkOp(info, op);
    return verdict;
  }

  #checkCompares(info: AuthInfo, txn: TxnRequest): Verdict {
    let verdict: Verdict = null;
    for (const compare of txn.compare) verdict ??= this.#checkRange(info, "read", compare);
    return verdict;
  }

  #checkOp(info: AuthInfo, { request }: RequestOp): Verdict {
    switch (request?.case) {
      case "requestRange":
        return this.#checkRange(info, "read", request.value);
      case "requestPut":
        return this.checkPut(info, request.value);
      case "requestDeleteRange":
        return this.#checkDelete(info, request.value);
      case "requestTxn":
        return this.#checkTxn(info, request.value);
      case undefined:
        return null;
    }
  }

  #checkDelete(info: AuthInfo, request: DeleteRangeRequest): Verdict {
    return (
      this.#checkRange(info, "write", request) ??
      (this.#undeletable(info)?.overlaps(request) === true ? "permissionDenied" : null) ??
      (request.prevKv ? this.#checkRange(info, "read", request) : null)
    );
  }

  #checkRevoke(info: AuthInfo, slot: number): Verdict {
    const verdict = this.#checkLease(info, "write", slot);
    const undeletable = this.#undeletable(info);
    if (verdict !== null || undeletable === null || slot === NO_SLOT) return verdict;
    for (let id = this.#lessor.firstKeyOf(slot); id !== 0; id = this.#lessor.keyAfter(id)) {
      this.#store.keyOf(id, this.#key);
      if (undeletable.has(this.#key)) return "permissionDenied";
    }
    return null;
  }

  /** Writing a key with a lease schedules its deletion, so a delete denial forbids it. */
  #checkDeletable(info: AuthInfo, key: ByteSpan): Verdict {
    return this.#undeletable(info)?.has(key) === true ? "permissionDenied" : null;
  }

  #checkV2Expiry(info: AuthInfo, put: PutRequest): Verdict {
    const range = v2ExpiryOf(put);
    return range !== null && this.#undeletable(info)?.overlaps(range) ? "permissionDenied" : null;
  }

  #undeletable({ username }: AuthInfo): KeySet | null {
    return this.#auth.account(username)?.undeletable ?? null;
  }

  #checkRange(info: AuthInfo, right: Right, range: KeyRange): Verdict {
    const account = this.#currentAccount(info);
    if (typeof account === "string") return account;
    return account.isRoot || account[right].covers(range) ? null : "permissionDenied";
  }

  /** Root passes even with an old auth revision, so a role change cannot fail a lease expiry. */
  #checkLease(info: AuthInfo, right: Right, slot: number): Verdict {
    if (slot === NO_SLOT || this.#lessor.keyCountOf(slot) === 0) return null;
    if (this.checkRoot(info) === null) return null;
    const account = this.#currentAccount(info);
    if (typeof account === "string") return account;
    return this.#coversLease(account[right], slot) ? null : "permissionDenied";
  }

  #currentAccount({ username, authRevision }: AuthInfo): Account | AuthError {
    if (authRevision === 0) return "userEmpty";
    if (authRevision < this.#auth.revision) return "authOldRevision";
    return this.#auth.account(username) ?? "permissionDenied";
  }

  #coversLease(keys: KeySet, slot: number): boolean {
    const lessor = this.#lessor;
    if (this.#covering.get(slot)?.has(keys) === true) return true;
    for (let id = lessor.firstKeyOf(slot); id !== 0; id = lessor.keyAfter(id)) {
      this.#store.keyOf(id, this.#key);
      if (!keys.has(this.#key)) return false;
    }
    if (lessor.keyCountOf(slot) < CACHED_LEASE_KEYS_MIN) return true;
    this.#cachedChecks += 1;
    if (this.#cachedChecks % CACHED_CHECKS_MAX === 0) this.#covering.clear();
    this.#covering.set(slot, (this.#covering.get(slot) ?? new Set<KeySet>()).add(keys));
    return true;
  }

  #attached(slot: number, key: ByteSpan): void {
    const sets = this.#covering.get(slot);
    if (sets === undefined) return;
    for (const keys of sets) if (!keys.has(key)) sets.delete(keys);
  }
}
