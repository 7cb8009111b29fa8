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
  return registerLoopDelay(gauge);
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

/** Number of open files; 0 when the system does not tell. */
function openDescriptors(): number {
  try {
    return readdirSync("/proc/self/fd").length;
  } catch {
    return 0;
  }
}

/** Most files and sockets that may be open; 0 when the system does not tell. */
export function maxDescriptors(): number {
  try {
    const limits = readFileSync("/proc/self/limits", "utf8");
    return Number(/^Max open files\s+(\d+)/mu.exec(limits)?.[1] ?? 0);
  } catch {
    return 0;
  }
}
