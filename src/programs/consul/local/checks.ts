// Decides when the probes of an agent run, and what their results change. This file has no I/O.

import { isDeepStrictEqual } from "node:util";
import type { CheckRecord, Definition } from "../store/records.ts";
import { NS_PER_MS } from "../store/schema.ts";
import { isIn, type Stored } from "../store/state.ts";
import { CHECKS, rightOf } from "../store/tables.ts";
import type { LocalRecords } from "./records.ts";

/** Consul's minimum and its default timeout. */
const INTERVAL_MS_MIN = 1000;
const TIMEOUT_MS_DEFAULT = 10_000;
/** A probe that hangs gives up its place after this time, whatever its check asks for. */
const TIMEOUT_MS_MAX = 60_000;
/** Concurrent probes, each with one socket. No permission and no user can take all places. */
const RUNS_MAX = 512;
const RUNS_PER_USER_MAX = 256;
const RUNS_PER_PERMISSION_MAX = 128;

/** The fields of a check that a probe sets. */
export interface CheckResult {
  readonly Status: string;
  readonly Output: string;
}

/** Calls the address of a check. Never rejects. */
export type Probe = (definition: Definition, timeoutMs: number) => Promise<CheckResult>;

interface Schedule {
  entry: Stored<CheckRecord>;
  readonly definition: Definition;
  /** The start of the next probe, by `nowMs`. */
  dueMs: number;
  /** Results in a row: positive for successes, negative for failures. */
  streak: number;
  isRunning: boolean;
}

/** Runs the HTTP, TCP and gRPC checks that are added to `records` from now on. */
export class CheckRunner {
  readonly #records: LocalRecords;
  readonly #probe: Probe;
  readonly #schedules = new Map<string, Schedule>();
  /** The number of running probes in each share. */
  readonly #runs = new Map<string, number>();
  /** The checks whose status is still that of an earlier process. */
  readonly #inherited = new Set<string>();

  constructor(records: LocalRecords, probe: Probe) {
    this.#records = records;
    this.#probe = probe;
    records.listeners.add(({ entries }) => {
      for (const entry of entries) if (isIn(CHECKS, entry)) this.#update(entry.key);
    });
  }

  /** Says that all results so far come from an earlier process. One failure ends such a result. */
  markInherited(): void {
    for (const key of this.#schedules.keys()) this.#inherited.add(key);
  }

  /** Makes those checks critical until they pass. Their services may have died with the host. */
  failInherited(): void {
    for (const key of this.#inherited) {
      const record = { ...this.#schedules.get(key)!.entry.record, Status: "critical", Output: "" };
      this.#records.change((plan) => plan.write(key, record));
    }
    this.#inherited.clear();
  }

  /** Starts the probes that are due, the longest waiting first. Resolves when those are done. */
  async tick(nowMs: number): Promise<void> {
    const due = [...this.#schedules.values()].filter(
      (each) => !each.isRunning && nowMs >= each.dueMs,
    );
    await Promise.all(due.sort((a, b) => a.dueMs - b.dueMs).map((each) => this.#run(each, nowMs)));
  }

  #update(key: string): void {
    const entry = this.#records.state.get<CheckRecord>(key);
    const definition = entry?.record.Definition;
    if (!definition || definition.TTL > 0) {
      this.#inherited.delete(key);
      return void this.#schedules.delete(key);
    }
    const schedule = this.#schedules.get(key);
    if (schedule && isDeepStrictEqual(schedule.definition, definition)) schedule.entry = entry;
    else
      this.#schedules.set(key, {
        entry,
        definition,
        dueMs: entry.seenMs,
        streak: 0,
        isRunning: false,
      });
  }

  async #run(schedule: Schedule, nowMs: number): Promise<void> {
    const { entry, definition } = schedule;
    const shares = new Map([
      ["all", RUNS_MAX],
      [rightOf(entry), RUNS_PER_PERMISSION_MAX],
    ]);
    if (entry.record.Owner !== "") shares.set(`user ${entry.record.Owner}`, RUNS_PER_USER_MAX);
    for (const [share, limit] of shares) if (this.#runs.get(share) === limit) return;
    this.#count(shares.keys(), 1);
    schedule.isRunning = true;
    schedule.dueMs = nowMs + Math.max(definition.Interval / NS_PER_MS, INTERVAL_MS_MIN);
    const timeoutMs =
      definition.Timeout > 0 ? Math.ceil(definition.Timeout / NS_PER_MS) : TIMEOUT_MS_DEFAULT;
    const result = await this.#probe(definition, Math.min(timeoutMs, TIMEOUT_MS_MAX));
    schedule.isRunning = false;
    this.#count(shares.keys(), -1);
    // The check may have been removed or replaced meanwhile.
    if (this.#schedules.get(entry.key) === schedule) this.#report(schedule, result);
  }

  #count(shares: Iterable<string>, change: number): void {
    for (const share of shares) {
      this.#runs.set(share, (this.#runs.get(share) ?? 0) + change);
      if (this.#runs.get(share) === 0) this.#runs.delete(share);
    }
  }

  #report(schedule: Schedule, result: CheckResult): void {
    const { definition, entry, streak } = schedule;
    const hasFailed = result.Status === "critical";
    schedule.streak = hasFailed ? Math.min(streak, 0) - 1 : Math.max(streak, 0) + 1;
    const failuresNeeded = this.#inherited.delete(entry.key)
      ? 1
      : definition.FailuresBeforeCritical;
    const needed = hasFailed ? failuresNeeded : definition.SuccessBeforePassing;
    const record = { ...entry.record, ...result };
    if (Math.abs(schedule.streak) < needed || isDeepStrictEqual(record, entry.record)) return;
    this.#records.change((plan) => plan.write(entry.key, record));
  }
}
