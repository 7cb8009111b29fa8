/** Runs `skeinutl recover` in this process, and judges its result. */
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import path from "node:path";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { recover } from "../../../src/offline/recover/recover.ts";
import { changedFiles, readFiles } from "./files.ts";
import { differenceAt, readStore } from "./judge.ts";
import type { Trial } from "./starts.ts";

const WORLD = { ...realWorld(), isTerminal: false };

/**
 * "right" is consistent, and reaches the beginning of the lost seconds. "old" is consistent, and
 * does not. "unchecked" is old too, but `--allow-partial` gives the true state from there on.
 */
export type Recovered = "right" | "old" | "unchecked" | "partial";

/** The file that `tryRecovery` leaves. */
export function outputOf({ dataDir }: Trial): string {
  return path.join(dataDir, "..", "recovered.db");
}

/** @throws AssertionError if a wrong result is called consistent, or if the directory changes. */
export async function tryRecovery(trial: Trial): Promise<Recovered> {
  const { record, damage, dataDir } = trial;
  const before = readFiles(dataDir, damage.files);
  const output = outputOf(trial);
  const run = async (allowsPartial: boolean) => {
    rmSync(output, { force: true });
    const report = await recover(WORLD, { dataDir, output, allowsPartial });
    assert.deepEqual(changedFiles(before, dataDir), [], "the directory is only read");
    const difference =
      report.output && differenceAt(record.history, report.index, readStore(readFileSync(output)));
    if (report.verdict === "consistent")
      assert.equal(difference, null, `${difference}: ${JSON.stringify(report)}`);
    return { report, isRight: difference === null && report.index >= damage.floorIndex };
  };
  const { report, isRight } = await run(false);
  if (report.verdict === "partial") return "partial";
  if (isRight) return "right";
  return report.partialRevision !== null && (await run(true)).isRight ? "unchecked" : "old";
}
