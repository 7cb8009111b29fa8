import type { Clock } from "../../platform/clock.ts";
import type { Passwords } from "../../platform/crypto.ts";

/** About the time that bcrypt takes at the default cost. */
const HASH_MS = 50;

/** Password hashing in virtual time. The hashes are reversible, so they are for tests only. */
export function virtualPasswords(clock: Clock): Passwords {
  const hashOf = (password: string): string => `$sim$${encodeURIComponent(password)}`;
  return {
    hash: (password, _cost, done) => void clock.startTimer(HASH_MS, () => done(hashOf(password))),
    verify: (password, hash, done) =>
      void clock.startTimer(HASH_MS, () => done(hash === hashOf(password))),
  };
}
