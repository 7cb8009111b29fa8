import { hostOf } from "../../base/address.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Jwt, JwtClaims } from "../../platform/crypto.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Credential } from "../../rpc/rpc.ts";
import { CryptoQueue } from "./crypto-queue.ts";

/** Total length of the cached tokens: some 10,000 with RSA signatures. */
export const CACHED_TOKEN_BYTES_MAX = 4 * 1024 * 1024;
/** Longer tokens are invalid. It bounds the memory of the tokens that wait for verification. */
const TOKEN_BYTES_MAX = 16 * 1024;

/** Receives the credential; undefined for an invalid token; or the error for a full queue. */
type Verified = (result: Credential | undefined | "authBusy") => void;

/** Issues JWTs, and verifies each one once: a signature check costs more than a whole request. */
export class JwtTokens {
  readonly kind = "jwt";
  readonly #clock: Clock;
  readonly #jwt: Jwt;
  readonly #ttlMs: number;
  readonly #queue: CryptoQueue<string>;
  /** Oldest first. */
  readonly #verified = new Map<string, Credential>();
  readonly #pending = new Map<string, Verified[]>();
  #cachedBytes = 0;

  constructor(
    platform: Pick<ProcessPlatform, "clock" | "scheduler" | "memory">,
    jwt: Jwt,
    ttlMs: number,
  ) {
    this.#clock = platform.clock;
    this.#jwt = jwt;
    this.#ttlMs = ttlMs;
    this.#queue = new CryptoQueue(platform.scheduler, platform.memory.account("tokenChecks"), 1);
  }

  /** Returns the credential of a token that was verified before. It may have expired. */
  find(token: string): Credential | undefined {
    return this.#verified.get(token);
  }

  /** Signs a token that states `claims`, and expires after the TTL. */
  issue(claims: Omit<JwtClaims, "expiresMs">, done: (token: string | Error) => void): void {
    this.#jwt.sign({ ...claims, expiresMs: this.#clock.wallMs() + this.#ttlMs }, done);
  }

  /** Verifies a token that `find` does not know. Concurrent calls share one verification. */
  verify(token: string, done: Verified, address = ""): void {
    if (token.length > TOKEN_BYTES_MAX) return done(undefined);
    const waiters = this.#pending.get(token) ?? [];
    if (waiters.push(done) > 1) return;
    this.#pending.set(token, waiters);
    const settle: Verified = (result) => {
      this.#pending.delete(token);
      for (const waiter of waiters) waiter(result);
    };
    this.#queue.add<JwtClaims | null>(token, [hostOf(address), address], {
      textBytes: token.length,
      run: (finish) => this.#jwt.verify(token, this.#clock.wallMs(), finish),
      done: (claims) => settle(claims === null ? undefined : this.#cache(token, claims)),
      refused: () => settle("authBusy"),
    });
  }

  #cache(token: string, { username, revision, expiresMs, passwordId }: JwtClaims): Credential {
    const use = (): boolean => this.#clock.wallMs() < expiresMs;
    const credential = { user: username, authRevision: revision, passwordId, use };
    this.#verified.set(token, credential);
    this.#cachedBytes += token.length;
    for (const [oldest, cached] of this.#verified) {
      if (this.#cachedBytes <= CACHED_TOKEN_BYTES_MAX && cached.use()) break;
      this.#verified.delete(oldest);
      this.#cachedBytes -= oldest.length;
    }
    return credential;
  }
}
