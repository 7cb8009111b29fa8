import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { oraclePath } from "../../compat/oracles/oracles.ts";
import { ServerProcess } from "../server-process.ts";
import { killAgainAndAgain } from "./rounds.ts";

/**
 * So small that the log changes to new segments, and that snapshots are taken and old segments
 * removed within the rounds of one directory.
 */
const SMALL_LOG_FLAGS = ["--snapshot-count=500", "--wal-segment-bytes=262144"];

const SETUPS = [
  {
    name: "the default log",
    rounds: { ci: 4, full: 300 },
    start: (dataDir: string, port: number) => ServerProcess.start(dataDir, port),
    acksMin: 1000,
    acksMoreMax: 500,
  },
  {
    name: "a small log",
    rounds: { ci: 6, full: 500 },
    start: (dataDir: string, port: number) =>
      ServerProcess.startWithSmallLog(dataDir, port, SMALL_LOG_FLAGS),
    // Some kills come before the first commit of the database after a start, most of them later.
    acksMin: 100,
    acksMoreMax: 700,
  },
] as const;

/**
 * Kills a server under load again and again. No acknowledged write may be lost, and bbolt must
 * accept the database after each kill. `--rounds N` sets the kills under load of each setup.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: { rounds: { type: "string" } } });
  const bbolt = oraclePath("bbolt");
  if (bbolt === undefined) throw new Error("bbolt is missing: npm run oracles");
  const result = { passed: 0, failed: 0 };
  for (const { name, rounds: sizes, start, acksMin, acksMoreMax } of SETUPS) {
    const rounds = Number(values.rounds ?? sizes[size]);
    let checks = 0;
    const inspect = (dataDir: string): string | null => {
      checks += 1;
      return check(bbolt, dataDir);
    };
    const options = { rounds, start, acksMin, acksMoreMax, inspect };
    const { passed, acknowledged, kills } = await killAgainAndAgain(new Prng(seed), options);
    process.stdout.write(
      `kill with ${name}: ${passed} of ${rounds} rounds, ${acknowledged} acknowledged writes ` +
        `verified, ${kills} kills (every second one under load), ${checks} bbolt checks\n`,
    );
    if (checks !== kills) throw new Error(`${checks} bbolt checks for ${kills} kills`);
    result.passed += passed;
    result.failed += rounds - passed;
  }
  return result;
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
