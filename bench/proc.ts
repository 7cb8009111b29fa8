/** Reads figures about processes and the machine from /proc. Linux only. */
import { execFileSync } from "node:child_process";
import { closeSync, fdatasyncSync, mkdtempSync, openSync, readdirSync } from "node:fs";
import { existsSync, readFileSync, rmSync, statfsSync, statSync, writeSync } from "node:fs";
import os from "node:os";
import path from "node:path";

const KIB = 1024;
const MIB = 1024 * KIB;

const FILE_SYSTEMS: Readonly<Record<number, string>> = {
  0xef53: "ext4",
  0x01021994: "tmpfs",
  0x58465342: "xfs",
  0x9123683e: "btrfs",
  0x794c7630: "overlayfs",
};

/** The file system that holds `dir`: its name, or its number when that is not a known one. */
export function fileSystemOf(dir: string): string {
  const type = statfsSync(dir).type;
  return FILE_SYSTEMS[type] ?? `0x${type.toString(16)}`;
}

function descendants(pid: number): readonly number[] {
  const parents = new Map<number, number>();
  for (const name of readdirSync("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    try {
      const stat = readFileSync(`/proc/${name}/stat`, "latin1");
      parents.set(Number(name), Number(stat.slice(stat.lastIndexOf(")") + 1).split(" ")[2]));
    } catch {
      // The process ended while it was read.
    }
  }
  const found = [pid];
  for (let at = 0; at < found.length; at += 1) {
    for (const [child, parent] of parents) if (parent === found[at]) found.push(child);
  }
  return found;
}

/** Length of a jiffy, the unit of times in /proc: always a hundredth of a second. */
export const JIFFY_SECONDS = 0.01;

/**
 * CPU time that the process `pid` has used so far, in seconds: all its threads, user and system,
 * without child processes.
 */
export function cpuSeconds(pid: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  return (Number(fields[11]) + Number(fields[12])) * JIFFY_SECONDS;
}

/** Like `cpuSeconds`, but in ms and exact to the microsecond. Omits threads that have ended. */
export function exactCpuMs(pid: number): number {
  return [...threadCpuUs(pid).values()].reduce((sum, us) => sum + us, 0) / 1000;
}

/** The CPU time of the process `pid` and its running descendants, in ms; 0 if it has ended. */
export function treeCpuMs(pid: number): number {
  let sum = 0;
  for (const each of descendants(pid)) {
    let ms = 0;
    try {
      // The first figure is rounded down, and the second omits threads that have ended.
      ms = 1000 * cpuSeconds(each);
      ms = Math.max(ms, exactCpuMs(each));
    } catch {
      // The process or one of its threads ended while it was read.
    }
    sum += ms;
  }
  return sum;
}

/** The CPU time of each thread of a process, in µs, by thread id. The main thread's id is `pid`. */
export function threadCpuUs(pid: number): Map<number, number> {
  const runNs = (thread: string) =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "latin1"), 10);
  return new Map(readdirSync(`/proc/${pid}/task`).map((id) => [Number(id), runNs(id) / 1000]));
}

/**
 * The bytes of files that the process `pid` has made dirty so far. Linux counts whole folios of its
 * cache, so this can be much more than what reaches the disk.
 */
export function dirtiedBytes(pid: number): number {
  return Number(/^write_bytes: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, "latin1"))![1]);
}

/** The unit of a block device's statistics, whatever its real sectors are. */
const SECTOR_BYTES = 512;

/** The bytes that all processes have written to the block device of `dir`; NaN if it has none. */
export function deviceWrittenBytes(dir: string): number {
  const { dev } = statSync(dir);
  const major = (dev >>> 8) & 0xfff;
  const minor = (dev & 0xff) | ((dev >>> 12) & 0xfff00);
  const file = `/sys/dev/block/${major}:${minor}/stat`;
  if (!existsSync(file)) return NaN;
  return Number(readFileSync(file, "latin1").trim().split(/ +/)[6]) * SECTOR_BYTES;
}

/** Memory of a process and its descendants, in MiB. */
export interface Memory {
  /** Resident set: the memory that `ps` shows as RSS. */
  readonly rssMib: number;
  /** The part of the resident set that no file backs. */
  readonly anonMib: number;
  /** The highest resident set so far. */
  readonly peakMib: number;
}

/** Memory of the process `pid` and its descendants; zeros when it has ended. */
export function memoryOf(pid: number): Memory {
  let rss = 0;
  let anon = 0;
  let peak = 0;
  for (const each of descendants(pid)) {
    let status: string;
    try {
      status = readFileSync(`/proc/${each}/status`, "latin1");
    } catch {
      continue;
    }
    const field = (name: string) =>
      Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(status)?.[1]);
    rss += field("VmRSS") || 0;
    anon += field("RssAnon") || 0;
    peak += field("VmHWM") || 0;
  }
  return { rssMib: rss / KIB, anonMib: anon / KIB, peakMib: peak / KIB };
}

/** Total time that the main thread of `pid` was ready to run but had to wait for a CPU, in ms. */
export function cpuWaitMs(pid: number): number {
  const [, waitNs] = readFileSync(`/proc/${pid}/task/${pid}/schedstat`, "latin1").split(" ");
  return Number(waitNs) / 1e6;
}

/**
 * Total time that the host of this virtual machine kept a CPU from it (steal), in ms, of all CPUs
 * together; 0 on real hardware.
 */
export function stolenMs(): number {
  const [total] = readFileSync("/proc/stat", "latin1").split("\n");
  // The eighth number, in hundredths of a second.
  return Number(total!.split(/ +/)[8]) * 10;
}

/** The idle time of all cores so far, in ms. Time that a hypervisor took is not idle. */
export function machineIdleMs(): number {
  const [total] = readFileSync("/proc/stat", "latin1").split("\n");
  const [idle, ioWait] = total!.split(/ +/).slice(4).map(Number);
  return (idle! + ioWait!) * JIFFY_SECONDS * 1000;
}

/** Median of an odd or even number of values; NaN when there are none. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = sorted.length >> 1;
  if (sorted.length % 2 === 1) return sorted[middle]!;
  return (sorted[middle - 1]! + sorted[middle]!) / 2;
}

/** Median time of an fdatasync after a write of 4 KiB in `dir`, in µs. */
export function fdatasyncUs(dir: string): number {
  const scratch = mkdtempSync(path.join(dir, "skein-sync-"));
  const fd = openSync(path.join(scratch, "probe"), "w");
  const block = Buffer.alloc(4 * KIB, 1);
  const times: number[] = [];
  for (let at = 0; at < 200; at += 1) {
    writeSync(fd, block, 0, block.length, at * block.length);
    const start = performance.now();
    fdatasyncSync(fd);
    times.push((performance.now() - start) * 1000);
  }
  closeSync(fd);
  rmSync(scratch, { recursive: true });
  return median(times);
}

/** The machine in one line, as the results name it. */
export function machineLine(dir: string): string {
  const cpus = os.cpus();
  const memory = Math.round(os.totalmem() / MIB / KIB);
  const model = cpus[0]?.model ?? "unknown CPU";
  const sync = Math.round(fdatasyncUs(dir));
  const disk = `${fileSystemOf(dir)}, fdatasync of 4 KiB ${sync} µs`;
  return `${cpus.length} × ${model}, ${memory} GiB, Linux ${os.release()}, ${disk}`;
}

/** The commit of the clone, `-dirty` when it has changes, or "unknown". */
export function commitLine(root: string): string {
  try {
    const git = (...args: string[]) =>
      execFileSync("git", args, { cwd: root, encoding: "utf8", stdio: "pipe" });
    const dirty = git("status", "--porcelain", "--", "src").trim() === "" ? "" : "-dirty";
    return git("rev-parse", "--short=10", "HEAD").trim() + dirty;
  } catch {
    return "unknown";
  }
}
