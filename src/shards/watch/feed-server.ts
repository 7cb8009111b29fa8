// The replica's end of a feed: it keeps a member's watched ranges, and sends the matching events.

import { DiskWait } from "../../platform/disk-reads.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import { copyOf } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { EventEncoder } from "../../state/mvcc/watch/event-encoder.ts";
import { Subscriptions } from "../../state/mvcc/watch/subscriptions.ts";
import {
  NO_END,
  type Subscription,
  Watcher,
  WatchFlag,
  type WatchOwner,
  type WatchSpec,
} from "../../state/mvcc/watch/watcher.ts";
import type { Control } from "../node/control.ts";
import type { OnAnswer } from "../node/link.ts";
import { answerOf } from "../protocol/group-reader.ts";
import type { GroupState } from "../protocol/group-state.ts";
import { EVENT_BYTES, writeEvent } from "./shard-event.ts";

/** The largest page of events, unless one event is larger. It fits into one message of a link. */
export const PAGE_BYTES_MAX = 768 * 1024;
/** Changes and matches in one step: one or two milliseconds. */
const CHANGES_PER_STEP = 4096;
/** Six lanes of 100 members for each of six groups, and some that have not expired yet. */
const FEEDS_MAX = 4096;
/** The memory of a feed with its empty tables, and of a range without its keys. */
const FEED_BYTES = 16 * 1024;
const RANGE_BYTES = 700;
/** The ranges' part of the account. The rest is for the watchers of the member's own clients. */
const MEMORY_FRACTION = 1 / 4;
/** A feed is forgotten after so many election timeouts without a poll. */
const IDLE_TIMEOUTS = 3;
/** An unfiltered feed is forgotten after so many, so that its member registers its ranges again. */
const UNFILTERED_TIMEOUTS = 30;

const ALL_KEYS: WatchSpec = { key: Uint8Array.of(0), end: NO_END, flags: WatchFlag.prevKv };
const NO_OWNER: WatchOwner = { liveWatchers: 0, deliver: () => true, compacted: () => {} };

export interface FeedServerOptions {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly memory: MemoryAccount;
  readonly hashSeed: number;
  readonly electionTimeoutMs: number;
  readonly control: () => Control;
  /** Undefined unless this member has a readable replica. */
  readonly stateOf: (group: number) => GroupState | undefined;
}

/** Invariant: no change between the poll's original position and `first` matches its feed. */
interface OpenPoll extends Pick<pb.Poll, "first" | "firstSub" | "last" | "isUrgent" | "bytesMax"> {
  /** The group's resolved slots at revision `last`. */
  slots: number;
  readonly onAnswer: OnAnswer;
}

interface ServedFeed {
  readonly id: number;
  readonly group: number;
  subscriptions: Subscriptions;
  /** By id. Null if they did not fit into memory: the member then gets all events. */
  ranges: Map<number, Watcher> | null;
  bytes: number;
  serial: number;
  poll: OpenPoll | null;
  untilMs: number;
}

/**
 * Holds each poll until a cut has a matching event. It queues no events: they are read from the
 * store, so a slow member costs no memory, and a Raft snapshot needs no care.
 */
export class FeedServer implements Task {
  readonly #options: FeedServerOptions;
  readonly #feeds = new Map<number, ServedFeed>();
  readonly #due = new Set<ServedFeed>();
  readonly #encoders = new WeakMap<KvStore, EventEncoder>();
  readonly #page = new ByteWriter();
  readonly #found: Subscription[] = [];
  /** The feeds that wait for the disk. */
  readonly #cold = new Set<ServedFeed>();

  constructor(options: FeedServerOptions) {
    this.#options = options;
  }

  /** Answers DECLINED if the feed is unknown or has missed a poll, whose ranges it would lack. */
  poll({ group, slots }: pb.Request, poll: pb.Poll, onAnswer: OnAnswer): void {
    const { serial, first, firstSub, last, isUrgent } = poll;
    let feed = this.#feeds.get(poll.feed);
    if (feed !== undefined && serial <= feed.serial) return;
    if (poll.isNew) {
      if (feed !== undefined) this.#forget(feed);
      if (this.#feeds.size >= FEEDS_MAX) return onAnswer(REFUSED);
      feed = this.#open(poll.feed, group);
    } else if (feed?.serial !== serial - 1) return onAnswer(DECLINED);
    const bytesMax = Math.min(poll.bytesMax, PAGE_BYTES_MAX);
    feed.serial = serial;
    feed.poll = { first, firstSub, last, slots, isUrgent, bytesMax, onAnswer };
    this.#register(feed, poll);
    this.#wake(feed);
  }

  /** Makes a poll urgent, unless it is answered already. */
  flush({ slots }: pb.Request, { feed: id, serial, last }: pb.Flush): void {
    const feed = this.#feeds.get(id);
    if (feed?.serial !== serial || feed.poll === null) return;
    feed.poll.isUrgent = true;
    extend(feed.poll, slots, last);
    this.#wake(feed);
  }

  /** The group has executed more slots. */
  advanced(group: number): void {
    for (const feed of this.#feeds.values()) if (feed.group === group) this.#wake(feed);
  }

  /** Call at every heartbeat. It also notices replicas that were removed. */
  expire(nowMs: number): void {
    for (const feed of this.#feeds.values()) {
      if (feed.untilMs > nowMs) this.#wake(feed);
      else {
        feed.poll?.onAnswer(DECLINED);
        this.#forget(feed);
      }
    }
  }

  step(): StepOutcome {
    const [feed] = this.#due;
    if (feed === undefined) return "done";
    this.#due.delete(feed);
    const poll = feed.poll!;
    const answer = this.#advance(feed, poll);
    if (answer !== null) {
      feed.poll = null;
      poll.onAnswer(answer);
    }
    return this.#due.size === 0 ? "done" : "again";
  }

  readonly #wakeCold = (): void => {
    for (const feed of this.#cold) this.#wake(feed);
    this.#cold.clear();
  };

  #wake(feed: ServedFeed): void {
    if (feed.poll === null) return;
    this.#due.add(feed);
    this.#options.scheduler.add(this, "watch");
  }

  /** Returns null if the poll stays open. */
  #advance(feed: ServedFeed, poll: OpenPoll): pb.Answer | null {
    const state = this.#options.stateOf(feed.group);
    if (state === undefined) return REFUSED;
    if (state.progress.executed < poll.slots) return null;
    const { store } = state.keys;
    this.#page.reset();
    if (poll.first <= poll.last) {
      const revision = store.compactRevision;
      if (poll.first < revision) return answerOf({ status: pb.AnswerStatus.COMPACTED, revision });
      const wait = store.reads.attempt(() => this.#fillPage(store, feed.subscriptions, poll));
      if (wait instanceof DiskWait && this.#page.length === 0) {
        wait.listen(this.#wakeCold);
        this.#cold.add(feed);
        return null;
      }
    }
    const { bytes, length } = this.#page;
    if (length > 0 || poll.isUrgent) {
      return answerOf({
        events: copyOf(bytes, 0, length),
        revision: poll.first,
        sub: poll.firstSub,
      });
    }
    const { ledger } = this.#options.control();
    const { resolved } = ledger.count(feed.group);
    if (resolved > poll.slots) extend(poll, resolved, ledger.revision);
    if (poll.first <= poll.last) this.#wake(feed);
    return null;
  }

  /** Moves the poll's position towards `poll.last`, and writes the events that it passes. */
  #fillPage(store: KvStore, subscriptions: Subscriptions, poll: OpenPoll): void {
    const page = this.#page;
    const found = this.#found;
    const cursor = store.newChangeCursor();
    const encoder = this.#encoders.get(store) ?? new EventEncoder(store);
    this.#encoders.set(store, encoder);
    encoder.prevFrom = store.compactRevision;
    cursor.seek(poll.first, poll.firstSub);
    for (let work = 0, events = 0; cursor.next() && cursor.main <= poll.last;) {
      if (work >= CHANGES_PER_STEP || page.length + events * EVENT_BYTES > poll.bytesMax) {
        poll.first = cursor.main;
        poll.firstSub = cursor.sub;
        return;
      }
      encoder.load(cursor);
      subscriptions.match(encoder.key, found);
      // Each KiB of a value that has to be read counts as a change.
      work += 1 + found.length + ((cursor.value.end - cursor.value.start) >>> 10);
      const unwanted = encoder.isDelete ? WatchFlag.noDelete : WatchFlag.noPut;
      let isWanted = false;
      let withPrev = false;
      for (const { spec } of found) {
        if ((spec.flags & unwanted) !== 0) continue;
        isWanted = true;
        withPrev ||= (spec.flags & WatchFlag.prevKv) !== 0;
      }
      if (!isWanted) continue;
      if (withPrev) encoder.loadPrev(cursor);
      writeEvent(encoder, withPrev, page);
      // The next read may give up, and the page then ends here.
      poll.first = cursor.main;
      poll.firstSub = cursor.sub + 1;
      events += 1;
    }
    poll.first = poll.last + 1;
    poll.firstSub = 0;
  }

  #open(id: number, group: number): ServedFeed {
    const subscriptions = new Subscriptions(this.#options.hashSeed);
    const feed = {
      id,
      group,
      subscriptions,
      ranges: new Map(),
      bytes: 0,
      serial: 0,
      poll: null,
      untilMs: 0,
    };
    this.#feeds.set(id, feed);
    this.#charge(feed, FEED_BYTES);
    return feed;
  }

  #register(feed: ServedFeed, { added, removed }: pb.Poll): void {
    const { clock, memory, electionTimeoutMs } = this.#options;
    const { ranges, subscriptions } = feed;
    if (ranges === null) return;
    feed.untilMs = clock.monotonicMs() + IDLE_TIMEOUTS * electionTimeoutMs;
    for (const id of removed) {
      const watcher = ranges.get(id);
      if (watcher === undefined) continue;
      ranges.delete(id);
      subscriptions.leave(watcher);
      this.#charge(feed, -bytesOf(watcher.spec));
    }
    for (const { id, key, rangeEnd, isOneKey, flags } of added) {
      const end = isOneKey ? null : rangeEnd.length === 0 ? NO_END : copyOf(rangeEnd);
      const watcher = new Watcher(NO_OWNER, { key: copyOf(key), end, flags });
      ranges.set(id, watcher);
      subscriptions.join(watcher);
      this.#charge(feed, bytesOf(watcher.spec));
      if (memory.heldBytes > memory.limitBytes * MEMORY_FRACTION) return this.#stopFiltering(feed);
    }
  }

  /** A refusal would stop all watchers of the member's lane, so the member has to filter. */
  #stopFiltering(feed: ServedFeed): void {
    const { clock, hashSeed, electionTimeoutMs } = this.#options;
    feed.ranges = null;
    feed.subscriptions = new Subscriptions(hashSeed);
    feed.subscriptions.join(new Watcher(NO_OWNER, ALL_KEYS));
    feed.untilMs = clock.monotonicMs() + UNFILTERED_TIMEOUTS * electionTimeoutMs;
    this.#charge(feed, FEED_BYTES - feed.bytes);
  }

  #forget(feed: ServedFeed): void {
    this.#feeds.delete(feed.id);
    this.#cold.delete(feed);
    this.#due.delete(feed);
    this.#charge(feed, -feed.bytes);
  }

  #charge(feed: ServedFeed, bytes: number): void {
    feed.bytes += bytes;
    this.#options.memory.take(bytes);
  }
}

/** Lets the poll read up to a cut, if that is a later one. */
function extend(poll: OpenPoll, slots: number, last: number): void {
  if (last > poll.last) {
    poll.slots = slots;
    poll.last = last;
  }
}

function bytesOf({ key, end }: WatchSpec): number {
  return RANGE_BYTES + key.length + (end?.length ?? 0);
}

const REFUSED = answerOf({ status: pb.AnswerStatus.REFUSED });
const DECLINED = answerOf({ status: pb.AnswerStatus.DECLINED });
