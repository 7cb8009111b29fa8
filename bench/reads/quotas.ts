/** CPU quotas by which the few cores of one machine stand in for many slow machines. */
import { mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { ownCgroup, removeCgroups } from "../../test/hosts/machines/cgroups.ts";

/** A member runs for its share of each period. Linux grants no less than 1 ms at a time. */
export const PERIOD_MS = 20;
const NO_QUOTA = "-1";

/** One child cgroup for each process. Dispose of it after the processes have ended. */
export class Quotas implements AsyncDisposable {
  readonly #prefix = `skein-bench-${process.pid}-`;
  readonly #parent: string;

  /** @throws Error if this process cannot create such cgroups. */
  constructor() {
    const parent = ownCgroup("cpu");
    if (parent === undefined || process.getuid!() !== 0) {
      throw new Error("this benchmark needs root, and the cpu controller of cgroup v1");
    }
    this.#parent = parent;
  }

  /** Limits each process, with all its threads, to this part of a core. Null lifts the limit. */
  set(pids: readonly number[], cores: number | null): void {
    const quotaUs = cores === null ? NO_QUOTA : String(Math.round(cores * PERIOD_MS * 1000));
    for (const pid of pids) {
      const folder = path.join(this.#parent, `${this.#prefix}${pid}`);
      mkdirSync(folder, { recursive: true });
      writeFileSync(path.join(folder, "cpu.cfs_period_us"), String(PERIOD_MS * 1000));
      writeFileSync(path.join(folder, "cpu.cfs_quota_us"), quotaUs);
      writeFileSync(path.join(folder, "cgroup.procs"), String(pid));
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return removeCgroups((name) => name.startsWith(this.#prefix));
  }
}
