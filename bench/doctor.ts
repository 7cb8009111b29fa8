// `npm run bench -- doctor`: what `skeinctl doctor` takes on a large etcd, and what it costs etcd.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { mapConcurrently } from "../scripts/test/job.ts";
import { type Client, ops } from "../src/client/index.ts";
import { Clinic, eventually } from "../test/integration/doctor/clinic.ts";
import { cleanEnv, Program, ROOT } from "../test/integration/program.ts";
import { buildPackage } from "./package.ts";
import { aligned, markdownTable, originOf, writeSection } from "./report.ts";

const TARGET = { firstSeconds: 5, seconds: 30, fileSeconds: 60, mib: 300 } as const;
/** The file has this share of the quota, so that there is a finding to wait for. */
const QUOTA_SHARE = 0.85;
/** Two such keys fill a page, so that a million make a database of 2 GiB. */
const VALUE = new Uint8Array(1850);
const KEYS_PER_TXN = 100;
/** Enough to keep etcd busy while the client encodes and the disk syncs. */
const TXNS_IN_FLIGHT = 8;
const CULPRIT = {
  key: "/registry/example.com/reports/shop/sales",
  bytes: 278_000,
  puts: 400,
} as const;
const PUT_PAUSE_MS = 10;
const IDLE_MS = 10_000;
const HEADINGS = [
  "",
  "first finding s",
  "seconds",
  "doctor MiB",
  "etcd heap MiB",
  "etcd RSS MiB",
  "put p50 ms",
  "p99",
  "max",
];

async function fill({ kv }: Client, keys: number): Promise<void> {
  const firsts = Array.from(
    { length: Math.ceil(keys / KEYS_PER_TXN) },
    (_, at) => at * KEYS_PER_TXN,
  );
  await mapConcurrently(firsts, TXNS_IN_FLIGHT, async (first) => {
    const success = Array.from({ length: KEYS_PER_TXN }, (_, at) => {
      const name = (Math.imul(first + at, 0x9e3779b1) >>> 0).toString(36);
      return ops.put(`/registry/${at % 4 ? "pods" : "configmaps"}/team-${at}/web-${name}`, VALUE);
    });
    await kv
      .txn()
      .then(...success)
      .commit();
  });
  for (let count = 0; count < CULPRIT.puts; count++) {
    await kv.put(CULPRIT.key, new Uint8Array(CULPRIT.bytes));
  }
}

/** A figure of a process in MiB; 0 if the process has ended. */
function mibOf(pid: number | undefined, field: string): number {
  try {
    const status = readFileSync(`/proc/${pid}/status`, "utf8");
    return Number(new RegExp(`${field}:\\s*(\\d+)`).exec(status)?.[1] ?? 0) / 1024;
  } catch {
    return 0;
  }
}

/** Puts and samples memory until `work` ends. Returns the figures of `HEADINGS` but the first. */
async function during(clinic: Clinic, work: Promise<unknown>, pid?: number): Promise<number[]> {
  const startMs = performance.now();
  const etcd = clinic.member(0).child!.pid;
  const done = new AbortController();
  const latencies: number[] = [];
  let peaks = [0, 0, 0];
  void work.finally(() => done.abort());
  for (; !done.signal.aborted; await sleep(PUT_PAUSE_MS)) {
    const sentMs = performance.now();
    await clinic.client.kv.put("probe", "");
    latencies.push(performance.now() - sentMs);
    const now = [mibOf(pid, "VmHWM"), mibOf(etcd, "RssAnon"), mibOf(etcd, "VmRSS")];
    peaks = peaks.map((peak, at) => Math.max(peak, now[at]!));
  }
  latencies.sort((a, b) => a - b);
  const quantiles = [0.5, 0.99, 1].map(
    (share) => latencies[Math.ceil(share * latencies.length) - 1]!,
  );
  return [(performance.now() - startMs) / 1000, ...peaks, ...quantiles];
}

/** Runs the doctor as a person does. Returns all figures of `HEADINGS`. */
async function examine(
  clinic: Clinic,
  keys: number,
  command: readonly string[],
): Promise<number[]> {
  const startMs = performance.now();
  const program = new Program(command, cleanEnv(), ROOT);
  let firstSeconds = Number.NaN;
  program.child.stdout!.on("data", () => {
    if (Number.isNaN(firstSeconds) && /^(CRITICAL|WARNING) /m.test(program.stdout)) {
      firstSeconds = (performance.now() - startMs) / 1000;
    }
  });
  const figures = await during(clinic, program.exited, program.child.pid);
  const output = program.stdout + program.stderr;
  const read = /^Read ([\d,]+) live keys/m.exec(output)?.[1]?.replaceAll(",", "");
  assert.ok(Number(read) >= keys, output);
  assert.match(output, new RegExp(`LARGEST KEYS.*\\n${CULPRIT.key} +${CULPRIT.puts} `));
  return [firstSeconds, ...figures];
}

function figureText(figure: number): string {
  return Number.isNaN(figure) ? "–" : figure.toFixed(figure < 100 ? 1 : 0);
}

/** Returns the exit code: 1 if a target is missed. */
export async function runDoctor(argv: readonly string[]): Promise<number> {
  const options = {
    keys: { type: "string", default: "1000000" },
    record: { type: "boolean" },
  } as const;
  const { values } = parseArgs({ args: [...argv], options });
  const keys = Number(values.keys);
  const doctor = [process.execPath, `${await buildPackage()}/dist/skeinctl.cjs`, "doctor"];
  await using clinic = await Clinic.start(["etcd"], {
    flags: [`--quota-backend-bytes=${2 ** 33}`],
  });
  await fill(clinic.client, keys);
  const { dbSize, version } = await clinic.client.maintenance.status();
  await clinic.restart(0, `--quota-backend-bytes=${Math.round(dbSize / QUOTA_SHARE)}`);
  await eventually(() => clinic.client.kv.get("probe"));
  const idle = [Number.NaN, ...(await during(clinic, sleep(IDLE_MS)))];
  const cluster = await examine(clinic, keys, [...doctor, clinic.flags]);
  const path = `${clinic.member(0).dataDir}.db`;
  await clinic.paste(`skeinctl snapshot save ${path} ${clinic.flags}`);
  const file = await examine(clinic, keys, [...doctor, `--snapshot=${path}`]);
  const rows = Object.entries({
    "no doctor": idle,
    doctor: cluster,
    "doctor --snapshot": file,
  }).map(([name, figures]) => [name, ...figures.map(figureText)]);
  const about = `${originOf(["doctor", ...argv], tmpdir())}

One member of etcd ${version} has ${keys} keys in ${Math.round(dbSize / 2 ** 20)} MiB. One key has
${CULPRIT.puts} versions of ${CULPRIT.bytes} bytes. A client puts a key every ${PUT_PAUSE_MS} ms.
The file has ${100 * QUOTA_SHARE}% of the quota, which is the first finding.
The doctor is that of the npm package. All programs share the machine.
Memory figures are peaks; etcd's RSS includes its mapped file.`;
  console.log(`${about}\n\n${aligned([HEADINGS, ...rows])}`);
  if (values.record) writeSection("The doctor", `${about}\n\n${markdownTable(HEADINGS, rows)}`);
  const [firstSeconds, seconds, mib] = cluster as [number, number, number];
  const [, fileSeconds, fileMib] = file as [number, number, number];
  const isMet =
    firstSeconds <= TARGET.firstSeconds &&
    seconds <= TARGET.seconds &&
    fileSeconds <= TARGET.fileSeconds &&
    Math.max(mib, fileMib) <= TARGET.mib;
  if (!isMet) {
    const times = `the first finding in ${TARGET.firstSeconds} s, all in ${TARGET.seconds} s`;
    console.log(`NOT MET: ${times}, a file in ${TARGET.fileSeconds} s, in ${TARGET.mib} MiB`);
  }
  return isMet ? 0 : 1;
}
