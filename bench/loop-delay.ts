/**
 * Measures how late the event loop of a server is; to be loaded into it with `--import`. On SIGUSR2
 * it appends one line of JSON to the file SKEIN_LOOP_DELAY_FILE, with the figures since the last
 * signal, and starts anew.
 *
 * Besides the delay by the clock, which other processes can lengthen, it measures the CPU time that
 * the main thread used between two timers. That figure stays meaningful on a busy machine.
 */
import { appendFileSync } from "node:fs";
import { createHistogram, monitorEventLoopDelay } from "node:perf_hooks";
import { isMainThread } from "node:worker_threads";

/** Period of the timer in ms. The histogram holds whole periods, so this is subtracted. */
const RESOLUTION_MS = 1;
/**
 * Rank of the reported iteration. With 10,000 iterations, the tenth longest is the 99.9th
 * percentile; with fewer, it still varies less from run to run than a higher percentile.
 */
const TENTH = 10;
const NS_PER_MS = 1e6;
const US_PER_MS = 1e3;

const file = process.env["SKEIN_LOOP_DELAY_FILE"];
if (isMainThread && file !== undefined) {
  const histogram = monitorEventLoopDelay({ resolution: RESOLUTION_MS });
  histogram.enable();
  const computed = createHistogram();
  let usedUs = 0;
  setInterval(() => {
    const { user, system } = process.threadCpuUsage();
    computed.record(Math.max(1, user + system - usedUs));
    usedUs = user + system;
  }, RESOLUTION_MS).unref();
  const lateMs = (ns: number) => Math.max(0, ns / NS_PER_MS - RESOLUTION_MS);
  process.on("SIGUSR2", () => {
    const line = {
      count: histogram.count,
      p50Ms: lateMs(histogram.percentile(50)),
      p99Ms: lateMs(histogram.percentile(99)),
      p999Ms: lateMs(histogram.percentile(99.9)),
      maxMs: lateMs(histogram.max),
      cpuP999Ms: computed.percentile(99.9) / US_PER_MS,
      cpuTenthMs: computed.percentile(100 * (1 - TENTH / (computed.count + TENTH))) / US_PER_MS,
      cpuMaxMs: computed.max / US_PER_MS,
    };
    histogram.reset();
    computed.reset();
    appendFileSync(file, `${JSON.stringify(line)}\n`);
  });
}
