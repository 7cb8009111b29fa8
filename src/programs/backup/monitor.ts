import { EtcdError } from "../../client/index.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Counter, Labelled, Metrics } from "../../platform/metrics.ts";
import { type Backup, isAhead } from "./catalog.ts";

/** A continuous backup that is older is unhealthy. It leaves time for a restart of the cluster. */
const CONTINUOUS_AGE_MAX_MS = 120_000;
/** A backup is late when it has missed one whole interval. */
export const INTERVALS_MAX = 2;
/** How often a lasting problem is logged again. */
const WARNING_INTERVAL_MS = 30_000;
const OPERATIONS = ["stream", "store", "snapshot", "hash", "retention", "status"] as const;
const LOGIN_ERRORS = ["AuthFailed", "PermissionDenied", "UserEmpty"];
/** What to do if the cluster refuses the backup's user. */
export const LOGIN_REMEDY = "Give --user a user with the root role, and its password.";

/** What can fail; a label of `skein_backup_failures_total`. */
export type Operation = (typeof OPERATIONS)[number];

export interface MonitorOptions {
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly snapshotIntervalMs: number;
  readonly flushIntervalMs: number;
}

/** The metrics, the health and the log of failures. They describe only what is durable. */
export class Monitor {
  readonly gaps: Counter;
  readonly writtenBytes: Counter;
  /** Failed attempts to use the target so far. */
  storeFailures = 0;
  /** The id of a backup that is known not to be restorable, or null. */
  unrestorableId: string | null = null;
  /** The last error of each endpoint that has refused the login or the user's permissions. */
  readonly refusals = new Map<string, string>();
  readonly #options: MonitorOptions;
  readonly #newest: () => Backup | null;
  readonly #failures: Labelled<Counter>;
  readonly #obstacle: () => string | null;
  #lastFailure = "";
  /** Throttles the warnings about the present problem; null without a problem. */
  #logThrottle: LogThrottle | null = null;

  /** `obstacle` tells why the newest backup cannot be extended or restored now, or is null. */
  constructor(options: MonitorOptions, newest: () => Backup | null, obstacle: () => string | null) {
    const { metrics, snapshotIntervalMs } = options;
    this.#options = options;
    this.#newest = newest;
    this.#obstacle = obstacle;
    const named = (name: string, help: string) => ({ name: `skein_backup_${name}`, help });
    const gauge = (name: string, help: string, read: () => number | undefined): void =>
      metrics.sampled({ ...named(name, help), type: "gauge" }, () => read() ?? 0);
    const restorable = () => (newest()?.id === this.unrestorableId ? null : newest());
    gauge(
      "last_success_timestamp_seconds",
      "Everything that was committed before this time can be restored.",
      () => (restorable()?.end.completeMs ?? 0) / 1000,
    );
    gauge(
      "last_snapshot_timestamp_seconds",
      "When the newest stored snapshot began.",
      () => (newest()?.start.completeMs ?? 0) / 1000,
    );
    gauge("age_limit_seconds", "An older backup is unhealthy.", () => this.ageMaxMs / 1000);
    gauge("snapshot_interval_seconds", "--snapshot-interval.", () => snapshotIntervalMs / 1000);
    gauge(
      "revision",
      "The newest revision that can be restored.",
      () => restorable()?.end.revision,
    );
    gauge("healthy", "1 while /health passes.", () => Number(this.problem(Date.now()) === null));
    this.gaps = metrics.counter(named("gaps_total", "Times that changes could not be continued."));
    this.writtenBytes = metrics.counter(named("written_bytes_total", "Bytes of stored files."));
    const failures = named("failures_total", "Failed attempts, which are repeated.");
    this.#failures = metrics.counters({ ...failures, labels: ["operation"] });
    // A series must exist before its first failure, or increase() would not see that.
    for (const operation of OPERATIONS) this.#failures.with(operation).add(0);
  }

  /** The age above which the newest backup is unhealthy. */
  get ageMaxMs(): number {
    const { flushIntervalMs } = this.#options;
    return Math.max(CONTINUOUS_AGE_MAX_MS, INTERVALS_MAX * flushIntervalMs);
  }

  failed(operation: Operation, error: Error, endpoint?: string): void {
    const fields = { operation, endpoint, error: error.message, remedy: remedyFor(error) };
    this.#failures.with(operation).add(1);
    if (isRefusal(error) && endpoint !== undefined) this.refusals.set(endpoint, error.message);
    if (operation === "store") this.storeFailures += 1;
    this.#lastFailure = `; the last failure was: ${error.message}`;
    this.#options.logger.log("warn", "a backup operation failed; it will be repeated", fields);
  }

  /** Call every few seconds. Logs that the backup is unhealthy, and that it has recovered. */
  logHealth(): void {
    const { logger } = this.#options;
    const reason = this.problem(Date.now());
    if (reason === null) {
      if (this.#logThrottle !== null) logger.log("info", "the backup is up to date");
      this.#logThrottle = null;
      this.#lastFailure = "";
      return;
    }
    this.#logThrottle ??= new LogThrottle(WARNING_INTERVAL_MS);
    if (this.#logThrottle.isDue(performance.now())) {
      logger.log("warn", "the backup is not up to date", { reason });
    }
  }

  /** Null if the backups are up to date, else the reason. */
  problem(nowMs: number): string | null {
    const newest = this.#newest();
    if (newest === null) return `there is no backup yet${this.#lastFailure}`;
    if (isAhead(newest.end.completeMs, nowMs)) {
      const time = new Date(newest.end.completeMs).toISOString();
      return `the last backup is dated ${time}; check the clocks of this host and of the members`;
    }
    const ages = [
      ["backup", nowMs - newest.end.completeMs, this.ageMaxMs],
      [
        "snapshot",
        nowMs - newest.start.completeMs,
        INTERVALS_MAX * this.#options.snapshotIntervalMs,
      ],
    ] as const;
    const late = ages.find(([, ageMs, maxMs]) => ageMs > maxMs);
    if (late === undefined) {
      const obstacle = this.#obstacle();
      return obstacle === null ? null : `${obstacle}${this.#lastFailure}`;
    }
    return `the last ${late[0]} is ${Math.round(late[1] / 1000)} s old${this.#lastFailure}`;
  }
}

function isRefusal(error: Error): boolean {
  return error instanceof EtcdError && LOGIN_ERRORS.includes(error.code);
}

function remedyFor(error: Error): string | undefined {
  if (isRefusal(error)) return LOGIN_REMEDY;
  if (!error.message.includes("EROFS")) return undefined;
  return "Make the target writable. Under systemd, allow its directory with ReadWritePaths.";
}
