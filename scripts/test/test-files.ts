/** Which test files run, in which order, and which of them share a process. */
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { withSlashes } from "../../src/platform/node/system.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");

/**
 * The quick tier has every test file beside the code, and only these of the folder `test`: a few
 * simulations of each feature, a few real members, and the chart's rules for read replicas.
 */
export const QUICK_FILES: readonly string[] = [
  "deploy/read-replicas",
  "integration/kill",
  "integration/member",
  "sim/audit",
  "sim/auth/auth",
  "sim/cluster/cluster",
  "sim/cluster/forced",
  "sim/cluster/leases",
  "sim/cluster/members",
  "sim/encryption",
  "sim/federation/federation",
  "sim/health",
  "sim/lease/leases",
  "sim/lock/lock",
  "sim/multiraft/multi-raft",
  "sim/repair/repair",
  "sim/restart",
  "sim/shards/auth",
  "sim/shards/cluster",
  "sim/shards/peer-port",
  "sim/shards/run",
  "sim/shards/watch/feeds",
  "sim/watch/watch",
].map((name) => `test/${name}.test.ts`);

/** A file runs alone if its text matches one of these. */
const NEEDS_OWN_PROCESS = [
  // It waits for real sockets, threads or processes, and the loading of other files would delay it.
  /"node:(child_process|dgram|dns|http|net|tls|worker_threads)/,
  // It changes or measures its process.
  /"node:(v8|vm)|[^.\w]process\.(?!env|cwd|pid|platform)|collect-garbage|pauses-of/,
  // Its hooks would apply to the tests of the other files.
  /^(before|after)/m,
];
/** More files would save little, and one long job would leave the other cores idle. */
const FILES_PER_PROCESS_MAX = 40;
/** The same limit for simulations, whose files take several times as long. */
const SIMULATIONS_PER_PROCESS_MAX = 20;

/** The files whose path contains one of `patterns`. Without patterns, the quick tier or all. */
export function findTests(patterns: readonly string[], wantsAll = false): string[] {
  const isWanted = (file: string): boolean =>
    patterns.length > 0 ? patterns.some((each) => file.includes(each)) : wantsAll || isQuick(file);
  const options = { cwd: ROOT, exclude: ["**/node_modules/**"] };
  // The many short tests of `src` come last, so that all cores finish together.
  return ["test", "scripts", "bench", "src"]
    .flatMap((folder) => globSync(`${folder}/**/*.test.ts`, options).map(withSlashes).sort())
    .filter(isWanted);
}

/** Whether `file` tests random inputs, and must pass with any value of the variable `SEED`. */
export function isPropertyTest(file: string): boolean {
  if (file.endsWith(".property.test.ts")) return true;
  return /^import \{ fc \}/m.test(readFileSync(path.join(ROOT, file), "utf8"));
}

function isQuick(file: string): boolean {
  return !file.startsWith("test/") || QUICK_FILES.includes(file);
}

/** The folder under which `npm test` reports a file, such as `src/raft` or `bench`. */
export function areaOf(file: string): string {
  const depth = /^(src|test)\//.test(file) ? 2 : 1;
  return path.posix.dirname(file).split("/").slice(0, depth).join("/");
}

/**
 * Divides `files` among processes. The files of an area run the same code, which one process loads
 * and optimises only once. They cannot disturb each other, because modules hold no state.
 */
export function groupByProcess(files: readonly string[]): string[][] {
  const groups: string[][] = [];
  for (const [area, filesOfArea] of Map.groupBy(files, areaOf)) {
    const mayShare = area.startsWith("src/") || area === "test/sim";
    const filesMax = area === "test/sim" ? SIMULATIONS_PER_PROCESS_MAX : FILES_PER_PROCESS_MAX;
    let shared: string[] = [];
    for (const file of filesOfArea) {
      const text = readFileSync(path.join(ROOT, file), "utf8");
      if (!mayShare || NEEDS_OWN_PROCESS.some((pattern) => pattern.test(text))) {
        groups.push([file]);
        continue;
      }
      if (shared.length === 0) groups.push(shared);
      if (shared.push(file) === filesMax) shared = [];
    }
  }
  return groups;
}
