import path from "node:path";
import { finished } from "node:stream/promises";
import { run as runTests } from "node:test";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";

/** Runs real v2 clients, and more random programs than `npm test` does. */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  const files = ["programs.ts", "differential.test.ts"];
  Object.assign(process.env, { SEED: String(seed), PROGRAMS: size === "ci" ? "10" : "200" });
  const tests = runTests({
    files: files.map((file) => path.join(import.meta.dirname, file)),
  });
  const result = { passed: 0, failed: 0 };
  tests.on("test:pass", ({ name, skip }) => {
    if (skip === undefined) result.passed++;
    console.log(skip === undefined ? `ok: ${name}` : `skipped: ${name}: ${skip}`);
  });
  tests.on("test:fail", ({ name, details }) => {
    // A test whose subtest has failed is no further failure.
    if ("failureType" in details.error && details.error.failureType === "subtestsFailed") return;
    result.failed++;
    console.log(`FAILED: ${name}\n${details.error.message}`);
  });
  await finished(tests.resume());
  return result;
}
