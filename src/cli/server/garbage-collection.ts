// Decides when the process collects garbage and returns memory to the system
// (docs/design/process.md#garbage-collection).
//
// V8 collects when the heap reaches a limit that suits full load. It knows neither the memory limit
// of the process nor when a burst has ended. Only our own programs run this policy: an embedded
// member leaves the heap to its host.

import type { NodeClock } from "../../platform/node/clock.ts";
import { budgetBytesOf } from "../../platform/sched/memory-budget.ts";
import { busyMs, type Collection, type Heap, type MemorySample, openHeap } from "./heap.ts";

const MIB = 1024 * 1024;

/** Interval of the checks of a calm process, in ms. */
const CALM_CHECK_MS = 1000;
/** Interval of the checks under load, in ms. A new flood takes several intervals to build up. */
const LOAD_CHECK_MS = 100;
/** Interval of the checks near the limit, in ms. Sockets can deliver some 30 MB in this time. */
const NEAR_LIMIT_CHECK_MS = 20;
/** Memory grows only with work, so the checks for load wait for this much of it, in ms. */
const LOAD_BUSY_MS = 20;

/** A main thread that uses this part of a core is loaded: speed then matters more than memory. */
const LOADED_CORES = 1 / 5;
/** A process that is not loaded is calm below this event-loop utilization, and starved above it. */
const CALM_UTILIZATION = 1 / 2;
/** A calm process collects after this much growth. Light load takes some 20 s for it. */
const CALM_GARBAGE_BYTES = 8 * MIB;
/** A large heap takes longer to collect, so it may grow by this part of its size instead. */
const CALM_GARBAGE_FRACTION = 1 / 4;
/** The calm time before each such collection, in ms. It exceeds what `DelayMeter` remembers. */
const CALM_MS = 5000;
/** A process that waits for a CPU is never calm. It collects at most this often, in ms. */
const STARVED_INTERVAL_MS = 30_000;
/** A burst is over after this calm time, in ms. The pools have released their buffers by then. */
const BURST_OVER_MS = 10_000;
/** Only this much memory is worth a collection that blocks the process. */
const GARBAGE_BYTES_MIN = 24 * MIB;
/** The unused capacity of the heap that is worth shrinking. The start leaves somewhat more. */
const SHRINK_BYTES_MIN = 12 * MIB;
/** The shortest time between two shrinking collections, in ms, since clients notice their pause. */
const SHRINK_INTERVAL_MS = 60_000;

/** The CPU time of a full collection for each MiB of live heap, in ms, as measured on a member. */
const FULL_MS_PER_MIB = 1;
/** The CPU time of a shrinking collection for each MiB of live heap, in ms. */
const SHRINK_MS_PER_MIB = 5;
/** An expected pause may take this part of the election timeout. The rest is for a slower CPU. */
const PAUSE_FRACTION = 1 / 3;
/** The longest expected pause, in ms, so that a long election timeout does not delay clients. */
const PAUSE_MS_MAX = 300;

/** A flood starts when in-flight calls hold this part of the memory budget. */
const FLOOD_FRACTION = 1 / 8;
/** Calls that hold less are ordinary load, however small the budget is. */
const FLOOD_BYTES_MIN = 16 * MIB;
/** A flood ends when in-flight calls hold less than this part of what starts one. */
const FLOOD_END_FRACTION = 1 / 8;

/** Above this part of the memory limit, garbage is collected even under load. */
const NEAR_LIMIT_FRACTION = 1 / 2;
/** Garbage may take half of the space below this part of the limit. The rest is for bursts. */
const TARGET_FRACTION = 2 / 3;

/** A change of memory that is worth a trim of malloc, which takes about a millisecond. */
const TRIM_BYTES = 4 * MIB;
/** New buffers that are worth a minor collection: a quarter of what would start a full one. */
const YOUNG_BUFFER_BYTES = 12 * MIB;

/** Whether the main thread mostly waits for events, waits for a CPU, or works. */
type Activity = "calm" | "starved" | "loaded";

/** What the policy needs to know about the program that it runs in. */
export interface CollectionOptions {
  /** The memory limit of the process. */
  readonly limitBytes: number;
  /** The election timeout, which bounds the pauses. A program without Raft leaves it out. */
  readonly electionTimeoutMs?: number;
  /** Returns the bytes that in-flight calls hold. */
  readonly callBytes: () => number;
  /** Returns the CPU quota in cores, or Infinity. It is called for each collection. */
  readonly quotaCores: () => number;
}

/** Decides from samples of the process which collection runs, and when malloc is trimmed. */
export class CollectionPolicy {
  readonly #heap: Heap;
  readonly #options: CollectionOptions;
  readonly #pauseMsMax: number;
  /** The sample that began the current second. */
  #secondStart: MemorySample;
  /** The time since which every second has been calm. */
  #calmStartMs: number;
  /** The sample before the last collection of the whole heap. */
  #collected: MemorySample;
  #quotaCores: number;
  #shrunkMs = -Infinity;
  #isFlooded = false;
  #isTrimDue = false;
  /** The most bytes in use since the last trim. */
  #peakBytes = 0;
  /** The lowest sizes in bytes since the policy last acted on each. Growth counts from them. */
  readonly #lowest = {
    used: Infinity,
    buffers: Infinity,
    heapCapacity: Infinity,
    residentSinceBurst: Infinity,
    residentSinceTrim: Infinity,
  };

  constructor(heap: Heap, options: CollectionOptions) {
    const first = heap.sample();
    this.#heap = heap;
    this.#options = options;
    const { electionTimeoutMs = Infinity } = options;
    this.#pauseMsMax = Math.min(PAUSE_MS_MAX, electionTimeoutMs * PAUSE_FRACTION);
    this.#quotaCores = options.quotaCores();
    this.#secondStart = first;
    this.#calmStartMs = first.nowMs;
    this.#collected = first;
    this.#track(first);
    // The start has left an unknown amount of garbage.
    this.#lowest.used = 0;
    this.#lowest.heapCapacity = 0;
    heap.allowYoungGrowth(false);
  }

  /** Call it once a second, and more often under load. */
  check(sample: MemorySample): void {
    this.#track(sample);
    this.#checkFlood(sample);
    this.#checkLimit(sample);
    this.#checkBuffers(sample);
    if (sample.nowMs - this.#secondStart.nowMs < CALM_CHECK_MS) return;
    const activity = activityBetween(this.#secondStart, sample);
    this.#secondStart = sample;
    // V8 doubles the young generation whenever as many bytes as it holds have survived, however
    // long that took. So light load, too, would end up with 32 MiB.
    this.#heap.allowYoungGrowth(activity === "loaded");
    this.#checkMalloc(sample, activity);
    if (activity === "calm") this.#checkCalm(sample);
    else this.#calmStartMs = sample.nowMs;
    const isOverdue = sample.nowMs - this.#collected.nowMs >= STARVED_INTERVAL_MS;
    if (isOverdue && activity !== "loaded" && this.#hasGarbage(sample))
      this.#collectInSteps(sample);
  }

  #track(sample: MemorySample): void {
    const lowest = this.#lowest;
    lowest.used = Math.min(lowest.used, usedBytes(sample));
    lowest.buffers = Math.min(lowest.buffers, sample.bufferBytes);
    lowest.heapCapacity = Math.min(lowest.heapCapacity, sample.heapCapacityBytes);
    lowest.residentSinceBurst = Math.min(lowest.residentSinceBurst, sample.residentBytes);
    lowest.residentSinceTrim = Math.min(lowest.residentSinceTrim, sample.residentBytes);
    this.#peakBytes = Math.max(this.#peakBytes, usedBytes(sample));
  }

  /**
   * Collects as soon as a flood of calls ends. V8 has just seen those buffers alive, so it would
   * let the next flood accumulate on top of them, and malloc would retain that peak.
   */
  #checkFlood(sample: MemorySample): void {
    const budgetBytes = budgetBytesOf(this.#options.limitBytes);
    const floodBytes = Math.max(budgetBytes * FLOOD_FRACTION, FLOOD_BYTES_MIN);
    const callBytes = this.#options.callBytes();
    if (callBytes >= floodBytes) this.#isFlooded = true;
    if (!this.#isFlooded || callBytes >= floodBytes * FLOOD_END_FRACTION) return;
    this.#isFlooded = false;
    this.#collect(this.#mayBlock(sample) ? "full" : "deferred", sample);
  }

  /** Collects near the memory limit, which V8 does not apply to buffers. */
  #checkLimit(sample: MemorySample): void {
    const { limitBytes } = this.#options;
    if (sample.residentBytes < limitBytes * NEAR_LIMIT_FRACTION) return;
    // The heap and large buffers cannot reuse the free memory of malloc.
    if (usedBytes(sample) < this.#peakBytes - GARBAGE_BYTES_MIN) this.#trim(sample);
    const spareBytes = limitBytes * TARGET_FRACTION - sample.residentBytes;
    if (usedBytes(sample) < this.#lowest.used + Math.max(GARBAGE_BYTES_MIN, spareBytes / 2)) return;
    // Without spare memory the kernel may kill the process, which is worse than any pause.
    if (spareBytes <= 0 || this.#mayBlock(sample)) this.#collect("full", sample);
  }

  /**
   * Frees short-lived buffers, such as log entries. Large values make few objects, so the young
   * generation would not be full before their buffers start a full collection.
   */
  #checkBuffers(sample: MemorySample): void {
    if (sample.bufferBytes < this.#lowest.buffers + YOUNG_BUFFER_BYTES) return;
    this.#heap.collect("minor");
    this.#lowest.buffers = sample.bufferBytes;
  }

  /**
   * Trims malloc when the process has grown, or has freed memory without load, and once more a
   * second later. V8's compiler takes up to 30 MiB for a moment, and glibc keeps what is freed
   * below a block that is still in use.
   */
  #checkMalloc(sample: MemorySample, activity: Activity): void {
    const hasGrown = sample.residentBytes >= this.#lowest.residentSinceTrim + TRIM_BYTES;
    const hasFreed = activity !== "loaded" && usedBytes(sample) <= this.#peakBytes - TRIM_BYTES;
    if (hasGrown || hasFreed || this.#isTrimDue) this.#trim(sample);
    if (hasGrown) this.#lowest.residentSinceTrim = sample.residentBytes;
    this.#isTrimDue = hasGrown || hasFreed;
  }

  /** Collects the garbage of light load, and what a burst has left. */
  #checkCalm(sample: MemorySample): void {
    const calmMs = sample.nowMs - this.#calmStartMs;
    if (calmMs < CALM_MS || sample.nowMs - this.#collected.nowMs < CALM_MS) return;
    const lowest = this.#lowest;
    const isOver = calmMs >= BURST_OVER_MS;
    const burstBytes = Math.max(GARBAGE_BYTES_MIN, sample.heapBytes * CALM_GARBAGE_FRACTION);
    if (isOver && sample.residentBytes >= lowest.residentSinceBurst + burstBytes) {
      // What a burst has kept alive becomes garbage without any further growth.
      lowest.residentSinceBurst = sample.residentBytes;
      this.#collectInSteps(sample);
    } else if (isOver && this.#isWorthShrinking(sample) && this.#mayShrink(sample)) {
      lowest.heapCapacity = sample.heapCapacityBytes;
      this.#shrunkMs = sample.nowMs;
      this.#isTrimDue = true;
      this.#collect("shrinking", sample);
    } else if (this.#hasGarbage(sample)) {
      this.#collectInSteps(sample);
    }
  }

  /** True if the memory in use has grown enough to be worth an incremental collection. */
  #hasGarbage(sample: MemorySample): boolean {
    const growthBytes = Math.max(CALM_GARBAGE_BYTES, sample.heapBytes * CALM_GARBAGE_FRACTION);
    return usedBytes(sample) >= this.#lowest.used + growthBytes;
  }

  /** True if the heap has much unused capacity, and has grown since it last shrank. */
  #isWorthShrinking({ nowMs, heapBytes, heapCapacityBytes }: MemorySample): boolean {
    if (nowMs - this.#shrunkMs < SHRINK_INTERVAL_MS) return false;
    const hasGrown = heapCapacityBytes >= this.#lowest.heapCapacity + GARBAGE_BYTES_MIN;
    return hasGrown && heapCapacityBytes - heapBytes >= SHRINK_BYTES_MIN;
  }

  /** True if the pause of a shrinking collection is expected to be harmless. */
  #mayShrink(sample: MemorySample): boolean {
    // Other processes will stretch the pause as they have stretched the recent work.
    const since = this.#collected;
    const stretch = Math.max(1, (sample.busyMs - since.busyMs) / (sample.cpuMs - since.cpuMs));
    const pauseMs = (sample.heapBytes / MIB) * SHRINK_MS_PER_MIB * stretch;
    return pauseMs <= this.#pauseMsMax && this.#quotaCores >= 1;
  }

  /** True if the pause of a full collection is expected to be harmless. */
  #mayBlock({ heapBytes }: MemorySample): boolean {
    const cores = Math.min(1, this.#quotaCores);
    return ((heapBytes / MIB) * FULL_MS_PER_MIB) / cores <= this.#pauseMsMax;
  }

  #collectInSteps(sample: MemorySample): void {
    this.#collect(this.#mayBlock(sample) ? "incremental" : "deferred", sample);
  }

  #collect(kind: Exclude<Collection, "minor">, sample: MemorySample): void {
    // A quota can change while the process runs.
    this.#quotaCores = this.#options.quotaCores();
    this.#heap.collect(kind);
    this.#collected = sample;
    // Only later samples show what an incremental collection frees. They lower this value.
    this.#lowest.used = usedBytes(this.#heap.sample());
  }

  #trim(sample: MemorySample): void {
    this.#heap.trimMalloc();
    this.#peakBytes = usedBytes(sample);
  }
}

function usedBytes({ heapBytes, bufferBytes }: MemorySample): number {
  return heapBytes + bufferBytes;
}

function activityBetween(from: MemorySample, to: MemorySample): Activity {
  const elapsedMs = to.nowMs - from.nowMs;
  if (to.cpuMs - from.cpuMs >= elapsedMs * LOADED_CORES) return "loaded";
  return to.busyMs - from.busyMs < elapsedMs * CALM_UTILIZATION ? "calm" : "starved";
}

/**
 * Runs the policy for the rest of the process's life. A calm process is checked when a timer of
 * `clock` has woken it anyway.
 */
export function startCollections(
  clock: Pick<NodeClock, "observe">,
  options: CollectionOptions,
): void {
  const heap = openHeap();
  const policy = new CollectionPolicy(heap, options);
  let sample = heap.sample();
  let intervalMs = LOAD_CHECK_MS;
  let hasTimer = false;
  const check = (): void => {
    const previous = sample;
    sample = heap.sample();
    policy.check(sample);
    hasTimer = sample.busyMs - previous.busyMs >= intervalMs * (LOAD_BUSY_MS / LOAD_CHECK_MS);
    const isNearLimit = sample.residentBytes >= options.limitBytes * NEAR_LIMIT_FRACTION;
    intervalMs = isNearLimit ? NEAR_LIMIT_CHECK_MS : LOAD_CHECK_MS;
    if (hasTimer) setTimeout(check, intervalMs).unref();
  };
  clock.observe(() => {
    if (hasTimer) return;
    const hasWorked = busyMs() - sample.busyMs >= LOAD_BUSY_MS;
    if (hasWorked || performance.now() - sample.nowMs >= CALM_CHECK_MS) check();
  });
}
