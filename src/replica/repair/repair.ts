// The repair of a member whose replica is closed. See docs/decisions/0035-self-repair.md.

import type { Counter, Labelled } from "../../platform/metrics.ts";
import type { MemberConfig } from "../config.ts";
import type { DamagedPart } from "../start-error.ts";
import { damagedPart, JoinedBefore, reasonOf } from "./damage.ts";
import { type RepairContext, RepairRefused, RepairUnsupported } from "./find-majority.ts";
import { rejoin } from "./rejoin.ts";
import { replaceDatabase } from "./replace-database.ts";
import { Routine, type Steps } from "./routine.ts";

/** A start may find the database damaged, and then the log. More repairs would only repeat. */
const REPAIRS_MAX = 3;

/** Runs the repairs of one start, one at a time. */
export class Repairs {
  readonly #platform: RepairContext["platform"];
  readonly #peerPort: RepairContext["peerPort"];
  readonly #routine: Routine;
  readonly #repaired: Labelled<Counter>;
  #count = 0;
  #isRunning = false;
  #isStopped = false;

  constructor(platform: RepairContext["platform"], peerPort: RepairContext["peerPort"]) {
    this.#platform = platform;
    this.#peerPort = peerPort;
    this.#routine = new Routine(platform);
    this.#repaired = platform.metrics.counters({
      name: "skein_self_repairs_total",
      help: "Repairs that this member has completed, by the damaged part: database or log.",
      labels: ["part"],
    });
    // A series must exist before its first repair, or increase() would not see that.
    for (const part of ["database", "log"]) this.#repaired.with(part).add(0);
    const help = "Whether this member is being repaired.";
    const running = { name: "skein_self_repair_in_progress", help, type: "gauge" } as const;
    platform.metrics.sampled(running, () => Number(this.#isRunning));
  }

  /**
   * Repairs what made a start fail with `cause`. `done` gets null if the start can go on, and
   * otherwise `cause` or a new error. It may be called synchronously.
   */
  repair(config: MemberConfig, cause: Error, done: (error: Error | null) => void): void {
    const part = damagedPart(cause);
    const isAllowed = config.selfRepair !== "off" && !config.forceNewCluster;
    this.#count += 1;
    if (part === null || !isAllowed || this.#count > REPAIRS_MAX) return done(cause);
    const platform = this.#platform;
    const context = { platform, config, routine: this.#routine, peerPort: this.#peerPort };
    const fields = { part, error: reasonOf(cause) };
    platform.logger.log("warn", "this member is damaged; trying to repair it", fields);
    this.#isRunning = true;
    this.#routine.run(this.#repair(context, part), (error) => {
      this.#isRunning = false;
      if (!(error instanceof RepairRefused)) return done(this.#isStopped ? cause : error);
      platform.logger.log("warn", "cannot repair this member", { reason: error.message });
      done(cause instanceof JoinedBefore && error instanceof RepairUnsupported ? null : cause);
    });
  }

  /** Ends the repair in flight at its next safe point. The next start continues it. */
  stop(): void {
    this.#isStopped = true;
    this.#routine.stop();
  }

  *#repair(context: RepairContext, damaged: DamagedPart): Steps<void> {
    const { clock, logger } = this.#platform;
    const beganMs = clock.monotonicMs();
    let part = damaged;
    try {
      if (part === "database") yield* replaceDatabase(context);
    } catch (error) {
      if (damagedPart(error) !== "log") throw error;
      logger.log("warn", "the log is damaged too", { error: reasonOf(error as Error) });
      part = "log";
    }
    if (part === "log") yield* rejoin(context);
    this.#repaired.with(part).add(1);
    const took = `${Math.round(clock.monotonicMs() - beganMs)}ms`;
    const kept = `${context.config.dataDir}/member/damaged`;
    logger.log("warn", "repaired this member; check its disk", { part, took, "old-files": kept });
  }
}
