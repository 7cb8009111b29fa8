// The work that one agent does for all: expiry, repairs, and the copies of the registry.
// Each write is guarded, so it does no harm if two agents both take themselves for the janitor.

import { HttpError } from "../../../edge/http/exchange.ts";
import { copyInstance, pathsOf } from "../model/registry.ts";
import { dependentsOf, dueKeys, overdueRenewal, repair } from "../model/repair.ts";
import type { WritePlan } from "../store/plan.ts";
import type { ConsulState, Stored } from "../store/state.ts";
import { type Prefixes, REGISTRY } from "../store/tables.ts";
import type { AgentParts } from "./parts.ts";

/** Concurrent transactions: enough to share the cluster's disk syncs. */
const WORKERS_MAX = 32;
/** Tasks that a worker starts before it lets requests run. Most tasks find nothing to do. */
const TASKS_PER_TURN = 8;
/** Bounds the load on a cluster that refuses all tasks, as for a missing permission. */
const RETRIES_PER_TICK = 64;
/** The pause between checks that an overdue renewal is possible. The shortest TTL is 10 s. */
const PROBE_MS = 2000;
/** Of a key in the log. */
const LOGGED_CHARACTERS_MAX = 200;

/** A task is the key of a record to repair, or the registry key of an instance to copy. */
export class Janitor {
  readonly #parts: AgentParts;
  readonly #prefixes: Prefixes;
  readonly #tasks = new Set<string>();
  /** Tasks that wait for the next tick, so that they do not block the others. */
  readonly #failed = new Set<string>();
  readonly #workers = new Set<Promise<void>>();
  /** The state whose records have all been queued; null while another agent is the janitor. */
  #state: ConsulState | null = null;
  #nextProbeMs = -Infinity;

  constructor(parts: AgentParts, prefixes: Prefixes) {
    this.#parts = parts;
    this.#prefixes = prefixes;
    parts.mirror.listeners.add(({ entries }) => {
      if (this.#state === parts.mirror.state) this.#review(entries);
    });
  }

  /** Starts the work that is due, and resolves when no worker runs. Never rejects. */
  async tick(isOnDuty: boolean): Promise<void> {
    const { mirror, writer } = this.#parts;
    if (isOnDuty && this.#parts.nowMs() >= this.#nextProbeMs) await this.#probe();
    const isNew = this.#state !== mirror.state;
    this.#state = isOnDuty ? mirror.state : null;
    if (!isOnDuty) return this.#tasks.clear();
    for (const task of dueKeys(writer.newPlan())) this.#tasks.add(task);
    for (const task of [...this.#failed].slice(0, RETRIES_PER_TICK)) {
      this.#failed.delete(task);
      this.#tasks.add(task);
    }
    this.#review(isNew ? mirror.state.under("") : []);
    await Promise.all(this.#workers);
  }

  /** A session must not end because a full cluster has refused its renewals, at any agent. */
  async #probe(): Promise<void> {
    const { writer, nowMs, warn } = this.#parts;
    this.#nextProbeMs = nowMs() + PROBE_MS;
    const key = overdueRenewal(writer.newPlan());
    if (key === undefined) return;
    await writer.probeRenewal(key).catch((error: unknown) => warn("check for space", error));
  }

  #review(entries: readonly Stored[]): void {
    const { state } = this.#parts.mirror;
    for (const entry of entries) {
      if (entry.key.startsWith("state/")) this.#tasks.add(entry.key);
      for (const key of dependentsOf(state, entry, state.get(entry.key))) this.#tasks.add(key);
      if (this.#prefixes.registry === "") continue;
      for (const path of pathsOf(state, entry)) this.#tasks.add(REGISTRY.dir + path);
    }
    const count = Math.min(WORKERS_MAX - this.#workers.size, this.#tasks.size);
    for (let started = 0; started < count; started++) {
      const worker: Promise<void> = this.#work().finally(() => this.#workers.delete(worker));
      this.#workers.add(worker);
    }
  }

  async #work(): Promise<void> {
    const { platform } = this.#parts.client;
    let count = 0;
    // All workers iterate over the same set, and also get the tasks that are added meanwhile.
    for (const task of this.#tasks) {
      this.#tasks.delete(task);
      if (count++ % TASKS_PER_TURN === 0)
        await new Promise<void>((resolve) => platform.defer(resolve));
      await this.#run(task);
    }
  }

  async #run(task: string): Promise<void> {
    const { writer, warn } = this.#parts;
    const planner = (plan: WritePlan): void =>
      task.startsWith(REGISTRY.dir)
        ? copyInstance(plan, task.slice(REGISTRY.dir.length), this.#prefixes.own)
        : repair(plan, task);
    try {
      if ("conflict" in (await writer.attempt(planner))) this.#failed.add(task);
    } catch (error) {
      // A record that is too large to copy stays so until it changes.
      if (!(error instanceof HttpError)) this.#failed.add(task);
      warn(`update ${task.slice(0, LOGGED_CHARACTERS_MAX)}`, error);
    }
  }
}
