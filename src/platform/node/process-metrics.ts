import { readdirSync, readFileSync } from "node:fs";
import { monitorEventLoopDelay, performance } from "node:perf_hooks";
import type { Metrics } from "../metrics.ts";

/** How often the delay of the event loop is measured, ms; the measured delays include this time. */
const SAMPLE_MS = 10;
const NANOSECONDS = 1e9;

/**
 * Registers the metrics that Prometheus clients have for a process, and the delay of the event
 * loop. Returns a function that stops the measuring.
 */
export function registerProcessMetrics(metrics: Metrics): () => void {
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
  return registerLoopDelay(gauge);
}

function registerAddressSpace(
  gauge: (name: string, help: string, read: () => number) => void,
): void {
  gauge(
    "process_virtual_memory_bytes",
    "Bytes of address space that the process has mapped.",
    () => 1024 * Number(/^VmSize:\s+(\d+)/mu.exec(procText("status"))?.[1] ?? 0),
  );
  gauge(
    "process_virtual_memory_max_bytes",
    "Bytes of address space that the process may map; 2^64 when there is no limit.",
    () => Number(/^Max address space\s+(\d+)/mu.exec(procText("limits"))?.[1] ?? 2 ** 64),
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
): () => void {
  const delay = monitorEventLoopDelay({ resolution: SAMPLE_MS });
  delay.enable();
  gauge(
    "skein_event_loop_delay_max_seconds",
    "Longest time since start that the event loop was late.",
    () => delay.max / NANOSECONDS,
  );
  gauge(
    "skein_event_loop_delay_p999_seconds",
    "Time that the event loop was late, 99.9th percentile since start.",
    () => delay.percentile(99.9) / NANOSECONDS,
  );
  return () => {
    delay.disable();
  };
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
  return Number(/^Max open files\s+(\d+)/mu.exec(procText("limits"))?.[1] ?? 0);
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
