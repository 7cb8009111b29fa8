/** One server's run of a long benchmark. It keeps each figure at once, and protects the machine. */
import { mkdtempSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { memoryOf } from "../proc.ts";
import { significant } from "../report.ts";
import type { Server, ServerName, StartOptions } from "../servers.ts";
import { startDriver, type Step, type StepResult } from "../sizes/driver.ts";

const VALUE_BYTES = 100_000;
/** Far above the size of any run, so that the quota plays no part. */
const QUOTA_BYTES = 100e9;
/** With less free disk or memory than this, the servers are killed before other programs suffer. */
const FREE_DISK_BYTES_MIN = 10e9;
const FREE_MEMORY_BYTES_MIN = 2e9;
/** A server cannot use up either reserve in this time. */
const CHECK_INTERVAL_MS = 500;
const PROGRESS_INTERVAL_MS = 15_000;

/** A benchmark that `runLarge` runs on each server. */
export interface LargeBenchmark {
  readonly title: string;
  readonly about: string;
  /** The default number of keys. */
  readonly keys: number;
  measure(run: LargeRun): Promise<void>;
}

export interface LargeRunOptions {
  readonly name: ServerName;
  readonly keys: number;
  readonly dir: string;
  /** The result of `buildDriver`. */
  readonly program: string;
  /** The file that gets the figures, as a JSON object of texts. */
  readonly resultFile: string;
  readonly ioThreads: string;
  readonly stepSecondsMax: number;
  /** How long a load is measured undisturbed. */
  readonly baselineSeconds: number;
}

/** Disposing of a run kills its servers, and deletes their data. */
export class LargeRun implements AsyncDisposable {
  readonly options: LargeRunOptions;
  /** How to start a server of this run. */
  readonly server: StartOptions;
  /** True once the disk has become too full. No further step runs then. */
  isDiskFull = false;
  hasFailed = false;
  readonly #figures: Record<string, string> = {};
  readonly #servers = new Set<Omit<Server, "address">>();
  readonly #timer = setInterval(() => this.#check(), CHECK_INTERVAL_MS);
  #driver: Disposable | undefined;
  /** Why a server has ended in the current step. */
  #endReason: string | undefined;
  #stepPeakMib = 0;
  #peakMib = 0;
  #failedRequests = 0;

  constructor(options: LargeRunOptions) {
    this.options = options;
    const flags = [`--quota-backend-bytes=${QUOTA_BYTES}`];
    if (options.name === "skein")
      flags.push("--memory-limit=2GiB", `--io-threads=${options.ioThreads}`);
    const baseDir = mkdtempSync(path.resolve(options.dir, "skein-large-"));
    this.server = { name: options.name, baseDir, flags };
  }

  /** Measures the memory of a server from now on, and fails the step in which it ends. */
  supervise(server: Omit<Server, "address">): void {
    this.#servers.add(server);
  }

  /** Call before a server is ended on purpose. */
  release(server: Omit<Server, "address">): void {
    this.#servers.delete(server);
  }

  /** Prints a figure, and saves it. */
  record(label: string, value: number | string): void {
    this.#figures[label] = typeof value === "number" ? significant(value) : value;
    console.log(`  ${label}: ${this.#figures[label]}`);
    writeFileSync(this.options.resultFile, JSON.stringify(this.#figures, null, 2));
  }

  /** Runs a step of the benchmark. If the step fails, records why and returns false. */
  async step(title: string, work: () => Promise<void>): Promise<boolean> {
    if (this.isDiskFull) return false;
    console.log(`${this.options.name}: ${title}`);
    this.#endReason = undefined;
    this.#stepPeakMib = 0;
    const startMs = performance.now();
    using _progress = setInterval(() => this.#printProgress(startMs), PROGRESS_INTERVAL_MS);
    try {
      await work();
      return true;
    } catch (error) {
      this.#check();
      this.hasFailed = true;
      this.record(`${title}: failure`, this.#endReason ?? (error as Error).message.split("\n")[0]!);
      for (const server of this.#servers) process.stdout.write(server.logTail());
      return false;
    } finally {
      this.#check();
      this.#printProgress(startMs);
    }
  }

  /** Runs a step of steps.go in a process of its own, so that a failure affects no later step. */
  async drive(address: string, step: Step): Promise<StepResult> {
    const { program, keys, baselineSeconds, stepSecondsMax } = this.options;
    using driver = startDriver(program, {
      addr: address,
      pods: keys,
      "value-bytes": VALUE_BYTES,
      baseline: `${baselineSeconds}s`,
    });
    this.#driver = driver;
    const result = await driver.run(step, stepSecondsMax);
    this.#failedRequests += result.failures;
    return result;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    this.#killServers();
    for (const server of this.#servers) await server.stop();
    rmSync(this.server.baseDir, { recursive: true, force: true });
    this.record("peak memory of a member without page cache, MiB", this.#peakMib);
    this.record("failed and repeated requests", this.#failedRequests);
  }

  #printProgress(startMs: number): void {
    const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
    const gb = (this.#freeDiskBytes() / 1e9).toFixed(1);
    console.log(
      `    ${seconds} s, peak ${this.#stepPeakMib.toFixed(0)} MiB, ${gb} GB of disk free`,
    );
  }

  #freeDiskBytes(): number {
    const { bavail, frsize } = statfsSync(this.options.dir);
    return bavail * frsize;
  }

  #check(): void {
    for (const server of this.#servers) {
      this.#stepPeakMib = Math.max(this.#stepPeakMib, memoryOf(server.pid).anonMib);
      if (server.alive()) continue;
      process.stdout.write(server.logTail());
      this.release(server);
      this.#endReason ??= "the server has ended";
      this.#driver?.[Symbol.dispose]();
    }
    this.#peakMib = Math.max(this.#peakMib, this.#stepPeakMib);
    this.isDiskFull ||= this.#freeDiskBytes() < FREE_DISK_BYTES_MIN;
    if (this.isDiskFull || os.freemem() < FREE_MEMORY_BYTES_MIN) {
      this.#endReason = `killed: the ${this.isDiskFull ? "disk" : "memory"} was nearly full`;
      this.#killServers();
    }
  }

  #killServers(): void {
    for (const server of this.#servers) if (server.alive()) process.kill(server.pid, "SIGKILL");
  }
}
