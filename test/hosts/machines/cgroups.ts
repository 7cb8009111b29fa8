/** The cgroups of the boxes. They are children of this process's own, so its limits hold. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const MOUNT = "/sys/fs/cgroup";
/** The hierarchies of cgroup v1 that Docker and the kubelet need. */
export const CONTROLLERS = [
  "cpu",
  "cpuacct",
  "cpuset",
  "memory",
  "devices",
  "freezer",
  "blkio",
  "pids",
];
/** The hierarchy of cgroup v2, which has no controllers beside v1. systemd needs none. */
const UNIFIED = "unified";
/** A cgroup is busy until its killed processes have ended, which can take some seconds. */
const REMOVE_TRIES_MAX = 300;
const REMOVE_PAUSE_MS = 100;

/** This process's cgroup in one hierarchy, or undefined if the machine lacks that hierarchy. */
export function ownCgroup(hierarchy: string): string | undefined {
  const wanted = hierarchy === UNIFIED ? "" : hierarchy;
  const lines = readFileSync("/proc/self/cgroup", "utf8").trim().split("\n");
  const own = lines.map((line) => line.split(":")).find((fields) => fields[1] === wanted);
  if (own === undefined) return undefined;
  const folder = path.join(MOUNT, hierarchy, own[2]!);
  return existsSync(folder) ? folder : undefined;
}

/** Whether the machine mounts each controller of cgroup v1 by itself, and also cgroup v2. */
export function hasHybridCgroups(): boolean {
  return [...CONTROLLERS, UNIFIED].every((hierarchy) => ownCgroup(hierarchy) !== undefined);
}

/** Creates the cgroup `name` in every hierarchy of one version, and returns the folders. */
export function createCgroups(name: string, version: 1 | 2): string[] {
  return (version === 1 ? CONTROLLERS : [UNIFIED]).map((hierarchy) => {
    const parent = ownCgroup(hierarchy)!;
    const folder = path.join(parent, name);
    mkdirSync(folder, { recursive: true });
    // A new cpuset has no CPUs, and refuses every process.
    for (const file of hierarchy === "cpuset" ? ["cpuset.cpus", "cpuset.mems"] : []) {
      writeFileSync(path.join(folder, file), readFileSync(path.join(parent, file)));
    }
    return folder;
  });
}

/** Removes the child cgroups whose names `isOurs` accepts, once their processes have ended. */
export async function removeCgroups(isOurs: (name: string) => boolean): Promise<void> {
  for (const hierarchy of [...CONTROLLERS, UNIFIED]) {
    const parent = ownCgroup(hierarchy);
    if (parent === undefined) continue;
    for (const name of readdirSync(parent).filter(isOurs)) await remove(path.join(parent, name));
  }
}

async function remove(folder: string): Promise<void> {
  // A frozen process does not end, even after SIGKILL.
  const freezer = path.join(folder, "freezer.state");
  if (existsSync(freezer)) writeFileSync(freezer, "THAWED");
  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    if (entry.isDirectory()) await remove(path.join(folder, entry.name));
  }
  for (let tries = 1; ; tries += 1) {
    try {
      return rmdirSync(folder);
    } catch (error) {
      const isBusy = (error as NodeJS.ErrnoException).code === "EBUSY";
      if (!isBusy || tries === REMOVE_TRIES_MAX) throw error;
      await sleep(REMOVE_PAUSE_MS);
    }
  }
}
