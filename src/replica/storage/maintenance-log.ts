// etcd's log lines for compaction and defragmentation.

import { durationText, humanBytes } from "../../base/units.ts";
import type { LogFields } from "../../platform/logger.ts";
import type { Stopwatch } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";
import type { CompactionObserver } from "../compactor/compaction-driver.ts";

/** The size of the database, under etcd's field names. */
export function sizeFields({ sizeBytes, sizeInUseBytes }: BoltBackend): LogFields {
  return {
    "current-db-size-bytes": sizeBytes,
    "current-db-size": humanBytes(sizeBytes),
    "current-db-size-in-use-bytes": sizeInUseBytes,
    "current-db-size-in-use": humanBytes(sizeInUseBytes),
  };
}

/** Extends `observer` to log the end of each compaction. */
export function loggedCompaction(
  { logger }: Platform,
  { store, backend }: { readonly store: KvStore; readonly backend: BoltBackend },
  observer: CompactionObserver,
): CompactionObserver {
  const finished = (durationMs: number): void => {
    observer.finished(durationMs);
    logger.log("info", "finished scheduled compaction", {
      "compact-revision": store.finishedCompactRevision,
      took: durationText(durationMs),
      ...sizeFields(backend),
    });
  };
  return { ...observer, finished };
}

/** Extends `stopwatch` to log the start and the end of each defragmentation. */
export function loggedDefragmentation(
  { logger, clock }: Platform,
  { snapDir, backend }: { readonly snapDir: string; readonly backend: BoltBackend },
  stopwatch: Stopwatch,
): Stopwatch {
  const path = `${snapDir}/db`;
  return () => {
    const stop = stopwatch();
    const startMs = clock.monotonicMs();
    const { sizeBytes, sizeInUseBytes } = backend;
    logger.log("info", "defragmenting", { path, ...sizeFields(backend) });
    return () => {
      stop();
      logger.log("info", "finished defragmenting directory", {
        path,
        "current-db-size-bytes-diff": backend.sizeBytes - sizeBytes,
        "current-db-size-in-use-bytes-diff": backend.sizeInUseBytes - sizeInUseBytes,
        ...sizeFields(backend),
        took: durationText(clock.monotonicMs() - startMs),
      });
    };
  };
}
