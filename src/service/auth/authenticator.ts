/** Finds out which user makes a call, from its token or its client certificate. */
import type { Digest } from "../../platform/crypto.ts";
import type { Logger } from "../../platform/logger.ts";
import type { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { toBase64 } from "../../proto/json/base64.ts";
import type { Call, Wait } from "../../rpc/call.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId, Credential } from "../../rpc/rpc.ts";
import {
  type Account,
  ANONYMOUS,
  type AuthInfo,
  type AuthStore,
} from "../../state/auth/auth-store.ts";
import type { ClusterConsensus } from "../consensus.ts";
import type { PendingReads } from "../reads.ts";
import type { JwtTokens } from "./jwt-tokens.ts";
import { entryIndexOf, type SimpleTokens } from "./simple-tokens.ts";

const BEARER = "Bearer ";
const INVALID: Credential = { user: "", authRevision: null, use: () => false };
const alwaysValid = (): boolean => true;
/** Bytes of a token's SHA-256 that logs show, as in etcd. */
const FINGERPRINT_BYTES = 6;

/** What `--auth-token` selects. Null: no token is issued or accepted. */
export type TokenProvider = SimpleTokens | JwtTokens | null;

/** The user of a call, ANONYMOUS without one, or the error for a bad token. */
export type Identity = AuthInfo | "invalidAuthToken";

type Resolved = (result: Credential | undefined | "authBusy" | "timeout") => void;

export interface AuthenticatorOptions {
  readonly dispatcher: Dispatcher;
  readonly authStore: AuthStore;
  readonly tokens: TokenProvider;
  readonly consensus: ClusterConsensus;
  readonly reads: PendingReads<"cluster">;
  readonly memory: MemoryBudget;
  readonly logger: Logger;
  readonly newSha256: () => Digest;
  /** See `KeySpace.sharesUsers`. */
  readonly sharesUsers: () => boolean;
}

/** Attaches a credential to each call once, and checks at every use that it is still valid. */
export class Authenticator {
  readonly #options: AuthenticatorOptions;
  readonly #passwordIds = new WeakMap<Account, string>();

  constructor(options: AuthenticatorOptions) {
    this.#options = options;
  }

  /** Attaches the credential of a new call, or returns what the call must wait for first. */
  authenticate(call: Call): Wait | null {
    if (call.caller.credential !== undefined) return null;
    const token = this.tokenOf(call.id);
    const known = token === undefined ? undefined : this.#options.tokens?.find(token);
    if (token !== undefined && known === undefined && this.#mayBeValid(token)) {
      return this.#waitFor(call, token);
    }
    this.#attach(call, token, known);
    return null;
  }

  /** Returns the identity that the call has now. */
  identify(callId: CallId): Identity {
    const { authStore, dispatcher, tokens } = this.#options;
    const call = authStore.isEnabled ? dispatcher.calls.find(callId) : null;
    if (call === null) return ANONYMOUS;
    if (call.caller.credential === undefined) {
      // Authentication was enabled after the call began.
      const token = this.tokenOf(callId);
      this.#attach(call, token, token === undefined ? undefined : tokens?.find(token));
    }
    const { credential } = call.caller;
    return credential ? this.#identityOf(credential) : ANONYMOUS;
  }

  /** Identifies the user of a token that another member has forwarded. */
  identifyForwarded(header: string | undefined, done: (identity: Identity) => void): void {
    const token = withoutScheme(header);
    if (token === undefined) return done(ANONYMOUS);
    const finish: Resolved = (result) =>
      done(this.#identityOf(typeof result === "object" ? result : INVALID));
    const known = this.#options.tokens?.find(token);
    if (known === undefined && this.#mayBeValid(token)) this.#resolve(token, null, finish);
    else finish(known);
  }

  /** See `RpcService.userOf`. */
  userOf(header: string | undefined, tlsIdentity: string | null): string | null {
    if (!this.#options.authStore.isEnabled) return null;
    const token = withoutScheme(header);
    return token === undefined ? tlsIdentity : (this.#options.tokens?.find(token)?.user ?? null);
  }

  /** The token in the call's metadata. It is ignored while authentication is disabled. */
  tokenOf(callId: CallId): string | undefined {
    if (!this.#options.authStore.isEnabled) return undefined;
    const { sink } = this.#options.dispatcher;
    return withoutScheme(sink.metadata(callId, "token") ?? sink.metadata(callId, "authorization"));
  }

  /** The claim that binds a user's new JWT to its present password; none for a JWT like etcd's. */
  passwordClaimOf(name: string): string | undefined {
    const { authStore, dispatcher, sharesUsers } = this.#options;
    // An outdated auth revision ends a token's access to keys, but not its administrative rights.
    const isRoot = authStore.account(name)?.isRoot === true;
    // Other members and clusters accept the JWT, although this one may know only old passwords.
    const mayBeOutdated = dispatcher.isFrozen || sharesUsers();
    return isRoot || mayBeOutdated ? (this.#passwordIdOf(name) ?? undefined) : undefined;
  }

  /**
   * Identifies the present password of a user; null if there is no such user. The hash has a random
   * salt, so its digest does not help to guess the password.
   */
  #passwordIdOf(name: string): string | null {
    const account = this.#options.authStore.account(name);
    if (account === null) return null;
    if (!this.#passwordIds.has(account))
      this.#passwordIds.set(account, toBase64(this.#sha256(account.passwordHash)));
    return this.#passwordIds.get(account)!;
  }

  #isValid(credential: Credential): boolean {
    const { user, passwordId, authRevision } = credential;
    if (!credential.use()) return false;
    if (passwordId === undefined || passwordId === this.#passwordIdOf(user)) return true;
    // This member may not have applied the new password yet, or has it from etcd 3.4, which salts
    // it anew on each member. Another cluster's auth revision proves nothing, as it may have been
    // wiped.
    const { authStore, sharesUsers } = this.#options;
    return (authRevision ?? 0) >= authStore.revision && !sharesUsers();
  }

  #identityOf(credential: Credential): Identity {
    if (!this.#isValid(credential)) return "invalidAuthToken";
    const authRevision = credential.authRevision ?? this.#options.authStore.revision;
    return { username: credential.user, authRevision };
  }

  /** True for any JWT, and for a simple token whose entry this member may not have applied yet. */
  #mayBeValid(token: string): boolean {
    const { tokens, consensus } = this.#options;
    if (tokens?.kind !== "simple") return tokens !== null;
    return !consensus.readNow() && entryIndexOf(token) > consensus.status().appliedIndex;
  }

  /** A read index, unlike the index in a forged token, is reached within a bounded time. */
  #resolve(token: string, call: Call | null, done: Resolved): void {
    const { tokens, reads } = this.#options;
    if (tokens?.kind === "jwt") return tokens.verify(token, done, call?.caller.address ?? "");
    reads.add(
      () => done(tokens?.find(token)),
      () => done("timeout"),
      call?.id,
    );
  }

  #waitFor({ id: callId }: Call, token: string): Wait {
    const { dispatcher, reads } = this.#options;
    const { calls } = dispatcher;
    return (resume) => {
      this.#resolve(token, calls.find(callId), (result) => {
        if (typeof result === "string") return calls.abort(callId, WIRE_ERRORS[result]);
        const call = calls.find(callId);
        if (call !== null) this.#attach(call, token, result);
        resume();
      });
      return () => reads.cancel(callId);
    };
  }

  /** A token takes precedence over a certificate, even if the token is invalid. */
  #attach(call: Call, token: string | undefined, found: Credential | undefined): void {
    const credential = token === undefined ? this.#certificateOf(call) : (found ?? INVALID);
    const user = credential !== null && this.#isValid(credential) ? credential.user : null;
    const { address, tlsIdentity } = call.caller;
    call.caller = { address, tlsIdentity, user, credential };
    if (user !== null) this.#options.memory.clients.identify(address, user);
    else if (token !== undefined) this.#logInvalid(token);
  }

  #certificateOf({ id, caller }: Call): Credential | null {
    if (caller.tlsIdentity === null) return null;
    // The certificate of a gateway does not identify the gateway's clients.
    if (this.#options.dispatcher.sink.metadata(id, "grpcgateway-accept") !== undefined) return null;
    return { user: caller.tlsIdentity, authRevision: null, use: alwaysValid };
  }

  #sha256(text: string): Uint8Array {
    const digest = this.#options.newSha256();
    digest.update(new TextEncoder().encode(text));
    return digest.finish();
  }

  #logInvalid(token: string): void {
    const start = this.#sha256(token).subarray(0, FINGERPRINT_BYTES);
    const hex = Array.from(start, (byte) => byte.toString(16).padStart(2, "0")).join("");
    this.#options.logger.log("warn", "invalid auth token", { "token-fingerprint": hex });
  }
}

function withoutScheme(header: string | undefined): string | undefined {
  return header?.startsWith(BEARER) === true ? header.slice(BEARER.length) : header;
}
