import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import {
  findGoldenFiles,
  type GoldenFile,
  SUITES,
} from "../../../src/raft/testing/golden-folders.ts";
import { describeMismatch, replay } from "../../../src/raft/testing/replay.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";

/**
 * Replays recorded runs of etcd's Raft library on Skein's core and prints a line for each file.
 * With `--dir D`, these are the files below that folder (in `quorum/`, `confchange/` and
 * `interaction/`). Otherwise, they are those in the library's Go module.
 */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const dir = dirOf(args);
  if (dir !== undefined) return replayAll(dir, findGoldenFiles(dir));
  const download = ["mod", "download", "-json", "go.etcd.io/raft/v3"];
  const cwd = path.join(import.meta.dirname, "../../compat/oracles/raft");
  const module = JSON.parse(String(execFileSync("go", download, { cwd }))) as { Dir: string };
  const files = Object.keys(SUITES).flatMap((suite) => recordingsIn(module.Dir, suite));
  return replayAll(module.Dir, files);
}

function recordingsIn(moduleDir: string, suite: string): GoldenFile[] {
  const pattern = path.join(suite === "interaction" ? "" : suite, "testdata/*.txt");
  const names = globSync(pattern, { cwd: moduleDir }).sort();
  assert.ok(names.length > 0, `${moduleDir} has no ${pattern}`);
  const read = (name: string): string => readFileSync(path.join(moduleDir, name), "utf8");
  return names.map((name) => ({ name, suite, text: read(name) }));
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
