import { randomBytes } from "node:crypto";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { lossyText, rawBytes, toByteString, trimAsciiEnd } from "../../../base/text.ts";
import { boundedFlag } from "../command/key-args.ts";
import { errorText, withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { wantsJson } from "../print/printer.ts";
import { CLEANUP_TIMEOUT_MS, connectAll, type Measurement, throughput } from "./load.ts";
import {
  type Bench,
  crudWorkload,
  putWorkload,
  rangeWorkload,
  watchWorkload,
  type Workload,
} from "./workloads.ts";

/** More requests in flight, or connections, would only measure this process. */
const CLIENTS_MAX = 10_000;
const CONNECTIONS_MAX = 1000;
/** Above the 10 MiB that etcd recommends as the largest request limit. */
const VALUE_BYTES_MAX = 16 * 2 ** 20;
/** Random bytes in the prefix of a run: enough that no existing key has it. */
const RUN_ID_BYTES = 6;
/** With its label and figures, a bar of this width fits in 80 columns. */
const BAR_COLUMNS = 40;

function integer(name: string, fallback: number, usage: string): FlagSpec {
  return { name, type: "int", fallback: String(fallback), usage };
}

function latencySummary({ latencies }: Measurement): Record<string, number> {
  const at = (percent: number): number => latencies.percentileMs(percent);
  return { mean: latencies.meanMs, p50: at(50), p90: at(90), p99: at(99), max: at(100) };
}

/** A measurement as text with a histogram, as a byte string. */
export function reportText(measurement: Measurement): string {
  const { name, latencies, errors, elapsedMs } = measurement;
  const rate = `${Math.round(throughput(measurement))} per second`;
  const lines = [`${name}: ${latencies.count} in ${(elapsedMs / 1000).toFixed(2)} s, ${rate}`];
  const figures = Object.entries(latencySummary(measurement));
  const shown = figures.map(([label, ms]) => `${label} ${ms.toFixed(2)}`);
  if (latencies.count > 0) lines.push(`  latency in ms: ${shown.join(", ")}`);
  const buckets = latencies.buckets();
  const largest = Math.max(...buckets.map(({ count }) => count));
  for (const { upToMs, count } of buckets) {
    const label = (upToMs === Infinity ? "slower" : `<= ${upToMs} ms`).padStart(12);
    const bar = "#".repeat(Math.ceil((count / largest) * BAR_COLUMNS));
    lines.push(trimAsciiEnd(`${label} ${String(count).padStart(9)} ${bar}`));
  }
  for (const [text, count] of errors) lines.push(`  ${count} failed: ${text}`);
  return `${lines.join("\n")}\n`;
}

function reportJson(measurement: Measurement): string {
  const { name, latencies, errors, elapsedMs } = measurement;
  const report = {
    name,
    count: latencies.count,
    elapsed_ms: elapsedMs,
    per_second: throughput(measurement),
    latency_ms: latencySummary(measurement),
    histogram: latencies.buckets().map(({ upToMs, count }) => ({ up_to_ms: upToMs, count })),
    errors: Object.fromEntries([...errors].map(([text, count]) => [lossyText(text), count])),
  };
  return toByteString(`${JSON.stringify(report)}\n`);
}

async function deleteKeys({ io, prefix, clientFor }: Bench): Promise<boolean> {
  const options = { prefix: true, timeoutMs: CLEANUP_TIMEOUT_MS };
  try {
    await new ProgressBar(io).during(
      "deleting keys",
      clientFor(0).kv.delete(rawBytes(prefix), options),
    );
    return true;
  } catch (error) {
    io.err(`Keys may remain (${errorText(error)}). Run: skeinctl del --prefix ${prefix}\n`);
    return false;
  }
}

/** Runs the phases, and stops after one with errors. `failure` says why the run failed. */
async function measure(bench: Bench, workload: Workload) {
  const phases: Measurement[] = [];
  for await (const measurement of workload(bench)) {
    phases.push(measurement);
    if (measurement.errors.size > 0) return { phases, failure: "some requests failed" };
    if (bench.signal.aborted) return { phases, failure: "interrupted" };
  }
  return { phases, failure: null };
}

function runBench(workload: Workload, invocation: Invocation): Promise<number> {
  const { flags, io } = invocation;
  const settings = {
    prefix: `${flags.text("prefix")}${randomBytes(RUN_ID_BYTES).toString("hex")}/`,
    total: boundedFlag(flags, "total", 1),
    concurrency: boundedFlag(flags, "clients", 1, CLIENTS_MAX),
    rate: boundedFlag(flags, "rate", 0),
    valueBytes: boundedFlag(flags, "val-size", 0, VALUE_BYTES_MAX),
  };
  const connections = boundedFlag(flags, "conns", 1, CONNECTIONS_MAX);
  return withSession(invocation, async (session) => {
    const isJson = wantsJson(flags);
    const clientFor = await withErrorTexts(() => connectAll(session, connections));
    const { timeoutMs } = session;
    const bench = { ...settings, flags, io, timeoutMs, clientFor, signal: io.interruption() };
    const { phases, failure } = await measure(bench, workload);
    // The keys go first, because a closed pipe ends the process.
    const isClean = await deleteKeys(bench);
    io.out(phases.map(isJson ? reportJson : reportText).join(""));
    if (failure !== null) throw new ToolError(Exit.error, failure);
    return isClean ? Exit.ok : Exit.error;
  });
}

function subcommand(name: string, summary: string, workload: Workload, flags: FlagSpec[]): Command {
  return { name, summary, flags, argCount: 0, run: (invocation) => runBench(workload, invocation) };
}

/** The `bench` commands. */
export const BENCH: Command = {
  name: "bench",
  summary: "Commands that measure throughput and latency",
  group: "Utility commands",
  sharedFlags: [
    integer("total", 10_000, "number of requests in each phase"),
    integer("clients", 50, "requests in flight"),
    integer("conns", 4, "connections to each endpoint"),
    integer("rate", 0, "requests per second (0: no limit)"),
    integer("val-size", 1024, "bytes in a value"),
    {
      name: "prefix",
      type: "string",
      fallback: "/skeinctl-bench/",
      usage: "where to write the keys",
    },
  ],
  children: [
    subcommand("crud", "Inserts, queries and deletes UUID keys", crudWorkload, []),
    subcommand("put", "Writes keys", putWorkload, [integer("keys", 10_000, "distinct keys")]),
    subcommand("range", "Reads keys", rangeWorkload, [
      integer("keys", 1000, "distinct keys"),
      integer("limit", 1, "keys in each response"),
      {
        name: "consistency",
        type: "string",
        fallback: "l",
        usage: "l (linearizable) or s (serializable)",
      },
    ]),
    subcommand("watch", "Measures the time from a put to its watch events", watchWorkload, [
      integer("watchers", 10, "watchers that receive every event"),
    ]),
  ],
};
