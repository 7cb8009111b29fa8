import assert from "node:assert/strict";
import { test } from "node:test";
import { type CollectionOptions, CollectionPolicy } from "./garbage-collection.ts";
import type { Collection, Heap, MemorySample } from "./heap.ts";

const MIB = 1024 * 1024;

/** The event-loop utilization, the cores that the main thread gets, and the garbage per second. */
const IDLE = { busy: 0.01, cores: 0.01, garbageMib: 0 };
const LIGHT = { busy: 0.05, cores: 0.05, garbageMib: 0.5 };
const LIGHT_ON_BUSY_MACHINE = { ...LIGHT, busy: 0.4 };
const STARVED = { ...LIGHT, busy: 0.9 };
const SATURATED = { busy: 1, cores: 1, garbageMib: 10 };

/** A model of a process under the policy, some time after its start. Its sizes are in MiB. */
class Process implements Heap {
  live = 25;
  garbage = 0;
  /** Capacity of the heap that only a shrinking collection returns. */
  unused = 0;
  /** Capacity of the heap that no collection returns. */
  fragmented = 0;
  buffers = 0;
  native = 60;
  calls = 0;
  trims = 0;
  mayYoungGrow = true;
  #collections: Collection[] = [];
  readonly #times = { nowMs: 0, busyMs: 0, cpuMs: 0 };
  readonly #policy: CollectionPolicy;

  constructor(options: Partial<CollectionOptions> = {}) {
    this.#policy = new CollectionPolicy(this, {
      limitBytes: 8192 * MIB,
      electionTimeoutMs: 1000,
      callBytes: () => this.calls * MIB,
      quotaCores: () => Infinity,
      ...options,
    });
    assert.deepEqual(this.run(20, IDLE), ["incremental"], "the start's garbage is collected");
  }

  /** Checks once a second, and returns the collections of that time. */
  run(seconds: number, load: typeof IDLE): Collection[] {
    this.#collections = [];
    for (let second = 0; second < seconds; second += 1) {
      this.#times.nowMs += 1000;
      this.#times.busyMs += 1000 * load.busy;
      this.#times.cpuMs += 1000 * load.cores;
      this.garbage += load.garbageMib;
      this.#policy.check(this.sample());
    }
    return this.#collections;
  }

  burst(): void {
    this.unused = 60;
    assert.deepEqual(this.run(6, SATURATED), [], "under load, V8 decides");
  }

  sample(): MemorySample {
    const capacity = this.live + this.garbage + this.unused + this.fragmented;
    return {
      ...this.#times,
      residentBytes: (capacity + this.buffers + this.native) * MIB,
      heapBytes: (this.live + this.garbage) * MIB,
      heapCapacityBytes: capacity * MIB,
      bufferBytes: this.buffers * MIB,
    };
  }

  collect(kind: Collection): void {
    this.#collections.push(kind);
    if (kind !== "minor") this.garbage = 0;
    if (kind === "shrinking") this.unused = 0;
  }

  trimMalloc(): void {
    this.trims += 1;
  }

  allowYoungGrowth(isAllowed: boolean): void {
    this.mayYoungGrow = isAllowed;
  }
}

test("light load is collected without a pause after each 8 MiB, also on a busy machine", () => {
  for (const load of [LIGHT, LIGHT_ON_BUSY_MACHINE]) {
    assert.deepEqual(new Process().run(170, load), Array(10).fill("incremental"));
  }
});

test("a process that waits for a CPU collects every 30 s, and a loaded one leaves it to V8", () => {
  assert.deepEqual(new Process().run(120, STARVED), Array(4).fill("incremental"));
  assert.deepEqual(new Process().run(120, SATURATED), []);
});

test("a calm process collects at most every 5 s, and a large heap less often", () => {
  const process = new Process();
  assert.equal(process.run(50, { ...LIGHT, garbageMib: 10 }).length, 10);
  process.live = 600;
  process.run(30, IDLE);
  assert.ok(process.run(800, LIGHT).length <= 2);
});

test("memory that stays in use causes no further collections or trims", () => {
  const process = new Process();
  process.live += 20;
  process.buffers += 500;
  process.fragmented += 50;
  process.run(30, IDLE);
  process.trims = 0;
  assert.deepEqual(process.run(600, IDLE), []);
  assert.equal(process.trims, 0);
});

test("the heap shrinks after a burst, but at most once a minute", () => {
  const process = new Process();
  process.burst();
  assert.deepEqual(process.run(9, LIGHT), ["incremental"], "the burst may go on");
  process.run(11, LIGHT);
  assert.equal(process.unused, 0);
  process.burst();
  assert.ok(!process.run(40, LIGHT).includes("shrinking"));
  assert.ok(process.run(20, LIGHT).includes("shrinking"));
});

test("the heap shrinks once after the start, and not again for as little", () => {
  const process = new Process();
  process.unused = 14;
  assert.deepEqual(process.run(10, IDLE), ["shrinking"]);
  process.unused = 14;
  assert.deepEqual(process.run(600, IDLE), []);
});

const LONG_PAUSES = [
  { name: "150 millicores", options: { quotaCores: () => 0.15 } },
  { name: "a short election timeout", options: { electionTimeoutMs: 100 } },
  { name: "a large heap", live: 400 },
  { name: "a large heap and a long timeout", live: 400, options: { electionTimeoutMs: 50_000 } },
];

for (const { name, options, live = 25 } of LONG_PAUSES) {
  test(`with ${name}, a flood is collected without a pause`, () => {
    const process = new Process(options);
    process.live = live + 50;
    process.calls = 200;
    process.burst();
    process.calls = 0;
    assert.deepEqual(process.run(7, IDLE), ["deferred"]);
    // The pools release their memory.
    process.live -= 50;
    process.garbage += 50;
    assert.deepEqual(process.run(600, IDLE), ["deferred"]);
  });
}

test("the shrinking collection waits while other processes would stretch its pause", () => {
  const process = new Process();
  process.burst();
  assert.ok(!process.run(100, LIGHT_ON_BUSY_MACHINE).includes("shrinking"));
  assert.ok(process.run(30, LIGHT).includes("shrinking"));
});

test("garbage is collected once after each flood of calls, and not after a usual load", () => {
  const process = new Process();
  const collectionsAt = (...calls: number[]): Collection[] =>
    calls.flatMap((mib) => {
      process.calls = mib;
      return process.run(1, SATURATED);
    });
  assert.deepEqual(collectionsAt(127, 0), []);
  assert.deepEqual(collectionsAt(128, 224, 16), []);
  assert.deepEqual(collectionsAt(15, 0), ["full"]);
  assert.deepEqual(collectionsAt(200, 0), ["full"]);
});

test("near the memory limit garbage is collected under load, but live data causes no loop", () => {
  const process = new Process({ limitBytes: 600 * MIB });
  const load = { ...SATURATED, garbageMib: 0 };
  process.garbage = 214;
  assert.deepEqual(process.run(3, load), []);
  process.garbage += 1;
  assert.deepEqual(process.run(3, load), ["full"]);
  process.live = 220;
  process.garbage = 30;
  assert.deepEqual(process.run(10, load), ["full"]);
  process.garbage = 30;
  assert.deepEqual(process.run(1, load), []);
  process.native += 50;
  assert.deepEqual(process.run(1, load), ["full"], "less garbage may stay nearer to the limit");
  process.run(3, load);
  process.trims = 0;
  process.live -= 30;
  process.run(3, load);
  assert.equal(process.trims, 1, "freed memory goes back to the system");
});

test("near the memory limit, a long pause is accepted only without spare memory", () => {
  const process = new Process({ limitBytes: 600 * MIB, quotaCores: () => 0.15 });
  process.garbage = 250;
  assert.deepEqual(process.run(1, SATURATED), []);
  process.garbage = 350;
  assert.deepEqual(process.run(1, SATURATED), ["full"]);
});

test("malloc is trimmed twice after growth, and after a calm process has freed memory", () => {
  const process = new Process();
  process.buffers = 3;
  process.run(3, IDLE);
  assert.equal(process.trims, 0);
  process.buffers = 6;
  process.run(3, IDLE);
  assert.equal(process.trims, 2);
  process.buffers = 0;
  process.run(2, { ...SATURATED, garbageMib: 0 });
  assert.equal(process.trims, 2, "a load will use the memory again");
  process.run(3, IDLE);
  assert.equal(process.trims, 4);
});

test("the young generation may grow only under a load that uses the CPU", () => {
  const process = new Process();
  for (const load of [LIGHT, SATURATED, STARVED, { ...LIGHT, busy: 0.3, cores: 0.3 }]) {
    process.run(1, load);
    assert.equal(process.mayYoungGrow, load.cores > LIGHT.cores);
  }
});

test("new buffers cause one minor collection, whether or not it frees them", () => {
  const process = new Process();
  const collectionsAt = (mib: number): Collection[] => {
    process.buffers = mib;
    return process.run(2, SATURATED);
  };
  assert.deepEqual(collectionsAt(11), []);
  assert.deepEqual(collectionsAt(12), ["minor"]);
  assert.deepEqual(collectionsAt(5), []);
  assert.deepEqual(collectionsAt(17), ["minor"], "growth counts from the lowest level");
});
