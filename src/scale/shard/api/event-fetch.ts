// Fetches the events of some watchers from the shards, and merges them in etcd's order.

import { joinBytes } from "../../../base/span.ts";
import { compareBytes } from "../../../base/text.ts";
import { createWatchResponse, decodeWatchResponse } from "../../../proto/gen/etcdserverpb.ts";
import { encodeWatchResponseToBytes } from "../../../proto/gen/etcdserverpb.ts";
import type { Event } from "../../../proto/gen/mvccpb.ts";
import * as pb from "../../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../../proto/wire.ts";
import { NO_END, type Watcher, WatchFlag } from "../../../state/mvcc/watch/watcher.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Routing } from "../protocol/routing.ts";
import { SUBS_PER_RANK } from "../protocol/shard-keys.ts";
import type { Flow, Flows } from "./flows.ts";
import type { ShardClient } from "./shard-client.ts";

/** mvccpb.Event.type. */
const TYPE_DELETE = 1;

export interface EventFetchOptions {
  readonly ledger: Ledger;
  readonly flows: Flows;
  readonly client: ShardClient;
  /** How long the events of other shards wait for one that does not answer. */
  readonly patienceMs: number;
}

/** One event of one shard. */
export class ShardEvent {
  readonly revision: number;
  readonly key: Uint8Array;
  readonly shard: number;
  readonly sub: number;
  readonly #event: Event;
  readonly #framed: Uint8Array;
  #framedWithoutPrev: Uint8Array | null = null;

  constructor(shard: number, { sub, framed }: pb.ScannedEvent) {
    this.#event = decodeWatchResponse(framed, 0, framed.length).events[0]!;
    this.#framed = framed;
    this.revision = this.#event.kv!.modRevision;
    this.key = this.#event.kv!.key;
    this.shard = shard;
    this.sub = sub;
  }

  isFor({ spec: { key, end, flags }, from }: Watcher): boolean {
    const filter = this.#event.type === TYPE_DELETE ? WatchFlag.noDelete : WatchFlag.noPut;
    if (this.revision < from || (flags & filter) !== 0) return false;
    const order = compareBytes(this.key, key);
    if (end === null) return order === 0;
    return order >= 0 && (end === NO_END || compareBytes(this.key, end) < 0);
  }

  /** As an element of WatchResponse.events. */
  framed(withPrev: boolean): Uint8Array {
    if (withPrev || this.#event.prevKv === undefined) return this.#framed;
    const events = [{ ...this.#event, prevKv: undefined }];
    return (this.#framedWithoutPrev ??= encodeWatchResponseToBytes({
      ...createWatchResponse(),
      events,
    }));
  }
}

/** The events up to `target`, as far as the shards have given them. */
export interface Fetched {
  readonly target: number;
  /** In the order of delivery. */
  readonly events: readonly ShardEvent[];
  /** The revision up to which `events` has everything for this watcher. */
  completeFor(watcher: Watcher): number;
}

/** Asks only the shards that were written since, so an idle shard delays nothing. */
export function* fetchEvents(
  options: EventFetchOptions,
  watchers: readonly Watcher[],
): Flow<Fetched> {
  const { ledger, flows, patienceMs } = options;
  const { routing } = ledger;
  const target = ledger.revision;
  const scans = new Map<number, pb.Scan>();
  let ofRanges: pb.Scan | undefined;
  for (const watcher of watchers) {
    const scan = scanOf(watcher, target);
    const shard = onlyShardOf(routing, watcher);
    if (shard < 0) ofRanges = cover(scan, ofRanges);
    else if (ledger.count(shard).lastRevision >= scan.first)
      scans.set(shard, cover(scan, scans.get(shard)));
  }
  for (const shard of ofRanges === undefined ? [] : routing.all) {
    if (ledger.count(shard).lastRevision < ofRanges!.first) continue;
    scans.set(shard, cover(ofRanges!, scans.get(shard)));
  }
  const written = new Map(
    [...scans.keys()].map((shard) => [shard, ledger.count(shard).lastRevision]),
  );
  const untilMs = flows.nowMs + patienceMs;
  const parts = yield* flows.all(
    [...scans].map(([shard, scan]) => scanShard(options, shard, scan, untilMs)),
  );
  const short = parts.filter(({ shard, complete }) => complete < written.get(shard)!);
  const completeFor = (watcher: Watcher): number => {
    const { from } = watcher;
    const own = short.length === 0 ? -1 : onlyShardOf(routing, watcher);
    const needed = short.filter(
      ({ shard }) => (own < 0 || shard === own) && written.get(shard)! >= from,
    );
    return needed.reduce((least, { complete }) => Math.min(least, complete), target);
  };
  return { target, events: merged(parts.flatMap(({ events }) => events)), completeFor };
}

/** The shard that has all events that the watcher still needs; -1 if any shard may have some. */
function onlyShardOf(routing: Routing, { spec: { key, end }, from }: Watcher): number {
  if (end === NO_END) return -1;
  const shards = routing.shardsOf({ key, rangeEnd: end ?? EMPTY_BYTES }, from);
  return shards.length === 1 ? shards[0]! : -1;
}

interface Scanned {
  readonly shard: number;
  readonly events: readonly ShardEvent[];
  /** `events` has whole revisions, up to this one. */
  readonly complete: number;
}

/** Takes one page, or as many as the first revision needs. */
function* scanShard(
  { client, flows, patienceMs }: EventFetchOptions,
  shard: number,
  scan: pb.Scan,
  firstUntilMs: number,
): Flow<Scanned> {
  const events: ShardEvent[] = [];
  for (let value = scan, untilMs = firstUntilMs; ; untilMs = flows.nowMs + patienceMs) {
    const answer = yield* client.query(shard, { case: "scan", value }, untilMs);
    if (answer?.status !== pb.AnswerStatus.DONE)
      return { shard, events: [], complete: scan.first - 1 };
    for (const event of answer.events) events.push(new ShardEvent(shard, event));
    if (!answer.more) return { shard, events, complete: scan.last };
    const complete = answer.revision - 1;
    if (complete >= scan.first) {
      return { shard, events: events.filter(({ revision }) => revision <= complete), complete };
    }
    value = { ...scan, firstSub: answer.sub };
  }
}

function scanOf({ spec: { key, end, flags }, from }: Watcher, last: number): pb.Scan {
  const rangeEnd = end ?? joinBytes([key, Uint8Array.of(0)]);
  return {
    key,
    rangeEnd,
    first: from,
    firstSub: 0,
    last,
    prevKv: (flags & WatchFlag.prevKv) !== 0,
  };
}

/** A scan that finds everything that either finds. */
function cover(a: pb.Scan, b = a): pb.Scan {
  const isOpen = a.rangeEnd.length === 0 || b.rangeEnd.length === 0;
  const laterEnd = compareBytes(a.rangeEnd, b.rangeEnd) > 0 ? a.rangeEnd : b.rangeEnd;
  return {
    key: compareBytes(a.key, b.key) < 0 ? a.key : b.key,
    rangeEnd: isOpen ? EMPTY_BYTES : laterEnd,
    ...{ first: Math.min(a.first, b.first), firstSub: 0, last: a.last },
    prevKv: a.prevKv || b.prevKv,
  };
}

/** By revision. Within one that changed several shards: by operation, then by key. */
function merged(events: ShardEvent[]): ShardEvent[] {
  const shardOf = new Map<number, number>();
  const shared = new Set<number>();
  for (const { revision, shard } of events) {
    if ((shardOf.get(revision) ?? shard) !== shard) shared.add(revision);
    shardOf.set(revision, shard);
  }
  const rank = ({ sub }: ShardEvent): number => Math.floor(sub / SUBS_PER_RANK);
  return events.sort((a, b) => {
    if (a.revision !== b.revision) return a.revision - b.revision;
    const across = shared.has(a.revision) ? rank(a) - rank(b) || compareBytes(a.key, b.key) : 0;
    return across || a.sub - b.sub;
  });
}
