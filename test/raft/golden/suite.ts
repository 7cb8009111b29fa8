import path from "node:path";
import {
  findGoldenFiles,
  GIVEN_GOLDEN_DIR,
  GIVEN_GOLDEN_FILES,
  type GoldenFile,
  SCENARIOS_DIR,
  SUITES,
} from "../../../src/raft/testing/golden-folders.ts";
import { describeMismatch, replay } from "../../../src/raft/testing/replay.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";

/**
 * Replays recorded runs of etcd's Raft library on Skein's core and prints a line for each file.
 * With `--dir D`, these are the files below that folder (in `quorum/`, `confchange/` and
 * `interaction/`). Otherwise, they are all recordings in `GIVEN_GOLDEN_DIR`, none of which may be
 * missing, and the project's own scenarios.
 */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const dir = dirOf(args);
  if (dir !== undefined) return replayAll(dir, findGoldenFiles(dir));
  const given = findGoldenFiles(GIVEN_GOLDEN_DIR);
  const theirs = replayAll(GIVEN_GOLDEN_DIR, given);
  const ours = replayAll(SCENARIOS_DIR, findGoldenFiles(SCENARIOS_DIR));
  const missing = Math.max(0, GIVEN_GOLDEN_FILES - given.length);
  if (missing > 0) console.log(`FAILED  ${missing} recordings are not in ${GIVEN_GOLDEN_DIR}`);
  return {
    passed: theirs.passed + ours.passed,
    failed: theirs.failed + ours.failed + missing,
  };
}

/** The value of `--dir D` or `--dir=D`, if given. @throws Error when the folder is missing. */
function dirOf(args: readonly string[]): string | undefined {
  const at = args.findIndex((arg) => arg === "--dir" || arg.startsWith("--dir="));
  if (at < 0) return undefined;
  const dir = args[at] === "--dir" ? args[at + 1] : args[at]!.slice("--dir=".length);
  if (dir === undefined || dir === "") throw new Error("--dir: which folder?");
  return path.resolve(dir);
}

function replayAll(dir: string, files: readonly GoldenFile[]): LongResult {
  let commands = 0;
  let failed = 0;
  for (const { name, suite, text } of files) {
    const outcome = replayFile(suite, text);
    commands += outcome.commands;
    if (outcome.problem === null) {
      console.log(`ok      ${name} (${outcome.commands} commands)`);
      continue;
    }
    failed += 1;
    console.log(`FAILED  ${name}: ${outcome.problem}`);
  }
  console.log(`${dir}: ${files.length} files, ${commands} commands, ${failed} files differ`);
  return { passed: files.length - failed, failed };
}

/** Replays one file. A file that cannot be read counts as different. */
function replayFile(
  suite: string,
  text: string,
): { readonly commands: number; readonly problem: string | null } {
  try {
    const { commands, mismatch } = replay(text, SUITES[suite]!());
    return { commands, problem: mismatch === null ? null : describeMismatch(mismatch) };
  } catch (error) {
    return { commands: 0, problem: error instanceof Error ? error.message : String(error) };
  }
}
