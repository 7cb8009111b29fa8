import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { WalOptions } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { walMetrics } from "../metrics/disk-metrics.ts";

/** Options of a member's log, with its metrics. */
export function walOptions(
  platform: ProcessPlatform,
  config: MemberConfig,
): Omit<WalOptions, "onDurable" | "onFailure"> {
  const { disk, clock, logger, metrics } = platform;
  return {
    disk,
    clock,
    pendingBytesMax: platform.memory.capBytes("wal"),
    dir: config.walDir,
    unsafeNoFsync: config.unsafeNoFsync,
    commitIsDurable: !config.unsafeNoFsync,
    observer: walMetrics(metrics, logger),
  };
}
