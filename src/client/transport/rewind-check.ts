/**
 * Ends the watches of a store that has gone back, as after a wipe or a restore without a bump. Such
 * a watch would wait for a revision in the future, and skip the changes before it.
 *
 * Only a linearizable read proves that the store has gone back, because a member may just lag. One
 * read serves all watches of a client. It is made when a response names a revision below a watch's
 * position. It is also made while a watch is silent, because a proxy can hide a restart. A read of
 * the application is such a proof too.
 *
 * Invariant: a watch is ended only if a read that began after it had reached a revision shows a
 * lower one.
 */
import type { ClientPlatform, TimerHandle } from "../platform.ts";
import { revisionOf } from "./history-guard.ts";
import { type Method, METHODS } from "./method.ts";

/** The interval of the reads for silent watches, in ms. It keeps their cost negligible. */
const SILENCE_MS = 10_000;
/**
 * The least time between two reads, in ms, because a member that lags can raise doubts all the
 * time. It doubles after each failure, which may be a rate limit. A new doubt ends the longer
 * pause, because it shows that a member answers again.
 */
const PAUSE_MS = 500;
const KV_SERVICE = "/etcdserverpb.KV/";

/** A watch, as the check sees it. */
export interface CheckedWatch {
  /** The newest revision that the watch has passed, and that a member has shown to exist. */
  readonly position: number;
  /** When a member last showed a revision at or above the position. */
  readonly confirmedAtMs: number;
  /** The store's revision from a linearizable read; 0 if that read fails. */
  readRevision(): Promise<number>;
  /** Ends the watch, because the store is at `revision`. */
  onRewound(revision: number): void;
}

/** Compares the positions of a client's watches with the revision of the store. */
export class RewindCheck {
  readonly #platform: ClientPlatform;
  /** The last position that each watch has reported, and the value of `#calls` at that time. */
  readonly #watches = new Map<CheckedWatch, { position: number; calls: number }>();
  /** The number of calls that `observe` has seen begin. */
  #calls = 0;
  /** At least the highest position of a watch. */
  #highest = 0;
  #hasDoubt = false;
  /** True during a read and the pause after it. */
  #isBusy = false;
  /** When the last read began. */
  #readAtMs = -Infinity;
  /** Failed reads in a row. Each moves on to another watch, whose key may still be readable. */
  #failures = 0;
  #timer: TimerHandle = 0;

  constructor(platform: ClientPlatform) {
    this.#platform = platform;
  }

  /** Checks `watch` from now on. */
  add(watch: CheckedWatch): void {
    this.#watches.set(watch, { position: 0, calls: 0 });
    if (this.#timer === 0 && !this.#isBusy) this.#wait(SILENCE_MS);
  }

  /** Forgets a watch that has ended. */
  remove(watch: CheckedWatch): void {
    this.#watches.delete(watch);
    if (this.#watches.size > 0) return;
    this.#highest = 0;
    this.#hasDoubt = false;
    if (this.#timer === 0) return;
    this.#platform.cancelTimer(this.#timer);
    this.#timer = 0;
    this.#isBusy = false;
  }

  /** Records that a member has sent `watch` a response at `revision`. */
  saw(watch: CheckedWatch, revision: number): void {
    const seen = this.#watches.get(watch);
    if (seen === undefined) return;
    if (seen.position !== watch.position) seen.calls = this.#calls;
    seen.position = watch.position;
    this.#highest = Math.max(this.#highest, watch.position);
    if (revision < watch.position) this.#doubt();
  }

  /** Wraps the callback of a unary call that begins now, to see the revision of its response. */
  observe(method: Method, resolve: (reply: Uint8Array) => void): (reply: Uint8Array) => void {
    const highest = this.#highest;
    if (highest === 0 || method.isSerializable === true) return resolve;
    if (!method.path.startsWith(KV_SERVICE) || method === METHODS.compact) return resolve;
    const call = ++this.#calls;
    return (reply) => {
      const revision = revisionOf(method, reply);
      // A transaction can be serializable, so only a range is proof.
      if (revision < highest && revision > 0 && method.path === METHODS.range.path) {
        for (const [watch, { position, calls }] of this.#watches) {
          if (calls < call && revision < position) watch.onRewound(revision);
        }
      }
      if (revision < highest) this.#doubt();
      resolve(reply);
    };
  }

  #doubt(): void {
    this.#hasDoubt = true;
    if (!this.#isBusy) return this.#check();
    if (this.#timer === 0 || this.#failures === 0) return;
    this.#platform.cancelTimer(this.#timer);
    this.#wait(Math.max(0, this.#readAtMs + PAUSE_MS - this.#platform.monotonicMs()));
  }

  #wait(ms: number): void {
    this.#timer = this.#platform.startTimer(ms, () => this.#check());
  }

  #check(): void {
    this.#platform.cancelTimer(this.#timer);
    this.#timer = 0;
    this.#isBusy = false;
    if (this.#watches.size === 0) return;
    const watches = [...this.#watches.keys()].filter(({ position }) => position > 0);
    const sinceMs = this.#platform.monotonicMs() - SILENCE_MS;
    const isSilent = watches.some(({ confirmedAtMs }) => confirmedAtMs < sinceMs);
    const isDue = this.#hasDoubt || (isSilent && this.#readAtMs <= sinceMs);
    if (isDue && watches.length > 0) void this.#compare(watches);
    else this.#wait(SILENCE_MS);
  }

  async #compare(watches: readonly CheckedWatch[]): Promise<void> {
    const hadDoubt = this.#hasDoubt;
    const positions = new Map(watches.map((watch) => [watch, watch.position]));
    this.#hasDoubt = false;
    this.#isBusy = true;
    this.#readAtMs = this.#platform.monotonicMs();
    const revision = await watches[this.#failures % watches.length]!.readRevision();
    if (revision === 0) {
      this.#failures++;
      this.#hasDoubt ||= hadDoubt;
    } else {
      this.#failures = 0;
      for (const [watch, position] of positions) if (revision < position) watch.onRewound(revision);
    }
    this.#highest = [...this.#watches.keys()].reduce(
      (max, { position }) => Math.max(max, position),
      0,
    );
    if (this.#watches.size === 0) this.#isBusy = false;
    else this.#wait(Math.min(PAUSE_MS * 2 ** this.#failures, SILENCE_MS));
  }
}
