import type { Sliced } from "../../base/sliced.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Platform } from "../../platform/platform.ts";
import { checkingSegment, WalError } from "../../storage/wal/wal.ts";

const REMEDY =
  "Nothing is lost, but etcd would refuse this log. Check the disk; stop the member, and remove " +
  "this segment and all older ones.";

/**
 * Verifies the WAL segments that the start skipped (docs/design/storage.md#old-segments), and logs
 * damage. May be ended early with `return`.
 */
export function* checkingOldSegments(
  { disk, logger }: Pick<Platform, "disk" | "logger">,
  dir: string,
  names: readonly string[],
): Sliced<void> {
  for (const name of names) {
    const path = `${dir}/${name}`;
    try {
      yield* checkingSegment({ disk, dir }, name);
    } catch (error) {
      if (error instanceof WalError) {
        const fields = { path: error.file, offset: error.offset, remedy: REMEDY };
        logger.log("error", "an old segment of the log is damaged", fields);
        continue;
      }
      if (!(error instanceof DiskError)) throw error;
      // It was purged meanwhile.
      if (error.code === "ENOENT") continue;
      logger.log("warn", "cannot check an old segment of the log", { path, error: error.message });
    }
  }
}
