/** `npm run bench -- pods`: the etcd benchmark of kubernetes/perf-tests. */
import assert from "node:assert/strict";
import { mkdtempDisposableSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { missingOracle, oraclePath } from "../../test/compat/oracles/oracles.ts";
import { cleanEnv, Program } from "../../test/integration/program.ts";
import { freePorts } from "../../test/integration/server-process.ts";
import { until } from "../../test/until.ts";
import { chooseDir } from "../compare.ts";
import { buildPackage } from "../package.ts";
import { aligned, markdownTable, originOf, significant, writeSection } from "../report.ts";
import { isListening, startServer, type Target, titleOf } from "../servers.ts";
import { buildGenerator, runGenerator } from "./generator.ts";

const FIGURES = {
  putP50: "Put, median, ms",
  putP99: "Put, p99, ms",
  putWorst: "Put, worst, ms",
  progressP50: "Progress notification, median, ms",
  progressP99: "Progress notification, p99, ms",
  compaction: "Longest compaction, s",
  cpu: "CPU, ms/s",
  rss: "Memory, MiB",
  anonymous: "Memory without mapped files, MiB",
  peakRss: "Memory, peak, MiB",
  failures: "Failed and repeated, requests",
} as const;
type Values = Record<keyof typeof FIGURES, number>;
type Size = Record<"pods" | "seconds" | "compaction", string>;

/** The quota that perf-tests gives etcd. */
const QUOTA_FLAG = `--quota-backend-bytes=${32 * 1024 ** 3}`;

function about({ pods, seconds, compaction }: Size): string {
  return `This is the load of \`clusterloader2/testing/etcd\` in kubernetes/perf-tests, from our own
generator with etcd's Go client. One member without TLS holds ${pods} pods. Ten clients overwrite
them with 1,000 puts a second in all, and a physical compaction runs every ${compaction} s. Our run
lasts ${seconds} s instead of 900, and a pod is 8 KB of random bytes. At most 128 puts are in
flight, and latency counts from the time at which a put was due. We add a watch of a quiet
prefix, and time how long it takes to report the current revision, which Kubernetes' consistent
reads wait for. Memory is the mean RSS. kine uses SQLite with its default settings, which do not
sync each write. A server that cannot keep up still gets every put, so its latencies then depend
on the length of the run.`;
}

/** Starts kine on SQLite. Both of its ports would otherwise listen on all interfaces. */
async function startKine(dir: string): Promise<Omit<Target, "name">> {
  const kine = oraclePath("kine") ?? assert.fail(missingOracle("kine"));
  const [address, metrics] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const flags = [`--listen-address=${address}`, `--metrics-bind-address=${metrics}`];
  // Its default database is below the working directory.
  const program = new Program(["setpriv", "--pdeathsig=KILL", kine, ...flags], cleanEnv(), dir);
  const alive = () => program.child.exitCode === null;
  const stop = async (): Promise<void> => {
    program.kill("SIGKILL");
    await program.exited;
  };
  try {
    await until(() => (alive() ? isListening(address!) : assert.fail(program.stderr)));
  } catch (error) {
    await stop();
    throw error;
  }
  return { address: address!, pids: [program.child.pid!], alive, stop };
}

/** Returns the exit code: 1 if a server failed. The others are measured all the same. */
export async function runPods(argv: readonly string[]): Promise<number> {
  const { dir, record, servers, ...size } = parseArgs({
    args: argv.slice(1),
    options: {
      pods: { type: "string", default: "150000" },
      seconds: { type: "string", default: "200" },
      compaction: { type: "string", default: "90" },
      servers: { type: "string", default: "skein,etcd,kine" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  }).values;
  if (!(Number(size.seconds) > Number(size.compaction))) {
    throw new Error("--seconds must be more than --compaction");
  }
  const generator = buildGenerator("kubernetes/pods.go");
  using base = mkdtempDisposableSync(path.resolve(dir, "skein-pods-"));
  const options = { baseDir: base.path, flags: [QUOTA_FLAG] };
  const subjects = [
    {
      title: "Skein",
      start: async () =>
        startServer({ name: "skein", packageDir: await buildPackage(), ...options }),
    },
    { title: titleOf("etcd-3.7"), start: () => startServer({ name: "etcd-3.7", ...options }) },
    { title: "kine 0.17", start: () => startKine(base.path) },
  ].filter(({ title }) => servers.split(",").includes(title.split(" ")[0]!.toLowerCase()));
  const columns: (Values | undefined)[] = [];
  for (const { title, start } of subjects) {
    try {
      columns.push(await runGenerator<Values>(generator, title, await start(), size));
    } catch (error) {
      console.error(`${title}: ${String(error)}`);
      columns.push(undefined);
    }
  }
  const headings = ["figure", ...subjects.map(({ title }) => title)];
  const lines = Object.entries(FIGURES).map(([id, label]) => [
    label,
    ...columns.map((values) => (values ? significant(values[id as keyof Values]) : "failed")),
  ]);
  console.log(`\n${aligned([headings, ...lines])}`);
  if (record) {
    const parts = [originOf(argv, dir), markdownTable(headings, lines), about(size)];
    writeSection("Kubernetes' benchmark of etcd", parts.join("\n\n"));
  }
  return columns.includes(undefined) ? 1 : 0;
}
