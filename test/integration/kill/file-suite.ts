import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync } from "node:fs";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { oraclePath } from "../../compat/oracles/oracles.ts";
import { ServerProcess } from "../server-process.ts";
import { killAgainAndAgain } from "./rounds.ts";

/** Number of kills under load. The project's goal is 500 in the full run. */
const ROUNDS = { ci: 6, full: 500 } as const;
/**
 * So small that the log changes to new segments, and that snapshots are taken and old segments
 * removed within the rounds of one directory.
 */
const FLAGS = ["--snapshot-count=500", "--wal-segment-bytes=262144"];

/**
 * Like the suite `kill`, but with tiny log segments, and with a check of the database by bbolt
 * after each kill.
 */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  const rounds = ROUNDS[size];
  const bbolt = oraclePath("bbolt");
  if (bbolt === undefined) throw new Error("bbolt is missing: npm run oracles");
  let checks = 0;
  const inspect = (dataDir: string): string | null => {
    checks += 1;
    return check(bbolt, dataDir);
  };
  const start = (dataDir: string, port: number): Promise<ServerProcess> =>
    ServerProcess.startWithSmallLog(dataDir, port, FLAGS);
  // Some kills come before the first commit of the database after a start, most of them later.
  const options = { rounds, start, acksMin: 100, acksMoreMax: 700, inspect };
  const { passed, acknowledged, kills } = await killAgainAndAgain(new Prng(seed), options);
  process.stdout.write(
    `kill with a small log: ${passed} of ${rounds} rounds, ${acknowledged} acknowledged writes ` +
      `verified, ${kills} kills (every second one under load), ${checks} bbolt checks\n`,
  );
  if (checks !== kills) throw new Error(`${checks} bbolt checks for ${kills} kills`);
  return { passed, failed: rounds - passed };
}

/**
 * Runs `bbolt check` on a copy of the database, so that the original stays as it is. Returns the
 * problem, or null.
 */
function check(bbolt: string, dataDir: string): string | null {
  const copy = path.join(dataDir, "copy.db");
  copyFileSync(path.join(dataDir, "member", "snap", "db"), copy);
  try {
    const said = execFileSync(bbolt, ["check", copy], { encoding: "utf8" }).trim();
    return said === "OK" ? null : `bbolt says ${said}`;
  } catch (error) {
    return `bbolt says ${String(error)}`;
  } finally {
    rmSync(copy);
  }
}
