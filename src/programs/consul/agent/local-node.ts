// Connects an agent's own records to its disk, its probes and the catalog.
//
// As users see it:
// - A registration is acknowledged once `--data-dir`, or else memory, has it. It also waits up to
//   three seconds for the catalog.
// - Without a directory, a TTL can end up to a quarter early after a restart.
// - An instance that was registered through the catalog stays, even on an agent's node.
// - `DeregisterCriticalServiceAfter` is at least one minute, and needs the instance's agent.

import { orAborted } from "../../../client/transport/within.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { NodeResolver } from "../../../platform/node/resolver.ts";
import { CheckRunner } from "../local/checks.ts";
import { applyDefinitions, type Definitions } from "../local/config.ts";
import {
  adoptable,
  adoptTags,
  instancesToCompare,
  reconcile,
  reconcileDeadlines,
} from "../local/reconcile.ts";
import { LocalRecords } from "../local/records.ts";
import { limitGrowth, SHORT_OUTPUT_CHARACTERS, RECORDS_FRACTION } from "../model/writer.ts";
import { CALL_TIMEOUT_MS } from "../store/follower.ts";
import type { WritePlan } from "../store/plan.ts";
import { AgentDirectory, readDefinitions } from "./files.ts";
import type { AgentMembership } from "./membership.ts";
import type { AgentParts } from "./parts.ts";
import { runProbe } from "./probes.ts";

/** Instances that are sent at once, and refused ones that each tick tries again. */
const SENDS_MAX = 16;
/** A caller waits this long for the catalog to show its change. After that, the agent goes on. */
const SEND_WAIT_MS = 3000;
/** The agent's own records count this often, so that the catalog has room for them later. */
const LOCAL_WEIGHT = 3;
const HUNG = "the disk of --data-dir does not answer";

/** What the operator chooses about the agent's own state. */
export interface LocalOptions {
  /** An existing directory; "" for none. */
  readonly dataDir: string;
  readonly configDirs: readonly string[];
  /** See `LocalSettings`. */
  readonly outputDelayMs: number;
  readonly wallMs: () => number;
}

/** Runs never overlap. Each call gets a run that begins after the call, and may share it. */
function inRounds(work: () => Promise<void>): () => Promise<void> {
  let last = Promise.resolve();
  let isQueued = false;
  const run = (): Promise<void> => {
    isQueued = false;
    return work();
  };
  return () => {
    if (!isQueued) last = last.then(run, run);
    isQueued = true;
    return last;
  };
}

/** Invariant: the agent changes no instance in the catalog before it knows its own instances. */
export class LocalNode {
  readonly records: LocalRecords;
  /** False until the records have come from the disk or from the catalog. */
  isRestored = false;
  /** Set after a heartbeat could not be checked. The next tick asks the cluster itself. */
  doubtsWrites = false;
  /** Makes the catalog agree, if this process has the node. Never rejects. */
  readonly send = inRounds(() => this.#sendAll());
  /** Reads `--config-dir` again. Changes nothing if a file is not valid. @throws Error */
  readonly reload = inRounds(() => this.#reload());
  readonly #save = inRounds(() => this.#saveAll());
  readonly #parts: AgentParts;
  readonly #membership: AgentMembership;
  readonly #configDirs: readonly string[];
  readonly #directory: AgentDirectory | null;
  readonly #checks: CheckRunner;
  /** Why the cluster has refused an instance, by its id, the oldest attempt first. */
  readonly #failures = new Map<string, string>();
  #definitions: Definitions = { services: [], checks: [] };
  #configProblem: string | null = null;
  #diskProblem: string | null = null;
  /** In an outage, the last agent may have accepted heartbeats that the catalog does not show. */
  #hasSeenOutage = false;

  constructor(parts: AgentParts, membership: AgentMembership, options: LocalOptions) {
    const { mirror, self, nowMs } = parts;
    const { dataDir, wallMs, outputDelayMs } = options;
    this.#parts = parts;
    this.#membership = membership;
    this.#configDirs = options.configDirs;
    this.#directory = dataDir === "" ? null : new AgentDirectory(dataDir, self.Node);
    this.records = new LocalRecords({ node: self.Node, nowMs, wallMs, outputDelayMs });
    const resolver = new NodeResolver();
    parts.client.closed.addEventListener("abort", () => resolver.cancel());
    this.#checks = new CheckRunner(this.records, async (definition, timeoutMs) => {
      const { Status, Output } = await runProbe(definition, {
        signal: AbortSignal.timeout(timeoutMs),
        lookup: resolver.lookup,
      });
      const isFull = this.#usedFraction >= RECORDS_FRACTION;
      return { Status, Output: isFull ? Output.slice(0, SHORT_OUTPUT_CHARACTERS) : Output };
    });
    mirror.listeners.add(({ entries, topics }) => {
      for (const id of instancesToCompare(this.records, mirror.state, topics ? entries : undefined))
        this.records.unsent.add(id);
    });
  }

  /** Why the disk or the catalog lacks a change; null if nothing has failed. */
  get problem(): string | null {
    const [failure] = this.#failures.values();
    const ofCatalog = failure === undefined ? null : `the catalog is out of date: ${failure}`;
    return this.#diskProblem ?? this.#configProblem ?? ofCatalog;
  }

  /** Why callers cannot change the records now; null if they can. */
  get refusal(): string | null {
    if (this.isRestored && !this.#membership.hasRival) return null;
    return this.#membership.problem ?? "the agent has not read its instances from the catalog yet";
  }

  get #usedFraction(): number {
    const { mirror, bytesMax } = this.#parts;
    return Math.max(mirror.state.bytes, LOCAL_WEIGHT * this.records.state.bytes) / bytesMax;
  }

  /** Reads the agent's files. @throws Error with a remedy. */
  async open(): Promise<void> {
    const saved = await this.#directory?.load();
    if (saved) {
      this.records.restore(saved);
      this.#checks.markInherited();
      this.records.unsaved.clear();
      this.isRestored = true;
    }
    await this.reload();
  }

  /**
   * Applies a caller's plan at once, and restarts the TTLs at `renewed`. Resolves when the disk has
   * the change, and the catalog too unless the cluster is slow. @throws HttpError
   */
  async commit(plan: WritePlan, renewed: readonly string[], isHeartbeat: boolean): Promise<void> {
    limitGrowth(plan, this.#usedFraction, true);
    const isUrgent = this.records.commit(plan);
    for (const key of renewed) this.records.renew(key);
    // A heartbeat that waited for the disk or the cluster could make the next one late.
    if (isUrgent || !isHeartbeat) await this.flush();
  }

  /** Waits for the disk, and for a short time for the catalog. @throws HttpError 500 */
  async flush(): Promise<void> {
    const sent = orAborted(this.send(), AbortSignal.timeout(SEND_WAIT_MS)).catch(() => {});
    const [problem] = await Promise.all([this.#saveInTime(), this.#parts.mirror.isLate || sent]);
    if (problem !== null)
      throw new HttpError(500, `The change may be lost at a restart: ${problem}`);
  }

  /** Does the work that is due. With `needsCluster`, only the cluster can admit a heartbeat. */
  async tick(needsCluster: boolean): Promise<void> {
    const { mirror, writer, nowMs } = this.#parts;
    const { records } = this;
    const probes = this.#checks.tick(nowMs());
    this.#hasSeenOutage ||= mirror.problem !== null;
    let isRefusing = this.refusal !== null || (needsCluster && mirror.isLate);
    // An outage may just have begun.
    if (!isRefusing && needsCluster && (this.doubtsWrites || records.hasExpiry)) {
      this.doubtsWrites = false;
      isRefusing = !(await writer.checksWrites(SEND_WAIT_MS));
    }
    if (isRefusing) records.excuse();
    records.advance();
    for (const id of [...this.#failures.keys()].slice(0, SENDS_MAX)) records.unsent.add(id);
    await Promise.all([probes, this.send(), this.#saveInTime()]);
  }

  async #reload(): Promise<void> {
    const definitions = await readDefinitions(this.#configDirs);
    if (this.isRestored) this.#define(definitions);
    this.#definitions = definitions;
    this.#configProblem = null;
  }

  #define(definitions: Definitions): void {
    this.records.change((plan) => applyDefinitions(plan, this.records.node, definitions));
  }

  #adopt(): void {
    this.records.restore(
      adoptable(this.#parts.mirror.state, this.records.node, !this.#hasSeenOutage),
    );
    this.#checks.markInherited();
    this.isRestored = true;
    try {
      this.#define(this.#definitions);
    } catch (error) {
      this.#configProblem = `cannot apply --config-dir: ${(error as Error).message}`;
    }
  }

  /** Returns why the disk lacks a change that was made before this call, or null. */
  async #saveInTime(): Promise<string | null> {
    if (this.#directory === null) this.records.unsaved.clear();
    else if (this.isRestored && this.#diskProblem !== HUNG) {
      await orAborted(this.#save(), AbortSignal.timeout(CALL_TIMEOUT_MS)).catch(
        () => (this.#diskProblem = HUNG),
      );
    }
    return this.#diskProblem;
  }

  async #saveAll(): Promise<void> {
    const { records } = this;
    const ids = [...records.unsaved];
    records.unsaved.clear();
    try {
      await this.#directory!.save(ids.map((id) => records.instance(id)));
      this.#diskProblem = null;
    } catch (error) {
      for (const id of ids) records.unsaved.add(id);
      this.#diskProblem = `cannot write to --data-dir: ${(error as Error).message}`;
    }
  }

  async #sendAll(): Promise<void> {
    const { mirror, writer, client } = this.#parts;
    const maySend = (): boolean =>
      mirror.problem === null && this.#membership.holdsNode(writer.newPlan());
    if (!maySend()) return;
    if (!this.isRestored) this.#adopt();
    if (this.#membership.wasDown) this.#checks.failInherited();
    // A failing check of the node must be there before the instances that it takes out of service.
    if (this.records.unsent.has("")) await this.#sendOne("");
    for (const ids = [...this.records.unsent]; ids.length > 0 && maySend();) {
      await Promise.all(ids.splice(0, SENDS_MAX).map((id) => this.#sendOne(id)));
      await new Promise<void>((resolve) => client.platform.defer(resolve));
    }
  }

  async #sendOne(ID: string): Promise<void> {
    const { mirror, writer } = this.#parts;
    const { records } = this;
    const planner = (plan: WritePlan): void => {
      if (!this.#membership.holdsNode(plan)) throw new Error("the agent does not have its node");
      adoptTags(records, plan.state, ID);
      reconcile(plan, records, ID);
      reconcileDeadlines(
        plan,
        records.node,
        this.#directory ? { ID, Checks: [] } : records.instance(ID),
      );
    };
    records.unsent.delete(ID);
    try {
      await writer.ensure(planner);
      adoptTags(records, mirror.state, ID);
      this.#failures.delete(ID);
    } catch (error) {
      this.#failures.delete(ID);
      this.#failures.set(ID, (error as Error).message);
    }
  }
}
