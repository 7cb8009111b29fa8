/** Compares several servers: runs all rounds, each on all servers, and takes the medians. */
import { mkdirSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { buildLoader } from "./loader.ts";
import { commitLine, fileSystemOf, machineLine } from "./proc.ts";
import { lowestCpuOf, mediansOf } from "./results.ts";
import type { Medians, Recorded } from "./results.ts";
import { runRound } from "./round.ts";
import type { ServerRun } from "./round.ts";
import { requireServer, startServer, versionOf } from "./servers.ts";
import type { ServerName, StartOptions, Target } from "./servers.ts";
import type { Row, Scale } from "./workloads.ts";

const ROOT = path.join(import.meta.dirname, "..");

export interface CompareOptions {
  readonly servers: readonly ServerName[];
  /** How a server is started; default: `startServer`, a single member. */
  readonly start?: (options: StartOptions) => Promise<Target>;
  readonly rows: readonly Row[];
  readonly scale: Scale;
  readonly rounds: number;
  readonly seed: number;
  /** Directory below which data directories are made; default: `chooseDir()`. */
  readonly baseDir?: string;
  /** The command line to name in the recorded results. */
  readonly command: string;
}

/** What `compare` returns. If there is any fault, the figures are not to be trusted. */
export interface Comparison {
  readonly recorded: Recorded;
  /** The same rows with the lowest CPU time per operation of all rounds instead of the median. */
  readonly lowest: Medians;
  readonly faults: readonly string[];
}

/**
 * A directory on a real disk: the system's temporary directory, or, if that is in memory, the
 * parent of the clone. @throws Error when both are in memory.
 */
export function chooseDir(): string {
  const candidates = [os.tmpdir(), path.join(ROOT, "..")];
  const found = candidates.find((dir) => fileSystemOf(dir) !== "tmpfs");
  if (found === undefined) throw new Error("only tmpfs here: pass --dir on a real disk");
  return found;
}

/** Shows `text` as a progress line that replaces the one before; on a terminal only. */
function showStep(text: string): void {
  if (process.stdout.isTTY) process.stdout.write(`\r\u001b[2K${text}`);
}

function summary(run: ServerRun): string {
  const rows = [...run.samples];
  const shown = rows.slice(0, 3).map(([row, sample]) => {
    const speed = Math.round(sample.throughput).toLocaleString("en-US");
    return `${row} ${speed}/s ${sample.cpuUsPerOp.toFixed(1)} µs`;
  });
  return `${shown.join(", ")}${rows.length > 3 ? ` … ${rows.length} rows` : ""}`;
}

/** Runs all rounds and returns their medians. Another server goes first in each round. */
export async function compare(options: CompareOptions): Promise<Comparison> {
  for (const name of options.servers) requireServer(name);
  const baseDir = options.baseDir ?? chooseDir();
  mkdirSync(baseDir, { recursive: true });
  buildLoader();
  const runs: ServerRun[] = [];
  for (let at = 0; at < options.rounds; at += 1) {
    const first = at % options.servers.length;
    const label = `round ${at + 1}/${options.rounds}`;
    const startMs = performance.now();
    const round = await runRound({
      servers: [...options.servers.slice(first), ...options.servers.slice(0, first)],
      start: options.start ?? startServer,
      rows: options.rows,
      scale: options.scale,
      baseDir,
      seed: options.seed + at,
      onStep: (text) => showStep(`${label} ${text}`),
    });
    showStep("");
    console.log(`${label} took ${((performance.now() - startMs) / 1000).toFixed(0)} s`);
    for (const run of round) {
      console.log(`  ${run.server.padEnd(10)} ${summary(run)}`);
      for (const fault of run.faults) console.log(`  FAULT ${fault}`);
    }
    runs.push(...round);
  }
  const commit = commitLine(ROOT);
  const versions = options.servers.map((name) => [
    name,
    name === "skein" ? `${versionOf(name)}, commit ${commit}` : versionOf(name),
  ]);
  return {
    faults: runs.flatMap((run) => run.faults),
    lowest: lowestCpuOf(runs),
    recorded: {
      date: new Date().toISOString().slice(0, 10),
      machine: machineLine(baseDir),
      versions: Object.fromEntries(versions) as Record<string, string>,
      commit,
      command: options.command,
      rounds: options.rounds,
      keys: options.scale.keys,
      medians: mediansOf(runs),
    },
  };
}
