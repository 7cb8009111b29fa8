/** A person or a wrongly configured program fails less often than this. */
const FREE = { failures: 10, periodMs: 60_000 } as const;
/** This is short against a session's timeout, so an honest client on the host still gets in. */
const DELAY_MS = 1000;
/** Bounds the table. When it is full, all hosts wait. */
const HOSTS_MAX = 10_000;

/** Slows down hosts that guess passwords. Times are monotonic. */
export class ZkGuesses {
  readonly #failures = new Map<string, number>();
  #periodEndMs = 0;

  /** How long a password must wait before it is checked. A client could skip a later wait. */
  delayMs(host: string, nowMs: number): number {
    if (nowMs >= this.#periodEndMs) {
      this.#failures.clear();
      this.#periodEndMs = nowMs + FREE.periodMs;
    }
    const isFree = (this.#failures.get(host) ?? 0) < FREE.failures;
    return isFree && this.#failures.size < HOSTS_MAX ? 0 : DELAY_MS;
  }

  /** Records a wrong password. */
  add(host: string): void {
    if (this.#failures.size === HOSTS_MAX) return;
    this.#failures.set(host, (this.#failures.get(host) ?? 0) + 1);
  }
}
