import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";

/** Runs `code` in a new Node without the launcher's options, and returns its standard error. */
async function runWithHeap(code: string): Promise<string> {
  const program = `
    import assert from "node:assert/strict";
    import { setTimeout as sleep } from "node:timers/promises";
    import vm from "node:vm";
    import { openHeap } from ${JSON.stringify(import.meta.resolve("./heap.ts"))};
    const MIB = 2 ** 20;
    const heap = openHeap();
    ${code}`;
  const args = ["--no-memory-reducer", "--input-type=module", "--eval", program];
  return (await promisify(execFile)(process.execPath, args, { timeout: 60_000 })).stderr;
}

test("this Node collects incrementally and shrinks, and prints only other warnings", async () => {
  const stderr = await runWithHeap(`
    for (let round = 0; round < 2; round += 1) {
      globalThis.kept = new Array(4 * MIB).fill(0.5);
      heap.collect("full");
      globalThis.kept = null;
      const freedBelow = heap.sample().heapBytes - 16 * MIB;
      heap.collect("incremental");
      assert.ok(heap.sample().heapBytes > freedBelow, "the call does not block");
      while (heap.sample().heapBytes > freedBelow) {
        await sleep(5);
        heap.collect("incremental");
      }
    }

    globalThis.kept = Array.from({ length: 300_000 }, (_, at) => ({ at }));
    globalThis.kept = null;
    heap.collect("shrinking");
    const { heapBytes, heapCapacityBytes } = heap.sample();
    assert.ok(heapCapacityBytes < heapBytes + 6 * MIB, "the heap has shrunk");

    heap.allowYoungGrowth(false);
    heap.trimMalloc();
    delete vm.measureMemory;
    openHeap().collect("incremental");
    process.emitWarning("of the user", "ExperimentalWarning");`);
  assert.deepEqual(stderr.match(/\w*Warning: .*/g), ["ExperimentalWarning: of the user"]);
});
