// The member's end of a feed: the events of one group for the ranges of one lane.

import type { Random } from "../../platform/random.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { Flows } from "../api/flows.ts";
import type { GroupClient } from "../api/group-client.ts";
import type { Link } from "../node/link.ts";
import type { Ledger } from "../protocol/ledger.ts";
import { PAGE_BYTES_MAX } from "./feed-server.ts";
import { readEvents, type ShardEvent } from "./shard-event.ts";

/** One page of each group, as a part of the account. A group has six feeds of up to four pages. */
const PAGES_FRACTION = 1 / 32;
const PAGE_BYTES_MIN = 8 * 1024;
/** The changes of ranges in one poll. A replica needs a few milliseconds for them. */
const RANGES_PER_POLL = 2000;
const RANGE_BYTES_PER_POLL = 256 * 1024;
/** A quiet poll is flushed after this part of an election timeout. That finds lost messages. */
const QUIET_TIMEOUTS = 1 / 2;
/** An urgent poll fails after so many heartbeats, and after more with each failure in a row. */
const ANSWER_HEARTBEATS = 3;
const ANSWER_HEARTBEATS_MAX = 30;
/** After so many election timeouts a feed returns to the best replica, such as a new local one. */
const RETURN_TIMEOUTS = 10;

export interface GroupFeedOptions {
  readonly ledger: Ledger;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly link: () => Link;
  readonly isReachable: (member: bigint) => boolean;
  readonly random: Random;
  /** For events that are received and not yet delivered. */
  readonly eventMemory: MemoryAccount;
  readonly heartbeatMs: number;
  readonly electionTimeoutMs: number;
}

/** What a feed needs of its lane. */
export interface FeedReader {
  ranges(): Iterable<pb.WatchedRange>;
  /** Must schedule a call of `drive`. */
  wake(): void;
}

/** The ranges at one replica, as their difference from the lane's. */
interface Registration {
  readonly replica: bigint;
  readonly wasReachable: boolean;
  readonly added: Set<pb.WatchedRange>;
  readonly removed: number[];
}

interface SentPoll {
  /** Beyond this revision the answer may lack events, because a range was added since. */
  validUpTo: number;
  isUrgent: boolean;
  /** When it was sent or flushed. */
  sinceMs: number;
}

/**
 * Keeps at most one poll open at one replica. Each poll names its own position, so any replica can
 * continue after any failure.
 *
 * Invariant: the feed has received each event that its lane needs up to `complete`, once.
 */
export class GroupFeed {
  /** Polls in a row that have failed. */
  failures = 0;
  readonly #options: GroupFeedOptions;
  readonly #group: number;
  readonly #reader: FeedReader;
  readonly #id: number;
  /** In order. The last ones may be a part of the revision after `#complete`, up to `#nextSub`. */
  readonly #events: ShardEvent[] = [];
  #bytes = 0;
  #complete = 0;
  #nextSub = 0;
  #compactRevision = 0;
  #registration: Registration | null = null;
  #poll: SentPoll | null = null;
  #serial = 0;
  /** Chooses the replica, and is reset at `#returnMs`. */
  #tries = 0;
  #returnMs = 0;
  #retryMs = 0;

  constructor(options: GroupFeedOptions, group: number, reader: FeedReader) {
    this.#options = options;
    this.#group = group;
    this.#reader = reader;
    this.#id = options.random.uint32() * 2 ** 20 + (options.random.uint32() >>> 12);
  }

  /** The revision of the newest event that is not taken yet; 0 if there is none. */
  get newest(): number {
    return this.#events.at(-1)?.revision ?? 0;
  }

  /** The events that are not taken yet, in order. */
  get events(): readonly ShardEvent[] {
    return this.#events;
  }

  /** The memory of `events`. */
  get bytes(): number {
    return this.#bytes;
  }

  /** A replica's compaction point, if it has overtaken the feed; otherwise 0. */
  get lostBelow(): number {
    return this.#compactRevision > this.#complete + 1 ? this.#compactRevision : 0;
  }

  /** See the invariant. A group that was not written since need not say anything. */
  complete(): number {
    const { ledger } = this.#options;
    if (ledger.count(this.#group).lastRevision <= this.#complete) this.skipTo(ledger.revision);
    return this.#complete;
  }

  /** Call `rewind` too. */
  add(range: pb.WatchedRange): void {
    this.#registration?.added.add(range);
  }

  /** The replica learns of it with the next poll. */
  remove(range: pb.WatchedRange): void {
    if (this.#registration?.added.delete(range) === false)
      this.#registration.removed.push(range.id);
  }

  /** Forgets what it has, or is about to get, of the revisions after `revision`. */
  rewind(revision: number): void {
    if (this.#poll !== null) this.#poll.validUpTo = Math.min(this.#poll.validUpTo, revision);
    if (revision > this.#complete) return;
    this.#complete = revision;
    this.#nextSub = 0;
    while (this.newest > revision) this.#charge(-this.#events.pop()!.memoryBytes);
  }

  /** The lane needs no further events up to `revision`. */
  skipTo(revision: number): void {
    if (revision > this.#complete) {
      this.#complete = revision;
      this.#nextSub = 0;
    }
  }

  /** Forgets all events and ranges. The replica forgets the feed when no more polls come. */
  reset(): void {
    this.rewind(0);
    this.#registration = this.#poll = null;
  }

  /** Removes and returns the events up to `revision`. */
  take(revision: number): ShardEvent[] {
    const count = this.#events.findLastIndex((event) => event.revision <= revision) + 1;
    const events = this.#events.splice(0, count);
    this.#charge(-memoryOf(events));
    return events;
  }

  /**
   * Sends what is due. The lane waits for revisions up to `needed`, which the ledger has. A live
   * lane also wants later events. Call it at least once per heartbeat.
   */
  drive(needed: number, isLive: boolean, nowMs: number): void {
    const isNeeded = this.complete() < needed;
    if (this.#poll !== null && this.#isLost(this.#poll, nowMs)) this.#fail();
    const poll = this.#poll;
    if (poll === null) {
      // A revision is delivered whole, however many pages it has.
      const isFull =
        this.#bytes >= this.#pageBytes() && this.#events[0]!.revision <= this.#complete;
      if ((isLive || isNeeded) && !isFull && nowMs >= this.#retryMs) this.#send(isNeeded, nowMs);
    } else if (!poll.isUrgent) {
      const { ledger, link, electionTimeoutMs } = this.#options;
      const isOld = nowMs - poll.sinceMs >= QUIET_TIMEOUTS * electionTimeoutMs;
      if (!isNeeded && !isOld && poll.validUpTo === Infinity) return;
      poll.isUrgent = true;
      poll.sinceMs = nowMs;
      const value = { feed: this.#id, serial: this.#serial, last: ledger.revision };
      link().ask(this.#registration!.replica, this.#request({ case: "flush", value }));
    }
  }

  #isLost({ isUrgent, sinceMs }: SentPoll, nowMs: number): boolean {
    const { isReachable, heartbeatMs } = this.#options;
    const { replica, wasReachable } = this.#registration!;
    const heartbeats = Math.min(ANSWER_HEARTBEATS * (1 + this.failures), ANSWER_HEARTBEATS_MAX);
    return (
      (wasReachable && !isReachable(replica)) ||
      (isUrgent && nowMs - sinceMs >= heartbeats * heartbeatMs)
    );
  }

  #send(isNeeded: boolean, nowMs: number): void {
    const { ledger, client, link, electionTimeoutMs } = this.#options;
    if (nowMs >= this.#returnMs) {
      this.#tries = 0;
      this.#returnMs = nowMs + RETURN_TIMEOUTS * electionTimeoutMs;
      if (this.#registration?.replica !== client.replica(this.#group, 0)) this.#registration = null;
    }
    const isNew = this.#registration === null;
    const registration = (this.#registration ??= this.#newRegistration());
    const added = takePage(registration.added);
    // A replica that lacks some ranges must not read any revision.
    const isPartial = registration.added.size > 0;
    const isUrgent = isNeeded || isPartial || this.failures > 0;
    const value = {
      feed: this.#id,
      serial: ++this.#serial,
      isNew,
      added,
      removed: registration.removed.splice(-RANGES_PER_POLL),
      first: this.#complete + 1,
      firstSub: this.#nextSub,
      last: isPartial ? 0 : ledger.revision,
      isUrgent,
      bytesMax: this.#pageBytes(),
    };
    const poll = (this.#poll = { validUpTo: Infinity, isUrgent, sinceMs: nowMs });
    link().ask(
      registration.replica,
      this.#request({ case: "poll", value }),
      this.#receive.bind(this, poll),
    );
  }

  #newRegistration(): Registration {
    const { client, isReachable } = this.#options;
    const replica = client.replica(this.#group, this.#tries);
    return {
      replica,
      wasReachable: isReachable(replica),
      added: new Set(this.#reader.ranges()),
      removed: [],
    };
  }

  #request(kind: pb.RequestKind): pb.Request {
    return { group: this.#group, slots: this.#options.ledger.count(this.#group).resolved, kind };
  }

  #receive(poll: SentPoll, { status, events: page, revision, sub }: pb.Answer): void {
    if (poll !== this.#poll) return;
    if (status === pb.AnswerStatus.QUEUED) return void (poll.sinceMs = this.#options.flows.nowMs);
    this.#poll = null;
    this.#reader.wake();
    if (status === pb.AnswerStatus.DECLINED) return void (this.#registration = null);
    if (status === pb.AnswerStatus.COMPACTED) this.#compactRevision = revision;
    const events = status === pb.AnswerStatus.DONE ? readEvents(page) : null;
    if (events === null) return this.#fail();
    this.failures = 0;
    if (Math.min(revision, poll.validUpTo) <= this.#complete) return;
    const news = events.filter((event) => event.revision > this.#complete);
    for (const event of news) this.#events.push(event);
    this.#charge(memoryOf(news));
    this.#complete = revision - 1;
    this.#nextSub = sub;
    this.rewind(poll.validUpTo);
  }

  /** Turns to the next replica: at once after the first failure, later after a heartbeat. */
  #fail(): void {
    const { flows, heartbeatMs, electionTimeoutMs } = this.#options;
    this.#registration = this.#poll = null;
    this.#retryMs = this.failures === 0 ? 0 : flows.nowMs + heartbeatMs;
    this.#returnMs = flows.nowMs + RETURN_TIMEOUTS * electionTimeoutMs;
    this.#tries += 1;
    this.failures += 1;
  }

  #pageBytes(): number {
    const { eventMemory, ledger } = this.#options;
    const share = Math.floor((eventMemory.capBytes * PAGES_FRACTION) / ledger.routing.all.length);
    return Math.min(Math.max(share, PAGE_BYTES_MIN), PAGE_BYTES_MAX);
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#options.eventMemory.take(bytes);
  }
}

/** The bytes that these events hold. */
export function memoryOf(events: readonly ShardEvent[]): number {
  return events.reduce((sum, event) => sum + event.memoryBytes, 0);
}

/** Removes and returns as many ranges as one poll may carry. */
function takePage(ranges: Set<pb.WatchedRange>): pb.WatchedRange[] {
  const page: pb.WatchedRange[] = [];
  let bytes = 0;
  for (const range of ranges) {
    ranges.delete(range);
    bytes += range.key.length + range.rangeEnd.length;
    if (page.push(range) === RANGES_PER_POLL || bytes >= RANGE_BYTES_PER_POLL) break;
  }
  return page;
}
