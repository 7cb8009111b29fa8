import type { Platform } from "../../platform/platform.ts";
import { httpUrl, type MemberConfig } from "../../replica/config.ts";

/**
 * The most restarts within the window. A disk that is damaged again and again needs an operator,
 * and each repair puts load on the cluster.
 */
const RESTARTS_MAX = 3;
const RESTARTS_WINDOW_MS = 3_600_000;

type Done = (error: Error | null) => void;

/** One run of a member, from its start to its close. */
export interface MemberRun {
  /**
   * Calls `started` later: with null when the member serves, or with the error. After that it calls
   * `failed` if a fatal fault stops the member. In both cases the caller must `close` the run.
   */
  start(started: Done, failed: () => void): void;
  /** Ends a start that is waiting, with `reason`. */
  abort(reason: Error): void;
  /** Called once, after the start has ended. `done` gets the fatal fault, if there was one. */
  close(done: Done): void;
  /** True if the run has ended for damage that the next start can repair. */
  readonly wantsRestart: boolean;
}

/** Creates a run. When it is called for a restart, `Restarts.run` is still the closed run. */
type NewRun<Run> = (metrics: Platform["metrics"], isRestart: boolean) => Run;

/** What `Restarts` reports to the owner of the member. */
export interface RestartEvents {
  /** A run has begun to serve. */
  readonly onServing: () => void;
  /** The last run has closed. The callback gets the error if that run has failed. */
  readonly onClosed: Done;
}

/**
 * Starts a member again in the same process after it has stopped for damage. The error may have
 * unwound through any front end or task, so no part of the old run is used again.
 */
export class Restarts<Run extends MemberRun> {
  /** The newest run. */
  run: Run;
  /** False while `run` is starting. */
  hasServed = false;
  readonly #platform: Pick<Platform, "clock" | "logger" | "metrics">;
  readonly #newRun: NewRun<Run>;
  readonly #events: RestartEvents;
  #metrics: Platform["metrics"];
  #restartsMs: number[] = [];
  #isEnding = false;
  #isRunClosing = false;

  constructor(
    platform: Pick<Platform, "clock" | "logger" | "metrics">,
    newRun: NewRun<Run>,
    events: RestartEvents,
  ) {
    this.#platform = platform;
    this.#newRun = newRun;
    this.#events = events;
    this.#metrics = platform.metrics.scope();
    this.run = newRun(this.#metrics, false);
  }

  /**
   * Starts `run`. The outcome of this run and of later runs is reported through `RestartEvents`.
   */
  start(): void {
    const { run } = this;
    const started = (error: Error | null): void => {
      if (error !== null || this.#isEnding) return this.#closeRun(this.#isEnding ? null : error);
      this.hasServed = true;
      this.#events.onServing();
    };
    run.start(started, () => {
      if (this.run === run && this.hasServed) this.#closeRun(null);
    });
  }

  /** Closes the member in any phase. No restart follows. Idempotent. */
  close(): void {
    this.#isEnding = true;
    // A run that is starting is closed when its start has ended, and its files are in order.
    if (this.hasServed) this.#closeRun(null);
    else this.run.abort(new Error("the member was closed while it started"));
  }

  #closeRun(startError: Error | null): void {
    if (this.#isRunClosing) return;
    this.#isRunClosing = true;
    this.run.close((reason) => {
      if (this.#renew()) return this.start();
      if (!this.hasServed) this.#metrics.abandon();
      this.#events.onClosed(this.hasServed ? reason : startError);
    });
  }

  /** Replaces a closed run. Returns false if the member stays down. */
  #renew(): boolean {
    const { clock, logger, metrics } = this.#platform;
    if (this.#isEnding || !this.run.wantsRestart) return false;
    const nowMs = clock.monotonicMs();
    this.#restartsMs = this.#restartsMs.filter((ms) => nowMs - ms < RESTARTS_WINDOW_MS);
    if (this.#restartsMs.push(nowMs) > RESTARTS_MAX) {
      const remedy = "Check its disk and memory. The next start repairs it again.";
      logger.log("error", "this member was damaged too often within an hour", { remedy });
      return false;
    }
    this.#metrics.abandon();
    this.#metrics = metrics.scope();
    this.run = this.#newRun(this.#metrics, true);
    this.hasServed = false;
    this.#isRunClosing = false;
    return true;
  }
}

/** The configuration for a restart. `clientUrls` are those that the earlier run had bound. */
export function restartConfig(config: MemberConfig, clientUrls: readonly string[]): MemberConfig {
  const listenClientUrls = config.listenClientUrls.map((url, at) => {
    const { address, scheme } = url;
    const port = Number(/:(\d+)$/u.exec(clientUrls[at] ?? "")?.[1] ?? 0);
    // A port that the system chose must stay the same, because clients already use it.
    if (address.kind !== "tcp" || address.port !== 0) return url;
    return httpUrl(address.host, port, scheme === "https" ? scheme : "http");
  });
  // A second --force-new-cluster would remove the members that have joined since the first, and so
  // split the cluster.
  return { ...config, listenClientUrls, forceNewCluster: false, isRestart: true };
}
