import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { FULL_TIER } from "./testing/tier.ts";

/**
 * Each round optimizes a loop whose code refers to a function that then dies, and brings a garbage
 * collection near. If that collection runs inside a native copy, V8 aborts the process.
 */
const COPIES_DURING_COLLECTIONS = `
  import { copyBytes } from ${JSON.stringify(import.meta.resolve("./byte-writer.ts"))};
  const target = new Uint8Array(4096);
  function optimize(loop, round) {
    const dying = new Function("// " + round);
    %PrepareFunctionForOptimization(loop);
    loop(dying, 5000);
    loop(null, 50);
    %OptimizeFunctionOnNextCall(loop);
    loop(dying, 5);
  }
  for (let round = 0; round < 20; round += 1) {
    const loop = new Function("copyBytes", "target", \`return (dying, count) => { // \${round}
      for (let at = 0; at < count; at += 1) {
        dying?.();
        copyBytes(new Uint8Array(64), 0, 64, target, 0);
      }
    }\`)(copyBytes, target);
    optimize(loop, round);
    globalThis.pressure = new ArrayBuffer(70_000_000);
    loop(null, 100_000);
  }`;

test("copies of arrays on V8's heap survive a garbage collection", FULL_TIER, async () => {
  const args = ["--allow-natives-syntax", "--input-type=module"];
  const run = promisify(execFile)(process.execPath, [...args, "--eval", COPIES_DURING_COLLECTIONS]);
  await assert.doesNotReject(run);
});
