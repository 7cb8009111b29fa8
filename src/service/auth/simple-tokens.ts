/** etcd's simple tokens: 16 random letters, a dot, and a log index. They exist only in memory. */
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { Credential } from "../../rpc/rpc.ts";
import type { Account } from "../../state/auth/auth-store.ts";

const LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const PREFIX_LENGTH = 16;
/** About 20 MB. Beyond it the least recently used token is dropped; its client logs in again. */
export const SIMPLE_TOKENS_MAX = 65_536;
/** A token in use moves to the end of the table at most this often. */
const REORDER_MS = 1000;

interface Session extends Credential {
  readonly passwordHash: string;
  /** Monotonic ms. */
  expiresMs: number;
}

/** Returns the secret part of a new token: 91 random bits. */
export function newTokenPrefix(random: Random): string {
  const letter = (): string => LETTERS[random.uint32() % LETTERS.length]!;
  return Array.from({ length: PREFIX_LENGTH }, letter).join("");
}

/** The token of the Authenticate entry at `index`. etcd appends the index of the entry before. */
export function simpleToken(prefix: string, index: number): string {
  return `${prefix}.${index - 1}`;
}

/** The index of the entry that would have created `token`; 0 if the token is malformed. */
export function entryIndexOf(token: string): number {
  const match = /^[a-zA-Z]{16}\.(\d{1,16})$/u.exec(token);
  return match === null ? 0 : Number(match[1]) + 1;
}

/** The valid simple tokens of one member. The table outlives the install of a Raft snapshot. */
export class SimpleTokens {
  readonly kind = "simple";
  readonly #clock: Clock;
  readonly #ttlMs: number;
  /** Least recently used first. */
  readonly #sessions = new Map<string, Session>();

  constructor(clock: Clock, ttlMs: number) {
    this.#clock = clock;
    this.#ttlMs = ttlMs;
  }

  /** Returns the credential of a known token, which may have expired. */
  find(token: string): Credential | undefined {
    return this.#sessions.get(token);
  }

  /** Adds the token of an applied Authenticate entry, and drops expired tokens. */
  add(token: string, { name, passwordHash }: Pick<Account, "name" | "passwordHash">): void {
    // A member that is configured for JWT proposes an empty prefix, which anyone could guess.
    if (entryIndexOf(token) === 0) return;
    let orderedMs = this.#clock.monotonicMs();
    this.#evict(orderedMs);
    const session: Session = {
      user: name,
      authRevision: null,
      passwordHash,
      expiresMs: orderedMs + this.#ttlMs,
      use: () => {
        const nowMs = this.#clock.monotonicMs();
        if (nowMs > session.expiresMs) return false;
        session.expiresMs = nowMs + this.#ttlMs;
        if (nowMs - orderedMs < REORDER_MS) return true;
        orderedMs = nowMs;
        this.#sessions.delete(token);
        this.#sessions.set(token, session);
        return true;
      },
    };
    this.#sessions.set(token, session);
  }

  /** Invalidates the matching tokens, also for streams that are already open. */
  revoke(matches: (user: string, passwordHash: string) => boolean): void {
    for (const [token, session] of this.#sessions) {
      if (matches(session.user, session.passwordHash)) this.#drop(token, session);
    }
  }

  #evict(nowMs: number): void {
    for (const [token, session] of this.#sessions) {
      if (session.expiresMs >= nowMs && this.#sessions.size < SIMPLE_TOKENS_MAX) return;
      this.#drop(token, session);
    }
  }

  #drop(token: string, session: Session): void {
    session.expiresMs = -Infinity;
    this.#sessions.delete(token);
  }
}
