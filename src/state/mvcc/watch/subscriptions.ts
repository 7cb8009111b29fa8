import { assert } from "../../../base/assert.ts";
import { type ByteSpan, compareSpans, newSpan } from "../../../base/span.ts";
import { hashKey } from "../index/key-hash.ts";
import { Intervals } from "./intervals.ts";
import { Subscription, type Watcher, type WatchSpec } from "./watcher.ts";

/** The single-key table is sharded, so that no rehash takes as long as a millisecond. */
const TABLES = 64;

/**
 * Finds the subscriptions of one group that match a key: a hash table for single keys, an interval
 * tree for ranges. Joining and leaving are O(log n).
 */
export class Subscriptions {
  readonly #seed: number;
  /** The first subscription of each hash bucket; the others are linked by `next`. */
  readonly #singles: Map<number, Subscription>[] = [];
  readonly #ranges = new Intervals();
  readonly #key = newSpan();
  #singleCount = 0;
  #first: Subscription | null = null;
  #watchers = 0;

  /** `seed` must be unpredictable for clients. */
  constructor(seed: number) {
    this.#seed = seed;
    for (let i = 0; i < TABLES; i += 1) this.#singles.push(new Map());
  }

  /** Watchers that have joined. */
  get watchers(): number {
    return this.#watchers;
  }

  /** An arbitrary subscription, or null if there is none. */
  get first(): Subscription | null {
    return this.#first;
  }

  /** Adds a watcher. */
  join(watcher: Watcher): void {
    this.#watchers += 1;
    const subscription = this.#find(watcher.spec);
    if (subscription === null) {
      watcher.subscription = this.#add(watcher);
      watcher.place = 0;
      return;
    }
    // Watchers of the same range share its bytes.
    watcher.spec = subscription.spec;
    watcher.subscription = subscription;
    watcher.place = subscription.watchers.push(watcher) - 1;
  }

  /**
   * Removes a watcher. During a delivery the list is being iterated, so this leaves a hole for
   * `removeHoles` to remove.
   */
  leave(watcher: Watcher): void {
    const { subscription, place } = watcher;
    assert(subscription !== null, "watch: the watcher has no subscription to leave");
    const { watchers } = subscription;
    watcher.subscription = null;
    watcher.place = -1;
    this.#watchers -= 1;
    if (subscription.events > 0) {
      watchers[place] = null;
      subscription.holes += 1;
      return;
    }
    const last = watchers.pop()!;
    if (last !== watcher) {
      watchers[place] = last;
      last!.place = place;
    }
    if (watchers.length === 0) this.#drop(subscription);
  }

  /** Removes the holes left by `leave`, and drops the subscription if it has no watchers. */
  removeHoles(subscription: Subscription): void {
    if (subscription.holes === 0) return;
    const { watchers } = subscription;
    let to = 0;
    for (const watcher of watchers) {
      if (watcher === null) continue;
      watchers[to] = watcher;
      watcher.place = to;
      to += 1;
    }
    watchers.length = to;
    subscription.holes = 0;
    if (to === 0) this.#drop(subscription);
  }

  /** Fills `found` with the subscriptions that match `key`. */
  match(key: ByteSpan, found: Subscription[]): void {
    found.length = 0;
    if (this.#singleCount > 0) {
      const hash = hashKey(key, this.#seed);
      let one = this.#singles[hash % TABLES]!.get(hash) ?? null;
      for (; one !== null; one = one.next) {
        if (this.#isKey(one, key)) found.push(one);
      }
    }
    this.#ranges.stab(key, found);
  }

  #isKey({ spec }: Subscription, key: ByteSpan): boolean {
    if (spec.key.length !== key.end - key.start) return false;
    this.#setKey(spec.key);
    return compareSpans(this.#key, key) === 0;
  }

  #setKey(bytes: Uint8Array): void {
    this.#key.bytes = bytes;
    this.#key.start = 0;
    this.#key.end = bytes.length;
  }

  #chain(spec: WatchSpec, hash: number): Subscription | null {
    if (spec.end !== null) return this.#ranges.find(spec);
    return this.#singles[hash % TABLES]!.get(hash) ?? null;
  }

  #setChain(spec: WatchSpec, hash: number, first: Subscription | null): void {
    if (spec.end !== null) this.#ranges.set(spec, first);
    else if (first === null) this.#singles[hash % TABLES]!.delete(hash);
    else this.#singles[hash % TABLES]!.set(hash, first);
  }

  #hash({ key, end }: WatchSpec): number {
    if (end !== null) return 0;
    this.#setKey(key);
    return hashKey(this.#key, this.#seed);
  }

  #find(spec: WatchSpec): Subscription | null {
    let one = this.#chain(spec, this.#hash(spec));
    for (; one !== null; one = one.next) {
      if (one.spec.flags !== spec.flags) continue;
      if (spec.end !== null || this.#isKey(one, newSpan(spec.key))) return one;
    }
    return null;
  }

  #add(first: Watcher): Subscription {
    const { spec } = first;
    const hash = this.#hash(spec);
    const subscription = new Subscription(first, hash);
    subscription.next = this.#chain(spec, hash);
    this.#setChain(spec, hash, subscription);
    if (spec.end === null) this.#singleCount += 1;
    subscription.after = this.#first;
    if (this.#first !== null) this.#first.before = subscription;
    this.#first = subscription;
    return subscription;
  }

  #drop(subscription: Subscription): void {
    const { spec, hash, before, after } = subscription;
    if (before === null) this.#first = after;
    else before.after = after;
    if (after !== null) after.before = before;
    if (spec.end === null) this.#singleCount -= 1;
    const first = this.#chain(spec, hash);
    if (first === subscription) {
      this.#setChain(spec, hash, subscription.next);
      return;
    }
    let one = first!;
    while (one.next !== subscription) one = one.next!;
    one.next = subscription.next;
  }
}
