// Fetches the events of some watchers from the groups, and merges them in etcd's order.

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
import { DECODED_EVENT_BYTES } from "../protocol/group-reader.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Routing } from "../protocol/routing.ts";
import { SUBS_PER_RANK } from "../protocol/group-keys.ts";
import { sortInSteps } from "../protocol/sort.ts";
import type { Flow, Flows } from "../api/flows.ts";
import type { GroupClient } from "../api/group-client.ts";

/** mvccpb.Event.type. */
const TYPE_DELETE = 1;
const ANY_GROUP = -1;
/** The part of its account that one round fetches. Three rounds can run at a time. */
const ROUND_MEMORY_FRACTION = 1 / 8;
/** The memory for one group's page of events. The largest takes a few milliseconds to decode. */
const PAGE_BYTES_MIN = 8 * 1024;
const PAGE_BYTES_MAX = 768 * 1024;

export interface EventFetchOptions {
  readonly ledger: Ledger;
  readonly flows: Flows;
  readonly client: GroupClient;
  /** How long the events of other groups wait for one that does not answer. */
  readonly patienceMs: number;
}

/** One event of one group. */
export class ShardEvent {
  readonly revision: number;
  readonly key: Uint8Array;
  readonly group: number;
  readonly sub: number;
  readonly #event: Event;
  readonly #framed: Uint8Array;
  #framedWithoutPrev: Uint8Array | null = null;

  constructor(group: number, { sub, framed }: pb.ScannedEvent) {
    this.#event = decodeWatchResponse(framed, 0, framed.length).events[0]!;
    this.#framed = framed;
    this.revision = this.#event.kv!.modRevision;
    this.key = this.#event.kv!.key;
    this.group = group;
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

/** The group that has all events of `spec` from revision `from` on; ANY_GROUP if there is none. */
function onlyGroupOf(routing: Routing, { key, end }: WatchSpec, from: number): number {
  if (end === NO_END) return ANY_GROUP;
  const groups = routing.groupsOf({ key, rangeEnd: end ?? EMPTY_BYTES }, from);
  return groups.length === 1 ? groups[0]! : ANY_GROUP;
}

/** For each group, one scan that finds at least the events of some watchers. */
export class Coverage {
  readonly routing: Routing;
  /** By group, or ANY_GROUP. Their `last` and `bytesMax` are not set. */
  readonly #scans = new Map<number, pb.Scan>();

  constructor(routing: Routing) {
    this.routing = routing;
  }

  /** Widens a scan for the watcher's events from its `from` on. */
  add(watcher: Watcher): void {
    const group = onlyGroupOf(this.routing, watcher.spec, watcher.from);
    this.#scans.set(group, cover(scanOf(watcher), this.#scans.get(group)));
  }

  *addAll(watchers: readonly Watcher[]): Sliced<void> {
    for (const [at, watcher] of watchers.entries()) {
      this.add(watcher);
      if (at % STEP_KEYS === STEP_KEYS - 1) yield;
    }
  }

  /** Adds what `other` covers from revision `first` on. */
  include(other: Coverage, first: number): void {
    for (const [group, scan] of other.#scans) {
      const later = { ...scan, first: Math.max(scan.first, first) };
      this.#scans.set(group, cover(later, this.#scans.get(group)));
    }
  }

  /** The scan for a group whose last write is at `lastRevision`; undefined if it needs none. */
  scanOf(group: number, lastRevision: number): pb.Scan | undefined {
    const [own, any] = [this.#scans.get(group), this.#scans.get(ANY_GROUP)];
    const isOwnDue = own !== undefined && own.first <= lastRevision;
    if (any === undefined || any.first > lastRevision) return isOwnDue ? own : undefined;
    return isOwnDue ? cover(own, any) : any;
  }
}

/** The events up to `target`, as far as the groups have given them. */
export interface Fetched {
  readonly target: number;
  /** Those of each group in order. */
  readonly events: ShardEvent[];
  /** True if every group has given all its events. */
  readonly isComplete: boolean;
  /** The revision up to which `events` has everything for this watcher. */
  completeFor(watcher: Watcher): number;
}

/**
 * Asks only the groups that were written since, so an idle group delays nothing. `covering` is run
 * at once, and must use the ledger's routing. The events are added to `memory`.
 */
export function* fetchEvents(
  options: EventFetchOptions,
  covering: Sliced<Coverage>,
  memory: MemoryAccount,
): Flow<Fetched> {
  const { ledger, flows } = options;
  const { routing, revision: target } = ledger;
  const written = Object.fromEntries(routing.all.map((it) => [it, ledger.count(it).lastRevision]));
  const coverage = yield* flows.sliced(covering);
  const groups = routing.all.filter((group) => coverage.scanOf(group, written[group]!));
  const shareBytes = Math.floor((memory.capBytes * ROUND_MEMORY_FRACTION) / groups.length);
  const bytesMax = Math.min(Math.max(shareBytes, PAGE_BYTES_MIN), PAGE_BYTES_MAX);
  const parts = yield* flows.all(
    groups.map((group) => {
      const scan = { ...coverage.scanOf(group, written[group]!)!, last: target, bytesMax };
      return scanGroup(options, group, scan, memory);
    }),
  );
  const short = parts.filter(({ group, complete }) => complete < written[group]!);
  const completeFor = ({ spec, from }: Watcher): number => {
    if (short.length === 0) return target;
    const own = onlyGroupOf(routing, spec, from);
    const needed = short.filter(
      ({ group }) => (own === ANY_GROUP || group === own) && written[group]! >= from,
    );
    return needed.reduce((least, { complete }) => Math.min(least, complete), target);
  };
  const events = ([] as ShardEvent[]).concat(...parts.map((part) => part.events));
  return { target, events, isComplete: short.length === 0, completeFor };
}

interface Scanned {
  readonly group: number;
  readonly events: readonly ShardEvent[];
  /** `events` has whole revisions, up to this one. */
  readonly complete: number;
}

/** Takes one page, or as many as the first revision needs. */
function* scanGroup(
  { client, flows, patienceMs }: EventFetchOptions,
  group: number,
  scan: pb.Scan,
  memory: MemoryAccount,
): Flow<Scanned> {
  const events: ShardEvent[] = [];
  for (let value = scan; ;) {
    const answer = yield* client.query(group, { case: "scan", value }, flows.nowMs + patienceMs);
    if (answer?.status !== pb.AnswerStatus.DONE)
      return { group, events: [], complete: scan.first - 1 };
    for (const event of answer.events) {
      events.push(new ShardEvent(group, event));
      memory.take(DECODED_EVENT_BYTES + event.framed.length);
    }
    if (!answer.more) return { group, events, complete: scan.last };
    const complete = answer.revision - 1;
    if (complete >= scan.first) {
      return { group, events: events.filter(({ revision }) => revision <= complete), complete };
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

/** Sorts by revision. Within one that changed several groups: by operation, then by key. */
export function* mergeEvents(events: ShardEvent[]): Sliced<ShardEvent[]> {
  const groupOf = new Map<number, number>();
  const shared = new Set<number>();
  for (const [at, { revision, group }] of events.entries()) {
    if ((groupOf.get(revision) ?? group) !== group) shared.add(revision);
    groupOf.set(revision, group);
    if (at % STEP_KEYS === STEP_KEYS - 1) yield;
  }
  const rank = ({ sub }: ShardEvent): number => Math.floor(sub / SUBS_PER_RANK);
  return yield* sortInSteps(events, (a, b) => {
    if (a.revision !== b.revision) return a.revision - b.revision;
    const across = shared.has(a.revision) ? rank(a) - rank(b) || compareBytes(a.key, b.key) : 0;
    return across || a.sub - b.sub;
  });
}
