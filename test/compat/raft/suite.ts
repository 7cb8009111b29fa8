import { writeFileSync } from "node:fs";
import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { DataFileError } from "../../../src/raft/testing/data-file.ts";
import {
  findGoldenFiles,
  type GoldenFile,
  SCENARIOS_DIR,
  SUITES,
} from "../../../src/raft/testing/golden-folders.ts";
import {
  describeMismatch,
  type Interpreter,
  type Mismatch,
  replay,
} from "../../../src/raft/testing/replay.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { randomConfChanges, randomQuorums } from "./arithmetic.ts";
import { recordWithLibrary } from "./recorder.ts";
import { randomScenario, scenarioFile } from "./scenario.ts";
import { shrink } from "./shrink.ts";

const SCENARIOS = { ci: 500, full: 50_000 } as const;
/** Number of scenarios that the library runs at a time. */
const BATCH = 250;

/**
 * Compares Skein's Raft core with the Go library of etcd 3.7. The scenario files must contain
 * exactly the library's outputs, and in random scenarios both must print the same lines for every
 * command.
 *
 * - `--scenarios N`: number of random scenarios
 * - `--record`: write the library's outputs into the scenario files
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const asked = args[args.indexOf("--scenarios") + 1];
  const count = args.includes("--scenarios") ? Number(asked) : SCENARIOS[size];
  if (args.includes("--record")) record(findGoldenFiles(SCENARIOS_DIR));
  const files = checkFiles(findGoldenFiles(SCENARIOS_DIR));
  const random = checkRandom(seed, count);
  return { passed: files.passed + random.passed, failed: files.failed + random.failed };
}

/**
 * Writes the library's outputs into the scenario files. A new file only needs the commands, each
 * followed by a line `----`.
 */
function record(files: readonly GoldenFile[]): void {
  const recorded = recordWithLibrary(new Map(files.map(({ name, text }) => [name, text])));
  for (const { name, text } of files) {
    if (recorded.get(name) === text) continue;
    writeFileSync(path.join(SCENARIOS_DIR, name), recorded.get(name)!);
    console.log(`recorded ${name}`);
  }
}

/** Checks that the scenario files contain the library's outputs, to the byte. */
function checkFiles(files: readonly GoldenFile[]): LongResult {
  const recorded = recordWithLibrary(new Map(files.map(({ name, text }) => [name, text])));
  let failed = 0;
  for (const { name, text } of files) {
    if (recorded.get(name) === text) continue;
    failed += 1;
    const lines = text.split("\n");
    const found = recorded.get(name)!.split("\n");
    const at = lines.findIndex((line, index) => line !== found[index]);
    console.log(`${name}:${at + 1}: we say\n  ${lines[at]}\nthe library\n  ${found[at]}`);
  }
  console.log(`${files.length} scenario files, ${failed} of which the library contradicts`);
  return { passed: files.length - failed, failed };
}

const WRITERS = {
  interaction: randomScenario,
  quorum: randomQuorums,
  confchange: randomConfChanges,
} as const;

/**
 * The kind of the random scenario with this number. One in twenty each is about quorums and about
 * changes of the membership; the others are about whole groups.
 */
function suiteOf(at: number): keyof typeof WRITERS {
  const place = at % 20;
  return place === 0 ? "quorum" : place === 10 ? "confchange" : "interaction";
}

function interpreterOf(name: string): Interpreter {
  return SUITES[path.dirname(name)]!();
}

function checkRandom(seed: number, count: number): LongResult {
  let failed = 0;
  let commands = 0;
  for (let done = 0; done < count; done += BATCH) {
    const batch = new Map<string, readonly string[]>();
    for (let at = done; at < Math.min(done + BATCH, count); at += 1) {
      const suite = suiteOf(at);
      batch.set(`${suite}/${at}.txt`, WRITERS[suite](new Prng(seed * 2 ** 21 + at)));
    }
    const texts = new Map([...batch].map(([name, scenario]) => [name, scenarioFile(scenario)]));
    for (const [name, text] of recordWithLibrary(texts)) {
      commands += batch.get(name)!.length;
      const { mismatch } = replay(text, interpreterOf(name));
      if (mismatch === null) continue;
      failed += 1;
      report(name, batch.get(name)!);
    }
  }
  console.log(`${count} random scenarios, ${commands} commands, ${failed} went another way`);
  return { passed: count - failed, failed };
}

/** Reduces a scenario in which the two differ, and prints the shortest one found. */
function report(name: string, scenario: readonly string[]): void {
  const mismatchOf = (commands: readonly string[]): Mismatch | null => {
    const text = recordWithLibrary(new Map([[name, scenarioFile(commands)]])).get(name)!;
    return replay(text, interpreterOf(name)).mismatch;
  };
  const fails = (commands: readonly string[]): boolean => {
    // Commands about members that were left out make no sense, and each side reports that in its
    // own words.
    try {
      const mismatch = mismatchOf(commands);
      return mismatch !== null && !mismatch.actual.startsWith(DataFileError.name);
    } catch {
      return false;
    }
  };
  const shortest = shrink(scenario, fails);
  console.log(`${name}:\n${shortest.map((each) => `  ${each}\n`).join("")}`);
  console.log(describeMismatch(mismatchOf(shortest)!));
}
