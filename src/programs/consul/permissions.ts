// Asks the cluster what a caller may do. No decision is kept, so none can be out of date.
//
// The question is a transaction with the caller's token, whose operations are in the branch that
// does not run. The cluster checks the permissions of both branches.
//
// A member that was wiped has no users, and allows everything. The agent would then act for the
// caller at the other members. So once it has seen authentication, it believes no answer from
// before the revision that it has seen, unless all endpoints still demand a login.

import { compareBytes } from "../../base/text.ts";
import {
  type CallOptions,
  type Client,
  EtcdError,
  ops,
  type Permission,
} from "../../client/index.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { HttpError } from "../../edge/http/exchange.ts";
import { CallerTokens, credentialsOf, isRefused, NO_LOGIN } from "../common/tokens.ts";
import { CALL_TIMEOUT_MS } from "./store/follower.ts";
import type { ConsulMirror } from "./store/mirror.ts";
import type { Need } from "./store/plan.ts";
import { clusterKey, type Prefixes } from "./store/tables.ts";

/** Without authentication, a stale read waits this long for a cluster that may be down. */
const STALE_TIMEOUT_MS = 1000;
/** Without authentication, the agent asks this often whether it is still disabled. */
const OPEN_INTERVAL_MS = 1000;
/** A question for which only the validity of the token matters. */
const ANY_READ: readonly Need[] = [{ action: "get", key: "kv/" }];

/** So many questions at once reach every endpoint, because calls go round robin. */
const SURVEY_QUESTIONS = 16;
/** A member that is so far ahead of the mirror was probably restored with a bump. */
const JUMP_MIN = 2 ** 24;
const LOST_USERS =
  "a member has no authentication, although this cluster had it; if that member was wiped, stop " +
  "it or remove it from --endpoints; if the whole cluster is new, restart skein consul";

/** The sender of a request. `login` is its Consul token, `user:password`. */
export interface ConsulCaller {
  readonly login: string | undefined;
  readonly address: string;
}

/** What a caller may read. */
export interface Grant {
  /** Null while authentication is disabled. */
  readonly user: string | null;
  /** The grant is not valid for data that was written after this revision. */
  readonly revision: number;
  /** Takes a relative key within the scope that was asked for. */
  readonly mayRead: (key: string) => boolean;
}

function isDenied(error: unknown): boolean {
  return error instanceof EtcdError && error.code === "PermissionDenied";
}

function allowsRead({ type, key, rangeEnd }: Permission, target: Uint8Array): boolean {
  if (type === "write") return false;
  if (rangeEnd.length === 0) return compareBytes(key, target) === 0;
  const isEndless = rangeEnd.length === 1 && rangeEnd[0] === 0;
  return compareBytes(key, target) <= 0 && (isEndless || compareBytes(target, rangeEnd) < 0);
}

/**
 * Every method throws HttpError 403 for a missing or wrong login, HttpError 500 with `problem`, or
 * EtcdError.
 */
export class ConsulPermissions {
  readonly #client: Client;
  readonly #prefixes: Prefixes;
  readonly #mirror: ConsulMirror;
  readonly #tokens: CallerTokens;
  /** See `isOpen`. Null before the cluster's first answer. */
  #isOpen: boolean | null = null;
  #nextAskMs = -Infinity;
  /** The mirror's highest revision since authentication was seen; 0 while it is disabled. */
  #closedRevision = 0;
  #problem: string | null = null;
  /** By `isStale`: a question without a login that is not sent yet, which callers can share. */
  readonly #unsent = new Map<boolean, Promise<number>>();

  /** `client` must have no credentials of its own. */
  constructor(client: Client, prefixes: Prefixes, mirror: ConsulMirror) {
    this.#client = client;
    this.#prefixes = prefixes;
    this.#mirror = mirror;
    this.#tokens = new CallerTokens(client);
  }

  /** True if authentication was disabled when the cluster last answered. */
  get isOpen(): boolean {
    return this.#isOpen === true;
  }

  /** Why callers may be refused although they have the right; null if there is no such reason. */
  get problem(): string | null {
    return this.#problem;
  }

  /** Like `isOpen`, but first asks a cluster that still has a quorum. Never rejects. */
  async confirmOpen(): Promise<boolean> {
    if (this.isOpen && !this.#mirror.isLate) await this.#learn(STALE_TIMEOUT_MS, false);
    return this.isOpen;
  }

  /**
   * Checks the login, and finds out which keys in `scope` the caller may read. With `isStale`, a
   * member without a quorum may decide, if it knows at least as much as the mirror.
   */
  async grant(caller: ConsulCaller, scope: readonly Need[], isStale: boolean): Promise<Grant> {
    const { revision } = this.#mirror.state;
    const grant =
      (await this.#openGrant(isStale)) ?? (await this.#userGrant(caller, scope, isStale));
    return isStale && grant.revision < revision ? this.grant(caller, scope, false) : grant;
  }

  /**
   * Notices that authentication has been enabled, even if no request comes. A stale read relies on
   * that when it cannot ask the cluster. Never rejects.
   */
  async tick(nowMs: number): Promise<void> {
    this.#noteRevision();
    if (nowMs < this.#nextAskMs || (this.#isOpen === false && this.#problem === null)) return;
    this.#nextAskMs = nowMs + OPEN_INTERVAL_MS;
    if (this.#problem !== null && (await this.#survey()) === "closed") this.#problem = null;
    else await this.#learn(CALL_TIMEOUT_MS, true);
  }

  #noteRevision(): void {
    const { revision } = this.#mirror.state;
    this.#closedRevision = this.#isOpen === false ? Math.max(this.#closedRevision, revision) : 0;
  }

  /** Asks all endpoints whether they demand a login. Never rejects. */
  async #survey(): Promise<"open" | "closed" | "unclear"> {
    const options = { token: NO_LOGIN, timeoutMs: CALL_TIMEOUT_MS };
    const answers = await Promise.allSettled(
      Array.from({ length: SURVEY_QUESTIONS }, () => this.#askOnce(ANY_READ, options, true)),
    );
    if (answers.every(({ status }) => status === "fulfilled")) return "open";
    const isClosed = answers.every((each) => each.status === "rejected" && isRefused(each.reason));
    return isClosed ? "closed" : "unclear";
  }

  async #learn(timeoutMs: number, serializable: boolean): Promise<void> {
    try {
      await this.#ask(ANY_READ, { token: NO_LOGIN, timeoutMs }, serializable);
      this.#isOpen ??= true;
    } catch (error) {
      if (isRefused(error)) this.#isOpen = false;
    }
  }

  /** @throws HttpError 403 unless the caller has all `needs`. See `denial` for `isNamed`. */
  async require(caller: ConsulCaller, needs: readonly Need[], isNamed = true): Promise<void> {
    // One transaction may not name a key in both a put and a deletion.
    for (const group of Map.groupBy(needs, ({ action }) => action).values()) {
      await this.#as(caller, async (options) => {
        await this.#askEvenIfFull(group, options).catch((error: unknown) => {
          if (isDenied(error)) throw this.denial(group, isNamed);
          // The question has no effect, whatever has become of it.
          const isUnknown = error instanceof EtcdError && error.mayHaveApplied;
          throw isUnknown ? new EtcdError(error.grpcCode, error.message) : error;
        });
      });
    }
  }

  /**
   * The refusal of `needs`, which all have the same action. It shows the name of a service or of a
   * session's user only if the caller has named it, because the caller may be unable to read it.
   */
  denial(needs: readonly Need[], isNamed = true): HttpError {
    const shown = (key: string): string =>
      isNamed
        ? key
        : key
            .replace(/^services\/.*/s, "services/NAME/")
            .replace(/^sessions\/.*/s, "sessions/USER/");
    const verb = { get: "read", put: "write", delete: "delete" }[needs[0].action];
    const keys = needs
      .map(({ key }) => clusterKey(this.#prefixes, shown(key)).toString())
      .join(", ");
    return new HttpError(403, `Permission denied: the user needs a role that may ${verb} ${keys}`);
  }

  /** The grant for everyone; null if authentication may be enabled. */
  async #openGrant(isStale: boolean): Promise<Grant | null> {
    if (!this.#isOpen) return null;
    const { state, problem } = this.#mirror;
    let { revision } = state;
    try {
      if (!isStale || problem === null) revision = await this.#askWithoutLogin(isStale);
    } catch (error) {
      if (isRefused(error)) this.#isOpen = false;
      else if (!isStale) throw error;
    }
    return this.#isOpen ? { user: null, revision, mayRead: () => true } : null;
  }

  #askWithoutLogin(isStale: boolean): Promise<number> {
    const ask = async (): Promise<number> => {
      await new Promise<void>((resolve) => this.#client.platform.defer(resolve));
      this.#unsent.delete(isStale);
      const timeoutMs = isStale && this.#isOpen ? STALE_TIMEOUT_MS : CALL_TIMEOUT_MS;
      return this.#ask(ANY_READ, { token: NO_LOGIN, timeoutMs }, isStale);
    };
    if (!this.#unsent.has(isStale)) this.#unsent.set(isStale, ask());
    return this.#unsent.get(isStale)!;
  }

  #userGrant(caller: ConsulCaller, scope: readonly Need[], isStale: boolean): Promise<Grant> {
    return this.#as(caller, async (options) => {
      const user = options.token === NO_LOGIN ? null : credentialsOf(caller.login!)[0];
      const known = this.#mirror.state.revision;
      try {
        const revision = await (user === null
          ? this.#askWithoutLogin(isStale)
          : this.#ask(scope.length > 0 ? scope : ANY_READ, options, isStale));
        // A lagging member must not undo what a quorum has said.
        if (user === null && !(isStale && this.#isOpen === false)) this.#isOpen = true;
        return { user, revision, mayRead: () => scope.length > 0 };
      } catch (error) {
        if (!isDenied(error) || user === null) throw error;
      }
      // The user may read only a part of a list, and the roles say which part.
      const all = scope.some(({ prefix }) => prefix)
        ? await this.#permissionsOf(user, options)
        : [];
      const mayRead = (key: string): boolean => {
        const target = clusterKey(this.#prefixes, key);
        return all.some((permission) => allowsRead(permission, target));
      };
      return { user, revision: known, mayRead };
    });
  }

  async #permissionsOf(user: string, options: CallOptions): Promise<Permission[]> {
    const { auth } = this.#client;
    const { header, roles } = await auth.userGet(user, options);
    await this.#syncIfRestored(header.revision);
    const results = await Promise.all(roles.map((role) => auth.roleGet(role, options)));
    return results.flatMap(({ permissions }) => permissions);
  }

  /** A full cluster or prefix refuses puts. A caller that may delete a key may also write it. */
  async #askEvenIfFull(needs: readonly Need[], options: CallOptions): Promise<void> {
    try {
      await this.#ask(needs, options, false);
    } catch (error) {
      if (!isErrorNamed(error, "NoSpace", "PrefixQuotaExceeded")) throw error;
      const deletions = needs.map((need): Need =>
        need.action === "put" ? { ...need, action: "delete" } : need,
      );
      await this.#ask(deletions, options, false);
    }
  }

  /** Returns the revision at which the cluster has allowed `needs`. */
  async #ask(needs: readonly Need[], options: CallOptions, serializable: boolean): Promise<number> {
    this.#noteRevision();
    const seen = this.#closedRevision;
    const isOpening = this.#isOpen === false && options.token === NO_LOGIN;
    const revision = await this.#askOnce(needs, options, serializable);
    if (this.#isOpen === true) this.#problem = null;
    if (revision >= seen && !isOpening) {
      await this.#syncIfRestored(revision);
      return revision;
    }
    if (revision < seen && serializable) return this.#ask(needs, options, false);
    const verdict = await this.#survey();
    const isDisabled = verdict === "open" && revision >= seen;
    this.#problem = isDisabled || verdict === "closed" ? null : LOST_USERS;
    if (this.#problem !== null) throw new HttpError(500, this.#problem);
    if (isDisabled) return revision;
    // The cluster was restored with its users, or the member that has answered is gone.
    await this.#mirror.sync();
    const known = this.#mirror.state.revision;
    this.#closedRevision = known;
    const again = await this.#askOnce(needs, options, false);
    if (again < known || isOpening) throw new HttpError(500, LOST_USERS);
    return again;
  }

  /** The users of a restored cluster must not read the keys that the mirror still has. */
  async #syncIfRestored(revision: number): Promise<void> {
    const isJump = revision - this.#mirror.state.revision >= JUMP_MIN;
    if (isJump && this.#isOpen === false) await this.#mirror.sync();
  }

  async #askOnce(
    needs: readonly Need[],
    options: CallOptions,
    serializable: boolean,
  ): Promise<number> {
    const failure = needs.map(({ action, key, prefix = false }) => {
      const target = clusterKey(this.#prefixes, key);
      if (action === "put") return ops.put(target, "");
      return action === "get"
        ? ops.get(target, { prefix, serializable })
        : ops.delete(target, { prefix });
    });
    return (await this.#client.kv.runTxn({ failure }, options)).header.revision;
  }

  async #as<T>(
    { login, address }: ConsulCaller,
    work: (options: CallOptions) => Promise<T>,
  ): Promise<T> {
    try {
      return await this.#tokens.run(login, address, (token) =>
        work({ token, forwardedFor: address, timeoutMs: CALL_TIMEOUT_MS }),
      );
    } catch (error) {
      if (!isRefused(error)) throw error;
      const verdict = login === undefined ? "Permission denied" : "ACL not found";
      throw new HttpError(
        403,
        `${verdict}: the token must be user:password of a user of the cluster`,
      );
    }
  }
}
