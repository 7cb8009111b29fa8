import { DiskWait } from "../../platform/disk-reads.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Counter } from "../../platform/metrics.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import type { PageScrub } from "../../storage/bolt/checksums/page-scrub.ts";
import { listSegments } from "../../storage/wal/segments.ts";
import { checkingSegment } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { DamageError } from "../start-error.ts";
import type { ReplicaStorage } from "../storage/replica-storage.ts";
import { damagedPart } from "./damage.ts";
import type { Routine, Steps } from "./routine.ts";

/**
 * The database bytes that one round verifies. They cost 50 ms of CPU. At the default interval, 1
 * GiB takes 80 minutes.
 */
export const ROUND_BYTES = 64 * 1024 * 1024;

export interface ScrubberOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly storage: ReplicaStorage;
  /** WAL segments that no start needs any more. They are verified once, after the start. */
  readonly oldSegments: readonly string[];
  /** The replica's writes, which take precedence over scrubbing. */
  readonly writes: () => Writes;
}

/** Verifies the checksums of a replica's files, a part of them in each round. */
export class Scrubber {
  readonly #options: ScrubberOptions;
  readonly #pages: PageScrub;
  readonly #scrubbedBytes: Counter;
  /** The segment that was verified last. */
  #segment = "";

  constructor(options: ScrubberOptions) {
    this.#options = options;
    this.#pages = options.storage.backend.newScrub();
    this.#scrubbedBytes = options.platform.metrics.counter({
      name: "skein_scrubbed_bytes_total",
      help: "Bytes of the database that were read in the background against their checksums.",
    });
  }

  /** Verifies the next part of the database and one WAL segment. Returns the damage, or null. */
  *round(routine: Routine): Steps<Error | null> {
    const { platform, storage } = this.#options;
    const path = `${storage.snapDir}/db`;
    try {
      if (!platform.disk.existsSync(path)) {
        const remedy = "If it was moved, put it back. Otherwise start this member with --rejoin.";
        return new DamageError("database", `${path} was deleted`, remedy);
      }
      yield* this.#database(routine);
      yield* this.#nextSegment(routine);
    } catch (error) {
      if (damagedPart(error) !== null) return error as Error;
      if (!(error instanceof DiskError)) throw error;
      // A segment may have been purged meanwhile.
      if (error.code === "ENOENT") return null;
      platform.logger.log("warn", "cannot verify a file of this member", { error: error.message });
    }
    return null;
  }

  *#database(routine: Routine): Steps<void> {
    const pages = this.#pages;
    let bytes = 0;
    try {
      yield* this.#throttled(routine, () =>
        this.#options.platform.disk.reads.attempt(() => {
          bytes += pages.verify();
          return pages.isAtStart || bytes >= ROUND_BYTES ? "done" : "again";
        }),
      );
    } finally {
      this.#scrubbedBytes.add(bytes);
    }
  }

  /** The last segment is left out, because a write in flight would look like damage. */
  *#nextSegment(routine: Routine): Steps<void> {
    const { platform, config, oldSegments } = this.#options;
    const place = { disk: platform.disk, dir: config.walDir };
    const names = listSegments(place.disk, place.dir)
      .slice(0, -1)
      .map(({ name }) => name)
      .filter((name) => !oldSegments.includes(name));
    const next = names.find((name) => name > this.#segment) ?? names[0];
    if (next === undefined) return;
    this.#segment = next;
    const work = checkingSegment(place, next);
    try {
      yield* this.#throttled(routine, () => {
        const next = platform.disk.reads.step(work);
        if (next instanceof DiskWait) return next;
        return next.done === true ? "done" : "again";
      });
    } catch (error) {
      // The next round finds it again, so that the member reports it for as long as it exists.
      if (damagedPart(error) !== null) this.#segment = names[names.indexOf(next) - 1] ?? "";
      throw error;
    } finally {
      work.return();
    }
  }

  /** Calls `step` in background time slices until it is done. Rethrows what it throws. */
  *#throttled(routine: Routine, step: () => StepOutcome): Steps<void> {
    const scheduler = this.#options.platform.scheduler.throttled(this.#options.writes);
    try {
      const failure = yield* routine.request<unknown>((_platform, done) => {
        const task = {
          step: (): StepOutcome => {
            let outcome: unknown = null;
            try {
              const state = step();
              if (state !== "done") return state;
            } catch (error) {
              outcome = error;
            }
            // Deferred, so that the scheduler is not stopped inside its own task.
            this.#options.platform.clock.defer(() => done(outcome));
            return "done";
          },
        };
        scheduler.add(task);
      });
      if (failure !== null) throw failure;
    } finally {
      scheduler.stop();
    }
  }
}
