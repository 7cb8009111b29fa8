import type { ReadView } from "../store/store.ts";

/** Options of a watcher: events to leave out, and whether events have prev_kv. */
export const WatchFlag = { noPut: 1, noDelete: 2, prevKv: 4 } as const;

/** The end of a range that has none: every key from its first on. */
export const NO_END: Uint8Array = new Uint8Array(0);

/** What a watcher watches, and in which form it wants the events. */
export interface WatchSpec {
  readonly key: Uint8Array;
  /** Null: only `key`; NO_END: every key ≥ `key`; else [key, end), which is not empty. */
  readonly end: Uint8Array | null;
  /** Sum of `WatchFlag`s. */
  readonly flags: number;
}

/**
 * Where a watcher is.
 *   live        gets what is written now
 *   scheduled   joins a pass when that has reached its first revision
 *   behind      gets history
 *   waiting     wants history, or to be live, and is not sorted in yet
 *   parked      its owner had no room; history follows when it has
 *   compacted   what it needed is gone; it gets nothing more
 *   gone        removed
 */
export type WatcherState =
  | "live"
  | "scheduled"
  | "behind"
  | "waiting"
  | "parked"
  | "compacted"
  | "gone";

/** Events of one or more whole revisions for a watcher. Valid during the call only. */
export interface Delivery {
  /**
   * The revisions that were searched. With these events the watcher has had everything up to
   * `last`.
   */
  readonly first: number;
  readonly last: number;
  /** The revision of the first event, and its index there. */
  readonly eventMain: number;
  readonly eventSub: number;
  /** How many events, and their bytes as elements of WatchResponse.events. */
  readonly events: number;
  readonly eventBytes: number;
  /**
   * The events' bytes; null when they are too many to be kept in memory: read them with
   * `EventScan`.
   */
  readonly body: Uint8Array | null;
  /**
   * Protects the history that the events are read from; to read them later, open another view with
   * it.
   */
  readonly view: ReadView;
  /** True when they are new changes, from a single revision. */
  readonly isLive: boolean;
}

/** Receives the events of watchers: a client's stream. */
export interface WatchOwner {
  /** Kept by the hub: how many of its watchers are live. */
  liveWatchers: number;
  /**
   * Takes events; false when there is no room. Nothing is taken then, and the owner calls
   * `resumeAll` later.
   */
  deliver(watcher: Watcher, delivery: Delivery): boolean;
  /**
   * The history that the watcher needs was compacted at `compactRevision`: it gets nothing more.
   */
  compacted(watcher: Watcher, compactRevision: number): void;
}

/** A pass, as a watcher sees it. */
export interface WatcherHome {
  /** Removes a watcher that has joined. */
  leave(watcher: Watcher): void;
}

/** One watcher. Only the hub may change its fields. */
export class Watcher {
  readonly owner: WatchOwner;
  spec: WatchSpec;
  state: WatcherState = "scheduled";
  /**
   * The first revision whose events it has not had; while it is in a pass, as of when it joined.
   */
  from = 0;
  /** The pass it has joined. */
  home: WatcherHome | null = null;
  /** Set while the pass is sending it events. */
  subscription: Subscription | null = null;
  /** Its index among the interest's watchers, or in the heap of scheduled ones. */
  place = -1;

  constructor(owner: WatchOwner, spec: WatchSpec) {
    this.owner = owner;
    this.spec = spec;
  }
}

/**
 * Watchers of a pass that want the same events: they are matched, and the events collected, only
 * once.
 */
export class Subscription {
  readonly spec: WatchSpec;
  readonly hash: number;
  /** Null: removed while their events were on the way. */
  readonly watchers: (Watcher | null)[];
  holes = 0;
  /** Others in the same bucket, or of the same range. */
  next: Subscription | null = null;
  /** Neighbours in the list of all. */
  before: Subscription | null = null;
  after: Subscription | null = null;
  /** Its events in the present slice: first and last link of the slice's list, −1 for none. */
  firstLink = -1;
  lastLink = -1;
  eventMain = 0;
  eventSub = 0;
  events = 0;
  eventBytes = 0;
  /** Whether their bytes are kept. */
  isHeld = true;

  /**
   * It begins with its first watcher, as an empty array would reserve room for many, which most
   * never get.
   */
  constructor(first: Watcher, hash: number) {
    this.spec = first.spec;
    this.hash = hash;
    this.watchers = [first];
  }
}
