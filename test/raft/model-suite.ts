import type { LongResult } from "../../scripts/long.ts";
import { explore } from "../../src/raft/testing/model/explore.ts";
import { LARGEST_WORLD } from "../../src/raft/testing/model/worlds.ts";

/** Visits every state of the largest world of the model check; it needs no seed. */
export async function run(): Promise<LongResult> {
  const { violation, ...figures } = explore(LARGEST_WORLD);
  console.log(JSON.stringify(figures));
  if (violation !== null) console.log([violation.text, ...violation.trace].join("\n  -> "));
  const isProven = violation === null && figures.isComplete;
  return { passed: isProven ? 1 : 0, failed: isProven ? 0 : 1 };
}
