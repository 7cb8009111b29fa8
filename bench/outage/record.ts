import { writeFileSync } from "node:fs";
import path from "node:path";
import { markdownTable, originOf, writeSection } from "../report.ts";
import { outageChart } from "./chart.ts";
import { FAULT_MS } from "./faults.ts";
import { duration, HEADINGS, type Outcome, tableRow } from "./figures.ts";
import { OBJECT_BYTES, PUTS_PER_SECOND, SESSION_TTL_SECONDS } from "./load.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");

/** Writes the chart of `outcomes` to `file`, whose path starts at the root of the clone. */
export function writeChart(file: string, outcomes: readonly Outcome[]): void {
  writeFileSync(path.join(ROOT, file), outageChart(outcomes));
  console.log(`written: ${file}`);
}

/** Writes the section of bench/RESULTS.md and its chart. */
export function recordOutage(
  outcomes: readonly Outcome[],
  argv: readonly string[],
  dir: string,
): void {
  const body = `${originOf(["outage", ...argv], dir)} One run.

${markdownTable(HEADINGS, outcomes.map(tableRow))}

Each fault lasts ${duration(FAULT_MS)}, on a fresh cluster of three members with default time-outs.
Each client is etcd's Go client. It sends ${PUTS_PER_SECOND} puts and as many linearizable gets
a second, whether or not earlier ones have ended.
It also watches its puts, and keeps a session with a TTL of ${SESSION_TTL_SECONDS} s.
The times of answers and events count from the moment at which the request was due.
A put that fails and is never applied has no event.

A *balanced* client uses all three members. Each value has ${OBJECT_BYTES} bytes.

![The latency of each request during each fault](outage/all-faults.svg)`;
  writeSection("One member of three fails", body);
  console.log("written: bench/RESULTS.md");
  writeChart("bench/outage/all-faults.svg", outcomes);
}
