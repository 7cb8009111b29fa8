import type { Metrics } from "../../platform/metrics.ts";

/** Takes the times of a received state that is durable, ms: all of it, and its last sync. */
export type StateSaved = (wholeMs: number, syncMs: number) => void;

/**
 * Registers the metrics of received states on the disk. They go with those of the connections, as
 * they have to outlast the member's opening itself anew.
 */
export function registerSavedStates(metrics: Metrics): StateSaved {
  const whole = metrics.histogram({
    name: "etcd_snap_db_save_total_duration_seconds",
    help: "Seconds from the first byte of each received state until it was durable.",
    buckets: Array.from({ length: 10 }, (_, power) => 0.1 * 2 ** power),
  });
  const sync = metrics.histogram({
    name: "etcd_snap_db_fsync_duration_seconds",
    help: "Seconds that the last sync of each received state took.",
    buckets: Array.from({ length: 14 }, (_, power) => 0.001 * 2 ** power),
  });
  return (wholeMs, syncMs) => {
    whole.observe(wholeMs / 1000);
    sync.observe(syncMs / 1000);
  };
}
