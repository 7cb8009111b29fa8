import type { Platform } from "../../platform/platform.ts";
import { httpUrl, type MemberConfig } from "../config.ts";

/** A disk that is damaged again and again needs a person, and each repair loads the cluster. */
const RESTARTS_MAX = 3;
const RESTARTS_WINDOW_MS = 3_600_000;

/** One run of a member, from its start to its close. */
export interface MemberRun {
  /** Resolves when the member serves. After a rejection the caller must call `close`. */
  start(): Promise<void>;
  /** Makes a `start` that is waiting reject with `reason`. */
  abort(reason: unknown): void;
  close(): Promise<void>;
  readonly closed: Promise<Error | null>;
  /** True if the run has ended for damage that the next start can repair. */
  readonly wantsRestart: boolean;
}

/** Creates a run. During a restart, `Restarts.run` is still the closed one. */
type NewRun<Run> = (platform: Platform, isRestart: boolean) => Run;

/**
 * Starts a member again in the same process after it has stopped for damage. The error may have
 * unwound through any front end or task, so no part of the old run is used again.
 */
export class Restarts<Run extends MemberRun> {
  /** The newest run. */
  run: Run;
  /** False while `run` is starting. */
  hasServed = false;
  /** Resolves when the last run has closed; with the reason if it failed. */
  readonly closed: Promise<Error | null>;
  readonly #platform: Platform;
  readonly #newRun: NewRun<Run>;
  #metrics: Platform["metrics"];
  #restartsMs: number[] = [];
  #aborted: { readonly reason: unknown } | null = null;
  #resolveClosed: (reason: Error | null) => void = () => {};

  constructor(platform: Platform, newRun: NewRun<Run>) {
    this.#platform = platform;
    this.#newRun = newRun;
    this.#metrics = platform.metrics.scope();
    this.run = newRun({ ...platform, metrics: this.#metrics }, false);
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
  }

  /** Resolves when a run serves. After a rejection everything is closed. */
  async start(): Promise<void> {
    try {
      await this.run.start();
      if (this.#aborted !== null) throw this.#aborted.reason;
    } catch (error) {
      await this.run.close();
      if (this.#renew()) return this.start();
      this.#metrics.abandon();
      this.#resolveClosed(this.#aborted === null ? (error as Error) : null);
      throw error;
    }
    this.hasServed = true;
    void this.run.closed.then((reason) => {
      // A start that fails reports through `closed`.
      if (this.#renew()) this.start().catch(() => {});
      else this.#resolveClosed(reason);
    });
  }

  /** Ends a start that is waiting, which rejects with `reason`. No restart follows. */
  abort(reason: unknown): void {
    this.#aborted ??= { reason };
    this.run.abort(reason);
  }

  /** Idempotent. */
  async close(): Promise<void> {
    this.abort(new Error("the member was closed while it started"));
    // A run that is starting is closed by `start`, once its files are in order.
    if (this.hasServed) await this.run.close();
    await this.closed;
  }

  /** Replaces a closed run. Returns false if the member stays down. */
  #renew(): boolean {
    const { clock, logger, metrics } = this.#platform;
    if (this.#aborted !== null || !this.run.wantsRestart) return false;
    const nowMs = clock.monotonicMs();
    this.#restartsMs = this.#restartsMs.filter((ms) => nowMs - ms < RESTARTS_WINDOW_MS);
    if (this.#restartsMs.push(nowMs) > RESTARTS_MAX) {
      const remedy = "Check its disk and memory. The next start repairs it again.";
      logger.log("error", "this member was damaged too often within an hour", { remedy });
      return false;
    }
    this.#metrics.abandon();
    this.#metrics = metrics.scope();
    this.run = this.#newRun({ ...this.#platform, metrics: this.#metrics }, true);
    this.hasServed = false;
    return true;
  }
}

/** The configuration for a restart. `clientUrls` are those that the earlier run had bound. */
export function restartConfig(config: MemberConfig, clientUrls: readonly string[]): MemberConfig {
  const listenClientUrls = config.listenClientUrls.map((url, at) => {
    const { address, scheme } = url;
    const port = Number(/:(\d+)$/u.exec(clientUrls[at] ?? "")?.[1] ?? 0);
    // Clients know the ports that the system chose.
    if (address.kind !== "tcp" || address.port !== 0) return url;
    return httpUrl(address.host, port, scheme === "https" ? scheme : "http");
  });
  // Forcing again would remove the members that have joined since, and split the cluster.
  return { ...config, listenClientUrls, forceNewCluster: false };
}
