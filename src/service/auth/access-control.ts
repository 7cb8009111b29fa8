/**
 * Applies the permission rules to calls. There are three moments for that: `admit` for rules that
 * depend only on the method, `check` when a handler reads, and apply for what goes through the log.
 * `WriteGate` anticipates the refusals of apply.
 *
 * Invariant: if a method's rule leaves a check to its handler, the call table sends no response
 * until the call has passed a check, or the handler has waived it (`Call.needsCheck`).
 */
import type { Sliced } from "../../base/sliced.ts";
import type { ByteSpan } from "../../base/span.ts";
import type { Counter, Metrics } from "../../platform/metrics.ts";
import { decodeAlarmRequest } from "../../proto/gen/etcdserverpb.ts";
import type { Call, Wait } from "../../rpc/call.ts";
import { isAuthRefusal, WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { Access } from "../../rpc/method-table/columns.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { ANONYMOUS, type AuthInfo, ROOT } from "../../state/auth/auth-store.ts";
import type { AuthError } from "../../state/auth/errors.ts";
import { KeySet } from "../../state/auth/key-set.ts";
import type { KeyRange } from "../../state/auth/permissions.ts";
import type { AuthorizedRequest, Authorizer } from "../../state/kv/authorizer.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { Authenticator, type AuthenticatorOptions, type Identity } from "./authenticator.ts";

/** AlarmRequest.AlarmAction.GET. */
const ALARM_GET = 0;
/** Whether a rule depends on the request, so that only the handler can check it. */
const IS_CHECKED_BY_HANDLER: Readonly<Record<Access, boolean>> = {
  keys: true,
  leaseKeys: true,
  perMessage: true,
  atApply: true,
  none: false,
  authenticated: false,
  delegated: false,
  rootToChange: false,
  root: false,
};
/** The errors that refuse a call for its identity or permissions, with their metric labels. */
const REFUSALS: ReadonlyMap<RequestError, string> = new Map([
  ["userEmpty", "no_user"],
  ["invalidAuthToken", "invalid_token"],
  ["authOldRevision", "old_revision"],
  ["permissionDenied", "permission_denied"],
]);

/** The entries that can take a read permission away. A grant replaces the one on the same range. */
export const REVOKING_ENTRIES: ReadonlySet<AuthorizedRequest["case"]> = new Set([
  "authEnable",
  "authUserDelete",
  "authUserRevokeRole",
  "authRoleDelete",
  "authRoleGrantPermission",
  "authRoleRevokePermission",
]);

/** The entries that can give a read permission back. */
export const GRANTING_ENTRIES: ReadonlySet<AuthorizedRequest["case"]> = new Set([
  "authDisable",
  "authUserGrantRole",
  "authRoleGrantPermission",
]);

/** True if repeating the call with the same credential cannot help. */
export function isRefusal({ message }: WireError): boolean {
  return isAuthRefusal(message);
}

export interface AccessControlOptions extends AuthenticatorOptions {
  readonly authorizer: Authorizer;
  readonly metrics: Metrics;
}

/** What handlers that read keys need. */
export type ReadAccess = Pick<
  AccessControl,
  | "isEnabled"
  | "check"
  | "checkGet"
  | "waive"
  | "verdict"
  | "loginOf"
  | "hasUser"
  | "mayWatchAgain"
  | "recheck"
>;

/** A user, with the password that it had at some time. */
export interface Login {
  readonly name: string;
  readonly passwordHash: string;
}

/** Each check returns the error that the caller must be given, or null if it may proceed. */
export class AccessControl {
  readonly authenticator: Authenticator;
  readonly #options: AccessControlOptions;
  readonly #refusals: ReadonlyMap<RequestError, Counter>;

  constructor(options: AccessControlOptions) {
    this.#options = options;
    this.authenticator = new Authenticator(options);
    const counters = options.metrics.counters({
      name: "skein_auth_refusals_total",
      help: "Requests refused for a missing user, a bad token or a missing permission.",
      labels: ["reason"],
    });
    this.#refusals = new Map([...REFUSALS].map(([error, label]) => [error, counters.with(label)]));
  }

  get isEnabled(): boolean {
    return this.#options.authStore.isEnabled;
  }

  /** Resolves the user of a new call and enforces the method's rule. @throws ProtoError */
  admit(call: Call, bytes: Uint8Array, start: number, end: number): WireError | Wait | null {
    const { access } = call.method;
    call.needsCheck = this.isEnabled && IS_CHECKED_BY_HANDLER[access];
    if (!this.isEnabled) return null;
    if (access === "none") {
      // The stream needs no user, but it counts against the share of its user if it has one.
      if (call.method.isLongLived) this.authenticator.identify(call.id);
      return null;
    }
    const wait = this.authenticator.authenticate(call);
    if (wait !== null) return wait;
    switch (access) {
      case "keys":
      case "perMessage":
      case "delegated":
      case "atApply":
        return null;
      case "authenticated":
      case "leaseKeys":
        return this.#require(call.id, false);
      case "rootToChange":
        return this.#require(call.id, decodeAlarmRequest(bytes, start, end).action !== ALARM_GET);
      case "root":
        return this.#require(call.id, true);
      default:
        return this.refuse("permissionDenied");
    }
  }

  /** Checks a request. Call it in the same step that chooses the revision to read. */
  check(callId: CallId, request: AuthorizedRequest): WireError | null {
    return this.isEnabled ? this.refuse(this.verdict(callId, request)) : null;
  }

  /** Like `check`, but does not count a refusal. */
  verdict(callId: CallId, request: AuthorizedRequest): AuthError | null {
    if (!this.isEnabled) return null;
    const info = this.authenticator.identify(callId);
    if (typeof info === "string") return info;
    if (info === ANONYMOUS && request.case === "leaseKeepAlive") return "userEmpty";
    const verdict = this.#options.authorizer.check(info, request);
    const isKvRead = request.case === "range" || request.case === "txn";
    return this.record(callId, verdict ?? (isKvRead ? this.#checkCaughtUp(info) : null));
  }

  /** Takes the authorizer's verdict on a call, and returns it. Null lets the handler answer. */
  record<Verdict extends RequestError | null>(callId: CallId, verdict: Verdict): Verdict {
    if (verdict === null) this.waive(callId);
    return verdict;
  }

  /** Lets a handler answer without a check. Only for a response that reveals no key. */
  waive(callId: CallId): void {
    const call = this.#options.dispatcher.calls.find(callId);
    if (call !== null) call.needsCheck = false;
  }

  /** Authentication was disabled, so the handlers will skip the checks of the calls in flight. */
  waiveAll(): void {
    const { calls } = this.#options.dispatcher;
    for (const callId of calls.select((call) => call.needsCheck)) this.waive(callId);
  }

  /** Like `check`, for the get fast path. */
  checkGet(callId: CallId, key: ByteSpan): WireError | null {
    const info = this.authenticator.identify(callId);
    if (typeof info === "string") return this.refuse(info);
    const verdict = this.#options.authorizer.checkKey(info, "read", key);
    return this.refuse(this.record(callId, verdict ?? this.#checkCaughtUp(info)));
  }

  /** Checks LeaseLeases, in steps. */
  *checkAllLeases(callId: CallId): Sliced<WireError | null> {
    const info = this.authenticator.identify(callId);
    if (typeof info === "string") return this.refuse(info);
    return this.refuse(this.record(callId, yield* this.#options.authorizer.checkAllLeases(info)));
  }

  /** Checks again that a long call has the root role. */
  checkRoot(callId: CallId): WireError | null {
    return this.isEnabled ? this.#require(callId, true) : null;
  }

  /** Requires the root role of the token that another member has forwarded. */
  checkForwarded(token: string | undefined, done: (error: WireError | null) => void): void {
    if (!this.isEnabled) return done(null);
    this.authenticator.identifyForwarded(token, (info) => done(this.#checkRoot(info)));
  }

  /** The keys that the caller may read now; null if it may read all keys. */
  readableKeys(callId: CallId): KeySet | null {
    if (!this.isEnabled) return null;
    const info = this.authenticator.identify(callId);
    const account =
      typeof info === "string" ? null : this.#options.authStore.account(info.username);
    if (account === null) return new KeySet([]);
    return account.isRoot ? null : account.read;
  }

  /** The user of a call with its present password; null if it has none or needs none. */
  loginOf(callId: CallId): Login | null {
    if (!this.isEnabled) return null;
    const info = this.authenticator.identify(callId);
    const account =
      typeof info === "string" ? null : this.#options.authStore.account(info.username);
    return account && { name: account.name, passwordHash: account.passwordHash };
  }

  hasUser(name: string): boolean {
    return this.#options.authStore.account(name) !== null;
  }

  /** True if the client of an earlier `login` could log in now, and create a watcher of `range`. */
  mayWatchAgain(login: Login | null, range: KeyRange): boolean {
    if (!this.isEnabled) return true;
    const { authStore, authorizer } = this.#options;
    if (login === null || authStore.account(login.name)?.passwordHash !== login.passwordHash) {
      return false;
    }
    const info = { username: login.name, authRevision: authStore.revision };
    return authorizer.check(info, { case: "read", value: range }) === null;
  }

  /**
   * Checks a long call against its user's current permissions, even if its token has expired.
   * `username` is null for a call that began while authentication was disabled.
   */
  recheck(callId: CallId, username: string | null, request: AuthorizedRequest): WireError | null {
    if (username === null) return this.check(callId, request);
    const { authStore, authorizer } = this.#options;
    return this.refuse(authorizer.check({ username, authRevision: authStore.revision }, request));
  }

  /** The identity for the header of the call's log entry, or the error if it has no user. */
  proposerOf(callId: CallId): AuthInfo | WireError {
    const info = this.authenticator.identify(callId);
    if (info === ANONYMOUS && this.isEnabled) return this.refuse("userEmpty")!;
    return typeof info === "string" ? this.refuse(info)! : info;
  }

  /** True for a user that may write no key. */
  isReadOnly({ username }: AuthInfo): boolean {
    if (!this.isEnabled) return false;
    const account = this.#options.authStore.account(username);
    return account === null || (!account.isRoot && account.write.ranges.length === 0);
  }

  /** The identity with which the member revokes expired leases. */
  root(): AuthInfo {
    const { isEnabled, revision } = this.#options.authStore;
    return isEnabled ? { username: ROOT, authRevision: revision } : ANONYMOUS;
  }

  /** Returns the client's form of an error, and counts it if it is a refusal. */
  refuse(error: RequestError | null): WireError | null {
    if (error === null) return null;
    if (this.isEnabled) this.#refusals.get(error)?.add(1);
    return WIRE_ERRORS[error];
  }

  /** Like `refuse`, for a call that may have ended. It then has no user, and is not counted. */
  refuseCall(callId: CallId, error: RequestError): WireError {
    const hasEnded = this.#options.dispatcher.calls.find(callId) === null;
    return hasEnded ? WIRE_ERRORS[error] : this.refuse(error)!;
  }

  #require(callId: CallId, needsRoot: boolean): WireError | null {
    const info = this.authenticator.identify(callId);
    if (needsRoot || typeof info === "string") return this.#checkRoot(info);
    return info === ANONYMOUS ? this.refuse("userEmpty") : null;
  }

  #checkRoot(info: Identity): WireError | null {
    return this.refuse(typeof info === "string" ? info : this.#options.authorizer.checkRoot(info));
  }

  /**
   * A JWT with a later auth revision proves that this member's permissions are out of date. etcd
   * refuses an earlier revision even for a transaction that names no key.
   */
  #checkCaughtUp({ authRevision }: AuthInfo): AuthError | null {
    const isCurrent = authRevision === 0 || authRevision === this.#options.authStore.revision;
    return isCurrent ? null : "authOldRevision";
  }
}
