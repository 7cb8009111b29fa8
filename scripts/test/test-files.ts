/** Which test files run, in which order, and which of them share a process. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";

const ROOT = path.join(import.meta.dirname, "..", "..");

/** Tests with real servers. They take half of the time, so plain `npm test` runs only a few. */
const REAL_SERVERS = /^test\/(compat|integration)\//;
const SMOKE_TESTS = /^test\/integration\/(member|server|skeinctl)\.test\.ts$/;

/** A file that uses Node's modules or its process, measures them, or has hooks, runs alone. */
const NEEDS_OWN_PROCESS =
  /"node:(?!assert|test)|\/node[/-]|\bprocess\.(?!env)|collect-garbage|pauses-of|^(before|after)/m;
/** More files would save little, and one long job would leave the other cores idle. */
const FILES_PER_PROCESS_MAX = 12;

/** The files whose path contains one of `patterns`. Without patterns, the fast ones or all. */
export function findTests(patterns: readonly string[], wantsAll = false): string[] {
  const isWanted = (file: string): boolean =>
    patterns.length > 0 ? patterns.some((each) => file.includes(each)) : wantsAll || isFast(file);
  const options = { cwd: ROOT, exclude: ["**/node_modules/**"] };
  // The many short tests of `src` come last, so that all cores finish together.
  return ["test", "scripts", "bench", "src"]
    .flatMap((folder) => globSync(`${folder}/**/*.test.ts`, options).sort())
    .filter(isWanted);
}

/** Leaves out a third of the slow files. Two of any three consecutive seeds keep such a file. */
export function sampleTests(files: readonly string[], seed: number): string[] {
  let turn = seed;
  return files.filter((file) => isFast(file) || turn++ % 3 !== 0);
}

function isFast(file: string): boolean {
  return !REAL_SERVERS.test(file) || SMOKE_TESTS.test(file);
}

/**
 * Divides `files` among processes. Neighbouring files run the same code, which one process loads
 * and optimises only once. They cannot disturb each other, because modules hold no state.
 */
export function groupByProcess(files: readonly string[]): string[][] {
  const groups: string[][] = [];
  let shared: string[] = [];
  for (const file of files) {
    const text = readFileSync(path.join(ROOT, file), "utf8");
    if (!/^(src|test\/sim)\//.test(file) || NEEDS_OWN_PROCESS.test(text)) {
      groups.push([file]);
      continue;
    }
    if (shared.length === 0) groups.push(shared);
    if (shared.push(file) === FILES_PER_PROCESS_MAX) shared = [];
  }
  return groups;
}
