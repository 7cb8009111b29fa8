/**
 * The list of seeds that have failed. The sweep adds to it, and CI reads it
 * (docs/design/testing.md#seeds).
 */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { countResults, type JobResult } from "./job.ts";

/** Path from the root. */
export const SEEDS_FILE = "test/seeds.json";
/** Stands for the property tests wherever the name of a suite is expected. */
export const PROPERTIES = "properties";
/** Enough to recognise a failure. Running the seed again prints all of it. */
const SYMPTOM_LENGTH_MAX = 200;
/** How a simulation of many seeds reports one of them; see test/sim/seeds/suite.ts. */
const FAILED_SEED = /^FAILED seed (\d+): (crash|liveness|answer) at [\d.]+ s: (.*)/gm;

/** A seed that has failed. */
export interface Failure {
  /** The suite and the arguments that run this seed, such as `raft-sim --from 7 --to 8`. */
  readonly run: string;
  /** The beginning of the failure's message. A fixed seed may have a description instead. */
  readonly symptom: string;
}

/** An entry of the list. */
export interface KeptSeed extends Failure {
  /** CI runs a fixed seed, which must pass. It only prints an open seed. */
  readonly state: "open" | "fixed";
  /** The cause. The sweep leaves it empty, to be filled in after the diagnosis. */
  readonly reason: string;
  /** For a fixed seed, the path of a test that guards the fix whatever the seed does later. */
  readonly test?: string;
}

/** The entries of the list in the repository at `root`. */
export function readSeeds(root: string): KeptSeed[] {
  return JSON.parse(readFileSync(path.join(root, SEEDS_FILE), "utf8")) as KeptSeed[];
}

/** Adds `failure` to the list as an open seed without a reason. */
export function keepSeed(root: string, { run, symptom }: Failure): void {
  const seeds = readSeeds(root);
  seeds.push({ run, symptom, state: "open", reason: "" });
  writeFileSync(path.join(root, SEEDS_FILE), `${JSON.stringify(seeds, null, 2)}\n`);
}

/** The arguments that run a sample of `suite` with `seed`, in the form of `Failure.run`. */
export function sampleOf(suite: string, seed: number): string {
  return suite === PROPERTIES ? `${suite} --seed ${seed}` : `${suite} --seed ${seed} --size ci`;
}

/** The command for a `Failure.run`. Its working directory must be the root. */
export function commandOfRun(run: string): string[] {
  const words = run.split(" ");
  return words[0] === PROPERTIES
    ? [process.execPath, "scripts/test/test.ts", "--properties", ...words.slice(1)]
    : [process.execPath, "scripts/test/long.ts", ...words];
}

/**
 * The failures of the job that ran `sampleOf(suite, seed)`. Each seed that a simulation names is
 * one. Anything else that went wrong is one failure of the whole sample.
 */
export function failuresOf(suite: string, seed: number, job: JobResult): Failure[] {
  const { failed, output } = countResults(job);
  if (failed === 0) return [];
  const failures = Array.from(output.matchAll(FAILED_SEED), ([, from, kind, message]) => ({
    run: `${suite} --from ${from} --to ${Number(from) + 1}`,
    symptom: `${kind}: ${message}`.slice(0, SYMPTOM_LENGTH_MAX),
  }));
  // A simulation prints this line only if it has neither thrown an error nor been killed.
  const isComplete = /^[\w -]+: \d+ seeds from \d+,/m.test(output);
  if (isComplete && failures.length === failed) return failures;
  const rest = output.replace(FAILED_SEED, "");
  const line = /^(failed test|FAILED(?! npm test)|\w*Error|killed at).*/m.exec(rest)?.[0];
  const symptom = (line ?? `exit code ${job.exitCode}`).slice(0, SYMPTOM_LENGTH_MAX);
  return [...failures, { run: sampleOf(suite, seed), symptom }];
}

/**
 * Whether the list has this seed as open, with this symptom and a reason. A failure of a whole
 * sample is never known, because its first message could hide others.
 */
export function isKnown({ run, symptom }: Failure, seeds: readonly KeptSeed[]): boolean {
  if (!run.includes(" --from ")) return false;
  return seeds
    .filter(({ state, reason }) => state === "open" && reason !== "")
    .some((kept) => kept.run === run && symptom.startsWith(kept.symptom));
}
