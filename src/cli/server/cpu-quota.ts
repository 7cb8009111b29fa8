// Warns when a CPU quota throttles the process. Linux gives a cgroup its quota anew in each period,
// and pauses all its processes once they have used it up. The files are described in the kernel's
// "CFS Bandwidth Control" and "Control Group v2".

import { readFileSync } from "node:fs";
import path from "node:path/posix";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Logger } from "../../platform/logger.ts";

/**
 * The interval between checks for throttling. It is long enough that one probe or one garbage
 * collection does not decide the result.
 */
const CHECK_INTERVAL_MS = 20_000;
/** From this share of throttled periods on, the pauses show in the latency of ordinary requests. */
const THROTTLED_SHARE_MIN = 0.1;
/** The shortest time between two warnings, so that a quota that stays low does not fill the log. */
const WARNING_INTERVAL_MS = 10 * 60_000;
const REMEDY =
  "Raise or remove the CPU limit. If probes run etcdctl in this container, " +
  "let them request /readyz and /livez instead.";

/** Returns the text of a file, or an empty text if it cannot be read. */
type ReadText = (file: string) => string;

/** The quota of one cgroup, and the number of periods in which it was used up. */
interface Quota {
  readonly quotaUs: number;
  readonly periodUs: number;
  readonly throttledPeriods: number;
}

/** The folders of this process's CPU cgroup and of its visible parents, whose quotas also apply. */
function cgroupFolders(read: ReadText): string[] {
  const cgroups = read("/proc/self/cgroup");
  // A machine may have both versions. The controller then belongs to version 1, if that lists it.
  const inVersion1 = /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)$/m.exec(cgroups)?.[1];
  const own = inVersion1 ?? /^0::(.*)$/m.exec(cgroups)?.[1];
  if (own === undefined) return [];
  const fileSystem = inVersion1 === undefined ? / - cgroup2 / : / - cgroup [^ ]+ [^ ]*\bcpu\b/;
  for (const mount of read("/proc/self/mountinfo").split("\n")) {
    if (!fileSystem.test(mount)) continue;
    // A container mounts only its own part of the hierarchy, which begins at `root`.
    const [root = "", mountPoint = ""] = mount.split(" ").slice(3);
    const names = path.relative(root, own).split("/").filter(Boolean);
    if (names[0] === "..") continue;
    return [mountPoint, ...names.map((_, at) => path.join(mountPoint, ...names.slice(0, at + 1)))];
  }
  return [];
}

/** Reads the CPU quota of the cgroup in `folder`. Returns null if the cgroup has none. */
function quotaOf(read: ReadText, folder: string): Quota | null {
  const text = (name: string): string => read(`${folder}/cpu.${name}`);
  const limit = text("max") || `${text("cfs_quota_us")} ${text("cfs_period_us")}`;
  const [quotaUs = 0, periodUs = 0] = limit.split(" ").map(Number);
  if (!(quotaUs > 0)) return null;
  const throttled = /^nr_throttled (\d+)/m.exec(text("stat"));
  return throttled && { quotaUs, periodUs, throttledPeriods: Number(throttled[1]) };
}

/** The smallest CPU quota that applies to this process, in cores. Infinity if there is none. */
export function quotaCores(read: ReadText = readText): number {
  const quotas = cgroupFolders(read).flatMap((folder) => quotaOf(read, folder) ?? []);
  return Math.min(...quotas.map(({ quotaUs, periodUs }) => quotaUs / periodUs));
}

/** Reads the counters of the process's cgroups, and logs when one of them is throttled often. */
export class CpuQuotaMonitor {
  readonly #logger: Pick<Logger, "log">;
  readonly #read: ReadText;
  /** The previous reading of each cgroup, by its folder. A quota can be set at any time. */
  readonly #quotas: Map<string, Quota | null>;
  #checkedMs = 0;
  readonly #logThrottle = new LogThrottle(WARNING_INTERVAL_MS);

  constructor(logger: Pick<Logger, "log">, read: ReadText) {
    this.#logger = logger;
    this.#read = read;
    this.#quotas = new Map(cgroupFolders(read).map((folder) => [folder, null]));
  }

  /**
   * Warns if a cgroup was throttled often since the previous call. The first call only reads the
   * counters.
   */
  check(nowMs: number): void {
    const elapsedMs = nowMs - this.#checkedMs;
    this.#checkedMs = nowMs;
    for (const [folder, before] of this.#quotas) {
      const quota = quotaOf(this.#read, folder);
      this.#quotas.set(folder, quota);
      if (quota === null || before === null) continue;
      // The kernel's own count of periods leaves out the idle ones.
      const periods = (elapsedMs * 1000) / quota.periodUs;
      const share = (quota.throttledPeriods - before.throttledPeriods) / periods;
      if (share < THROTTLED_SHARE_MIN || !this.#logThrottle.isDue(nowMs)) continue;
      this.#logger.log("warn", "the CPU quota throttles this member, which delays its requests", {
        "quota-millicores": Math.round((1000 * quota.quotaUs) / quota.periodUs),
        "throttled-periods-percent": Math.min(100, Math.round(100 * share)),
        cgroup: folder,
        remedy: REMEDY,
      });
    }
  }
}

function readText(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    // Each version of cgroups lacks the other's files, and a sandbox may hide all of them.
    return "";
  }
}

/** Checks the quota from now on. Call it when the member serves: a start uses up any quota. */
export function monitorCpuQuota(logger: Logger): void {
  const monitor = new CpuQuotaMonitor(logger, readText);
  monitor.check(performance.now());
  setInterval(() => monitor.check(performance.now()), CHECK_INTERVAL_MS).unref();
}
