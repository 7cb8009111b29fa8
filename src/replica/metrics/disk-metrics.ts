import type { Logger } from "../../platform/logger.ts";
import type { Histogram, Metrics } from "../../platform/metrics.ts";
import { SLOW_SYNC_MS, type WalOptions } from "../../storage/wal/wal.ts";
import type { CommitObserver } from "../../storage/bolt/pages/page-store.ts";
import type { MetricsRegistry } from "../../base/metrics/registry.ts";

/** Watches the log's writes and syncs, for metrics. */
export type WalObserver = NonNullable<WalOptions["observer"]>;

/** Bounds of etcd's histograms for the disk: 1 ms to 8 s. */
const BUCKETS = exponentialBuckets(0.001, 2, 14);

/** Registers the metrics of the log; slow syncs are also logged. */
export function walMetrics(metrics: MetricsRegistry, logger: Logger): WalObserver {
  const fsync = metrics.histogram({
    name: "etcd_disk_wal_fsync_duration_seconds",
    help: "Seconds that each sync of the log took.",
    buckets: BUCKETS,
  });
  const slow = metrics.counter({
    name: "skein_disk_slow_syncs_total",
    help: "Syncs of the log that took longer than a second.",
  });
  let writtenBytes = 0;
  metrics.sampled(
    {
      name: "etcd_disk_wal_write_bytes_total",
      help: "Bytes appended to the log.",
      type: "gauge",
      isCumulative: true,
    },
    () => writtenBytes,
  );
  return {
    synced: (durationMs) => {
      fsync.observe(durationMs / 1000);
      if (durationMs <= SLOW_SYNC_MS) return;
      slow.add(1);
      logger.log("warn", "slow fdatasync", {
        took: `${Math.round(durationMs)}ms`,
        "expected-duration": `${SLOW_SYNC_MS}ms`,
      });
    },
    written: (bytes) => {
      writtenBytes += bytes;
    },
  };
}

/**
 * Registers etcd's histograms for backend commits. Merging a batch into the trees counts as bbolt's
 * spill. Sparse pages are merged in the same step, so rebalance is always 0.
 */
export function commitMetrics(metrics: Metrics): CommitObserver {
  const histogram = (name: string, help: string): Histogram =>
    metrics.histogram({ name, help, buckets: BUCKETS });
  const commit = histogram(
    "etcd_disk_backend_commit_duration_seconds",
    "Seconds that each commit of the database took.",
  );
  const phase = (name: string): Histogram =>
    histogram(
      `etcd_debugging_disk_backend_commit_${name}_duration_seconds`,
      `Seconds of each commit of the database that went into what bbolt calls ${name}.`,
    );
  const rebalance = phase("rebalance");
  const spill = phase("spill");
  const write = phase("write");
  return (spillMs, writeMs) => {
    commit.observe((spillMs + writeMs) / 1000);
    rebalance.observe(0);
    spill.observe(spillMs / 1000);
    write.observe(writeMs / 1000);
  };
}

/** `count` upper bounds from `start`, each `factor` times the one before (as Prometheus counts). */
export function exponentialBuckets(start: number, factor: number, count: number): number[] {
  return Array.from({ length: count }, (_, power) => start * factor ** power);
}
