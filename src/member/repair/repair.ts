// The repair of a member whose replica is closed. See docs/design/damage.md#self-repair.

import type { Counter, Labelled } from "../../platform/metrics.ts";
import type { MemberConfig } from "../../replica/config.ts";
import {
  type DamagedPart,
  majorityRecovery,
  MissingDataError,
  StartError,
} from "../../replica/start-error.ts";
import { damagedPart, reasonOf } from "../../replica/repair/damage.ts";
import { NoMemberRefusal, type RepairContext, RepairRefused } from "./find-majority.ts";
import { readingPast } from "./own-past.ts";
import { rejoin } from "./rejoin.ts";
import { replaceDatabase } from "./replace-database.ts";
import type { Steps } from "../../replica/repair/routine.ts";

/**
 * The most repairs in one start. A start may find the database damaged, and then the log. Further
 * repairs would only repeat these.
 */
const REPAIRS_MAX = 3;

type Parts = Pick<RepairContext, "platform" | "routine" | "peerPort">;

/** Runs the repairs of one start, one at a time. */
export class Repairs {
  /** What the running repair waits for; empty if it does not wait. */
  obstacle = "";
  readonly #parts: Parts;
  readonly #onRepair: () => void;
  readonly #repaired: Labelled<Counter>;
  #count = 0;
  #isRunning = false;

  /** `onRepair` is called when a repair begins. */
  constructor(parts: Parts, onRepair: () => void) {
    const { platform } = parts;
    this.#parts = parts;
    this.#onRepair = onRepair;
    this.#repaired = platform.metrics.counters({
      name: "skein_self_repairs_total",
      help: "Repairs that this member has completed, by the damaged part: database or log.",
      labels: ["part"],
    });
    // A series must exist before the first repair, or Prometheus' increase() misses that repair.
    for (const part of ["database", "log"]) this.#repaired.with(part).add(0);
    const help = "Whether this member is being repaired.";
    const running = { name: "skein_self_repair_in_progress", help, type: "gauge" } as const;
    platform.metrics.sampled(running, () => Number(this.#isRunning));
  }

  /**
   * Repairs what made a start fail with `cause`, if there is a cause. If the routine is stopped,
   * the next start continues the repair.
   * @throws `cause` if no repair is allowed or possible; StartError for another history; DiskError.
   */
  *cure(config: MemberConfig, cause: Error | null): Steps<void> {
    if (cause === null) return;
    const { platform, routine, peerPort } = this.#parts;
    const { logger } = platform;
    const isRequested = config.rejoin && cause instanceof MissingDataError;
    const part = isRequested ? "log" : damagedPart(cause);
    const isAllowed = config.selfRepair !== "off" && !config.forceNewCluster;
    if (isRequested && !isAllowed) throw cannotRejoin(config, "self-repair is off for this start");
    this.#count += 1;
    if (part === null || !isAllowed || this.#count > REPAIRS_MAX) throw cause;
    const fields = { part, error: reasonOf(cause) };
    logger.log("warn", "this member is damaged; trying to repair it", fields);
    this.#isRunning = true;
    this.#onRepair();
    try {
      const past = yield* routine.sliced(readingPast(platform.disk, config));
      const onWait = this.#onWait;
      yield* this.#repair({ platform, routine, peerPort, config, past, isRequested, onWait }, part);
    } catch (error) {
      if (!(error instanceof RepairRefused)) throw error;
      logger.log("warn", "cannot repair this member", { reason: error.message });
      // A damaged database is replaced under the old id, and its repair may be postponed.
      if (error instanceof NoMemberRefusal && part === "log") throw noMember(error.message);
      throw isRequested ? cannotRejoin(config, error.message) : cause;
    } finally {
      this.#isRunning = false;
      this.obstacle = "";
    }
    routine.throwIfStopped();
  }

  readonly #onWait = (message: string, reason: string): void => {
    const isNew = reason !== "" && reason !== this.obstacle;
    if (isNew) this.#parts.platform.logger.log("warn", message, { reason });
    this.obstacle = reason;
  };

  *#repair(context: RepairContext, damaged: DamagedPart): Steps<void> {
    const { clock, logger } = context.platform;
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

function noMember(reason: string): StartError {
  return new StartError(
    `this member cannot rejoin its cluster: ${reason}`,
    "Only a member of the cluster can rejoin, at the peer URLs that skeinctl member list shows. " +
      "Check --initial-advertise-peer-urls. If it is not listed, add it with skeinctl member " +
      "add, move its data directory aside, and start it with the flags that this command " +
      "prints, without --rejoin. With a cluster folder, use skeinctl member provision instead.",
  );
}

function cannotRejoin(config: MemberConfig, reason: string): StartError {
  return new StartError(
    `this member cannot rejoin its cluster: ${reason}`,
    "Try again when the other members are a healthy majority, or remove this member from the " +
      "cluster, add it again, and start it without --rejoin. If a majority has lost its data, " +
      `${majorityRecovery(config)}.`,
  );
}
