import type { Clock } from "../../../platform/clock.ts";
import type { FaultPoint } from "../faults.ts";
import type { Trace } from "../trace.ts";

/** Device characteristics. To inject errors, use `VirtualDisk.faults`. */
export interface VirtualDiskOptions {
  readonly clock: Clock;
  readonly seed: number;
  /** Range of the random latency of each submitted operation. Default 0. */
  readonly latencyMs?: { readonly min: number; readonly max: number };
  /** Writes fail with ENOSPC when files would need more. Default: no limit. */
  readonly capacityBytes?: number;
  /** How likely the kernel writes some changed sectors to the medium after a write. Default 0.1. */
  readonly writeBackChance?: number;
  readonly trace?: Trace;
  /** Passes completions to the process, which may be stalled; default: calls them at once. */
  readonly complete?: (callback: () => void) => void;
  /** Called before each modification or sync. Call `fork` here to test a crash at that step. */
  readonly beforeChange?: (op: FaultPoint, path: string) => void;
}
