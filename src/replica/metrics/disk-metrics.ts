import type { Logger } from "../../platform/logger.ts";
import type { Histogram, Metrics } from "../../platform/metrics.ts";
import { SLOW_SYNC_MS, type WalOptions } from "../../storage/wal/wal.ts";
import type { CommitObserver } from "../../storage/bolt/pages/page-store.ts";
import type { MetricsRegistry } from "../../base/metrics/registry.ts";
import { slowSyncLog } from "./slow-syncs.ts";

/** Watches the log's writes and syncs, for metrics. */
export type WalObserver = NonNullable<WalOptions["observer"]>;

/** Bounds of etcd's histograms for the disk: 1 ms to 8 s. */
const BUCKETS = exponentialBuckets(0.001, 2, 14);

/**
 * Registers the metrics of the log, and logs slow writes. etcd times the system calls alone, and so
 * do the metrics with its names: alerts take them for the speed of the disk.
 */
export function walMetrics(metrics: MetricsRegistry, logger: Logger): WalObserver {
  const fsync = metrics.histogram({
    name: "etcd_disk_wal_fsync_duration_seconds",
    help: "Seconds that each sync of the log took.",
    buckets: BUCKETS,
  });
  const write = metrics.histogram({
    name: "etcd_disk_wal_write_duration_seconds",
    help: "Seconds that the writes before each sync of the log took.",
    buckets: BUCKETS,
  });
  const wait = metrics.histogram({
    name: "skein_disk_wal_wait_duration_seconds",
    help: "Seconds until each batch of the log was durable, with queues and the event loop.",
    buckets: BUCKETS,
  });
  const slow = metrics.counter({
    name: "skein_disk_slow_syncs_total",
    help: "Syncs of the log that took longer than a second.",
  });
  const logIfSlow = slowSyncLog(logger);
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
    synced: ({ totalMs, syncMs }, waitMs) => {
      fsync.observe(syncMs / 1000);
      write.observe((totalMs - syncMs) / 1000);
      wait.observe(waitMs / 1000);
      if (syncMs > 0) logIfSlow(syncMs);
      if (totalMs > SLOW_SYNC_MS) {
        slow.add(1);
        logger.log("warn", "slow fdatasync", {
          took: `${Math.round(totalMs)}ms`,
          "expected-duration": `${SLOW_SYNC_MS}ms`,
        });
      } else if (waitMs > SLOW_SYNC_MS) {
        logger.log("warn", "a write to the WAL waited for the CPU or for other writes", {
          took: `${Math.round(waitMs)}ms`,
          "disk-took": `${Math.round(totalMs)}ms`,
        });
      }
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
    "Seconds of CPU and disk work that each commit of the database took.",
  );
  const phase = (name: string): Histogram =>
    histogram(
      `etcd_debugging_disk_backend_commit_${name}_duration_seconds`,
      `Seconds of each commit of the database that went into what bbolt calls ${name}.`,
    );
  const rebalance = phase("rebalance");
  const spill = phase("spill");
  const write = phase("write");
  const wait = histogram(
    "skein_disk_backend_commit_wait_duration_seconds",
    "Seconds until each commit of the database was durable, with queues and the event loop.",
  );
  return ({ spillMs, writeMs, waitMs }) => {
    wait.observe(waitMs / 1000);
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
