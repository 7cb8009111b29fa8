import type { Sliced } from "../../base/sliced.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Platform } from "../../platform/platform.ts";
import { checkingSegment, WalError } from "../../storage/wal/wal.ts";

const REMEDY =
  "Nothing is lost, and the segment will be purged in its turn. Check the disk. Before etcd is " +
  "started on this directory, remove this segment and all older ones.";

/**
 * Checks the segments that the start has passed over (ADR 0015), and logs what is wrong with them.
 * May be ended early by `return`.
 */
export function* checkingOldSegments(
  { disk, logger }: Pick<Platform, "disk" | "logger">,
  paths: readonly string[],
): Sliced<void> {
  for (const path of paths) {
    try {
      yield* checkingSegment(disk, path);
    } catch (error) {
      if (!(error instanceof WalError || error instanceof DiskError)) throw error;
      // It was purged meanwhile.
      if (error.code === "ENOENT") continue;
      const where = error instanceof WalError ? { offset: error.offset } : {};
      const fields = { path, ...where, fault: error.code, remedy: REMEDY };
      logger.log("error", "an old segment of the log is damaged", fields);
    }
  }
}
