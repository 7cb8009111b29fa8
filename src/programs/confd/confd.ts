// Keeps files up to date: once, at an interval, or after each change of their keys.
//
// Behavior that the guide leaves out:
// - At SIGTERM, an update that has begun gets 20 seconds to finish, with its reload.
// - Keys below a hidden v2 node, such as `/_a`, are read separately, and so possibly at another
//   revision.

import { setMaxListeners } from "node:events";
import { readFile } from "node:fs/promises";
import { bufferText, byteBuffer } from "../../base/text.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Counter, Gauge, Labelled, Metrics } from "../../platform/metrics.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import { pause } from "../common/pause.ts";
import { type Backend, BackendError, firstOf, type Reading } from "./backend.ts";
import { templateFunctions } from "./functions.ts";
import { CommandError, describeChange, findChange, install, runCommand } from "./install.ts";
import { cleanPath } from "./key-functions.ts";
import type { Dialect } from "./number-functions.ts";
import { ConfigError, type Resource } from "./resource.ts";
import { render } from "./template/evaluator.ts";
import { TemplateError } from "./template/values.ts";

/** The pause before a rendering in watch mode, so that a burst of changes causes few reloads. */
const SETTLE_MS = 100;
/** The health check reads this key, which need not exist. */
const PROBE_PATH = "/skein-confd-health";
const PROBE_TIMEOUT_MS = 3000;

export interface ConfdOptions {
  readonly backend: Backend;
  readonly dialect: Dialect;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Ends the work. A file whose check has begun is still installed and reloaded. */
  readonly signal: AbortSignal;
  /** If set, it gets the diff of each pending change, and no file is changed. */
  readonly showDiff?: ((diff: Buffer) => void) | undefined;
  /** Runs neither `check_cmd` nor `reload_cmd`. */
  readonly isSyncOnly?: boolean;
  readonly keepsStageFile?: boolean;
}

/** Renders resources and installs the results. It logs and counts failures, and continues. */
export class Confd {
  readonly #options: ConfdOptions;
  /** By destination: why the last pass failed. */
  readonly #failures = new Map<string, string>();
  /** By destination: why its program still has an older file. Only a reload clears this. */
  readonly #failedReloads = new Map<string, string>();
  readonly #passes: Labelled<Counter>;
  readonly #lastSuccess: Labelled<Gauge>;
  #configProblem: string | undefined;

  constructor(options: ConfdOptions) {
    this.#options = options;
    // Each resource listens to it.
    setMaxListeners(0, options.signal);
    this.#passes = options.metrics.counters({
      name: "skein_confd_passes_total",
      help: "Attempts to bring a file up to date, by result.",
      labels: ["dest", "result"],
    });
    this.#lastSuccess = options.metrics.gauges({
      name: "skein_confd_last_success_timestamp_seconds",
      help: "When a file was last updated or found to be up to date.",
      labels: ["dest"],
    });
  }

  /** Processes each resource once, in order. Returns whether all succeeded. */
  async once(resources: readonly Resource[]): Promise<boolean> {
    let isOk = true;
    for (const resource of resources) isOk = (await this.#pass(resource)).isOk && isOk;
    return isOk;
  }

  /** Repeats `once` until the signal aborts. `reload` gives the resources of the later rounds. */
  async poll(
    first: readonly Resource[],
    reload: () => Promise<readonly Resource[]>,
    intervalMs: number,
  ): Promise<void> {
    const { signal, logger } = this.#options;
    for (let resources = first; !signal.aborted;) {
      await this.once(resources);
      await pause(intervalMs, signal);
      try {
        resources = await reload();
        this.#configProblem = undefined;
      } catch (error) {
        if (!(error instanceof ConfigError)) throw error;
        this.#configProblem = error.message;
        logger.log("error", "keeping the previous template resources", { error: error.message });
      }
      for (const problems of [this.#failures, this.#failedReloads]) {
        for (const dest of problems.keys()) {
          if (!resources.some((each) => each.dest === dest)) problems.delete(dest);
        }
      }
    }
  }

  /** Processes each resource now and after each change of its keys, until the signal aborts. */
  async watch(resources: readonly Resource[]): Promise<void> {
    // The first round is in order, because the check of one file may need an earlier file.
    const followers: Promise<void>[] = [];
    for (const resource of resources) {
      followers.push(this.#follow(resource, await this.#pass(resource)));
    }
    await Promise.all(followers);
  }

  /** Why a file may be out of date; null if there is no reason. */
  async problem(): Promise<string | null> {
    const [failure] = [...this.#failures, ...this.#failedReloads];
    if (failure !== undefined) return failure.join(": ");
    if (this.#configProblem !== undefined) return this.#configProblem;
    try {
      await this.#options.backend.read([PROBE_PATH], AbortSignal.timeout(PROBE_TIMEOUT_MS));
      return null;
    } catch (error) {
      const isDenied = error instanceof BackendError && error.isDenied;
      return isDenied ? null : `the backend does not answer: ${(error as Error).message}`;
    }
  }

  async #follow(resource: Resource, first: Outcome): Promise<void> {
    const { signal } = this.#options;
    let failures = 0;
    for (let outcome = first; !signal.aborted; outcome = await this.#pass(resource)) {
      const retryMs = backoffMs("configuration", failures);
      const waits = outcome.changed === undefined ? [] : [outcome.changed];
      // The cause of a failure can also end without a change of the keys.
      if (!outcome.isOk)
        waits.push(async (own) => {
          await pause(retryMs, own);
        });
      try {
        await firstOf(signal, waits);
      } catch (error) {
        this.#fail(resource, "backend", error);
        await pause(retryMs, signal);
      }
      failures = outcome.isOk ? 0 : failures + 1;
      await pause(SETTLE_MS, signal);
    }
  }

  async #pass(resource: Resource): Promise<Outcome> {
    const { backend, dialect, signal } = this.#options;
    const { src, dest, paths } = resource;
    let step: Step = "backend";
    let changed: Outcome["changed"];
    try {
      signal.throwIfAborted();
      const reading = paths.length === 0 ? NO_KEYS : await backend.read(paths, signal);
      changed = reading.changed;
      step = "template";
      const functions = templateFunctions(withoutPrefix(reading.values, resource.prefix), dialect);
      const text = await render(src, bufferText(await readFile(src)), { functions, signal });
      step = "write";
      const result = await this.#apply(resource, byteBuffer(text));
      this.#failures.delete(dest);
      if (result === "updated") {
        step = "reload";
        await this.#reload(resource);
      }
      this.#passes.with(dest, result).add(1);
      if (!this.#failedReloads.has(dest)) this.#lastSuccess.with(dest).set(Date.now() / 1000);
      return { isOk: true, changed };
    } catch (error) {
      const isCheck = step === "write" && error instanceof CommandError;
      this.#fail(resource, isCheck ? "check" : step, error);
      return { isOk: false, changed };
    }
  }

  async #apply(resource: Resource, content: Buffer): Promise<"unchanged" | "pending" | "updated"> {
    const { showDiff, isSyncOnly = false, keepsStageFile = false } = this.#options;
    const logger = this.#options.logger.with({ dest: resource.dest });
    const change = await findChange(resource, content);
    if (change === undefined) return "unchanged";
    if (showDiff !== undefined) {
      showDiff(await describeChange(resource.dest, change));
      return "pending";
    }
    const options = { logger, skipsCheck: isSyncOnly, keepsStageFile };
    if (!(await install(resource, change, options))) return "unchanged";
    logger.log("info", "updated a file");
    return "updated";
  }

  /** A failed reload is not repeated: the command may be a restart that always reports failure. */
  async #reload({ dest, reloadCmd }: Resource): Promise<void> {
    const { logger, isSyncOnly } = this.#options;
    if (reloadCmd !== "" && isSyncOnly !== true) await runCommand("reload_cmd", reloadCmd, logger);
    this.#failedReloads.delete(dest);
  }

  /** @throws `error` if it is a bug. */
  #fail({ dest }: Resource, step: Step, error: unknown): void {
    const { signal, logger } = this.#options;
    if (signal.aborted && (step === "backend" || step === "template")) return;
    const known = [BackendError, TemplateError, CommandError];
    const isExpected = known.some((kind) => error instanceof kind) || "code" in (error as Error);
    if (!isExpected) throw error;
    const { message } = error as Error;
    (step === "reload" ? this.#failedReloads : this.#failures).set(dest, message);
    this.#passes.with(dest, `${step}_failed`).add(1);
    const what = step === "reload" ? "cannot reload after an update" : "cannot update a file";
    logger.log("error", what, { dest, error: message });
  }
}

type Step = "backend" | "template" | "write" | "check" | "reload";

interface Outcome {
  readonly isOk: boolean;
  /** Undefined if the keys could not be read. */
  readonly changed: Reading["changed"] | undefined;
}

const NO_KEYS: Reading = {
  values: new Map(),
  changed: (signal) => new Promise((resolve) => signal.addEventListener("abort", () => resolve())),
};

/** Leaves out keys with `..`. A user who may write only `/a/` could set `/b` as `/a/../b`. */
function withoutPrefix(values: Reading["values"], prefix: string): Map<string, string> {
  const kept = [...values].filter(([key]) => !key.split("/").includes(".."));
  return new Map(kept.map(([key, value]) => [cleanPath(`/${key.slice(prefix.length)}`), value]));
}
