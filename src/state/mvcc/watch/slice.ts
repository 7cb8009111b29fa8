import { ByteWriter } from "../../../base/byte-writer.ts";
import type { KvStore, ReadView } from "../store/store.ts";
import { EventEncoder } from "./event-encoder.ts";
import type { Subscriptions } from "./subscriptions.ts";
import {
  type Delivery,
  type HeldEvents,
  type Subscription,
  WatchFlag,
  type Watcher,
} from "./watcher.ts";
import type { ChangeCursor } from "../../../storage/backend/backend.ts";

/**
 * Bytes of events that are copied for each watcher in one slice. If there are more, they are read
 * again from the store while their reader takes them, so that a deletion of a million keys costs no
 * memory per reader.
 */
export const HELD_EVENT_BYTES_MAX = 128 * 1024;
/**
 * Bytes of events that a slice keeps in memory. A revision is always one slice, however large, and
 * may have a different large event for each watcher. Letting the buffer grow further would also
 * take milliseconds.
 */
const SLICE_HELD_BYTES_MAX = 4 * 1024 * 1024;
/** With so many links, no subscription keeps more than `HELD_EVENT_BYTES_MAX`. */
const LINKS_MAX = 256 * 1024;

/** Copying 4 KiB takes as long as a small delivery, some 0.5 µs. */
const COPY_BYTES_LOG2 = 12;
/** Cost of starting a delivery that is read from the store, in small deliveries. */
const LARGE_COST = 64;

/** Searching a revision with fewer changes again costs about as much as filling a stream once. */
const LARGE_REVISION_CHANGES = 256;
/** A scan passes fewer changes faster than it seeks. */
const JUMP_CHANGES_MIN = 64;
/** Bounds the memory of a parked watcher. After its last jump, a scan reads every change. */
const JUMPS_MAX = 16;

/** The forms of an event: with and without prev_kv. */
const FORMS = 2;

/**
 * A batch of whole revisions for one watcher group. First `add` encodes each event once per form
 * and links it to the matching subscriptions. Then `flush` delivers the events to their watchers.
 */
export class Slice implements Delivery {
  first = 0;
  last = 0;
  eventMain = 0;
  eventSub = 0;
  lastEventMain = 0;
  jumps: Delivery["jumps"] = undefined;
  hasLargeRevision = false;
  events = 0;
  eventBytes = 0;
  body: Uint8Array | null = null;
  held: Delivery["held"] = null;
  view!: ReadView;
  /** Number of revisions that have an event for some watcher. */
  revisions = 0;
  /** Bytes of all events, kept in memory or not, each form counted once. */
  bytes = 0;
  readonly encoder: EventEncoder;
  readonly #subscriptions: Subscriptions;
  readonly #touched: Subscription[] = [];
  readonly #found: Subscription[] = [];
  /** The encoded events, concatenated. */
  readonly #arena = new ByteWriter();
  readonly #starts: number[] = [];
  readonly #ends: number[] = [];
  readonly #eventRevisions: number[] = [];
  /** Linked lists of encoded events: the event's number, and the next link. */
  readonly #linkEvents: number[] = [];
  readonly #nextLinks: number[] = [];
  /** The current event's number without and with prev_kv; −1: not encoded. */
  readonly #forms: number[] = [-1, -1];
  readonly #sizes: number[] = [0, 0];
  readonly #joined = new ByteWriter();
  #subscriptionAt = 0;
  #watcherAt = 0;
  #lastRevision = 0;
  /** The number of changes that were added. */
  #changes = 0;
  /** The flag with which a watcher leaves out the current event. */
  #filter = 0;
  #awaitsPrev = false;

  constructor(store: KvStore, subscriptions: Subscriptions) {
    this.encoder = new EventEncoder(store);
    this.#subscriptions = subscriptions;
  }

  get isEmpty(): boolean {
    return this.#touched.length === 0;
  }

  /** Begins a new slice at revision `first`; `view` protects what it needs. */
  begin(first: number, view: ReadView): void {
    this.first = first;
    this.view = view;
    this.encoder.prevFrom = view.revision;
    this.last = 0;
    this.revisions = this.bytes = 0;
    this.#lastRevision = this.#changes = 0;
    this.hasLargeRevision = false;
    this.#awaitsPrev = false;
    this.#subscriptionAt = this.#watcherAt = 0;
    this.#arena.reset();
    this.#starts.length = this.#ends.length = this.#eventRevisions.length = 0;
    this.#linkEvents.length = this.#nextLinks.length = 0;
  }

  /** Adds the change that `cursor` is on. */
  add(cursor: ChangeCursor): void {
    const { encoder } = this;
    encoder.load(cursor);
    this.#changes += 1;
    this.hasLargeRevision ||= encoder.sub >= LARGE_REVISION_CHANGES;
    const found = this.#found;
    this.#subscriptions.match(encoder.key, found);
    if (found.length === 0) return;
    this.#filter = encoder.isDelete ? WatchFlag.noDelete : WatchFlag.noPut;
    // The read comes before the first link, because it may give up.
    this.#awaitsPrev = found.some(this.#needsPrev);
    if (this.#awaitsPrev) encoder.loadPrev(cursor);
    this.#awaitsPrev = false;
    for (let form = 0; form < FORMS; form += 1) {
      this.#forms[form] = -1;
      this.#sizes[form] = 0;
    }
    for (const subscription of found) {
      const { flags } = subscription.spec;
      if ((flags & this.#filter) === 0)
        this.#link(subscription, (flags & WatchFlag.prevKv) === 0 ? 0 : 1);
    }
  }

  /** The watchers for whose prev_kv the last `add` has given up. */
  awaitingPrev(): Watcher[] {
    const subscriptions = this.#awaitsPrev ? this.#found.filter(this.#needsPrev) : [];
    return subscriptions.flatMap(({ watchers }) => watchers.filter((each) => each !== null));
  }

  readonly #needsPrev = ({ spec }: Subscription): boolean =>
    (spec.flags & (this.#filter | WatchFlag.prevKv)) === WatchFlag.prevKv;

  #link(subscription: Subscription, form: number): void {
    const { encoder } = this;
    if (this.#sizes[form] === 0) {
      this.#sizes[form] = encoder.size(form === 1);
      this.bytes += this.#sizes[form]!;
    }
    if (subscription.events === 0) {
      this.#touched.push(subscription);
      subscription.eventMain = encoder.main;
      subscription.eventSub = encoder.sub;
    } else if (this.#changes - subscription.lastChange > JUMP_CHANGES_MIN) {
      this.#addJump(subscription);
    }
    subscription.lastChange = this.#changes;
    subscription.lastEventMain = encoder.main;
    subscription.events += 1;
    subscription.eventBytes += this.#sizes[form]!;
    if (encoder.main !== this.#lastRevision) {
      this.#lastRevision = encoder.main;
      this.revisions += 1;
    }
    const isSmall = subscription.eventBytes <= HELD_EVENT_BYTES_MAX;
    subscription.isHeld &&=
      (isSmall || this.#linkEvents.length < LINKS_MAX) && this.#hasCapacity(form);
    if (!subscription.isHeld) return;
    if (this.#forms[form] === -1) {
      this.#forms[form] = this.#starts.push(this.#arena.length) - 1;
      encoder.write(form === 1, this.#arena);
      this.#ends.push(this.#arena.length);
      this.#eventRevisions.push(encoder.main);
    }
    const link = this.#linkEvents.push(this.#forms[form]!) - 1;
    this.#nextLinks.push(-1);
    if (subscription.lastLink === -1) subscription.firstLink = link;
    else this.#nextLinks[subscription.lastLink] = link;
    subscription.lastLink = link;
  }

  #addJump(subscription: Subscription): void {
    const { events, jumps = [] } = subscription;
    const { main, sub } = this.encoder;
    if (jumps.length < JUMPS_MAX) subscription.jumps = [...jumps, { events, main, sub }];
  }

  #hasCapacity(form: number): boolean {
    if (this.#forms[form] !== -1) return true;
    return this.#arena.length + this.#sizes[form]! <= SLICE_HELD_BYTES_MAX;
  }

  /**
   * Gives up to `deliveriesMax` watchers their events; true when all have them. `refused` is called
   * for each watcher that did not take them.
   */
  flush(deliveriesMax: number, refused: (watcher: Watcher) => void): boolean {
    let left = deliveriesMax;
    while (this.#subscriptionAt < this.#touched.length) {
      const subscription = this.#touched[this.#subscriptionAt]!;
      const { watchers } = subscription;
      if (this.#watcherAt === 0) this.#buildDelivery(subscription);
      const cost = this.#costOfDelivery();
      for (; this.#watcherAt < watchers.length; this.#watcherAt += 1) {
        if (left === 0) return false;
        const watcher = watchers[this.#watcherAt]!;
        if (watcher === null) continue;
        left = Math.max(0, left - cost);
        if (!watcher.owner.deliver(watcher, this)) refused(watcher);
      }
      this.#done(subscription);
      this.#subscriptionAt += 1;
      this.#watcherAt = 0;
    }
    this.#touched.length = 0;
    return true;
  }

  /** The work of the current delivery, counted in small deliveries. */
  #costOfDelivery(): number {
    if (this.body === null) return LARGE_COST;
    return this.held!.revisions.length + (this.eventBytes >>> COPY_BYTES_LOG2);
  }

  /** Drops everything that was added. */
  abandon(): void {
    for (const subscription of this.#touched) this.#done(subscription);
    this.#touched.length = 0;
  }

  #done(subscription: Subscription): void {
    subscription.firstLink = subscription.lastLink = -1;
    subscription.events = subscription.eventBytes = 0;
    subscription.jumps = undefined;
    subscription.isHeld = true;
    this.#subscriptions.removeHoles(subscription);
  }

  /** Fills in the Delivery fields for the watchers of a subscription. */
  #buildDelivery(subscription: Subscription): void {
    this.eventMain = subscription.eventMain;
    this.eventSub = subscription.eventSub;
    this.lastEventMain = subscription.lastEventMain;
    this.jumps = subscription.jumps;
    this.events = subscription.events;
    this.eventBytes = subscription.eventBytes;
    this.body = this.held = null;
    if (!subscription.isHeld) return;
    this.held = { bytes: this.#bytesOf(subscription), revisions: this.#revisionsOf(subscription) };
    if (this.eventBytes <= HELD_EVENT_BYTES_MAX) this.body = this.held.bytes;
  }

  #revisionsOf({ firstLink, eventMain, lastEventMain }: Subscription): HeldEvents["revisions"] {
    if (eventMain === lastEventMain) return [{ revision: eventMain, end: this.eventBytes }];
    const revisions: { revision: number; end: number }[] = [];
    let end = 0;
    for (let link = firstLink; link !== -1; link = this.#nextLinks[link]!) {
      const event = this.#linkEvents[link]!;
      const revision = this.#eventRevisions[event]!;
      end += this.#ends[event]! - this.#starts[event]!;
      if (revisions.at(-1)?.revision === revision) revisions.at(-1)!.end = end;
      else revisions.push({ revision, end });
    }
    return revisions;
  }

  #bytesOf({ firstLink, lastLink }: Subscription): Uint8Array {
    const arena = this.#arena.bytes;
    const start = this.#starts[this.#linkEvents[firstLink]!]!;
    const end = this.#ends[this.#linkEvents[lastLink]!]!;
    // No event of another subscription lies between these.
    if (end - start === this.eventBytes) return arena.subarray(start, end);
    const joined = this.#joined;
    joined.reset();
    for (let link = firstLink; link !== -1; link = this.#nextLinks[link]!) {
      const event = this.#linkEvents[link]!;
      joined.raw(arena, this.#starts[event]!, this.#ends[event]!);
    }
    return joined.bytes.subarray(0, joined.length);
  }
}
