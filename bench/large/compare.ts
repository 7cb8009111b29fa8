/** Runs a benchmark with gigabytes of data on one server after the other. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { reportFigures } from "../disk/figures.ts";
import type { ServerName } from "../servers.ts";
import { buildDriver } from "../sizes/driver.ts";
import { type LargeBenchmark, LargeRun } from "./run.ts";

const CACHE = path.join(import.meta.dirname, "..", "..", ".cache");
const SERVERS: readonly ServerName[] = ["skein", "etcd-3.7"];
/** A full disk halves the number of keys, but not below this: such a database is not large. */
const HALVED_KEYS_MIN = 1000;

export const LARGE_USAGE = `npm run bench -- large [options]: one member with 30 GB; needs Go
npm run bench -- replace [options]: one of three members with 5 GB is replaced; needs Go
  --keys N           values of 100 KB (150000; 50000); halved if less than 10 GB of disk stay free
  --step-seconds S   a step that takes longer is recorded as failed (600)
  --seconds S        how long a load is measured undisturbed (10)
  --io-threads N     of Skein (2)
  --resume           for a server that --servers leaves out, shows its last figures at this size
  --servers A,B --dir D --record as above`;

function parse(benchmark: LargeBenchmark, argv: readonly string[]) {
  const { values } = parseArgs({
    args: argv.slice(1),
    options: {
      keys: { type: "string", default: String(benchmark.keys) },
      "step-seconds": { type: "string", default: "600" },
      seconds: { type: "string", default: "10" },
      "io-threads": { type: "string", default: "2" },
      resume: { type: "boolean", default: false },
      servers: { type: "string", default: SERVERS.join() },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const servers = values.servers.split(",").filter((name) => name !== "") as ServerName[];
  if (!servers.every((name) => SERVERS.includes(name)))
    throw new Error(`--servers: ${SERVERS.join(", ")}`);
  const keys = Number(values.keys);
  const fileOf = (name: ServerName) => path.join(CACHE, `${argv[0]}-${name}-${keys}.json`);
  return { ...values, servers, keys, fileOf };
}

function report(benchmark: LargeBenchmark, argv: readonly string[]): void {
  const options = parse(benchmark, argv);
  const { fileOf } = options;
  const servers = options.resume
    ? SERVERS.filter((name) => existsSync(fileOf(name)))
    : options.servers;
  const columns = servers.map(
    (name) => JSON.parse(readFileSync(fileOf(name), "utf8")) as Record<string, string>,
  );
  const labels = new Set(columns.flatMap((column) => Object.keys(column)));
  const figures = {
    title: `${benchmark.title}, ${options.keys.toLocaleString("en-US")} keys`,
    about: `${benchmark.about}
Skein has \`--memory-limit=2GiB\` and ${options["io-threads"]} I/O threads.`,
    headings: ["figure", ...servers],
    rows: [...labels].map((label) => ({
      cells: [label, ...columns.map((column) => column[label] ?? "")],
    })),
  };
  reportFigures(figures, { argv, rounds: 1, baseDir: options.dir, isRecording: options.record });
}

/** Returns the exit code: 1 if a step has failed. */
export async function runLarge(
  benchmark: LargeBenchmark,
  argv: readonly string[],
): Promise<number> {
  const options = parse(benchmark, argv);
  const program = buildDriver();
  let hasFailed = false;
  let isDiskFull = false;
  for (const name of options.servers) {
    await using run = new LargeRun({
      name,
      program,
      keys: options.keys,
      dir: options.dir,
      resultFile: options.fileOf(name),
      ioThreads: options["io-threads"],
      stepSecondsMax: Number(options["step-seconds"]),
      baselineSeconds: Number(options.seconds),
    });
    await benchmark.measure(run);
    hasFailed ||= run.hasFailed;
    isDiskFull = run.isDiskFull;
    if (isDiskFull) break;
  }
  if (isDiskFull) {
    const keys = Math.floor(options.keys / 2);
    if (keys < HALVED_KEYS_MIN) throw new Error("the disk is too full: choose another with --dir");
    console.log(`The disk is nearly full. Starting again with ${keys} keys.`);
    return runLarge(benchmark, [...argv, "--keys", String(keys)]);
  }
  report(benchmark, argv);
  return hasFailed ? 1 : 0;
}
