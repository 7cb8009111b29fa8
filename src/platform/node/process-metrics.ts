import { readdirSync, readFileSync } from "node:fs";
import { createHistogram, performance } from "node:perf_hooks";
import type { Metrics } from "../metrics.ts";
import type { NodeClock } from "./clock.ts";

/** Registers the metrics that Prometheus clients have for a process, and the event loop's delay. */
export function registerProcessMetrics(metrics: Metrics, clock: NodeClock): void {
  const gauge = (name: string, help: string, read: () => number): void =>
    metrics.sampled({ name, help, type: "gauge" }, read);
  metrics.sampled(
    {
      name: "process_cpu_seconds_total",
      help: "Seconds of CPU that the process has used, in the kernel too.",
      type: "counter",
    },
    () => {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1e6;
    },
  );
  gauge("process_resident_memory_bytes", "Bytes of RAM that the process holds.", () =>
    process.memoryUsage.rss(),
  );
  const startSeconds = performance.timeOrigin / 1000;
  gauge(
    "process_start_time_seconds",
    "When the process began, in seconds since 1970.",
    () => startSeconds,
  );
  gauge("process_open_fds", "Files and sockets that are open.", openDescriptors);
  gauge("process_max_fds", "Files and sockets that may be open.", maxDescriptors);
  gauge("os_fd_used", "Files and sockets that are open.", openDescriptors);
  gauge("os_fd_limit", "Files and sockets that may be open.", maxDescriptors);
  registerAddressSpace(gauge);
  registerTraffic(metrics);
  registerLoopDelay(gauge, clock);
  // A member in memory also runs in Bun and Deno, which may not measure a thread.
  if (process.threadCpuUsage === undefined) return;
  metrics.sampled(
    {
      name: "skein_main_thread_cpu_seconds_total",
      help: "CPU time of the thread that handles all requests. A rate near 1 is the limit.",
      type: "counter",
    },
    () => {
      const { user, system } = process.threadCpuUsage();
      return (user + system) / 1e6;
    },
  );
}

function registerAddressSpace(
  gauge: (name: string, help: string, read: () => number) => void,
): void {
  gauge(
    "process_virtual_memory_bytes",
    "Bytes of address space that the process has mapped.",
    () => 1024 * Number(/^VmSize:[ \t]+(\d+)/mu.exec(procText("status"))?.[1] ?? 0),
  );
  gauge(
    "process_virtual_memory_max_bytes",
    "Bytes of address space that the process may map; 2^64 when there is no limit.",
    addressSpaceLimitBytes,
  );
}

function registerTraffic(metrics: Metrics): void {
  const counter = (verb: string, direction: string, column: string): void =>
    metrics.sampled(
      {
        name: `process_network_${verb}_bytes_total`,
        help: `Bytes of IP ${direction} the network namespace of the process.`,
        type: "counter",
      },
      () => ipStatistic(column),
    );
  counter("receive", "into", "InOctets");
  counter("transmit", "out of", "OutOctets");
}

/** One of the kernel's IP counters; 0 if unavailable. */
function ipStatistic(column: string): number {
  const [names = [], values = []] = procText("net/netstat")
    .split("\n")
    .filter((line) => line.startsWith("IpExt:"))
    .map((line) => line.split(" "));
  return Number(values[names.indexOf(column)] ?? 0);
}

/** The soft limit that `ulimit -v` sets; 2^64 if there is none, or if the system does not tell. */
export function addressSpaceLimitBytes(): number {
  return Number(/^Max address space[ \t]+(\d+)/mu.exec(procText("limits"))?.[1] ?? 2 ** 64);
}

/** Reads a file in /proc/self; empty if unavailable. */
function procText(name: string): string {
  try {
    return readFileSync(`/proc/self/${name}`, "utf8");
  } catch {
    return "";
  }
}

function registerLoopDelay(
  gauge: (name: string, help: string, read: () => number) => void,
  clock: NodeClock,
): void {
  // `monitorEventLoopDelay` has its own timer, which took half of an idle member's CPU time.
  const delayUs = createHistogram({ figures: 2 });
  clock.observe((lateMs) => delayUs.record(1 + Math.floor(lateMs * 1000)));
  gauge(
    "skein_event_loop_delay_max_seconds",
    "Longest time since start by which a timer was late.",
    () => delayUs.max / 1e6,
  );
  gauge(
    "skein_event_loop_delay_p999_seconds",
    "Time by which timers were late, 99.9th percentile since start.",
    () => delayUs.percentile(99.9) / 1e6,
  );
}

/** Number of open file descriptors; 0 if unavailable. */
function openDescriptors(): number {
  try {
    return readdirSync("/proc/self/fd").length;
  } catch {
    return 0;
  }
}

/** The file descriptor limit; 0 if unavailable. */
export function maxDescriptors(): number {
  return Number(/^Max open files[ \t]+(\d+)/mu.exec(procText("limits"))?.[1] ?? 0);
}

/** The process's part of `/debug/vars`. Omits the arguments, which can hold a password. */
export function processVars(): object {
  const { heapUsed, heapTotal, rss } = process.memoryUsage();
  return {
    cmdline: ["skein"],
    file_descriptor_limit: maxDescriptors(),
    memstats: { Alloc: heapUsed, HeapAlloc: heapUsed, HeapSys: heapTotal, Sys: rss },
  };
}
