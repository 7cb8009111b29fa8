import type { RequestError } from "../../state/kv/errors.ts";
import { durationText } from "../../base/units.ts";
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { type CompactionPlan, PeriodicPlan, RevisionPlan } from "./plans.ts";

/** Automatic compaction (etcd: --auto-compaction-mode and -retention). Amounts are above 0. */
export type AutoCompaction =
  | { readonly mode: "off" }
  | { readonly mode: "periodic"; readonly retentionMs: number }
  | { readonly mode: "revision"; readonly retentionRevisions: number };

export interface AutoCompactorOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly plan: CompactionPlan;
  /** The store's newest revision. */
  readonly revision: () => number;
  /** Only the leader compacts. Followers also take samples, so that they can take over. */
  readonly isLeader: () => boolean;
  /** Proposes a compaction. `done` gets the error, or null. */
  readonly compact: (revision: number, done: (error: RequestError | null) => void) => void;
}

/** The plan of a configuration that is not off. `nowMs`: when the member starts (monotonic). */
export function planOf(
  config: Exclude<AutoCompaction, { mode: "off" }>,
  nowMs: number,
): CompactionPlan {
  return config.mode === "periodic"
    ? new PeriodicPlan(config.retentionMs, nowMs)
    : new RevisionPlan(config.retentionRevisions);
}

/** Periodically checks its plan, and proposes a compaction when one is due. */
export class AutoCompactor {
  readonly #options: AutoCompactorOptions;
  #timer: TimerHandle | null = null;
  #isStopped = false;

  constructor(options: AutoCompactorOptions) {
    this.#options = options;
  }

  /** To be called once, when the log is applied: the first sample has to be the newest revision. */
  start(): void {
    this.#rest();
  }

  stop(): void {
    this.#isStopped = true;
    if (this.#timer !== null) this.#options.clock.cancelTimer(this.#timer);
  }

  #rest(): void {
    const { clock, plan, revision } = this.#options;
    plan.sample?.(revision());
    this.#timer = clock.startTimer(plan.intervalMs, this.#check);
  }

  readonly #check = (): void => {
    this.#timer = null;
    if (this.#isStopped) return;
    const { clock, plan, revision, isLeader } = this.#options;
    const due = isLeader() ? plan.due(clock.monotonicMs(), revision()) : 0;
    if (due === 0) this.#rest();
    else this.#compact(due);
  };

  #compact(revision: number): void {
    const { clock, logger, plan, compact } = this.#options;
    const { name, intervalMs } = plan;
    const fields = { revision, ...plan.fields };
    const startMs = clock.monotonicMs();
    logger.log("info", `starting auto ${name} compaction`, fields);
    compact(revision, (error) => {
      if (this.#isStopped) return;
      const nowMs = clock.monotonicMs();
      // "compacted": a client has already compacted this far.
      if (error === null || error === "compacted") {
        const took = durationText(nowMs - startMs);
        logger.log("info", `completed auto ${name} compaction`, { ...fields, took });
        plan.compacted(nowMs, revision);
      } else {
        logger.log("warn", `failed auto ${name} compaction`, {
          ...fields,
          "retry-interval": durationText(intervalMs),
          error: WIRE_ERRORS[error].message,
        });
      }
      this.#rest();
    });
  }
}
