/**
 * Takes unchanged consumers through each fault of one member, on Skein and on etcd at once.
 * plan.ts lists the consumers, faults.ts the faults, and judge.ts says what they may receive.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import { aligned } from "../../../bench/report.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { runInNamespaces, whyNoNamespaces } from "../../namespaces.ts";
import { buildSlowSync } from "../cluster/slow-disk.ts";
import { AS_GO_1_26, missingOracle, oraclePath } from "../oracles/oracles.ts";
import type { GoPrograms } from "./audience.ts";
import { CONSUMER_FAULTS } from "./faults.ts";
import { judge, wasServed } from "./judge.ts";
import { endOf, eventsOf, type Round } from "./record.ts";

const SERVERS = ["skein", "etcd"] as const;
const GO_DIR = path.join(import.meta.dirname, "go");
const BUILD_DIR = path.join(import.meta.dirname, "..", "..", "..", ".cache", "consumers");
/** Only a guard against a hang: the longest fault takes about a minute. */
const FAULT_MS_MAX = 180_000;
/** The report names this many consumers for each kind of surprise. The records have the others. */
const EXAMPLES_MAX = 4;
const HEADINGS = ["fault", "server", "consumers", "events", "served", "ended", "surprised"];

/** The argument of isolated.ts. It writes a record of each fault into `dir`. */
export interface Job {
  readonly server: Round["server"];
  readonly faults: readonly string[];
  readonly goPrograms: GoPrograms;
  readonly slowSync: string;
  readonly dir: string;
  readonly isKept: boolean;
}

function requireTools(): void {
  const problem = whyNoNamespaces();
  if (problem !== undefined) throw new Error(`this scenario ${problem}`);
  if (oraclePath("etcd", "3.7") === undefined) throw new Error(missingOracle("etcd", "3.7"));
  if (spawnSync("jq", ["--version"]).status !== 0) throw new Error("install jq");
}

/** Builds consumers.go with the version of etcd's client that the module in `moduleDir` pins. */
function buildConsumers(name: string, moduleDir: string): string {
  const program = path.join(BUILD_DIR, name);
  // With the oracles' flags, Go finds the newer client already compiled.
  const args = ["build", "-trimpath", "-ldflags=-w", "-o", program];
  const env = { ...process.env, ...AS_GO_1_26 };
  execFileSync("go", [...args, path.join(GO_DIR, "consumers.go")], { cwd: moduleDir, env });
  return program;
}

function runJob(job: Job): Promise<boolean> {
  const script = path.join(import.meta.dirname, "isolated.ts");
  return runInNamespaces([process.execPath, script, JSON.stringify(job)], {
    cwd: process.cwd(),
    env: process.env,
    timeout: job.faults.length * FAULT_MS_MAX,
  });
}

/** Prints the findings of a round, and returns its row of the table. */
function report(round: Round): string[] {
  const { fault, server, traces } = round;
  const findings = judge(round);
  for (const [surprise, group] of Map.groupBy(findings, (finding) => finding.surprise)) {
    console.log(`FAILED ${fault} on ${server}: ${surprise}, ${group.length} consumers`);
    for (const { consumer, detail } of group.slice(0, EXAMPLES_MAX)) {
      console.log(`  ${consumer}: ${detail}`);
    }
  }
  const counts = [
    traces.length,
    traces.flatMap(eventsOf).length,
    traces.filter((trace) => wasServed(trace, round)).length,
    traces.filter((trace) => endOf(trace) !== undefined).length,
    new Set(findings.map(({ consumer }) => consumer)).size,
  ];
  return [fault, server, ...counts.map(String)];
}

/** Judges the records in `dir`. A fault that has left no record has failed. */
function judgeRecords(dir: string, faults: readonly string[]): LongResult {
  const files = faults.flatMap((fault) =>
    SERVERS.map((server) => path.join(dir, `${server}-${fault}.json`)),
  );
  const rounds = files
    .filter((file) => existsSync(file))
    .map((file) => JSON.parse(readFileSync(file, "utf8")) as Round);
  console.log(aligned([HEADINGS, ...rounds.map(report)]));
  const passed = rounds.filter((round) => judge(round).length === 0).length;
  return { passed, failed: files.length - passed };
}

/** `--only REGEX` chooses faults by name. `--keep` keeps the members' logs and all records. */
export async function run({ size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({
    args: [...args],
    options: { only: { type: "string" }, keep: { type: "boolean", default: false } },
  });
  const faults = CONSUMER_FAULTS.filter(({ name, isInSample }) =>
    values.only === undefined ? size === "full" || isInSample : new RegExp(values.only).test(name),
  ).map(({ name }) => name);
  if (faults.length === 0) {
    throw new Error(`--only: use ${CONSUMER_FAULTS.map(({ name }) => name).join(", ")}`);
  }
  requireTools();
  const goPrograms = {
    "Go 3.5.7": buildConsumers("go-3.5.7", GO_DIR),
    "Go 3.7": buildConsumers("go-3.7", path.join(import.meta.dirname, "..", "oracles", "etcd-3.7")),
  };
  const slowSync = buildSlowSync(BUILD_DIR);
  const dir = mkdtempSync(path.join(tmpdir(), "skein-consumers-"));
  const isKept = values.keep;
  await Promise.all(
    SERVERS.map((server) => runJob({ server, faults, goPrograms, slowSync, dir, isKept })),
  );
  const result = judgeRecords(dir, faults);
  if (isKept || result.failed > 0) console.log(`The records are in ${dir}`);
  else rmSync(dir, { recursive: true });
  return result;
}
