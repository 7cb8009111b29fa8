// What an agent knows about its own node. The catalog is only a copy of it. This file has no I/O.
//
// An instance and its checks are saved and sent together, by the instance's id. The id "" stands
// for the checks of the node itself.

import { isDeepStrictEqual } from "node:util";
import type { StateChange } from "../store/follower.ts";
import { PENDING, WritePlan } from "../store/plan.ts";
import { CHECK, type CheckRecord, NODE, OUTPUT_CHARACTERS_MAX, SERVICE } from "../store/records.ts";
import { integer, listOf, NS_PER_MS, nullable, strictStruct, text } from "../store/schema.ts";
import { SortedMap } from "../store/sorted-map.ts";
import { ConsulState, entryBytes, isIn, type Stored } from "../store/state.ts";
import { checkKey, CHECKS, LINKS, nodeKey, serviceKey, SERVICES } from "../store/tables.ts";
import { removeService } from "./changes.ts";

/** Consul's minimum for `DeregisterCriticalServiceAfter`. */
const DEREGISTER_MS_MIN = 60_000;
/** To save writes, a stored deadline may be behind by this part of its TTL. */
export const DEADLINE_LAG_FRACTION = 1 / 4;

/** An instance as it outlives the process. A deadline of 0 is unknown, or belongs to no TTL. */
export const SAVED_INSTANCE = strictStruct({
  ID: text,
  Service: nullable(SERVICE),
  Checks: listOf(strictStruct({ Check: CHECK, DeadlineUnixMs: integer })),
});
/** A decoded `SAVED_INSTANCE`. */
export type SavedInstance = ReturnType<typeof SAVED_INSTANCE>;

/** The name of the node, and the clocks of its checks. */
export interface LocalSettings {
  readonly node: string;
  /** See `FollowOptions.nowMs`. */
  readonly nowMs: () => number;
  /** The wall clock, which only carries deadlines across a restart. */
  readonly wallMs: () => number;
  /** A new output without a new status waits this long before it enters the catalog. */
  readonly outputDelayMs: number;
}

/** The times of one check, by `nowMs`. Infinity stands for none. */
interface Times {
  deadlineMs: number;
  criticalSinceMs: number;
  outputDueMs: number;
}

/** The TTL of a check; 0 or less if it has none. */
export const ttlMsOf = ({ Definition }: CheckRecord): number => (Definition?.TTL ?? 0) / NS_PER_MS;

/** The id of the instance that an entry belongs to; undefined for the other tables. */
export function instanceIdOf(entry: Stored): string | undefined {
  if (isIn(SERVICES, entry)) return entry.record.ID;
  return isIn(CHECKS, entry) ? entry.record.ServiceID : undefined;
}

/** The instances and checks of this agent, with the deadlines of their TTLs. */
export class LocalRecords {
  readonly node: string;
  /** Has the catalog's keys, so the same rules and views apply. Its revisions are its own. */
  readonly state = new ConsulState();
  readonly listeners = new Set<(change: StateChange) => void>();
  /** The instances that may differ from the catalog, and from the disk. The caller empties both. */
  readonly unsent = new Set<string>();
  readonly unsaved = new Set<string>();
  /** The instances whose last registration the catalog has not shown yet. */
  readonly unconfirmed = new Set<string>();
  readonly #settings: LocalSettings;
  readonly #startMs: number;
  readonly #times = new Map<string, Times>();

  constructor(settings: LocalSettings) {
    this.node = settings.node;
    this.#settings = settings;
    this.#startMs = settings.nowMs();
    // No query of this state has an index, so the state need not remember what has changed.
    this.state.floor = Infinity;
    this.change((plan) => plan.write(nodeKey(this.node), NODE({ Node: this.node }, "the node")));
  }

  newPlan(): WritePlan {
    return new WritePlan(this.state, this.#settings.nowMs(), 0);
  }

  /** Applies all writes of `planner`, or none if it throws. */
  change(planner: (plan: WritePlan) => void): void {
    const plan = this.newPlan();
    planner(plan);
    this.commit(plan);
  }

  /** Applies a plan that was made on the current state. Returns false if the catalog can wait. */
  commit(plan: WritePlan): boolean {
    const { state } = this;
    const modRevision = ++state.revision;
    const entries: Stored[] = [];
    const topics = new SortedMap<true>();
    for (const [key, written] of plan.writes) {
      const before = state.get(key);
      const after = written && {
        ...written,
        createRevision: written.createRevision === PENDING ? modRevision : written.createRevision,
        modRevision,
        bytes: entryBytes(key, written.record, JSON.stringify(written.record).length),
      };
      state.set(key, after);
      if (after === undefined) this.#times.delete(key);
      else if (isIn(CHECKS, after)) this.#time(after, before?.record as CheckRecord | undefined);
      for (const entry of [before, after].filter((each) => each !== undefined)) {
        entries.push(entry);
        for (const topic of state.touch(entry, modRevision)) topics.set(topic, true);
        if (isIn(SERVICES, entry)) this.unconfirmed[after ? "add" : "delete"](entry.record.ID);
        this.#mark(entry);
      }
    }
    for (const listener of this.listeners) listener({ entries, topics });
    return entries.some(({ key }) => !this.delaysOutput(key));
  }

  /** True while the catalog may keep an older output of this check. */
  delaysOutput(key: string): boolean {
    const dueMs = this.#times.get(key)?.outputDueMs ?? Infinity;
    return dueMs < Infinity && this.#settings.nowMs() < dueMs;
  }

  /** Starts the TTL of a check again. Ignores any other key. */
  renew(key: string): void {
    const entry = this.state.get<CheckRecord>(key);
    const times = this.#times.get(key);
    if (!entry || !times || ttlMsOf(entry.record) <= 0) return;
    times.deadlineMs = this.#settings.nowMs() + ttlMsOf(entry.record);
    this.#mark(entry);
  }

  /** Says that heartbeats are refused now. The time until now does not count. */
  excuse(): void {
    const nowMs = this.#settings.nowMs();
    for (const [key, times] of this.#times) {
      const entry = this.state.get<CheckRecord>(key)!;
      const ttlMs = ttlMsOf(entry.record);
      if (ttlMs <= 0) continue;
      const stepOf = (ms: number): number => Math.floor(ms / (ttlMs * DEADLINE_LAG_FRACTION));
      if (stepOf(times.deadlineMs) !== stepOf(nowMs + ttlMs)) this.#mark(entry);
      times.deadlineMs = nowMs + ttlMs;
      times.criticalSinceMs = Math.max(times.criticalSinceMs, nowMs);
    }
  }

  /** True if `advance` would change a record. */
  get hasExpiry(): boolean {
    return this.#expiries(this.#settings.nowMs()).writes.size > 0;
  }

  /** Expires TTLs, removes instances that were critical for too long, and releases outputs. */
  advance(): void {
    const nowMs = this.#settings.nowMs();
    this.commit(this.#expiries(nowMs));
    for (const [key, times] of this.#times) {
      if (nowMs < times.outputDueMs) continue;
      times.outputDueMs = Infinity;
      this.#mark(this.state.get(key)!);
    }
  }

  /** An instance as it is now. A removed instance has neither a service nor checks. */
  instance(ID: string): SavedInstance {
    const { node, nowMs, wallMs } = this.#settings;
    const Checks = this.state.linked(LINKS.checks(node, ID)).map(({ key, record }) => {
      const leftMs = this.#times.get(key)!.deadlineMs - nowMs();
      return {
        Check: record,
        DeadlineUnixMs: leftMs < Infinity ? Math.ceil(wallMs() + leftMs) : 0,
      };
    });
    return { ID, Service: this.state.get(serviceKey(node, ID))?.record ?? null, Checks };
  }

  /** Takes over from an earlier process. A TTL that ran out before this one began is critical. */
  restore(instances: readonly SavedInstance[]): void {
    const { node, nowMs, wallMs, outputDelayMs } = this.#settings;
    const checks = instances.flatMap(({ Checks }) => Checks);
    this.change((plan) => {
      for (const { ID, Service } of instances)
        if (Service) plan.write(serviceKey(node, ID), Service);
      for (const { Check } of checks) plan.write(checkKey(node, Check.CheckID), Check);
    });
    for (const { Check, DeadlineUnixMs } of checks) {
      const times = this.#times.get(checkKey(node, Check.CheckID))!;
      times.outputDueMs = nowMs() + outputDelayMs;
      if (DeadlineUnixMs === 0) continue;
      // A wall clock that was set back must not lengthen the TTL. The time of this process
      // does not count, because it has accepted no heartbeat yet.
      const leftAtStartMs = DeadlineUnixMs - wallMs() + (nowMs() - this.#startMs);
      times.deadlineMs = Math.min(times.deadlineMs, nowMs() + leftAtStartMs);
    }
    this.unconfirmed.clear();
    this.advance();
  }

  #mark(entry: Stored): void {
    const id = instanceIdOf(entry);
    if (id === undefined) return;
    this.unsent.add(id);
    this.unsaved.add(id);
  }

  #time({ key, record, seenMs }: Stored<CheckRecord>, before: CheckRecord | undefined): void {
    const last = this.#times.get(key);
    const ttlMs = ttlMsOf(record);
    // The first result of a probe says why a new check is critical, so it does not wait.
    const isOutputOnly =
      isDeepStrictEqual({ ...before, Output: record.Output }, record) &&
      (ttlMs > 0 || before!.Output !== "");
    const newDeadlineMs = ttlMs > 0 ? seenMs + ttlMs : Infinity;
    this.#times.set(key, {
      deadlineMs: before && ttlMsOf(before) === ttlMs ? last!.deadlineMs : newDeadlineMs,
      criticalSinceMs:
        record.Status === "critical" ? Math.min(last?.criticalSinceMs ?? seenMs, seenMs) : Infinity,
      outputDueMs: isOutputOnly
        ? Math.min(last!.outputDueMs, seenMs + this.#settings.outputDelayMs)
        : Infinity,
    });
  }

  #expiries(nowMs: number): WritePlan {
    const plan = this.newPlan();
    for (const [key, { deadlineMs, criticalSinceMs }] of this.#times) {
      const check = plan.peek<CheckRecord>(key)?.record;
      if (check === undefined) continue;
      const afterMs = (check.Definition?.DeregisterCriticalServiceAfter ?? 0) / NS_PER_MS;
      if (afterMs > 0 && nowMs >= criticalSinceMs + Math.max(afterMs, DEREGISTER_MS_MIN)) {
        removeService(plan, this.node, check.ServiceID);
      } else if (check.Status !== "critical" && nowMs >= deadlineMs) {
        const last = check.Output && ` (last output before timeout follows): ${check.Output}`;
        const Output = `TTL expired${last}`.slice(0, OUTPUT_CHARACTERS_MAX);
        plan.write(key, { ...check, Status: "critical", Output });
      }
    }
    return plan;
  }
}
