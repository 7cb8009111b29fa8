// Runs the checks that are registered with this agent, and writes their results when they change.

import { isDeepStrictEqual } from "node:util";
import type { WritePlan } from "../store/plan.ts";
import type { CheckRecord, Definition } from "../store/records.ts";
import { NS_PER_MS } from "../store/schema.ts";
import type { Stored } from "../store/state.ts";
import { checkKey, serviceKey } from "../store/tables.ts";
import type { AgentParts } from "./parts.ts";
import { type CheckResult, OUTPUT_CHARACTERS_MAX, runProbe } from "./probes.ts";

/** Consul's minimums and its default timeout. */
const INTERVAL_MS_MIN = 1000;
const DEREGISTER_MS_MIN = 60_000;
const TIMEOUT_MS_DEFAULT = 10_000;
/** A probe that hangs gives up its place after this time, whatever its check asks for. */
const TIMEOUT_MS_MAX = 60_000;
/** Concurrent runs, each with one socket. One service cannot take the places of all others. */
const RUNS_MAX = 512;
const RUNS_PER_SERVICE_MAX = 128;
/** An output often contains a time. Without a new status, it is written at most this often. */
const OUTPUT_INTERVAL_MS = 60_000;

/** What the agent remembers about one check. All times are by `nowMs`. */
interface Schedule {
  entry: Stored<CheckRecord>;
  readonly definition: Definition;
  /** The last renewal of the TTL, or the start of the last probe. */
  lastMs: number;
  criticalSinceMs: number;
  /** Results in a row: positive for successes, negative for failures. */
  streak: number;
  /** The last write that has marked the TTL as expired. */
  expiry: Promise<void> | null;
  isRunning: boolean;
}

/** The definitions come from the catalog, so a restarted agent continues its checks. */
export class CheckRunner {
  readonly #parts: AgentParts;
  readonly #schedules = new Map<string, Schedule>();
  /** The number of runs by service, and their sum. */
  readonly #runs = new Map<string, number>();
  #runCount = 0;

  constructor(parts: AgentParts) {
    this.#parts = parts;
    const { mirror, self } = parts;
    const prefix = checkKey(self.Node);
    mirror.listeners.add(({ entries, topics }) => {
      const all = () => [
        ...mirror.state.under(prefix),
        ...Array.from(this.#schedules.values(), ({ entry }) => entry),
      ];
      for (const { key } of topics === null ? all() : entries)
        if (key.startsWith(prefix)) this.#update(key);
    });
  }

  /** Restarts a TTL. Returns true if an expiry may have overwritten the caller's status. */
  async renew(key: string): Promise<boolean> {
    const schedule = this.#schedules.get(key);
    if (schedule === undefined || schedule.definition.TTL <= 0) return false;
    const { expiry } = schedule;
    [schedule.lastMs, schedule.expiry] = [this.#parts.nowMs(), null];
    await expiry;
    return expiry !== null;
  }

  /** Starts the checks that are due, the longest waiting first. Resolves when those are done. */
  async tick(): Promise<void> {
    const nowMs = this.#parts.nowMs();
    const due = [...this.#schedules.values()].filter(
      (each) => !each.isRunning && (this.#isDue(each, nowMs) || this.#isAbandoned(each, nowMs)),
    );
    await Promise.all(due.sort((a, b) => a.lastMs - b.lastMs).map((each) => this.#run(each)));
  }

  #update(key: string): void {
    const entry = this.#parts.mirror.state.get<CheckRecord>(key);
    const definition = entry?.record.IsLocal ? entry.record.Definition : null;
    if (!entry || !definition) return void this.#schedules.delete(key);
    let schedule = this.#schedules.get(key);
    if (
      schedule?.entry.createRevision !== entry.createRevision ||
      !isDeepStrictEqual(schedule.definition, definition)
    ) {
      const lastMs = entry.seenMs - Math.max(definition.Interval / NS_PER_MS, INTERVAL_MS_MIN);
      schedule = {
        entry,
        definition,
        lastMs,
        criticalSinceMs: Infinity,
        streak: 0,
        expiry: null,
        isRunning: false,
      };
      this.#schedules.set(key, schedule);
    }
    schedule.entry = entry;
    const isCritical = entry.record.Status === "critical";
    schedule.criticalSinceMs = isCritical
      ? Math.min(schedule.criticalSinceMs, entry.seenMs)
      : Infinity;
  }

  #isDue({ entry, definition: { TTL, Interval }, lastMs }: Schedule, nowMs: number): boolean {
    if (TTL <= 0) return nowMs >= lastMs + Math.max(Interval / NS_PER_MS, INTERVAL_MS_MIN);
    const startMs = Math.max(lastMs, entry.seenMs, this.#parts.mirror.reachableSinceMs);
    return entry.record.Status !== "critical" && nowMs >= startMs + TTL / NS_PER_MS;
  }

  /** True if the check has been critical for so long that its instance must be removed. */
  #isAbandoned({ entry, definition, criticalSinceMs }: Schedule, nowMs: number): boolean {
    const afterMs = definition.DeregisterCriticalServiceAfter / NS_PER_MS;
    if (afterMs <= 0 || entry.record.ServiceID === "") return false;
    const startMs = Math.max(criticalSinceMs, this.#parts.mirror.reachableSinceMs);
    return nowMs >= startMs + Math.max(afterMs, DEREGISTER_MS_MIN);
  }

  async #run(schedule: Schedule): Promise<void> {
    const { ServiceName } = schedule.entry.record;
    if (this.#runCount >= RUNS_MAX || this.#runs.get(ServiceName) === RUNS_PER_SERVICE_MAX) return;
    this.#count(ServiceName, 1);
    schedule.isRunning = true;
    if (this.#isAbandoned(schedule, this.#parts.nowMs())) await this.#deregister(schedule);
    else if (schedule.definition.TTL > 0) await (schedule.expiry = this.#expire(schedule));
    else await this.#probe(schedule);
    schedule.isRunning = false;
    this.#count(ServiceName, -1);
  }

  #count(service: string, change: number): void {
    this.#runCount += change;
    this.#runs.set(service, (this.#runs.get(service) ?? 0) + change);
    if (this.#runs.get(service) === 0) this.#runs.delete(service);
  }

  #deregister(schedule: Schedule): Promise<void> {
    return this.#write(schedule, (plan, { record }) => {
      if (this.#isAbandoned(schedule, plan.nowMs))
        plan.delete(serviceKey(record.Node, record.ServiceID));
    });
  }

  #expire(schedule: Schedule): Promise<void> {
    return this.#write(schedule, (plan, { key, record }) => {
      const last = record.Output && ` (last output before timeout follows): ${record.Output}`;
      const Output = `TTL expired${last}`.slice(0, OUTPUT_CHARACTERS_MAX);
      if (this.#isDue(schedule, plan.nowMs))
        plan.put(key, { ...record, Status: "critical", Output });
    });
  }

  async #probe(schedule: Schedule): Promise<void> {
    const { definition } = schedule;
    const timeoutMs =
      definition.Timeout > 0 ? Math.ceil(definition.Timeout / NS_PER_MS) : TIMEOUT_MS_DEFAULT;
    schedule.lastMs = this.#parts.nowMs();
    const result = await runProbe(
      definition,
      AbortSignal.timeout(Math.min(timeoutMs, TIMEOUT_MS_MAX)),
    );
    const hasFailed = result.Status === "critical";
    schedule.streak = hasFailed
      ? Math.min(schedule.streak, 0) - 1
      : Math.max(schedule.streak, 0) + 1;
    const needed = hasFailed ? definition.FailuresBeforeCritical : definition.SuccessBeforePassing;
    if (Math.abs(schedule.streak) < needed || !this.#isNews(schedule.entry, result)) return;
    await this.#write(schedule, (plan, { key, record }) => plan.put(key, { ...record, ...result }));
  }

  #isNews({ record, seenMs }: Stored<CheckRecord>, { Status, Output }: CheckResult): boolean {
    if (Status !== record.Status || record.Output === "") return true;
    return Output !== record.Output && this.#parts.nowMs() >= seenMs + OUTPUT_INTERVAL_MS;
  }

  /** Writes nothing if the check was removed or replaced meanwhile. Never rejects. */
  async #write(
    schedule: Schedule,
    planner: (plan: WritePlan, entry: Stored<CheckRecord>) => void,
  ): Promise<void> {
    const { writer, warn } = this.#parts;
    const { key } = schedule.entry;
    await writer
      .write((plan) =>
        this.#schedules.get(key) === schedule ? planner(plan, plan.get(key)!) : null,
      )
      .catch((error: unknown) => warn(`update ${key}`, error));
  }
}
