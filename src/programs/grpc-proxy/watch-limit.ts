// Bounds what the watchers of the proxy's clients cost the members. Each different watch takes a
// stream there, so the proxy's own memory is no measure for that cost.

import type { Clock } from "../../platform/clock.ts";
import { FairShare, type Holding, type Party } from "../../platform/sched/fair-share.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";

/**
 * So many streams cost etcd up to 600 MiB, and as much again in garbage. A Kubernetes API server
 * with its watch cache has one watch for each kind of object, which makes some hundred.
 */
export const WATCHES_MAX_DEFAULT = 10_000;
/** The reason why the limit has refused or ended a watcher. */
export const TOO_MANY_WATCHES =
  "skein: the proxy has too many different watches; watch a prefix, or raise --max-watches";
/** A loser has this many watches more than the winner, so that the two never just swap places. */
const LEAD_MIN = 2;

/** A client's watcher, as the limit sees it. */
export interface LimitedWatcher {
  readonly caller: Party;
  /** Ends the watcher, which must then call `WatchLimit.remove`. */
  evict(): void;
}

/**
 * Counts equal watchers as one watch, also while they resume on feeds of their own. So the loss of
 * a member changes nothing. At the limit, a light client takes a watch from the heaviest one.
 */
export class WatchLimit {
  readonly #max: number;
  readonly #log: LimitLog;
  readonly #share: FairShare;
  /** The watchers of each watch, by the key of its feed. */
  readonly #watches = new Map<string, Set<LimitedWatcher>>();

  constructor(clock: Clock, log: LimitLog, max = WATCHES_MAX_DEFAULT) {
    this.#max = max;
    this.#log = log;
    this.#share = new FairShare(clock, () => this.#holdings());
  }

  /** Counts a watcher that a member has accepted, or returns false. It evicts others only later. */
  admit(key: string, watcher: LimitedWatcher): boolean {
    const excess = this.#watches.size + 1 - this.#max;
    const fits = excess <= 0 || this.#watches.has(key);
    if (!fits && !this.#share.reclaim(watcher.caller, LEAD_MIN, excess - LEAD_MIN)) {
      this.#logLoser(watcher);
      return false;
    }
    this.#watches.set(key, (this.#watches.get(key) ?? new Set()).add(watcher));
    return true;
  }

  /** Forgets a watcher, if it is counted. */
  remove(key: string, watcher: LimitedWatcher): void {
    const watchers = this.#watches.get(key);
    if (watchers?.delete(watcher) === true && watchers.size === 0) this.#watches.delete(key);
  }

  *#holdings(): Iterable<Holding> {
    for (const watchers of this.#watches.values()) {
      for (const watcher of watchers) {
        const evict = (): void => {
          if (!watchers.has(watcher)) return;
          this.#logLoser(watcher);
          watcher.evict();
        };
        const { user, address } = watcher.caller;
        yield { user, address, amount: 1 / watchers.size, evict };
      }
    }
  }

  #logLoser({ caller }: LimitedWatcher): void {
    this.#log.reached("--max-watches", caller, "etcdserverpb.Watch/Watch");
  }
}
