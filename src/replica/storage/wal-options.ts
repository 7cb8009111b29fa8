import type { Platform } from "../../platform/platform.ts";
import type { WalOptions } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { walMetrics } from "../metrics/disk-metrics.ts";

/** Options of a member's log, with its metrics. */
export function walOptions(
  platform: Platform,
  config: MemberConfig,
): Omit<WalOptions, "onDurable" | "onFailure"> {
  const { disk, clock, logger, metrics } = platform;
  return {
    disk,
    clock,
    dir: config.walDir,
    unsafeNoFsync: config.unsafeNoFsync,
    commitIsDurable: !config.unsafeNoFsync,
    observer: walMetrics(metrics, logger),
  };
}
