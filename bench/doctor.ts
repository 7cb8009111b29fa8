// `npm run bench -- doctor`: what `skeinctl doctor` takes on a large etcd, and what it costs etcd.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { mapConcurrently } from "../scripts/test/job.ts";
import type { Report } from "../src/cli/ctl/doctor/report.ts";
import { type Client, ops } from "../src/client/index.ts";
import { Clinic } from "../test/integration/doctor/clinic.ts";
import { cleanEnv, Program, ROOT } from "../test/integration/program.ts";
import { buildPackage } from "./package.ts";
import { commitLine, machineLine } from "./proc.ts";
import { aligned, markdownTable, writeSection } from "./report.ts";

const TARGET = { seconds: 60, mib: 300 } as const;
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

/** Puts and samples memory until `work` ends. Returns the figures of `HEADINGS`. */
async function during(clinic: Clinic, work: Promise<unknown>, pid?: number): Promise<number[]> {
  const [startMs, etcd] = [performance.now(), clinic.member(0).child!.pid];
  const [done, latencies] = [new AbortController(), [] as number[]];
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

async function examine(clinic: Clinic, keys: number, ctl: string, flag: string): Promise<number[]> {
  const command = [process.execPath, ctl, "doctor", "--write-out=json", flag];
  const program = new Program(command, cleanEnv(), ROOT);
  const figures = await during(clinic, program.exited, program.child.pid);
  const { space } = JSON.parse(program.stdout || assert.fail(program.stderr)) as Report;
  assert.ok(space !== null && space.total.keys >= keys, program.stdout);
  assert.deepEqual(
    [space.keys[0]!.name, space.keys[0]!.oldVersions],
    [CULPRIT.key, CULPRIT.puts - 1],
  );
  return figures;
}

/** Returns the exit code: 1 if a target is missed. */
export async function runDoctor(argv: readonly string[]): Promise<number> {
  const options = {
    keys: { type: "string", default: "1000000" },
    record: { type: "boolean" },
  } as const;
  const { values } = parseArgs({ args: [...argv], options });
  const keys = Number(values.keys);
  const ctl = `${await buildPackage()}/dist/skeinctl.cjs`;
  await using clinic = await Clinic.start(["etcd"], {
    flags: [`--quota-backend-bytes=${2 ** 33}`],
  });
  await fill(clinic.client, keys);
  const { dbSize, version } = await clinic.client.maintenance.status();
  const idle = await during(clinic, sleep(IDLE_MS));
  const cluster = await examine(clinic, keys, ctl, clinic.flags);
  const path = `${clinic.member(0).dataDir}.db`;
  await clinic.paste(`skeinctl snapshot save ${path} ${clinic.flags}`);
  const file = await examine(clinic, keys, ctl, `--snapshot=${path}`);
  const rows = Object.entries({
    "no doctor": idle,
    doctor: cluster,
    "doctor --snapshot": file,
  }).map(([name, figures]) => [
    name,
    ...figures.map((figure) => figure.toFixed(figure < 100 ? 1 : 0)),
  ]);
  const about = `\`npm run bench -- doctor\`, commit ${commitLine(ROOT)}:
one member of etcd ${version} with ${keys} keys in ${Math.round(dbSize / 2 ** 20)} MiB. One key has
${CULPRIT.puts} versions of ${CULPRIT.bytes} bytes. A client puts a key every ${PUT_PAUSE_MS} ms.
The doctor is that of the npm package. All programs share the machine.
Memory figures are peaks; etcd's RSS includes its mapped file.

- Machine: ${machineLine(tmpdir())}`;
  console.log(`${about}\n\n${aligned([HEADINGS, ...rows])}`);
  if (values.record) writeSection("The doctor", `${about}\n\n${markdownTable(HEADINGS, rows)}`);
  const isMet = [cluster, file].every(
    ([seconds, mib]) => seconds! < TARGET.seconds && mib! <= TARGET.mib,
  );
  if (!isMet) console.log(`NOT MET: under ${TARGET.seconds} s, in ${TARGET.mib} MiB`);
  return isMet ? 0 : 1;
}
