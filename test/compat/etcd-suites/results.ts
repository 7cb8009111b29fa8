/** Interprets the output of etcd's tests, and the lists of tests in this folder. */
import { Prng } from "../../../src/base/prng.ts";

/** What Go's test runner reported. A crash or a timeout is a failure. */
export type Outcome = "passed" | "failed" | "skipped";

/**
 * Reads the outcome from the verbose output of one top-level test. The exit code is useless: run
 * alone, some passing tests fail etcd's goroutine leak check. A test whose innermost subtests were
 * all skipped counts as skipped, although Go reports it as passed.
 */
export function outcomeOf(output: string): Outcome {
  const lines = [...output.matchAll(/--- (PASS|FAIL|SKIP): (Test\S+) \(/g)];
  if (lines.length === 0 || lines.some((line) => line[1] === "FAIL")) return "failed";
  const leaves = lines.filter(
    (line) => !lines.some((other) => other[2]!.startsWith(`${line[2]}/`)),
  );
  return leaves.every((line) => line[1] === "SKIP") ? "skipped" : "passed";
}

/** True if the runner has killed a test at its time limit, before any check of the test failed. */
export function isCutOff(exitCode: number | null, output: string): boolean {
  return exitCode === null && !/--- FAIL: |Error Trace:/.test(output);
}

/** True if a test has printed the `sign` of its race, and exactly one of its checks has failed. */
export function hasLostRace(output: string, sign: string | undefined): boolean {
  return sign !== undefined && output.includes(sign) && output.split("Error Trace:").length === 2;
}

/** True when an outcome fails the run: an unlisted test failed, or a listed test did not. */
export function isUnexpected(outcome: Outcome, isListedAsFailing: boolean): boolean {
  return (outcome === "failed") !== isListedAsFailing;
}

/**
 * Parses lines of the form `TEST TEXT`. Empty lines and lines that start with `#` are ignored.
 * @throws Error for a line without text, or with a test that is not in `known`.
 */
export function parseList(text: string, known: readonly string[]): Map<string, string> {
  const entries = new Map<string, string>();
  for (const line of text.split("\n")) {
    if (line.trim() === "" || line.startsWith("#")) continue;
    const [, test = "", value = ""] = /^(\S+)\s+(\S.*)$/.exec(line) ?? [];
    if (!known.includes(test)) throw new Error(`expected a known test and a text: ${line}`);
    entries.set(test, value);
  }
  return entries;
}

/** Picks tests at random whose durations add up to at most `budget`, in the same unit. */
export function sample(
  durations: ReadonlyMap<string, number>,
  budget: number,
  seed: number,
): string[] {
  const prng = new Prng(seed);
  const candidates = [...durations];
  const chosen: string[] = [];
  let left = budget;
  while (candidates.length > 0) {
    const [test, duration] = candidates.splice(prng.below(candidates.length), 1)[0]!;
    if (duration > left) continue;
    left -= duration;
    chosen.push(test);
  }
  return chosen;
}
