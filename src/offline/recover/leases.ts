// Finds the leases at the index of a base.
//
// The log decides each lease that it grants or revokes. All other leases exist throughout the log,
// so any version of the bucket from that time has exactly them. A later version also has leases
// that were granted after the end of the log, and these must be told apart. All this holds only
// for ids that are used once. If clients choose ids, a version must be of a known index.

import { inOneGo } from "../../base/sliced.ts";
import { TTL_MIN_S } from "../../state/apply/offline-state.ts";
import { ROOT } from "../../state/auth/auth-store.ts";
import { TTL_MAX_S } from "../../state/lease/limits.ts";
import { PageFlag, pageFlags } from "../../storage/bolt/pages/format.ts";
import {
  allLeaves,
  type BucketList,
  isDated,
  unlessMalformed,
} from "../../storage/salvage/bucket-lists.ts";
import { type Leaf, pairsOf } from "../../storage/salvage/leaves.ts";
import { PlainBuckets } from "../../storage/salvage/plain-buckets.ts";
import { bucketsOf } from "../../storage/salvage/walk.ts";
import { type LeaseRecord, readLeases } from "../../storage/schema/leases.ts";
import { type Base, isWithin } from "./base.ts";
import type { Evidence } from "./evidence.ts";
import type { Findings } from "./findings.ts";
import { type LeaseEvent, LOST_REQUESTS_MAX } from "./run.ts";
import { failsChecksum } from "./users.ts";

/** A server takes lease ids from the counter of its requests, which has this many bits. */
const COUNTER_BITS = 48n;
/** The doubt about the leases of a database that is ahead of its WAL. */
export const UNLOGGED_LEASES = "the log cannot confirm the last changes of the leases";

/** The leases at the index of a base. */
export interface Leases {
  readonly records: readonly LeaseRecord[];
  /** True if it is only assumed that this lease exists at an entry, or that it does not. */
  readonly isAssumed: (id: bigint, index: number) => boolean;
}

/** What the other parts of the base tell about its leases. */
export interface LeaseHints {
  /** The leases that its changes name. */
  readonly named: ReadonlySet<bigint>;
  readonly hasAuth: boolean;
}

function recordsOf(leaf: Leaf): LeaseRecord[] | null {
  const buckets = new PlainBuckets();
  buckets.set("lease", pairsOf(leaf));
  const records: LeaseRecord[] = [];
  return unlessMalformed(() => {
    inOneGo(readLeases(buckets, (record) => records.push(record)));
    return records;
  });
}

/** The leases in each leaf of a list's bucket; null if a part is lost. */
export function leasesOf({ pages, roots }: BucketList): LeaseRecord[][] | null {
  const leaves = allLeaves(pages, roots.get("lease"))?.map(recordsOf);
  return leaves?.every((leaf) => leaf !== null) ? leaves : null;
}

/** Records a doubt unless the leases are proven. */
export function findLeases(
  evidence: Evidence,
  base: Base,
  hints: LeaseHints,
  findings: Findings,
): Leases {
  if (base.trust !== "exact") {
    const leases = new LeaseSearch(evidence, base, hints, findings).find();
    const { list } = base;
    // After a change that the log has lost, nothing shows that a page is not an older version.
    if (list !== null && !isDated(list, "lease") && evidence.log.hasLostEntry(list.index))
      findings.doubt("end", UNLOGGED_LEASES);
    findings.prove("leases", "a version of their bucket fits the log");
    return leases;
  }
  const leaves = base.list === null ? [] : leasesOf(base.list);
  if (leaves === null) findings.doubt("leases", "the leases are malformed");
  else findings.prove("leases", `they are those of ${base.source}`);
  return { records: leaves?.flat() ?? [], isAssumed: () => false };
}

class LeaseSearch {
  readonly #evidence: Evidence;
  readonly #base: Base;
  readonly #hints: LeaseHints;
  readonly #findings: Findings;
  readonly #events: Map<bigint, LeaseEvent[]>;
  /** Each lease of which any page has a record. */
  readonly #seen = new Map<bigint, LeaseRecord>();
  /**
   * The leases in leaves that were written after the log began, and in those from before its end.
   */
  readonly #afterStart = new Set<bigint>();
  readonly #beforeEnd = new Set<bigint>();
  readonly #grantedLater = new Set<bigint>();
  readonly #hasAlarms: boolean;
  /** The ids of the first and the last request of the log, without the sign, as in a lease id. */
  readonly #requestIds: { readonly first: bigint; readonly last: bigint };

  constructor(evidence: Evidence, base: Base, hints: LeaseHints, findings: Findings) {
    this.#evidence = evidence;
    this.#base = base;
    this.#hints = hints;
    this.#findings = findings;
    this.#requestIds = {
      first: BigInt.asUintN(63, base.run.requestIdNear(base.run.first, 1)),
      last: BigInt.asUintN(63, base.run.requestIdNear(base.end, -1)),
    };
    const counts = ({ index, id, ttl }: LeaseEvent): boolean =>
      index <= base.end && id !== 0n && (ttl ?? 0) <= TTL_MAX_S;
    this.#events = Map.groupBy(base.run.leaseEvents.filter(counts), ({ id }) => id);
    this.#hasAlarms = base.run.events.some(({ request }) => request.case === "alarm");
    for (const { index, id, ttl } of evidence.log.runs.flatMap((run) => run.leaseEvents)) {
      if (ttl !== null) (index > base.end ? this.#grantedLater : this.#beforeEnd).add(id);
    }
    const { pages, otherPages } = evidence.survey;
    for (const id of otherPages) {
      const page = pages.readUnchecked(id);
      if (page === null || pageFlags(page, 0) !== PageFlag.leaf) continue;
      const whole = { id, page, start: 0 };
      const inline = new Map(bucketsOf(whole)).get("lease");
      this.#noteLeaf(recordsOf(typeof inline === "object" ? inline : whole) ?? []);
    }
  }

  #noteLeaf(records: readonly LeaseRecord[]): void {
    const isAfterStart = this.#isAfterStart(records);
    const isBeforeEnd = this.#isBeforeEnd(records);
    for (const record of records) {
      this.#seen.set(record.id, record);
      if (isAfterStart) this.#afterStart.add(record.id);
      if (isBeforeEnd) this.#beforeEnd.add(record.id);
    }
  }

  #isAfterStart(records: readonly LeaseRecord[]): boolean {
    return records.some(({ id }) => typeof this.#events.get(id)?.[0]!.ttl === "number");
  }

  #isBeforeEnd(records: readonly LeaseRecord[]): boolean {
    return records.some(({ id }) => {
      const last = this.#events.get(id)?.at(-1);
      return last?.ttl === null && this.#isCertain(last);
    });
  }

  /** False if an alarm may have refused a grant, or a missing permission a revocation. */
  #isCertain({ ttl, username }: LeaseEvent): boolean {
    if (ttl !== null) return !this.#hasAlarms;
    return username === ROOT || (username === "" && !this.#hints.hasAuth);
  }

  find(): Leases {
    const base = this.#base;
    const all = base.list === null ? this.#evidence.lists : [base.list];
    const lists = all.filter(
      (list) => list.index >= base.run.first - 1 && !failsChecksum(list, ["lease"]),
    );
    const distance = ({ index }: BucketList): number => Math.abs(index - base.index);
    for (const list of lists.toSorted((a, b) => distance(a) - distance(b))) {
      const records =
        list.term > 0 && isWithin(list, base) && isDated(list, "lease")
          ? leasesOf(list)?.flat()
          : undefined;
      if (records !== undefined) return this.#atBase(records, list.index);
    }
    if (this.#hasChosenIds()) return this.#ofCommit(lists);
    let later: LeaseRecord[] | null = null;
    for (const list of lists.toReversed()) {
      const leaves = leasesOf(list);
      if (leaves === null || this.#predatesLog(leaves.flat(), list)) continue;
      const isLast =
        base.trust === "intact" && list.index === all.at(-1)!.index && isWithin(list, base);
      if (isLast && !this.#lacksOldLease(leaves.flat()) && !this.#hasNewerVersion(leaves.flat()))
        return this.#atBase(
          leaves.flat(),
          this.#fitsLogAt(leaves.flat(), list.index) ? list.index : null,
        );
      if (base.run.length === 0) continue;
      const records = this.#withoutLater(leaves.flat());
      if (records === null || this.#lacksOldLease(records)) continue;
      if (leaves.every((leaf) => this.#isBeforeEnd(leaf))) return this.#atBase(records, null);
      if (!this.#mayLackRevoked(records)) later = records;
    }
    later ??= this.#fromLeaves();
    if (later === null) return this.#unproven();
    // A lease that the log does not mention may have been revoked after its end.
    const { records, isAssumed } = this.#atBase(later, null);
    const ids = new Set(records.map(({ id }) => id));
    const isUnknown = (id: bigint): boolean => !ids.has(id) && !this.#events.has(id);
    return { records, isAssumed: (id, index) => isAssumed(id, index) || isUnknown(id) };
  }

  /**
   * The leases from single leaves, for when no list leads to a whole bucket. Null unless the leaves
   * have all leases that the log expects, and the fate of each further lease is known.
   */
  #fromLeaves(): LeaseRecord[] | null {
    const isExpected = (last: LeaseEvent): boolean =>
      last.ttl !== null && last.index <= this.#base.index;
    const expected = [...this.#events.values()].map((events) => events.at(-1)!).filter(isExpected);
    if (expected.length === 0 || !expected.every(({ id }) => this.#seen.has(id))) return null;
    const records = this.#withoutLater([...this.#seen.values()]);
    return records?.every(({ id }) => this.#events.has(id) || this.#afterStart.has(id)) &&
      !this.#mayLackRevoked(records)
      ? records
      : null;
  }

  #unproven(): Leases {
    this.#findings.doubt("leases", "the leases may be from another moment than the keys");
    return this.#atBase([...this.#seen.values()], null);
  }

  #hasChosenIds(): boolean {
    if ([...this.#seen.keys()].some((id) => id >> COUNTER_BITS <= 0n)) return true;
    return this.#evidence.log.runs.some((run) => run.leaseEvents.some(({ isChosen }) => isChosen));
  }

  /** The leases of a whole commit that fits the log, if no later write can have replaced them. */
  #ofCommit(lists: readonly BucketList[]): Leases {
    const { commits, newestIndex, log } = this.#evidence;
    const base = this.#base;
    const hasEnd =
      base.trust === "intact" || (newestIndex <= base.run.last && log.damage.length === 0);
    for (const list of hasEnd ? lists.toReversed() : []) {
      const isOfCommit =
        list === base.list || commits.some((commit) => commit?.list.id === list.id);
      const records = isOfCommit && isWithin(list, base) ? leasesOf(list)?.flat() : undefined;
      if (
        records !== undefined &&
        this.#fitsLogAt(records, list.index) &&
        !this.#hasNewerVersion(records)
      )
        return this.#atBase(records, list.index);
    }
    return this.#unproven();
  }

  /** True if a bucket has each lease as its last request up to `index` has left it. */
  #fitsLogAt(records: readonly LeaseRecord[], index: number): boolean {
    const ids = new Set(records.map(({ id }) => id));
    return [...this.#events].every(([id, events]) => {
      const last = events.findLast((event) => event.index <= index);
      if (last === undefined) return events[0]!.ttl === null || events[0]!.isChosen || !ids.has(id);
      return ids.has(id) === (last.ttl !== null);
    });
  }

  /** True if a bucket has none of the leases that the log has granted and not revoked. */
  #predatesLog(records: readonly LeaseRecord[], list: BucketList): boolean {
    if (isDated(list, "lease") || this.#isAfterStart(records)) return false;
    return [...this.#events.values()].some(
      (events) => events.at(-1)!.ttl !== null && events.at(-1)!.index <= list.index,
    );
  }

  /**
   * Without a log at its index, an outdated bucket shows only by a lease that an earlier run
   * revoked.
   */
  #hasNewerVersion(records: readonly LeaseRecord[]): boolean {
    const { run, index } = this.#base;
    const earlier = this.#evidence.log.runs.filter((each) => each !== run && each.last <= index);
    const lasts = new Map(
      earlier.flatMap(({ leaseEvents }) => leaseEvents.map((event) => [event.id, event])),
    );
    return records.some(({ id }) => lasts.get(id)?.ttl === null && this.#isCertain(lasts.get(id)!));
  }

  /**
   * For a version that may be from after the log: true if it may lack an old lease that was revoked
   * since. Keys would show that. So it needs a trace of the lease, or of others without a key.
   */
  #mayLackRevoked(records: readonly LeaseRecord[]): boolean {
    const { log, newestIndex } = this.#evidence;
    const { end } = this.#base;
    const ids = new Set(records.map(({ id }) => id));
    const isOld = (id: bigint): boolean =>
      !this.#events.has(id) && this.#grantTimeOf(id) !== "after";
    const later = log.runs.flatMap((run) => run.leaseEvents).filter(({ index }) => index > end);
    if ([...this.#seen.values(), ...later].some(({ id }) => isOld(id) && !ids.has(id))) return true;
    const hasLostEnd = newestIndex > end || log.damage.length > 0;
    return hasLostEnd && records.some(({ id }) => isOld(id) && !this.#hints.named.has(id));
  }

  /** True if another page proves a lease that existed throughout the log. */
  #lacksOldLease(records: readonly LeaseRecord[]): boolean {
    const ids = new Set(records.map(({ id }) => id));
    return [...this.#afterStart].some(
      (id) => !ids.has(id) && !this.#events.has(id) && this.#grantTimeOf(id) === "before",
    );
  }

  /**
   * Leaves out the leases that were granted after the log's end. Null if that is unknown for one.
   */
  #withoutLater(records: readonly LeaseRecord[]): LeaseRecord[] | null {
    const times = records.map(({ id }) => this.#grantTimeOf(id));
    return times.includes("unknown") ? null : records.filter((_, at) => times[at] === "before");
  }

  /** Tells whether a lease was granted before or after the end of the log. */
  #grantTimeOf(id: bigint): "before" | "after" | "unknown" {
    if (this.#events.has(id) || this.#beforeEnd.has(id) || this.#hints.named.has(id))
      return "before";
    if (this.#grantedLater.has(id)) return "after";
    const { first, last } = this.#requestIds;
    if (last !== 0n && id > last && id < last + LOST_REQUESTS_MAX) return "after";
    return first >> COUNTER_BITS !== 0n &&
      id >> COUNTER_BITS === first >> COUNTER_BITS &&
      id < first
      ? "before"
      : "unknown";
  }

  /** Brings a version of the bucket to the base's index. `exactAt`: its own index, if known. */
  #atBase(version: readonly LeaseRecord[], exactAt: number | null): Leases {
    const { index } = this.#base;
    const records = new Map(version.map((record) => [record.id, record]));
    const assumedUpTo = new Map<bigint, number>();
    const newest = this.#newestLeases();
    const hasChosenIds = this.#hasChosenIds();
    for (const [id, events] of this.#events) {
      const isBetween = (event: LeaseEvent): boolean =>
        event.index <= index !== event.index <= exactAt!;
      if (exactAt !== null && !events.some(isBetween)) continue;
      const past = events.filter((event) => event.index <= index);
      const last = past.at(-1);
      let exists =
        last === undefined ? events[0]!.ttl === null || events[0]!.isChosen : last.ttl !== null;
      if (last === undefined && exists && (hasChosenIds || !this.#afterStart.has(id)))
        assumedUpTo.set(id, events[0]!.index);
      if (last !== undefined && !this.#isCertain(last)) {
        if (past.length < events.length) assumedUpTo.set(id, events[past.length]!.index);
        else if (newest === null || (newest.has(id) !== exists && this.#base.trust !== "intact"))
          this.#findings.doubt(
            "leases",
            "it is not known whether a request for a lease was refused",
          );
        exists =
          past.length < events.length
            ? events[past.length]!.ttl === null
            : (newest?.has(id) ?? exists);
      }
      // A second grant of an existing lease fails.
      const grant = past[past.findLastIndex(({ ttl }) => ttl === null) + 1];
      const isRevoked =
        exactAt !== null && events.some((event) => event.ttl === null && isBetween(event));
      const stored =
        (isRevoked ? undefined : records.get(id)) ??
        (hasChosenIds ? undefined : this.#seen.get(id));
      if (exists)
        records.set(
          id,
          stored ?? { id, ttl: Math.max(TTL_MIN_S, (grant ?? events[0]!).ttl ?? 0), remaining: 0 },
        );
      else records.delete(id);
    }
    return {
      records: [...records.values()],
      isAssumed: (id, at) => at < (assumedUpTo.get(id) ?? 0),
    };
  }

  /** The ids in the newest bucket from after the base; null if there is none. */
  #newestLeases(): Set<bigint> | null {
    const list = this.#evidence.lists.findLast(
      (each) => each.index >= this.#base.index && leasesOf(each) !== null,
    );
    return list === undefined
      ? null
      : new Set(
          leasesOf(list)!
            .flat()
            .map(({ id }) => id),
        );
  }
}
