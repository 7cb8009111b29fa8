/**
 * `npm run long -- SUITE [--seed N] [--size ci|full] [ARGS…]`: suites that take minutes. Every run
 * prints its seed and the command that runs it again.
 */
import { randomInt } from "node:crypto";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { invocationOf, SEED_MAX } from "./long-runs.ts";
import { GROUPS, type LongSize, SUITES, type Variant } from "./suites.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
// Suites start many processes: those after the first find the modules compiled.
process.env["NODE_COMPILE_CACHE"] ??= path.join(ROOT, "node_modules", ".cache", "skein");
/** The exit code of a suite whose failures were all time-outs: EX_TEMPFAIL of sysexits.h. */
export const EXIT_TIMED_OUT = 75;
/** These suites measure time or memory, so their servers do not overwrite returned buffers. */
const MEASURING_GROUPS: readonly (keyof typeof GROUPS)[] = ["Hostile callers", "Resources"];

export type { LongSize };

/** What a suite is given. All randomness comes from `seed`, an integer in [0, 2^32). */
export interface LongOptions {
  readonly seed: number;
  readonly size: LongSize;
  /** Arguments that the runner does not know, as given. */
  readonly args: readonly string[];
}

/** How many scenarios (rounds, files, comparisons …) passed and failed; at least one in sum. */
export interface LongResult {
  readonly passed: number;
  readonly failed: number;
  /** Scenarios that were skipped or failed as expected. */
  readonly uncounted?: number;
  /** How many of the failures are scenarios that the suite's runner ended at its own time limit. */
  readonly timedOut?: number;
  /** Scenarios that the suite ran a second time after a failure. */
  readonly repeats?: number;
  /** Exit code of the process when something failed; default 1. */
  readonly exitCode?: number;
}

/** A suite's module exports `run`; a thrown error counts as one failure. */
export interface LongSuite {
  run(options: LongOptions): Promise<LongResult>;
}

/** Parses the command line, or returns an error message for the user. */
export function parseLongArgs(
  argv: readonly string[],
): { readonly suite: string; readonly options: LongOptions } | { readonly error: string } {
  let suite: string | undefined;
  let seed = randomInt(SEED_MAX);
  let size: LongSize = "full";
  const args: string[] = [];
  for (let at = 0; at < argv.length; at += 1) {
    const word = argv[at]!;
    const [flag, inline] = word.split("=", 2);
    if (flag === "--seed" || flag === "--size") {
      const value = inline ?? argv[(at += 1)] ?? "";
      if (flag === "--size") {
        if (value !== "ci" && value !== "full") return { error: `--size ${value}: ci or full` };
        size = value;
        continue;
      }
      seed = Number(value);
      if (value === "" || !Number.isInteger(seed) || seed < 0 || seed >= SEED_MAX) {
        return { error: `--seed ${value}: an integer from 0 to ${SEED_MAX - 1}` };
      }
    } else if (suite === undefined && !word.startsWith("-")) suite = word;
    else args.push(word);
  }
  if (suite === undefined) return { error: "which suite?" };
  return { suite, options: { seed, size, args } };
}

/** The lines that list a suite or a variant. */
function linesOf(name: string, { proves, options }: Variant, needs?: readonly string[]): string[] {
  const details = [options && `options: ${options}`, needs && `needs: ${needs.join(", ")}`];
  const texts = [proves, details.filter(Boolean).join("; ")].filter(Boolean);
  return texts.map((text, at) => `  ${(at === 0 ? name : "").padEnd(22)} ${text}`);
}

function usage(): string {
  const lines = ["npm run long -- SUITE [--seed N] [--size ci|full]"];
  for (const [title, proves] of Object.entries(GROUPS)) {
    lines.push("", `${title}. ${proves}`);
    for (const [name, suite] of Object.entries(SUITES)) {
      if (suite.group !== title) continue;
      lines.push(...linesOf(name, suite, suite.needs));
      for (const [option, variant] of Object.entries(suite.variants ?? {})) {
        lines.push(...linesOf(`  ${option}`, variant));
      }
    }
  }
  lines.push("", "test/README.md says which suites to run after which change.");
  return lines.join("\n");
}

async function runSuite(name: string, options: LongOptions): Promise<LongResult> {
  const extra = options.args
    .map((arg) => (/^[\w./=,-]+$/.test(arg) ? ` ${arg}` : ` '${arg}'`))
    .join("");
  const replay = `npm run long -- ${name} --seed ${options.seed} --size ${options.size}${extra}`;
  console.log(`suite ${name}, seed ${options.seed}; run again with: ${replay}`);
  try {
    const { module, args, hasIoThreads } = invocationOf(name, options.args);
    if (hasIoThreads) process.env["ETCD_IO_THREADS"] ??= "2";
    if (!MEASURING_GROUPS.includes(SUITES[name]!.group))
      process.env["SKEIN_OVERWRITE_BUFFERS"] ??= "1";
    const url = pathToFileURL(path.join(ROOT, module)).href;
    const suite = (await import(url)) as LongSuite;
    const result = await suite.run({ ...options, args });
    if (result.passed + result.failed === 0) {
      const needs = SUITES[name]!.needs?.join(", ") ?? "only Node";
      console.log(`FAILED: no scenario ran. Check the options, and what the suite needs: ${needs}`);
      return { ...result, failed: 1 };
    }
    if (result.failed > 0) console.log(`FAILED; run again with: ${replay}`);
    return result;
  } catch (error) {
    console.error(error);
    console.log(`FAILED; run again with: ${replay}`);
    return { passed: 0, failed: 1 };
  }
}

async function main(argv: readonly string[]): Promise<number> {
  const parsed = parseLongArgs(argv);
  if ("error" in parsed || !(parsed.suite in SUITES)) {
    const message = "error" in parsed ? parsed.error : `no suite ${parsed.suite}`;
    console.error(`${message}\n${usage()}`);
    return 2;
  }
  const result = await runSuite(parsed.suite, parsed.options);
  if (result.uncounted) console.log(`${result.uncounted} skipped or expected to fail`);
  if (result.repeats !== undefined) console.log(`${result.repeats} repeated`);
  console.log(`${result.passed} passed, ${result.failed} failed`);
  return exitCodeOf(result);
}

/** The exit code of a suite's process. */
export function exitCodeOf({ failed, timedOut, exitCode = 1 }: LongResult): number {
  if (failed === 0) return 0;
  return timedOut === failed ? EXIT_TIMED_OUT : exitCode;
}

// A suite may leave a handle behind; what it found is already counted.
if (import.meta.main) process.exit(await main(process.argv.slice(2)));
