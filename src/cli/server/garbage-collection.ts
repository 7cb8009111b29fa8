import { performance } from "node:perf_hooks";
import v8 from "node:v8";
import vm from "node:vm";
import type { NodeClock } from "../../platform/node/clock.ts";
import { callLibc } from "../../platform/node/libc.ts";
import { budgetBytesOf } from "../../platform/sched/memory-budget.ts";

/** Interval of the idle check, in ms. */
const IDLE_CHECK_MS = 1000;
/** The server is idle below this event-loop utilization. Heartbeats alone can take half of it. */
const IDLE_UTILIZATION = 0.02;
/** Consecutive idle checks before a collection. */
const IDLE_CHECKS = 5;
/** Garbage is collected only if there may be at least this many bytes of it. */
const GARBAGE_MIN = 24 * 1024 * 1024;
/** A flood starts when in-flight calls hold this part of the memory budget. */
const FLOOD_FRACTION = 1 / 8;
/** Calls that hold less are ordinary load, however small the budget is. */
const FLOOD_BYTES_MIN = 16 * 1024 * 1024;
/** A flood ends when in-flight calls hold less than this part of what starts one. */
const FLOOD_END_FRACTION = 1 / 8;
/** Interval of the flood check, in ms. A new flood takes several intervals to build up. */
const FLOOD_CHECK_MS = 100;
/** Memory grows only with work, so the checks for load wait for this much of it, in ms. */
const LOAD_BUSY_MS = 20;

/** Above this part of the memory limit, garbage is collected even under load. */
const NEAR_LIMIT_FRACTION = 1 / 2;
/** Garbage may take half of the space below this part of the limit. The rest is for bursts. */
const TARGET_FRACTION = 2 / 3;
/** Interval of the check near the limit, in ms. Sockets can deliver some 30 MB in this time. */
const NEAR_LIMIT_CHECK_MS = 20;

/** Growth that is worth a trim, which takes about a millisecond. */
const TRIM_GROWTH_BYTES = 4 * 1024 * 1024;

/** From this event-loop utilization on, a larger young generation saves CPU time that matters. */
const GROWTH_UTILIZATION = 1 / 2;
/** New buffers that are worth a minor collection: a quarter of what would start a full one. */
export const YOUNG_BUFFER_BYTES = 12 * 1024 * 1024;

/** The process statistics and controls that `IdleCollection` needs. */
export interface ProcessMemory {
  /** Event-loop utilization since the previous call, from 0 to 1. */
  utilization(): number;
  /** Heap and external bytes in use, including garbage. */
  bytes(): number;
  /** Collects all garbage, which blocks the process for about 20 ms. */
  collect(): void;
}

/**
 * Frees memory that is left after a load. V8 collects garbage only when something is allocated, so
 * a server without requests would keep a hundred megabytes of garbage until the next load.
 */
export class IdleCollection {
  readonly #memory: ProcessMemory;
  #idleChecks = 0;
  #baselineBytes: number;

  constructor(memory: ProcessMemory) {
    this.#memory = memory;
    this.#baselineBytes = memory.bytes();
  }

  /** To be called once a second. */
  check(): void {
    const isIdle = this.#memory.utilization() < IDLE_UTILIZATION;
    this.#idleChecks = isIdle ? this.#idleChecks + 1 : 0;
    const bytes = this.#memory.bytes();
    this.#baselineBytes = Math.min(this.#baselineBytes, bytes);
    if (this.#idleChecks < IDLE_CHECKS || bytes < this.#baselineBytes + GARBAGE_MIN) return;
    this.#memory.collect();
    this.#baselineBytes = this.#memory.bytes();
    this.#idleChecks = 0;
  }
}

/**
 * Collects garbage as soon as a flood of calls ends. V8 has just seen those buffers alive, so it
 * would let the next flood accumulate on top of them, and malloc would retain that peak.
 */
export class FloodCollection {
  readonly #collect: () => void;
  readonly #floodBytes: number;
  #isFlooded = false;

  constructor(budgetBytes: number, collect: () => void) {
    this.#floodBytes = Math.max(budgetBytes * FLOOD_FRACTION, FLOOD_BYTES_MIN);
    this.#collect = collect;
  }

  /** Call periodically with the bytes held by in-flight calls. */
  check(callBytes: number): void {
    if (callBytes >= this.#floodBytes) this.#isFlooded = true;
    if (!this.#isFlooded || callBytes >= this.#floodBytes * FLOOD_END_FRACTION) return;
    this.#isFlooded = false;
    this.#collect();
  }
}

/** Collects garbage near the memory limit, which V8 does not apply to buffers. */
export class LimitCollection {
  readonly #limitBytes: number;
  readonly #memory: Omit<ProcessMemory, "utilization">;
  readonly #trim: () => void;
  #baselineBytes = 0;
  /** The most bytes in use since the last trim. */
  #peakBytes = 0;

  /** `trim` returns malloc's free memory, which the heap and large buffers cannot reuse. */
  constructor(limitBytes: number, memory: Omit<ProcessMemory, "utilization">, trim: () => void) {
    this.#limitBytes = limitBytes;
    this.#memory = memory;
    this.#trim = trim;
  }

  /** Call periodically with the resident size of the process. */
  check(residentBytes: number): void {
    if (residentBytes < this.#limitBytes * NEAR_LIMIT_FRACTION) return;
    const bytes = this.#memory.bytes();
    this.#baselineBytes = Math.min(this.#baselineBytes, bytes);
    this.#peakBytes = Math.max(this.#peakBytes, bytes);
    if (bytes < this.#peakBytes - GARBAGE_MIN) {
      this.#trim();
      this.#peakBytes = bytes;
    }
    const spareBytes = this.#limitBytes * TARGET_FRACTION - residentBytes;
    if (bytes < this.#baselineBytes + Math.max(GARBAGE_MIN, spareBytes / 2)) return;
    this.#memory.collect();
    this.#baselineBytes = this.#memory.bytes();
  }
}

/**
 * Returns free memory of malloc to the system whenever the process has grown. V8's compiler takes
 * up to 30 MiB for a moment, and glibc keeps what is freed below a block that is still in use.
 */
export class MallocTrim {
  readonly #trim: () => void;
  #baselineBytes = Infinity;
  #isDue = false;

  constructor(trim: () => void) {
    this.#trim = trim;
  }

  /** Call once a second with the resident size. Trims once more after the growth has ended. */
  check(residentBytes: number): void {
    this.#baselineBytes = Math.min(this.#baselineBytes, residentBytes);
    const hasGrown = residentBytes >= this.#baselineBytes + TRIM_GROWTH_BYTES;
    if (hasGrown || this.#isDue) this.#trim();
    if (hasGrown) this.#baselineBytes = residentBytes;
    this.#isDue = hasGrown;
  }
}

/**
 * Lets V8's young generation grow only under load. V8 doubles it whenever as many bytes as it holds
 * have survived, however long that took. So light load, too, would end up with 32 MiB.
 */
export class YoungGrowth {
  readonly #setFactor: (factor: number) => void;
  #factor = 1;

  constructor(setFactor: (factor: number) => void) {
    this.#setFactor = setFactor;
    setFactor(this.#factor);
  }

  /** Call with the event-loop utilization since the previous call, from 0 to 1. */
  check(utilization: number): void {
    const factor = utilization < GROWTH_UTILIZATION ? 1 : 2;
    if (factor !== this.#factor) this.#setFactor(factor);
    this.#factor = factor;
  }
}

/**
 * Frees short-lived buffers, such as log entries, with a minor collection. Large values make few
 * objects, so the young generation would not be full before their buffers start a full collection.
 */
export class BufferCollection {
  readonly #collectYoung: () => void;
  #baselineBytes = Infinity;

  constructor(collectYoung: () => void) {
    this.#collectYoung = collectYoung;
  }

  /** Call periodically with the memory of all buffers, including garbage. */
  check(bufferBytes: number): void {
    this.#baselineBytes = Math.min(this.#baselineBytes, bufferBytes);
    if (bufferBytes < this.#baselineBytes + YOUNG_BUFFER_BYTES) return;
    this.#collectYoung();
    // V8 frees the buffers on another thread, so only a later check sees the result.
    this.#baselineBytes = bufferBytes;
  }
}

/**
 * Collects garbage when idle, after a flood, and near `limitBytes`. A quiet server is checked once
 * a second, when a timer of `clock` has woken it anyway.
 */
export function startCollections(
  clock: Pick<NodeClock, "observe">,
  limitBytes: number,
  callBytes: () => number,
): void {
  v8.setFlagsFromString("--expose-gc");
  const collect = vm.runInNewContext("gc") as NodeJS.GCFunction;
  const memory = memoryOfProcess(() => collect());
  const buffers = new BufferCollection(() => collect({ type: "minor" }));
  const idle = new IdleCollection(memory);
  const flood = new FloodCollection(budgetBytesOf(limitBytes), () => memory.collect());
  const limit = new LimitCollection(limitBytes, memory, trimMalloc);
  const malloc = new MallocTrim(trimMalloc);
  // V8 does not accept a factor of 1 on the command line.
  const young = new YoungGrowth((factor) => {
    // The launcher has passed the option if this V8 knows it.
    const option = "--semi-space-growth-factor=";
    if (process.execArgv.some((each) => each.startsWith(option)))
      v8.setFlagsFromString(option + factor);
  });
  let checkedMs = performance.now();
  let resident = residentBytes();
  let idleCheckMs = 0;
  let checkedBusyMs = busyMs();
  let intervalMs = FLOOD_CHECK_MS;
  let isWatching = false;
  const watchLoad = (): void => {
    flood.check(callBytes());
    resident = residentBytes();
    limit.check(resident);
    buffers.check(v8.getHeapStatistics().external_memory);
    young.check((busyMs() - checkedBusyMs) / (performance.now() - checkedMs));
    checkedMs = performance.now();
    isWatching = busyMs() - checkedBusyMs >= intervalMs * (LOAD_BUSY_MS / FLOOD_CHECK_MS);
    intervalMs = resident < limitBytes * NEAR_LIMIT_FRACTION ? FLOOD_CHECK_MS : NEAR_LIMIT_CHECK_MS;
    checkedBusyMs = busyMs();
    if (isWatching) setTimeout(watchLoad, intervalMs).unref();
  };
  clock.observe(() => {
    if (!isWatching && busyMs() - checkedBusyMs >= LOAD_BUSY_MS) watchLoad();
    const nowMs = performance.now();
    if (nowMs < idleCheckMs) return;
    idleCheckMs = nowMs + IDLE_CHECK_MS;
    flood.check(callBytes());
    idle.check();
    malloc.check(resident);
  });
}

/** The time for which the event loop has not been waiting, in ms since an arbitrary origin. */
function busyMs(): number {
  return performance.now() - performance.nodeTiming.idleTime;
}

function trimMalloc(): void {
  callLibc("malloc_trim", 0n);
}

function residentBytes(): number {
  try {
    return process.memoryUsage.rss();
  } catch {
    // It opens a file on Linux, which fails while the process is out of file descriptors.
    return 0;
  }
}

function memoryOfProcess(collect: () => void): ProcessMemory {
  let before = performance.eventLoopUtilization();
  return {
    utilization: () => {
      const now = performance.eventLoopUtilization();
      const { utilization } = performance.eventLoopUtilization(now, before);
      before = now;
      return utilization;
    },
    bytes: () => {
      const { used_heap_size: heap, external_memory: external } = v8.getHeapStatistics();
      return heap + external;
    },
    collect,
  };
}
