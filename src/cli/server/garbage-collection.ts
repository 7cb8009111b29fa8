import { performance } from "node:perf_hooks";
import v8 from "node:v8";
import vm from "node:vm";

/** How often the memory is checked, ms. */
const LOOK_MS = 1000;
/** The server is idle when its event loop works less than this part of the time, */
const IDLE_PART = 0.01;
/** in this many checks, one after the other. */
const IDLE_LOOKS = 5;
/** Garbage is collected only if there may be at least this many bytes of it. */
const GARBAGE_MIN = 24 * 1024 * 1024;
/** Calls that hold this many bytes, over half of their budget, are a flood; */
const FLOOD_BYTES = 128 * 1024 * 1024;
/** it is over when they hold less than this. */
const EBB_BYTES = 16 * 1024 * 1024;
/** How often that is checked, ms: the next flood takes several times as long to come in. */
const FLOOD_LOOK_MS = 100;

/** What an IdleCollection uses of the process. */
export interface ProcessMemory {
  /** The part of the time since the last call in which the event loop has worked, 0 to 1. */
  busyPart(): number;
  /** Bytes in use on the heap and in buffers outside of it, with garbage. */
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
  #idleLooks = 0;
  #floor: number;

  constructor(memory: ProcessMemory) {
    this.#memory = memory;
    this.#floor = memory.bytes();
  }

  /** To be called once a second. */
  look(): void {
    const isIdle = this.#memory.busyPart() < IDLE_PART;
    this.#idleLooks = isIdle ? this.#idleLooks + 1 : 0;
    const bytes = this.#memory.bytes();
    this.#floor = Math.min(this.#floor, bytes);
    if (this.#idleLooks < IDLE_LOOKS || bytes < this.#floor + GARBAGE_MIN) return;
    this.#memory.collect();
    this.#floor = this.#memory.bytes();
    this.#idleLooks = 0;
  }
}

/**
 * Frees what a flood of calls has held, as soon as it is over. V8 has just seen all that alive and
 * would let the next flood pile up on top of it, and the C library keeps the sum.
 */
export class FloodCollection {
  readonly #collect: () => void;
  #isFlooded = false;

  constructor(collect: () => void) {
    this.#collect = collect;
  }

  /** To be called again and again with the bytes that calls hold. */
  look(callBytes: number): void {
    if (callBytes >= FLOOD_BYTES) this.#isFlooded = true;
    if (!this.#isFlooded || callBytes >= EBB_BYTES) return;
    this.#isFlooded = false;
    this.#collect();
  }
}

/** From now on, collects the garbage of this process when it is idle, and after a flood. */
export function startCollections(callBytes: () => number): void {
  const memory = memoryOfProcess();
  const idle = new IdleCollection(memory);
  setInterval(() => idle.look(), LOOK_MS).unref();
  const flood = new FloodCollection(() => memory.collect());
  setInterval(() => flood.look(callBytes()), FLOOD_LOOK_MS).unref();
}

function memoryOfProcess(): ProcessMemory {
  v8.setFlagsFromString("--expose-gc");
  const collect = vm.runInNewContext("gc") as () => void;
  let before = performance.eventLoopUtilization();
  return {
    busyPart: () => {
      const now = performance.eventLoopUtilization();
      const { utilization } = performance.eventLoopUtilization(now, before);
      before = now;
      return utilization;
    },
    bytes: () => {
      const { used_heap_size: heap, external_memory: external } = v8.getHeapStatistics();
      return heap + external;
    },
    collect: () => collect(),
  };
}
