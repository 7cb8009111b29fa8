import { EtcdError } from "../errors.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import { pause } from "../transport/pause.ts";
import type { ClientView } from "../view.ts";

/** The pause between two rounds of checks. A key that has come back blocks its lock this long. */
const ROUND_MS = 5000;
/** The recent keys that are checked after a reconnection. Each costs memory, and then one read. */
const RECENT_KEYS_MAX = 256;

/** Deletes one key, unless a caller is using it. Resolves with true if the key did not exist. */
type Sweep = () => Promise<boolean>;

/**
 * Deletes the keys of a session's locks that come back after their release. Such a key would hold
 * its lock for as long as the session lives. It has three causes:
 * - A write whose outcome is unknown can be applied however late, so its key is always checked.
 * - A deletion can be refused, as by a rate limit, so its key is checked until it is gone.
 * - A restore brings back what the backup had, so recent keys are checked after a reconnection.
 *
 * Behind a proxy, only a broken stream of renewals shows a reconnection, and a young session may
 * have no such stream. So the first round renews the lease, and recent keys are checked after that.
 *
 * Invariant: a session has at most one check in flight.
 */
export class Sweeper {
  readonly #client: ClientView;
  readonly #lease: KeptLease;
  readonly #signal: AbortSignal;
  readonly #inDoubt = new Map<string, Sweep>();
  readonly #refused = new Map<string, Sweep>();
  /** Ordered from the oldest use to the newest. */
  readonly #recent = new Map<string, Sweep>();

  /** The checks end when `signal` aborts. */
  constructor(client: ClientView, lease: KeptLease, signal: AbortSignal) {
    this.#client = client;
    this.#lease = lease;
    this.#signal = signal;
  }

  /** Records a write of `key`. `isInDoubt` says that an attempt may still be in flight. */
  add(key: string, sweep: Sweep, isInDoubt: boolean): void {
    const recent = this.#recent;
    if (recent.size === 0) void this.#run();
    if (isInDoubt) this.#inDoubt.set(key, sweep);
    recent.delete(key);
    recent.set(key, sweep);
    if (recent.size > RECENT_KEYS_MAX) recent.delete(recent.keys().next().value!);
  }

  /** True if `key` is among the recent keys that `add` has got. */
  has(key: string): boolean {
    return this.#recent.has(key);
  }

  /** Records that the deletion of a key, which `add` knows, was refused. */
  repeat(key: string, sweep: Sweep): void {
    this.#refused.set(key, sweep);
  }

  /** True from `repeat` until a check finds the key gone. */
  isRefused(key: string): boolean {
    return this.#refused.has(key);
  }

  async #run(): Promise<void> {
    const client = this.#client;
    let { reconnections } = client;
    let due = new Map<string, Sweep>();
    let firstRenewal: Promise<unknown> | undefined;
    for (;;) {
      await pause(client.platform, ROUND_MS, this.#signal);
      if (this.#signal.aborted) return;
      // The rounds do not wait for the renewal, which a hung member can delay for long.
      firstRenewal ??= this.#lease.refresh().then(() => (due = new Map(this.#recent)));
      if (reconnections !== client.reconnections) due = new Map(this.#recent);
      reconnections = client.reconnections;
      // If the renewal replaces `due` during this round, an earlier read must not count for it.
      const checked = due;
      for (const [key, sweep] of new Map([...checked, ...this.#inDoubt, ...this.#refused])) {
        try {
          if (!(await sweep())) continue;
          checked.delete(key);
          // A deletion that was refused during this read has left another function.
          if (this.#refused.get(key) === sweep) this.#refused.delete(key);
        } catch (error) {
          // The next round tries again.
          if (!(error instanceof EtcdError)) throw error;
        }
      }
    }
  }
}
