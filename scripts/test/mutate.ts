/**
 * `npm run mutate -- PATH… [--sample N] [--seed N] [--survivors] [--jobs N]`: plants small bugs in
 * these files or folders, one at a time, and prints those that the tests beside them do not notice.
 * `--survivors` tries only the mutants that survived the last run with the same paths.
 */
import { hash } from "node:crypto";
import { existsSync, globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { withSlashes } from "../../src/platform/node/system.ts";
import { type GeneratedMutant, instrument } from "../../test/mutation/instrument.ts";
import { type JobResult, mapConcurrently, runJob } from "./job.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
process.env["NODE_COMPILE_CACHE"] ??= path.join(ROOT, "node_modules", ".cache", "skein");

const USAGE = "usage: npm run mutate -- PATH… [--sample N] [--seed N] [--survivors] [--jobs N]";
/** A mutant loops for ever if its tests need this many times their usual time. */
const SLOWDOWN_MAX = 3;
/** A mutant that waits for ever uses no CPU time. This allowance also covers a busy machine. */
const WAIT_MS = 20_000;
/** Guard against a test file that hangs without any mutant. */
const PLAIN_RUN_SECONDS = 300;
/** Longer code is cut in the list of survivors. */
const SHOWN_CHARACTERS_MAX = 110;

/** A test file, and what its run without a mutant has shown. */
interface TestFile {
  readonly file: string;
  readonly cpuSeconds: number;
  /** The ids of the mutants whose code it runs. */
  readonly reached: ReadonlySet<string>;
}

/** The source files that `paths` name, and the test files in the same folders. */
export function filesToMutate(paths: readonly string[]): { files: string[]; tests: string[] } {
  const find = (patterns: string[]): string[] =>
    globSync(patterns, { cwd: ROOT }).map(withSlashes).sort();
  const relative = paths.map((each) => withSlashes(path.relative(ROOT, path.resolve(ROOT, each))));
  const named = find(relative.map((each) => (each.endsWith(".ts") ? each : `${each}/**/*.ts`)));
  const files = named.filter((file) => !/\.(test|contract)\.ts$|\/(testing|gen)\//u.test(file));
  return { files, tests: find(named.map((file) => `${path.dirname(file)}/*.test.ts`)) };
}

/** A random sample, in the given order. Editing one line of a file hardly changes the sample. */
export function drawSample<T extends { readonly key: string }>(
  mutants: readonly T[],
  count: number,
  seed: string,
): T[] {
  const rankOf = ({ key }: T): string => hash("sha256", `${seed} ${key}`);
  const drawn = new Set(mutants.map(rankOf).sort().slice(0, count));
  return mutants.filter((mutant) => drawn.has(rankOf(mutant)));
}

/** The limit is on CPU time, so that a busy machine does not make a mutant count as killed. */
function runTest(file: string, cpuSeconds: number, env: NodeJS.ProcessEnv): Promise<JobResult> {
  const preload = pathToFileURL(path.join(ROOT, "test", "mutation", "mutant-process.ts")).href;
  const limit = ["/bin/sh", "-c", `ulimit -t ${Math.ceil(cpuSeconds)}; exec "$0" "$@"`];
  const flags = [
    "--require=./scripts/own-modules.cjs",
    `--import=${preload}`,
    `--test-reporter=${preload}`,
  ];
  return runJob({
    command: [...limit, process.execPath, ...flags, file],
    cwd: ROOT,
    env: { ...env, NODE_TEST_CONTEXT: undefined },
    timeoutMs: WAIT_MS + SLOWDOWN_MAX * 1000 * cpuSeconds,
  });
}

async function runWithoutMutant(file: string, sourcesFile: string): Promise<TestFile> {
  const reachedFile = `${sourcesFile}.${hash("sha256", file)}`;
  const env = { MUTATE_SOURCES: sourcesFile, MUTATE_REACHED: reachedFile };
  const { exitCode, output, cpuSeconds } = await runTest(file, PLAIN_RUN_SECONDS, env);
  if (exitCode !== 0) throw new Error(`${file} fails without any mutant:\n${output}`);
  return { file, cpuSeconds, reached: readSet(reachedFile) };
}

/** Runs the tests that reach the mutant, those of its own file first. Prints a survivor. */
async function survives(
  mutant: GeneratedMutant,
  tests: readonly TestFile[],
  sourcesFile: string,
): Promise<boolean> {
  const stem = mutant.file.slice(0, -"ts".length);
  const cost = (test: TestFile): number => (test.file.startsWith(stem) ? 0 : test.cpuSeconds);
  const reaching = tests.filter(({ reached }) => reached.has(mutant.id));
  const env = { MUTATE_SOURCES: sourcesFile, MUTATE_ACTIVE: mutant.id };
  for (const { file, cpuSeconds } of reaching.sort((a, b) => cost(a) - cost(b))) {
    if ((await runTest(file, 1 + SLOWDOWN_MAX * cpuSeconds, env)).exitCode !== 0) return false;
  }
  const shown = (code: string): string => code.replace(/\s+/gu, " ").slice(0, SHOWN_CHARACTERS_MAX);
  const verdict = reaching.length === 0 ? "no test runs this code" : "survived";
  console.log(`${mutant.file}:${mutant.line}: ${verdict}`);
  console.log(`  - ${shown(mutant.original)}\n  + ${shown(mutant.replacement)}`);
  return true;
}

function readSet(file: string): ReadonlySet<string> {
  return new Set(JSON.parse(readFileSync(file, "utf8")) as string[]);
}

function refuse(message: string): number {
  console.error(`${message}\n${USAGE}`);
  return 2;
}

async function main(): Promise<number> {
  const options = {
    sample: { type: "string", default: "Infinity" },
    seed: { type: "string", default: "1" },
    survivors: { type: "boolean", default: false },
    jobs: { type: "string", default: String(Math.ceil(availableParallelism() / 2)) },
  } as const;
  const { values, positionals } = parseArgs({ options, allowPositionals: true });
  const count = Number(values.sample);
  const jobs = Number(values.jobs);
  if (!(count >= 1 && jobs >= 1)) return refuse("--sample and --jobs must be positive numbers");
  const missing = positionals.find((each) => !existsSync(path.resolve(ROOT, each)));
  if (missing !== undefined) return refuse(`${missing} does not exist`);
  const { files, tests } = filesToMutate(positionals);
  if (files.length === 0) return refuse("name a source file or a folder");
  const dir = path.join(ROOT, ".cache", "mutate", hash("sha256", files.join()).slice(0, 16));
  const sourcesFile = `${dir}/sources.json`;
  const survivorsFile = `${dir}/survivors.json`;
  if (values.survivors && !existsSync(survivorsFile)) {
    return refuse("these files have not been mutated yet; run without --survivors first");
  }

  const { sources, mutants } = await instrument(files);
  const byUrl = sources.map(({ name, content }) => [pathToFileURL(`${ROOT}/${name}`), content]);
  mkdirSync(dir, { recursive: true });
  writeFileSync(sourcesFile, JSON.stringify(Object.fromEntries(byUrl)));
  const earlier = values.survivors ? readSet(survivorsFile) : null;
  const chosen =
    earlier === null
      ? drawSample(mutants, count, values.seed)
      : mutants.filter(({ key }) => earlier.has(key));
  console.log(`${chosen.length} of ${mutants.length} mutants, against ${tests.length} test files`);

  const plain = await mapConcurrently(tests, jobs, (file) => runWithoutMutant(file, sourcesFile));
  const unreached = mutants.filter(({ id }) => !plain.some(({ reached }) => reached.has(id)));
  for (const [file, ofFile] of Map.groupBy(unreached, (mutant) => mutant.file)) {
    const lines = [...new Set(ofFile.map(({ line }) => line))];
    console.log(`${file}: no test runs the code in lines ${lines.join(" ")}`);
  }
  const alive = await mapConcurrently(chosen, jobs, (each) => survives(each, plain, sourcesFile));
  const survivors = chosen.filter((_, at) => alive[at]);
  writeFileSync(survivorsFile, JSON.stringify(survivors.map(({ key }) => key)));
  console.log(`${chosen.length - survivors.length} killed, ${survivors.length} survived`);
  return 0;
}

if (import.meta.main) process.exitCode = await main();
