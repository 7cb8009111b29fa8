// Measures and controls the memory of this process. garbage-collection.ts makes the decisions.

import { performance } from "node:perf_hooks";
import v8 from "node:v8";
import vm from "node:vm";
import { setV8Option } from "../../platform/node/assets.ts";
import { callLibc } from "../../platform/node/libc.ts";
import { withoutWarnings } from "../../platform/node/warnings.ts";

/** V8 does not accept a factor of 1 on the command line, but it does later. */
const GROWTH_OPTION = "--semi-space-growth-factor=";

/** The state of the process at one moment. Each time counts from an arbitrary origin. */
export interface MemorySample {
  readonly nowMs: number;
  /** The wall time for which the event loop has not been waiting for events. */
  readonly busyMs: number;
  /** The CPU time of the main thread. */
  readonly cpuMs: number;
  /** The resident set of the process, or 0 if it cannot be read. */
  readonly residentBytes: number;
  /** The objects on the heap, including garbage, but without the small young ones. */
  readonly heapBytes: number;
  /** The memory that the heap occupies, including its free space and the young generation. */
  readonly heapCapacityBytes: number;
  /** The memory of all buffers, including garbage. */
  readonly bufferBytes: number;
}

/**
 * A kind of garbage collection. The times are those of a member with 25 MiB of live heap.
 * - `minor` collects the young generation, in about 1 ms.
 * - `incremental` collects the whole heap in steps of a few ms, between which requests are served.
 *   But if V8 happens to be collecting already, it finishes that work in one pause.
 * - `deferred` is incremental without that risk. V8 starts it within 20 s.
 * - `full` collects the whole heap in one pause of about 20 ms.
 * - `shrinking` also compacts the heap and shrinks the young generation, in about 100 ms.
 */
export type Collection = "minor" | "incremental" | "deferred" | "full" | "shrinking";

/** The controls of V8's heap and of malloc. */
export interface Heap {
  /** Measures the process now. */
  sample(): MemorySample;
  /** Runs a collection, or starts it if it is incremental or deferred. */
  collect(kind: Collection): void;
  /** Returns the free memory of malloc to the system, where Node and the C library can do that. */
  trimMalloc(): void;
  /** Sets whether V8 may enlarge the young generation. It has no effect without the launcher. */
  allowYoungGrowth(isAllowed: boolean): void;
}

/** Returns the controls of this process. It changes V8's options, so a library must not call it. */
export function openHeap(): Heap {
  setV8Option("--expose-gc");
  const gc = vm.runInNewContext("globalThis.gc") as NodeJS.GCFunction | undefined;
  // The launcher has passed the option if this V8 knows it.
  const hasGrowthOption = process.execArgv.some((each) => each.startsWith(GROWTH_OPTION));
  let mayGrow = true;
  let isMarking = false;
  // A measurement is Node's only way to start an incremental collection.
  const collectIncrementally = async (execution: "eager" | "default"): Promise<void> => {
    // A second request would make V8 finish the first one in a single pause.
    if (isMarking) return;
    isMarking = true;
    try {
      await withoutWarnings(() => vm.measureMemory({ execution }));
    } catch {
      // The function is experimental. If a later Node lacks it, V8 collects at its own limits.
    } finally {
      isMarking = false;
    }
  };
  return {
    sample,
    collect(kind) {
      if (kind === "incremental") void collectIncrementally("eager");
      else if (kind === "deferred") void collectIncrementally("default");
      else if (kind === "minor") gc?.({ type: "minor" });
      else if (kind === "full") gc?.();
      // A V8 that does not know the flavor runs an ordinary collection.
      else gc?.({ type: "major", execution: "sync", flavor: "last-resort" });
    },
    trimMalloc: () => void callLibc("malloc_trim", 0n),
    allowYoungGrowth(isAllowed) {
      if (!hasGrowthOption || isAllowed === mayGrow) return;
      mayGrow = isAllowed;
      v8.setFlagsFromString(GROWTH_OPTION + (isAllowed ? 2 : 1));
    },
  };
}

function sample(): MemorySample {
  const heap = v8.getHeapStatistics();
  const young = v8.getHeapSpaceStatistics().find((space) => space.space_name === "new_space");
  const { user, system } = process.threadCpuUsage();
  return {
    nowMs: performance.now(),
    busyMs: busyMs(),
    cpuMs: (user + system) / 1000,
    residentBytes: residentBytes(),
    heapBytes: heap.used_heap_size - (young?.space_used_size ?? 0),
    heapCapacityBytes: heap.total_physical_size,
    bufferBytes: heap.external_memory,
  };
}

/** The time for which the event loop has not been waiting, in ms since an arbitrary origin. */
export function busyMs(): number {
  return performance.now() - performance.nodeTiming.idleTime;
}

function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    // It opens a file on Linux, which fails while the process is out of file descriptors.
    return 0;
  }
}
