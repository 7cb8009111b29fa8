import type { CompactionObserver } from "../compactor/compaction-driver.ts";
import { type Stopwatch, stopwatch } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import type { SnapshotTimes } from "../storage/snapshotter.ts";
import { exponentialBuckets } from "./disk-metrics.ts";

/** Timers for the background maintenance of WAL and database. */
export interface MaintenanceTimes {
  readonly compaction: CompactionObserver;
  readonly defragmentation: Stopwatch;
  /** Times how long a database snapshot is open. */
  readonly database: Stopwatch;
  readonly snapshots: SnapshotTimes;
}

/** Registers the metrics of compaction, defragmentation and snapshots, under etcd's names. */
export function maintenanceMetrics(platform: Platform): MaintenanceTimes {
  const { metrics, clock } = platform;
  const seconds = (name: string, help: string, least: number, count: number): Stopwatch =>
    stopwatch(
      clock,
      metrics.histogram({ name, help, buckets: exponentialBuckets(least, 2, count) }),
    );
  return {
    compaction: compactionMetrics(platform),
    defragmentation: seconds(
      "etcd_disk_backend_defrag_duration_seconds",
      "Seconds that each defragmentation ran in the background, including its pauses.",
      0.1,
      13,
    ),
    database: seconds(
      "etcd_disk_backend_snapshot_duration_seconds",
      "Seconds that each database snapshot was open, for a client or another member.",
      0.01,
      17,
    ),
    snapshots: snapshotMetrics(platform),
  };
}

function snapshotMetrics({ metrics, clock }: Platform): SnapshotTimes {
  const seconds = (name: string, help: string) =>
    metrics.histogram({ name, help, buckets: exponentialBuckets(0.001, 2, 14) });
  const whole = seconds(
    "etcd_debugging_snap_save_total_duration_seconds",
    "Seconds that it took to encode and write each .snap file.",
  );
  const encoding = seconds(
    "etcd_debugging_snap_save_marshalling_duration_seconds",
    "Seconds that it took to encode the members for each .snap file.",
  );
  const writing = seconds(
    "etcd_snap_fsync_duration_seconds",
    "Seconds that it took to write, sync and name each .snap file.",
  );
  return {
    nowMs: () => clock.monotonicMs(),
    saved: (encodingMs, writingMs) => {
      whole.observe((encodingMs + writingMs) / 1000);
      encoding.observe(encodingMs / 1000);
      writing.observe(writingMs / 1000);
    },
  };
}

function compactionMetrics({ metrics, clock }: Platform): CompactionObserver {
  const milliseconds = (name: string, help: string, least: number, count: number) =>
    metrics.histogram({
      name: `etcd_debugging_mvcc_${name}_duration_milliseconds`,
      help,
      buckets: exponentialBuckets(least, 2, count),
    });
  const whole = milliseconds(
    "db_compaction_total",
    "Milliseconds until each compaction was carried out and durable, its pauses included.",
    100,
    14,
  );
  const last = metrics.gauge({
    name: "etcd_debugging_mvcc_db_compaction_last",
    help: "When a compaction last ended, in seconds since 1970; 0 when none has since the start.",
  });
  return {
    indexSlices: milliseconds(
      "index_compaction_pause",
      "Milliseconds that each slice of a compaction spent on the index, while calls waited.",
      0.5,
      14,
    ),
    databaseSlices: milliseconds(
      "db_compaction_pause",
      "Milliseconds that each slice of a compaction spent on the database, while calls waited.",
      1,
      13,
    ),
    finished: (durationMs) => {
      whole.observe(durationMs);
      last.set(Math.floor(clock.wallMs() / 1000));
    },
  };
}
