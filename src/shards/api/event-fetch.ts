// Fetches the events of some watchers from the shards, and merges them in etcd's order.

import type { Sliced } from "../../base/sliced.ts";
import { joinBytes } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { createWatchResponse, decodeWatchResponse } from "../../proto/gen/etcdserverpb.ts";
import { encodeWatchResponseToBytes } from "../../proto/gen/etcdserverpb.ts";
import type { Event } from "../../proto/gen/mvccpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import { STEP_KEYS } from "../../state/kv/steps.ts";
import { NO_END, WatchFlag } from "../../state/mvcc/watch/watcher.ts";
import type { Watcher, WatchSpec } from "../../state/mvcc/watch/watcher.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Routing } from "../protocol/routing.ts";
import { DECODED_EVENT_BYTES, SUBS_PER_RANK } from "../protocol/shard-keys.ts";
import { sortInSteps } from "../protocol/sort.ts";
import type { Flow, Flows } from "./flows.ts";
import type { ShardClient } from "./shard-client.ts";

/** mvccpb.Event.type. */
const TYPE_DELETE = 1;
const ANY_SHARD = -1;
/** The part of its account that one round fetches. Three rounds can run at a time. */
const ROUND_MEMORY_FRACTION = 1 / 8;
/** The memory for one shard's page of events. The largest takes a few milliseconds to decode. */
const PAGE_BYTES_MIN = 8 * 1024;
const PAGE_BYTES_MAX = 768 * 1024;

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

  /** False if a watcher with these flags leaves the event out. */
  passes(flags: number): boolean {
    const filter = this.#event.type === TYPE_DELETE ? WatchFlag.noDelete : WatchFlag.noPut;
    return (flags & filter) === 0;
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

/** The shard that has all events of `spec` from revision `from` on; ANY_SHARD if there is none. */
function onlyShardOf(routing: Routing, { key, end }: WatchSpec, from: number): number {
  if (end === NO_END) return ANY_SHARD;
  const shards = routing.shardsOf({ key, rangeEnd: end ?? EMPTY_BYTES }, from);
  return shards.length === 1 ? shards[0]! : ANY_SHARD;
}

/** For each shard, one scan that finds at least the events of some watchers. */
export class Coverage {
  readonly routing: Routing;
  /** By shard, or ANY_SHARD. Their `last` and `bytesMax` are not set. */
  readonly #scans = new Map<number, pb.Scan>();

  constructor(routing: Routing) {
    this.routing = routing;
  }

  /** Widens a scan for the watcher's events from its `from` on. */
  add(watcher: Watcher): void {
    const shard = onlyShardOf(this.routing, watcher.spec, watcher.from);
    this.#scans.set(shard, cover(scanOf(watcher), this.#scans.get(shard)));
  }

  *addAll(watchers: readonly Watcher[]): Sliced<void> {
    for (const [at, watcher] of watchers.entries()) {
      this.add(watcher);
      if (at % STEP_KEYS === STEP_KEYS - 1) yield;
    }
  }

  /** Adds what `other` covers from revision `first` on. */
  include(other: Coverage, first: number): void {
    for (const [shard, scan] of other.#scans) {
      const later = { ...scan, first: Math.max(scan.first, first) };
      this.#scans.set(shard, cover(later, this.#scans.get(shard)));
    }
  }

  /** The scan for a shard whose last write is at `lastRevision`; undefined if it needs none. */
  scanOf(shard: number, lastRevision: number): pb.Scan | undefined {
    const [own, any] = [this.#scans.get(shard), this.#scans.get(ANY_SHARD)];
    const isOwnDue = own !== undefined && own.first <= lastRevision;
    if (any === undefined || any.first > lastRevision) return isOwnDue ? own : undefined;
    return isOwnDue ? cover(own, any) : any;
  }
}

/** The events up to `target`, as far as the shards have given them. */
export interface Fetched {
  readonly target: number;
  /** Those of each shard in order. */
  readonly events: ShardEvent[];
  /** True if every shard has given all its events. */
  readonly isComplete: boolean;
  /** The revision up to which `events` has everything for this watcher. */
  completeFor(watcher: Watcher): number;
}

/**
 * Asks only the shards that were written since, so an idle shard delays nothing. `covering` is run
 * at once, and must use the ledger's routing. The events are added to `memory`.
 */
export function* fetchEvents(
  options: EventFetchOptions,
  covering: Sliced<Coverage>,
  memory: MemoryAccount,
): Flow<Fetched> {
  const { ledger, flows } = options;
  const { routing, revision: target } = ledger;
  const written = routing.all.map((shard) => ledger.count(shard).lastRevision);
  const coverage = yield* flows.sliced(covering);
  const shards = routing.all.filter((shard) => coverage.scanOf(shard, written[shard]!));
  const shareBytes = Math.floor((memory.capBytes * ROUND_MEMORY_FRACTION) / shards.length);
  const bytesMax = Math.min(Math.max(shareBytes, PAGE_BYTES_MIN), PAGE_BYTES_MAX);
  const parts = yield* flows.all(
    shards.map((shard) => {
      const scan = { ...coverage.scanOf(shard, written[shard]!)!, last: target, bytesMax };
      return scanShard(options, shard, scan, memory);
    }),
  );
  const short = parts.filter(({ shard, complete }) => complete < written[shard]!);
  const completeFor = ({ spec, from }: Watcher): number => {
    if (short.length === 0) return target;
    const own = onlyShardOf(routing, spec, from);
    const needed = short.filter(
      ({ shard }) => (own === ANY_SHARD || shard === own) && written[shard]! >= from,
    );
    return needed.reduce((least, { complete }) => Math.min(least, complete), target);
  };
  const events = ([] as ShardEvent[]).concat(...parts.map((part) => part.events));
  return { target, events, isComplete: short.length === 0, completeFor };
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
  memory: MemoryAccount,
): Flow<Scanned> {
  const events: ShardEvent[] = [];
  for (let value = scan; ;) {
    const answer = yield* client.query(shard, { case: "scan", value }, flows.nowMs + patienceMs);
    if (answer?.status !== pb.AnswerStatus.DONE)
      return { shard, events: [], complete: scan.first - 1 };
    for (const event of answer.events) {
      events.push(new ShardEvent(shard, event));
      memory.take(DECODED_EVENT_BYTES + event.framed.length);
    }
    if (!answer.more) return { shard, events, complete: scan.last };
    const complete = answer.revision - 1;
    if (complete >= scan.first) {
      return { shard, events: events.filter(({ revision }) => revision <= complete), complete };
    }
    value = { ...scan, firstSub: answer.sub };
  }
}

function scanOf({ spec: { key, end, flags }, from: first }: Watcher): pb.Scan {
  const rangeEnd = end ?? joinBytes([key, Uint8Array.of(0)]);
  return { ...pb.createScan(), key, rangeEnd, first, prevKv: (flags & WatchFlag.prevKv) !== 0 };
}

/** A scan that finds everything that either finds. */
function cover(a: pb.Scan, b = a): pb.Scan {
  if (a === b) return a;
  const isOpen = a.rangeEnd.length === 0 || b.rangeEnd.length === 0;
  const laterEnd = compareBytes(a.rangeEnd, b.rangeEnd) > 0 ? a.rangeEnd : b.rangeEnd;
  return {
    ...a,
    key: compareBytes(a.key, b.key) < 0 ? a.key : b.key,
    rangeEnd: isOpen ? EMPTY_BYTES : laterEnd,
    first: Math.min(a.first, b.first),
    prevKv: a.prevKv || b.prevKv,
  };
}

/** Sorts by revision. Within one that changed several shards: by operation, then by key. */
export function* mergeEvents(events: ShardEvent[]): Sliced<ShardEvent[]> {
  const shardOf = new Map<number, number>();
  const shared = new Set<number>();
  for (const [at, { revision, shard }] of events.entries()) {
    if ((shardOf.get(revision) ?? shard) !== shard) shared.add(revision);
    shardOf.set(revision, shard);
    if (at % STEP_KEYS === STEP_KEYS - 1) yield;
  }
  const rank = ({ sub }: ShardEvent): number => Math.floor(sub / SUBS_PER_RANK);
  return yield* sortInSteps(events, (a, b) => {
    if (a.revision !== b.revision) return a.revision - b.revision;
    const across = shared.has(a.revision) ? rank(a) - rank(b) || compareBytes(a.key, b.key) : 0;
    return across || a.sub - b.sub;
  });
}
