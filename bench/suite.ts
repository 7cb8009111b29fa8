/** The benchmark as a long-running suite: `npm run long -- bench`. */
import type { LongOptions, LongResult } from "../scripts/test/long.ts";
import { compare } from "./compare.ts";
import { terminalTable } from "./report.ts";
import { runShort, SHORT_ROUNDS } from "./short.ts";
import { type Scale, SHORT_ROWS } from "./workloads.ts";

/** Enough to exercise the benchmark and to check answers, too little for reliable figures. */
const CI_SCALE: Scale = { keys: 10_000, seconds: 1, warmupSeconds: 0 };

/**
 * At full size, a row fails when its CPU time per operation is worse than recorded. At CI size,
 * the figures are only printed: errors and wrong answers fail the suite.
 */
export async function run(options: LongOptions): Promise<LongResult> {
  const seed = (options.seed % 1000) + 1;
  if (options.size === "full")
    return runShort({ rounds: SHORT_ROUNDS * 3, seed, isRecording: false });
  const { recorded, faults } = await compare({
    servers: ["skein", "etcd-3.7"],
    rows: SHORT_ROWS,
    scale: CI_SCALE,
    rounds: 1,
    seed,
    command: "npm run long -- bench --size ci",
  });
  console.log(terminalTable(recorded.medians));
  return { passed: Math.max(0, SHORT_ROWS.length - faults.length), failed: faults.length };
}
