// Merges the events of some groups, and gives them to the watchers that they match.

import { ByteWriter } from "../../base/byte-writer.ts";
import type { Sliced } from "../../base/sliced.ts";
import type { Subscriptions } from "../../state/mvcc/watch/subscriptions.ts";
import { type Subscription, type Watcher, WatchFlag } from "../../state/mvcc/watch/watcher.ts";
import type { ShardEvent } from "./shard-event.ts";

/** A delivery ends at a revision after so many bytes, or so many revisions. */
const HISTORY_BYTES = 2 * 1024 * 1024;
const LIVE_BYTES = 256 * 1024;
const REVISIONS_MAX = 1000;
/** Events that one step matches or copies, each KiB counted as one more: below a millisecond. */
const WORK_PER_STEP = 1000;

/** Delivers for one lane. Advances the `from` of each watcher that gets or refuses an event. */
export class EventDelivery {
  readonly #subscriptions: Subscriptions;
  readonly #isLive: boolean;
  readonly #onRefused: (watcher: Watcher) => void;
  /** The events of one subscription, and the offset of each of them and of their end. */
  readonly #body = new ByteWriter();
  readonly #offsets = [0];
  #work = 0;

  /** `onRefused` must remove the watcher from `subscriptions`. */
  constructor(
    subscriptions: Subscriptions,
    isLive: boolean,
    onRefused: (watcher: Watcher) => void,
  ) {
    this.#subscriptions = subscriptions;
    this.#isLive = isLive;
    this.#onRefused = onRefused;
  }

  /** Empties `parts`, which has each group's events. Those up to `compacted` get no prev_kv. */
  *deliver(parts: readonly ShardEvent[][], compacted: number): Sliced<void> {
    for (const [subscription, events] of yield* this.#match(parts)) {
      const withPrev = (subscription.spec.flags & WatchFlag.prevKv) !== 0;
      for (const event of events) {
        event.write(withPrev && event.revision > compacted, this.#body);
        this.#offsets.push(this.#body.length);
        if (this.#isStepOver(1 + (event.memoryBytes >>> 10))) yield;
      }
      for (const watcher of subscription.watchers.slice() as Watcher[]) {
        for (let at = 0; at < events.length && watcher.subscription === subscription;) {
          at = events[at]!.revision < watcher.from ? at + 1 : this.#respond(watcher, events, at);
          if (this.#isStepOver(1)) yield;
        }
      }
      this.#body.reset();
      this.#offsets.length = 1;
    }
  }

  /** The events of each subscription that has any, in etcd's order. */
  *#match(parts: readonly ShardEvent[][]): Sliced<Map<Subscription, ShardEvent[]>> {
    const matched = new Map<Subscription, ShardEvent[]>();
    const found: Subscription[] = [];
    for (const part of parts) part.reverse();
    for (let event = popFirst(parts); event !== undefined; event = popFirst(parts)) {
      const unwanted = event.isDelete ? WatchFlag.noDelete : WatchFlag.noPut;
      this.#subscriptions.match(event, found);
      for (const subscription of found) {
        if ((subscription.spec.flags & unwanted) !== 0) continue;
        if (matched.get(subscription)?.push(event) === undefined)
          matched.set(subscription, [event]);
      }
      if (this.#isStepOver(1 + found.length)) yield;
    }
    return matched;
  }

  /** Makes one delivery that begins with `events[start]`. Returns the position after it. */
  #respond(watcher: Watcher, events: readonly ShardEvent[], start: number): number {
    const offsets = this.#offsets;
    const offsetMax = offsets[start]! + (this.#isLive ? LIVE_BYTES : HISTORY_BYTES);
    const revisions: { revision: number; end: number }[] = [];
    let end = start;
    while (end < events.length && revisions.length < REVISIONS_MAX && offsets[end]! < offsetMax) {
      const { revision } = events[end]!;
      while (events[end]?.revision === revision) end += 1;
      revisions.push({ revision, end: offsets[end]! - offsets[start]! });
    }
    const { revision: first, sub } = events[start]!;
    const last = events[end - 1]!.revision;
    const body = this.#body.bytes.subarray(offsets[start], offsets[end]);
    const isTaken = watcher.owner.deliver(watcher, {
      first,
      last,
      eventMain: first,
      eventSub: sub,
      lastEventMain: last,
      events: end - start,
      eventBytes: body.length,
      body,
      held: { bytes: body, revisions },
      view: null,
    });
    watcher.from = isTaken ? last + 1 : first;
    if (!isTaken) this.#onRefused(watcher);
    this.#work += revisions.length + (body.length >>> 10);
    return end;
  }

  #isStepOver(work: number): boolean {
    this.#work += work;
    if (this.#work < WORK_PER_STEP) return false;
    this.#work = 0;
    return true;
  }
}

/** Removes the earliest event from lists that are each in reverse order. */
function popFirst(parts: readonly ShardEvent[][]): ShardEvent | undefined {
  let first: ShardEvent[] | undefined;
  for (const part of parts) {
    if (part.length === 0) continue;
    if (first === undefined || part.at(-1)!.precedes(first.at(-1)!)) first = part;
  }
  return first?.pop();
}
