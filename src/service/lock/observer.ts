import { copyOf, copyOfSpan, newSpan } from "../../base/span.ts";
import { readKeyOf } from "../../state/mvcc/key-value.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import { EventScan } from "../../state/mvcc/watch/event-scan.ts";
import type { WatcherHub } from "../../state/mvcc/watch/hub.ts";
import {
  type Delivery,
  WatchFlag,
  Watcher,
  type WatchOwner,
  type WatchSpec,
} from "../../state/mvcc/watch/watcher.ts";
import { decodeEvent } from "../../proto/gen/mvccpb.ts";
import { Cursor, readLength, readTag } from "../../proto/wire.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { endOf } from "./key-names.ts";
import type { LeaderResponses } from "./leader-responses.ts";
import type { OldestKeyQuery, WaitQueue } from "./wait-queue.ts";
import type { WaitQueues } from "./wait-queues.ts";
import { TAG_KV } from "./stored-key-value.ts";
import type { OldestKey } from "./lock-store.ts";
import { unlessDamaged } from "../../storage/bolt/pages/error.ts";

/** What observers share. */
export interface ObserverContext {
  readonly store: KvStore;
  readonly hub: WatcherHub;
  readonly queues: WaitQueues;
  readonly responses: LeaderResponses;
  /** The call has missed events and must be ended. */
  readonly onLost: (callId: CallId) => void;
}

/**
 * One Observe call. It streams the leader's key, each value that the leader proclaims, and then the
 * same for each later leader.
 */
export class Observer implements OldestKeyQuery, WatchOwner {
  liveWatchers = 0;
  readonly callId: CallId;
  readonly prefix: Uint8Array;
  /** The user that began the call; null if authentication was disabled then. */
  readonly user: string | null;
  readonly #context: ObserverContext;
  /** Watches the leader's key; or all keys, while there is no leader. */
  #watcher: Watcher | null = null;
  #hasCapacity = true;
  /** True if an event was refused because the stream was full. */
  #isParked = false;
  /** The wait queue that has this observer's pending leader query. */
  #queriedQueue: WaitQueue | null = null;
  /** True if the leader query must be repeated once the stream is writable. */
  #isQueryDeferred = false;

  constructor(context: ObserverContext, callId: CallId, prefix: Uint8Array, user: string | null) {
    this.#context = context;
    this.callId = callId;
    this.prefix = prefix;
    this.user = user;
    this.#queryOldest();
  }

  oldest(key: OldestKey | null, revision: number): void {
    this.#queriedQueue = null;
    if (!this.#hasCapacity) {
      this.#isQueryDeferred = true;
      return;
    }
    if (key === null) {
      const spec = { key: this.prefix, end: endOf(this.prefix), flags: WatchFlag.noDelete };
      this.#watch(spec, revision + 1);
      return;
    }
    this.#hasCapacity = this.#context.responses.sendOldest(this.callId, key, revision);
    this.#watch(watchOf(copyOf(key.key)), revision + 1);
  }

  deliver(watcher: Watcher, delivery: Delivery): boolean {
    if (watcher !== this.#watcher) return true;
    if (!this.#hasCapacity) {
      this.#isParked = true;
      return false;
    }
    const { body, last: revision } = delivery;
    if (body !== null) this.#takeEvents(watcher, new Cursor(body, 0, body.length), revision);
    else if (unlessDamaged(() => this.#takeLarge(watcher, delivery, revision)) === "damaged") {
      this.#context.onLost(this.callId);
    }
    return true;
  }

  /** Ends the call, because its next events were compacted. */
  compacted(): void {
    this.#context.onLost(this.callId);
  }

  writable(): void {
    this.#hasCapacity = true;
    if (this.#isQueryDeferred) this.#queryOldest();
    if (!this.#isParked || this.#watcher === null) return;
    this.#isParked = false;
    this.#context.hub.resumeAll([this.#watcher].values());
  }

  /** Frees the observer after its call has ended. */
  close(): void {
    if (this.#queriedQueue !== null) this.#context.queues.forget(this.#queriedQueue, this);
    this.#unwatch();
  }

  #takeEvents(watcher: Watcher, cursor: Cursor, revision: number): void {
    while (cursor.pos < cursor.end && watcher === this.#watcher) {
      readTag(cursor);
      const end = readLength(cursor) + cursor.pos;
      this.#takeEvent(watcher, new Cursor(cursor.bytes, cursor.pos, end), revision);
      cursor.pos = end;
    }
  }

  /**
   * Handles one event. After a deletion, and after the first event when there was no leader,
   * another watcher takes over.
   */
  #takeEvent({ spec, state }: Watcher, { bytes, pos, end }: Cursor, revision: number): void {
    if (bytes[pos] !== TAG_KV) {
      this.#queryOldest();
      return;
    }
    const { key, modRevision } = decodeEvent(bytes, pos, end).kv!;
    const isLeaderKnown = spec.end === null;
    const { responses } = this.#context;
    const headRevision = isLeaderKnown && state !== "live" ? revision : modRevision;
    const hasCapacity = responses.sendField(this.callId, headRevision, bytes, pos, end);
    this.#hasCapacity &&= hasCapacity;
    if (!isLeaderKnown) this.#watch(watchOf(copyOf(key)), modRevision + 1);
  }

  /** Handles only the first event of a delivery too large for memory. The rest is redelivered. */
  #takeLarge({ spec }: Watcher, delivery: Delivery, headRevision: number): void {
    // The group has just read this event, so it is cached.
    const { eventMain: first, eventSub: firstSub, last, view } = delivery;
    const { store, responses } = this.#context;
    const scan = new EventScan(store, spec, { first, firstSub, last, prevFrom: view!.revision });
    let next = scan.next();
    while (next === "paused") next = scan.next();
    // If the view has expired, a compaction may have removed the event, and left a later one.
    if (next === "end" || scan.revision !== first || scan.sub !== firstSub) {
      this.compacted();
      return;
    }
    const { revision, sub, isDelete } = scan;
    if (isDelete) {
      this.#queryOldest();
      return;
    }
    const state = { ...newKeyState(), modRevision: revision, sub };
    const stored = newSpan();
    const key = newSpan();
    store.readKeyValue(state, stored);
    state.sizeBytes = stored.end - stored.start;
    readKeyOf(stored, key);
    const ofKey = watchOf(copyOfSpan(key));
    const isLeaderKnown = spec.end === null;
    const shown = isLeaderKnown ? headRevision : revision;
    this.#hasCapacity = responses.send(this.callId, state, shown, view!);
    this.#watch(isLeaderKnown ? spec : ofKey, revision + 1);
  }

  #queryOldest(): void {
    this.#unwatch();
    this.#isQueryDeferred = false;
    this.#queriedQueue = this.#context.queues.queryOldest(this.prefix, this);
  }

  #watch(spec: WatchSpec, from: number): void {
    this.#unwatch();
    this.#watcher = new Watcher(this, spec);
    this.#context.hub.add(this.#watcher, from);
  }

  #unwatch(): void {
    if (this.#watcher !== null) this.#context.hub.remove(this.#watcher);
    this.#watcher = null;
    this.#isParked = false;
  }
}

function watchOf(key: Uint8Array): WatchSpec {
  return { key, end: null, flags: 0 };
}
