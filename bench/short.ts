/**
 * The short comparison: measures a few rows and compares their CPU time per operation with
 * the recorded one.
 */
import { chooseDir, compare } from "./compare.ts";
import { compareCommits } from "./recorded.ts";
import { terminalTable } from "./report.ts";
import { compareCpu, readResults, WORSE_MAX, writeResults } from "./results.ts";
import type { Recorded, Regression } from "./results.ts";
import { isAvailable } from "./servers.ts";
import type { ServerName } from "./servers.ts";
import { rowId, SHORT, SHORT_ROWS } from "./workloads.ts";
import type { Row } from "./workloads.ts";

export interface ShortOptions {
  readonly rounds: number;
  readonly seed: number;
  readonly baseDir?: string;
  readonly rows?: readonly Row[];
  /** Record the measured ratios as the new standard instead of comparing them with the old one. */
  readonly isRecording: boolean;
}

/** Number of rows that are as good as recorded, and of those that are worse or failed. */
export interface ShortResult {
  readonly passed: number;
  readonly failed: number;
}

export const SHORT_ROUNDS = 5;
/**
 * Pairs of runs in `confirmRegressions`. One measurement of 1.5 s can be off by a fifth on a busy
 * machine; the median of this many pairs was off by a quarter less than once in a hundred tries.
 */
const PAIRS = 15;
/**
 * Warm-up of the first run, in seconds. By then V8 has compiled everything, even when other
 * programs take half the machine's time.
 */
const WARMUP_SECONDS = 6;

/**
 * Measures the rows and prints the table. @throws Error when an answer was wrong or a server
 * failed.
 */
async function measure(options: ShortOptions, other: ServerName, rows: readonly Row[]) {
  const { recorded, lowest, faults } = await compare({
    servers: ["skein", other],
    rows,
    scale: SHORT,
    rounds: options.rounds,
    seed: options.seed,
    command: "npm run bench -- --short",
    ...(options.baseDir === undefined ? {} : { baseDir: options.baseDir }),
  });
  console.log(`\n${terminalTable(recorded.medians)}\n`);
  if (faults.length > 0) throw new Error(`${faults.length} faults, see above`);
  return { recorded, lowest };
}

function print(found: readonly Regression[], other: string): void {
  for (const each of found) {
    const verdict = each.isWorse ? "WORSE" : "ok";
    const change = `${each.recorded.toFixed(3)} → ${each.now.toFixed(3)}`;
    console.log(`${each.row.padEnd(14)} CPU ÷ ${other} ${change}  ${verdict}`);
  }
}

/**
 * Measures the rows that looked worse once more: beside the recorded commit of Skein, or beside
 * `other` when that commit is not in this clone.
 */
async function confirmRegressions(
  options: ShortOptions,
  { commit = "", medians }: Recorded,
  other: ServerName,
  rows: readonly Row[],
) {
  console.log("\nonce more:");
  const beside = { rows, seed: options.seed, baseDir: options.baseDir ?? chooseDir() };
  const scale = { ...SHORT, warmupSeconds: WARMUP_SECONDS };
  const changes = await compareCommits(commit, { ...beside, scale, pairs: PAIRS });
  if (changes !== undefined) {
    const found = changes.map(({ row, cpu }) => ({
      row,
      recorded: 1,
      now: cpu,
      isWorse: cpu > WORSE_MAX,
    }));
    print(found, `skein of ${commit}`);
    return found;
  }
  const again = compareCpu((await measure(options, other, rows)).lowest, medians, other);
  print(again, other);
  return again;
}

/**
 * Runs the short comparison and prints its results. A row counts as worse only when the second
 * measurement confirms it.
 */
export async function runShort(options: ShortOptions): Promise<ShortResult> {
  const other: ServerName | undefined = (["etcd-3.7", "etcd-3.4"] as const).find(isAvailable);
  if (other === undefined) throw new Error("no etcd to compare with: npm run oracles");
  const rows = options.rows ?? SHORT_ROWS;
  const { recorded, lowest } = await measure(options, other, rows);
  if (options.isRecording) {
    writeResults({ short: recorded });
    console.log("recorded in bench/results.json");
    return { passed: rows.length, failed: 0 };
  }
  const last = readResults().short;
  const found = compareCpu(lowest, last?.medians ?? {}, other);
  print(found, other);
  if (last === undefined || found.length === 0) {
    console.log(`no recorded ratios against ${other}: npm run bench -- --short --record`);
    return { passed: 0, failed: 1 };
  }
  const worse = new Set(found.filter((each) => each.isWorse).map((each) => each.row));
  if (worse.size === 0) return { passed: found.length, failed: 0 };
  const suspects = rows.filter((each) => worse.has(rowId(each)));
  const again = await confirmRegressions(options, last, other, suspects);
  const failed = suspects.length - again.filter((each) => !each.isWorse).length;
  if (failed > 0) console.log(`more than ${WORSE_MAX} × the recorded CPU per operation`);
  return { passed: found.length - failed, failed };
}
