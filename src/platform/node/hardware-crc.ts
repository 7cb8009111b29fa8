import { CRC_BLOCKS } from "../../base/crc32c.ts";
import { loadModule } from "./assets.ts";
import type { NodeClock } from "./clock.ts";

/** At this rate, the tables take about 1 % of a core. Below it, the library's 7 MiB do not pay. */
const BYTES_PER_SECOND_MIN = 8 * 1024 * 1024;

/** Lets the optional library checksum large blocks, once the process has many of them. */
export function useHardwareCrcUnderLoad(clock: Pick<NodeClock, "monotonicMs">): void {
  let sinceMs = clock.monotonicMs();
  let countedBytes = 0;
  CRC_BLOCKS.onSoftware = (bytes) => {
    countedBytes += bytes;
    if (countedBytes < BYTES_PER_SECOND_MIN) return;
    const tookMs = clock.monotonicMs() - sinceMs;
    sinceMs += tookMs;
    countedBytes = 0;
    if (tookMs > 1000) return;
    CRC_BLOCKS.onSoftware = null;
    useHardwareCrc();
  };
}

interface Library {
  readonly crc32c: typeof CRC_BLOCKS.inHardware;
  readonly crc32: typeof CRC_BLOCKS.ieeeInHardware;
}

/** Lets the optional library checksum the large blocks of this thread, if it can be loaded. */
export function useHardwareCrc(): void {
  try {
    const library = loadModule("@node-rs/crc32") as Library;
    CRC_BLOCKS.inHardware = library.crc32c;
    CRC_BLOCKS.ieeeInHardware = library.crc32;
  } catch {
    // The library has no binary for this platform, or this is the single executable.
  }
}
