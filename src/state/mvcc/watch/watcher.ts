import type { ReadView } from "../store/store.ts";

/** Options of a watcher: events to leave out, and whether events have prev_kv. */
export const WatchFlag = { noPut: 1, noDelete: 2, prevKv: 4 } as const;

/** The end of an unbounded range. Compared by identity. */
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
 * The state of a watcher.
 *   live        receives new changes (etcd: synced)
 *   scheduled   is in a group that has not reached its start revision
 *   behind      receives history in a catch-up group (etcd: unsynced)
 *   waiting     has not been assigned to a group yet
 *   parked      its owner refused a delivery; catches up once resumed (etcd: victim)
 *   compacted   needed a compacted revision; receives nothing more
 *   gone        has been removed
 */
export type WatcherState =
  | "live"
  | "scheduled"
  | "behind"
  | "waiting"
  | "parked"
  | "compacted"
  | "gone";

/** The position of an event that follows many changes which are no events for its watcher. */
export interface Jump {
  /** How many of the delivery's events come before it. */
  readonly events: number;
  readonly main: number;
  readonly sub: number;
}

/** Encoded events in memory, and where those of each revision end. */
export interface HeldEvents {
  readonly bytes: Uint8Array;
  readonly revisions: readonly { readonly revision: number; readonly end: number }[];
}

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
  /** Where a scan for the later events may skip changes, in order. The array never changes. */
  readonly jumps?: readonly Jump[] | undefined;
  /** True if one of the searched revisions has so many changes that it should be searched once. */
  readonly hasLargeRevision?: boolean;
  /** The revision of the last event. */
  readonly lastEventMain: number;
  /** How many events, and their bytes as elements of WatchResponse.events. */
  readonly events: number;
  readonly eventBytes: number;
  /** The events' bytes; null when they are too many to copy for each reader: use `EventScan`. */
  readonly body: Uint8Array | null;
  /** The same bytes by revision, up to some MiB, for an owner that has memory to spare. */
  readonly held: HeldEvents | null;
  /**
   * Protects the history that the events are read from; to read them later, open another view with
   * it. Null if they are not from the local store; `body` is then never null.
   */
  readonly view: ReadView | null;
}

/** Receives the events of watchers: a client's stream. */
export interface WatchOwner {
  /** Kept by the hub: how many of its watchers are live. */
  liveWatchers: number;
  /**
   * Accepts all of the events or none. An owner without capacity returns false, and calls
   * `resumeAll` later.
   */
  deliver(watcher: Watcher, delivery: Delivery): boolean;
  /**
   * The history that the watcher needs was compacted at `compactRevision`: it gets nothing more.
   */
  compacted(watcher: Watcher, compactRevision: number): void;
  /** The watcher has become live. It has had all events below its `from`. */
  caughtUp?(watcher: Watcher): void;
  /** Called when the hub cannot serve `watcher` any more. The owner must then remove it. */
  abort?(watcher: Watcher, reason: string): void;
}

/** The part of a WatcherGroup that a watcher refers to. */
export interface GroupHandle {
  /** Removes a watcher that has joined. */
  leave(watcher: Watcher): void;
}

/** One watcher. Only the hub may change its fields. */
export class Watcher {
  readonly owner: WatchOwner;
  spec: WatchSpec;
  state: WatcherState = "scheduled";
  /** The first revision not yet delivered. Not updated while the watcher is in a group. */
  from = 0;
  /** The group that the watcher has joined. */
  group: GroupHandle | null = null;
  /** Set once the group has reached the watcher's start revision. */
  subscription: Subscription | null = null;
  /** Index in the subscription's `watchers`, or in the group's heap of scheduled watchers. */
  place = -1;

  constructor(owner: WatchOwner, spec: WatchSpec) {
    this.owner = owner;
    this.spec = spec;
  }
}

/** Changes a watcher's state. Returns by how much that changes the number of slow watchers. */
export function setState(watcher: Watcher, state: WatcherState): number {
  const before = watcher.state;
  watcher.state = state;
  watcher.owner.liveWatchers += Number(state === "live") - Number(before === "live");
  if (state === "live" && before !== "live") watcher.owner.caughtUp?.(watcher);
  return Number(isSlow(state)) - Number(isSlow(before));
}

function isSlow(state: WatcherState): boolean {
  return state === "behind" || state === "waiting" || state === "parked";
}

/** The watchers of a group that have the same spec. Their events are matched and built once. */
export class Subscription {
  readonly spec: WatchSpec;
  readonly hash: number;
  /** Null marks a watcher that was removed during a delivery. */
  readonly watchers: (Watcher | null)[];
  holes = 0;
  /** The next subscription with the same hash or range. */
  next: Subscription | null = null;
  /** Neighbours in the group's list of all subscriptions. */
  before: Subscription | null = null;
  after: Subscription | null = null;
  /** Its events in the current slice: first and last link of the slice's list, −1 for none. */
  firstLink = -1;
  lastLink = -1;
  eventMain = 0;
  eventSub = 0;
  lastEventMain = 0;
  /** The number of changes that the slice had at the last event. */
  lastChange = 0;
  jumps: readonly Jump[] | undefined = undefined;
  events = 0;
  eventBytes = 0;
  /** True while the encoded events are kept in memory. */
  isHeld = true;

  /** Takes the first watcher, because pushing to an empty array would over-allocate. */
  constructor(first: Watcher, hash: number) {
    this.spec = first.spec;
    this.hash = hash;
    this.watchers = [first];
  }
}
