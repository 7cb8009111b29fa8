/** `npm run bench -- large`: a database that is many times larger than the memory limit. */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { isHealthy } from "../disk/restart.ts";
import { cpuSeconds } from "../proc.ts";
import { type Server, spawnAlone, STOP_MS } from "../servers.ts";
import type { Step, StepResult } from "../sizes/driver.ts";
import { evict } from "./evict.ts";
import type { LargeBenchmark, LargeRun } from "./run.ts";

const POLL_MS = 50;

class LargeMember {
  readonly #run: LargeRun;
  readonly #dataDir: string;
  #server: Server | undefined;

  constructor(run: LargeRun) {
    this.#run = run;
    this.#dataDir = path.join(run.server.baseDir, "data");
  }

  /** The compaction comes last, so that all other steps meet the whole history. */
  async measure(): Promise<void> {
    const run = this.#run;
    if (!(await this.#time("create", "put"))) return;
    await this.#time("overwrite", "put");
    await this.#recordSize("database, GB");
    await this.#time("snapshot save", "snapshot");
    await this.#restart("restart after a stop", "SIGTERM");
    await run.step("cold list", async () => {
      await evict(path.join(this.#dataDir, "member", "snap"));
      const { seconds, before, during } = await this.#drive("list-beside-puts");
      run.record("cold list, s", seconds);
      run.record("put p99 just after a restart, ms", before);
      run.record("put p99 during the list, ms", during);
    });
    await run.step("updates", async () => {
      const { before, during } = await this.#drive("update-briefly");
      run.record("updates a second", (before + during) / 2);
    });
    await this.#restart("restart after kill -9", "SIGKILL");
    await run.step("compaction under load", async () => {
      const { seconds, before, during } = await this.#drive("compact-under-load");
      run.record("compaction under load, s", seconds);
      run.record("updates a second before the compaction", before);
      run.record("updates a second during the compaction", during);
      run.record("part of the rate that is kept", during / before);
    });
    await this.#recordSize("database at the end, GB");
  }

  #time(title: string, step: Step): Promise<boolean> {
    return this.#run.step(title, async () => {
      const { pid } = await this.#healthyServer();
      const cpuBefore = cpuSeconds(pid);
      this.#run.record(`${title}, s`, (await this.#drive(step)).seconds);
      this.#run.record(`${title}, s of CPU time`, cpuSeconds(pid) - cpuBefore);
    });
  }

  #recordSize(label: string): Promise<boolean> {
    return this.#run.step("status", async () => {
      this.#run.record(label, (await this.#drive("status")).dbSize / 1e9);
    });
  }

  #restart(title: string, signal: "SIGTERM" | "SIGKILL"): Promise<boolean> {
    return this.#run.step(title, async () => {
      const server = await this.#healthyServer();
      this.#run.release(server);
      const stopMs = performance.now();
      if (signal === "SIGKILL") process.kill(server.pid, signal);
      await server.stop();
      const tookMs = performance.now() - stopMs;
      if (signal === "SIGTERM") {
        this.#run.record(
          "stop, s",
          tookMs < STOP_MS ? tookMs / 1000 : `killed after ${STOP_MS / 1000}`,
        );
      }
      await evict(this.#dataDir);
      const startMs = performance.now();
      await this.#healthyServer();
      this.#run.record(`${title}, s`, (performance.now() - startMs) / 1000);
    });
  }

  async #drive(step: Step): Promise<StepResult> {
    return this.#run.drive((await this.#healthyServer()).address, step);
  }

  /** Starts the server if it is not running, also after it has failed in an earlier step. */
  async #healthyServer(): Promise<Server> {
    if (this.#server?.alive() !== true) {
      this.#server = await spawnAlone({ ...this.#run.server, dataDir: this.#dataDir });
      this.#run.supervise(this.#server);
    }
    const server = this.#server;
    const { stepSecondsMax } = this.#run.options;
    const signal = AbortSignal.timeout(stepSecondsMax * 1000);
    // etcd listens before it has read its database, so a request can wait until it fails.
    while (!(await isHealthy(server.address, signal).catch(() => false))) {
      if (!server.alive()) throw new Error("the server has ended");
      if (signal.aborted) throw new Error(`not healthy after ${stepSecondsMax} s`);
      await sleep(POLL_MS);
    }
    return server;
  }
}

/** One member with 30 GB, half of which is history. */
export const ONE_MEMBER: LargeBenchmark = {
  title: "A large database",
  keys: 150_000,
  about: `One member stores values of 100 KB, and each is overwritten once, so half of the database
is history. The snapshot is discarded as it arrives. The files are dropped from the system's cache
before each restart and before the list; etcd keeps the pages that it has mapped since its start.
The list reads all keys in pages of 500, beside 200 small puts a second. Updates are Kubernetes'
transaction on random keys, 32 at a time, without watchers. The \`kill -9\` follows them at once.`,
  measure: (run) => new LargeMember(run).measure(),
};
