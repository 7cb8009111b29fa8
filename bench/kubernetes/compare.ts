/** `npm run bench -- kubernetes`: three members under the load of a large Kubernetes cluster. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { startCluster } from "../cluster/members.ts";
import { chooseDir } from "../compare.ts";
import { isMet, type Measured, recordedTable, tableOf } from "../everyday/table.ts";
import { buildPackage } from "../package.ts";
import { aligned, originOf, writeSection } from "../report.ts";
import {
  createCertificates,
  SERVER_NAMES,
  type ServerName,
  type StartOptions,
} from "../servers.ts";
import { buildGenerator, runGenerator } from "./generator.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
const MEMBERS = 3;

/** A target is the highest acceptable Skein ÷ etcd. */
const FIGURES = {
  cpu: { label: "CPU", unit: "ms/s", target: 0.5 },
  rss: { label: "Memory", unit: "MiB", target: 1 },
  anonymous: { label: "Memory without mapped files", unit: "MiB" },
  peakRss: { label: "Memory, peak", unit: "MiB" },
  writeP50: { label: "Write, median", unit: "ms" },
  writeP99: { label: "Write, p99", unit: "ms", target: 1 },
  writeWorst: { label: "Write, worst", unit: "ms" },
  watchP99: { label: "Write to watch event, p99", unit: "ms", target: 1 },
  watchWorst: { label: "Write to watch event, worst", unit: "ms" },
  list: { label: "Paged list of all pods", unit: "s" },
  olderList: { label: "List of all objects at an older revision", unit: "s" },
  restart: { label: "Restart of an API server", unit: "s" },
  failures: { label: "Failed and repeated", unit: "requests" },
  wrongEvents: { label: "Missing or duplicated", unit: "watch events", target: 0 },
} as const;
type Values = Record<keyof typeof FIGURES, number>;
type Size = Record<"pods" | "seconds" | "rates", string>;

export const KUBERNETES_USAGE = `npm run bench -- kubernetes [options]: a large Kubernetes cluster
  It measures the packaged server, takes a quarter of an hour, and needs Go and libssl-dev.
  --pods N --seconds S   pods (100000); length of the measured run (300)
  --rates F          multiplies all rates, for a machine that the full load saturates (1)
  --alone            leave etcd out, for a profile
  --resume           after a failure, reuse the figures of each server that finished at this size
  --dir D --record   as above`;

function about({ pods, seconds, rates }: Size): string {
  const reduced =
    `\n\n**All rates are multiplied by ${rates}**, ` +
    "because the full load nearly saturates this machine.";
  return `Three members with mutual TLS run on one machine with the load generator, first Skein
and then etcd. The generator uses etcd's Go client. It stores ${pods} pods of 5 to 100 KB,
with a mean of 12 KB, and then plays these parts for ${seconds} s:

- 5,000 nodes, which each renew a lease object every 10 s;
- 100 updates of pods and 20 new events each second. The events have leases, and expire;
- three API servers. Each has 60 prefix watches on connections of their own, makes 10 progress
  requests a second, and counts each prefix once a minute;
- one compaction, one list of all pods in pages of 500, and one restart of an API server, which
  lists all objects in pages of 10,000;
- two lists of all objects at an older revision, with which API servers verify their caches.

CPU is the sum over the members. Memory is the mean RSS of a member, which for etcd includes its
mapped database file. Delays count from the time at which a write
was due.${rates === "1" ? "" : reduced}`;
}

/** @throws Error if a request keeps failing or an answer is wrong. */
async function measure(server: StartOptions, generator: string, size: Size): Promise<Values> {
  const cluster = await startCluster(server, MEMBERS);
  return runGenerator(generator, server.name, cluster, { ...size, ...server.tls!.loadFlags });
}

/** Returns the exit code: 1 when a target was missed. */
export async function runKubernetes(argv: readonly string[]): Promise<number> {
  const { dir, record, alone, resume, ...size } = parseArgs({
    args: argv.slice(1),
    options: {
      pods: { type: "string", default: "100000" },
      seconds: { type: "string", default: "300" },
      rates: { type: "string", default: "1" },
      dir: { type: "string", default: chooseDir() },
      alone: { type: "boolean", default: false },
      resume: { type: "boolean", default: false },
      record: { type: "boolean", default: false },
    },
  }).values;
  if (record && alone) throw new Error("--record needs both servers: no --alone");
  const baseDir = mkdtempSync(path.resolve(dir, "skein-kubernetes-"));
  try {
    const generator = buildGenerator("kubernetes/load.go");
    const tls = await createCertificates(baseDir);
    const packageDir = await buildPackage();
    const savedFile = (name: ServerName): string =>
      path.join(ROOT, ".cache", `kubernetes-${name}-${size.pods}-${size.seconds}-${size.rates}`);
    if (!resume) for (const name of SERVER_NAMES) rmSync(savedFile(name), { force: true });
    const figuresOf = async (server: StartOptions): Promise<Values> => {
      const file = savedFile(server.name);
      if (!existsSync(file)) {
        writeFileSync(file, JSON.stringify(await measure(server, generator, size)));
      }
      const saved = readFileSync(file, "utf8");
      console.log(`${server.name}: ${saved}`);
      return JSON.parse(saved) as Values;
    };
    const skein = await figuresOf({ name: "skein", baseDir, tls, packageDir });
    const etcd = alone ? null : await figuresOf({ name: "etcd-3.7", baseDir, tls });
    const rows = (Object.keys(FIGURES) as (keyof Values)[]).map((id): Measured => ({
      ...FIGURES[id],
      members: "3",
      skein: skein[id],
      etcd: etcd?.[id] ?? NaN,
      isOverloaded: etcd !== null && etcd.failures > 0,
    }));
    console.log(`\n${aligned(tableOf(rows))}`);
    if (record) {
      const parts = [originOf(argv, dir), recordedTable(rows), about(size)];
      writeSection("A large Kubernetes cluster", parts.join("\n\n"));
    }
    return alone || rows.every(isMet) ? 0 : 1;
  } finally {
    rmSync(baseDir, { recursive: true, force: true });
  }
}
