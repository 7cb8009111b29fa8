/** `npm run bench -- sizes`: what values from 256 B to 1 MB cost, beside etcd. */
import { existsSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { PERF_ARGS } from "../perf.ts";
import { checkOut } from "../recorded.ts";
import { aligned, significant, markdownTable, originOf, writeSection } from "../report.ts";
import {
  createCertificates,
  RECORDED_ROOT,
  SERVER_NAMES,
  type StartOptions,
  titleOf,
} from "../servers.ts";
import { COUNTING_ARGS } from "./counts.ts";
import { buildDriver } from "./driver.ts";
import { measureRun } from "./run.ts";
import { linesOf, ratiosOf, type RunSample } from "./table.ts";

const SIZES = "256B,4KiB,20KB,100KB,1MB";
/** An odd number leaves the live data at the end of the file, so a defragmentation moves it. */
const CYCLES = 3;
const UNITS: Readonly<Record<string, number>> = { B: 1, KB: 1000, KiB: 1024, MB: 1e6 };

export const SIZES_USAGE = `npm run bench -- sizes [options]: small and large values; needs Go
  --sizes A,B        sizes of values (${SIZES})
  --megabytes N --objects N   live data for each size (100), in at most so many objects (10000)
  --cycles N         further compactions and updates before the last size of the database (3);
                     0 also leaves out the defragmentation
  --members 3        a cluster with TLS, and its writes during a compaction (20KB, no cycles)
  --io-threads N     of Skein (0, as by default)
  --against X        also measures the Skein of a commit, or of a checkout in the folder X
  --profile DIR      writes a perf profile of each of Skein's rows in the last round
  --counts           counts Skein's buffers, copies and collections instead (one round, no cycles)
  --sites N          with --counts, prints the N largest call sites of each count
  --rounds N --servers A,B --dir D --record as above; three rounds of skein and etcd-3.7`;

type Options = ReturnType<typeof parse>;

function parseSize(name: string, megabytes: number, objectsMax: number) {
  const [, amount, unit = "B"] = /^(\d+)([a-zA-Z]+)?$/.exec(name) ?? [];
  const valueBytes = Number(amount) * (UNITS[unit] ?? NaN);
  if (!(valueBytes > 0)) throw new Error(`--sizes ${name}: write sizes such as ${SIZES}`);
  const objects = Math.min(objectsMax, Math.ceil((megabytes * 1e6) / valueBytes));
  return { name, valueBytes, objects, label: `${significant(objects, 9)} × ${amount} ${unit}` };
}

function parse(argv: readonly string[]) {
  const { values } = parseArgs({
    args: argv.slice(1),
    options: {
      sizes: { type: "string" },
      megabytes: { type: "string", default: "100" },
      objects: { type: "string", default: "10000" },
      cycles: { type: "string" },
      members: { type: "string", default: "1" },
      "io-threads": { type: "string", default: "0" },
      against: { type: "string" },
      profile: { type: "string" },
      counts: { type: "boolean", default: false },
      sites: { type: "string", default: "0" },
      rounds: { type: "string" },
      servers: { type: "string" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const members = Number(values.members);
  const sizes = (values.sizes ?? (members > 1 ? "20KB" : SIZES)).split(",");
  const servers = values.servers ?? (values.counts ? "skein" : "skein,etcd-3.7");
  return {
    ...values,
    members,
    sizes: sizes.map((name) => parseSize(name, Number(values.megabytes), Number(values.objects))),
    servers: servers.split(",").filter((name) => name !== ""),
    cycles: Number(values.cycles ?? (members > 1 || values.counts ? 0 : CYCLES)),
    rounds: Number(values.rounds ?? (values.counts ? 1 : 3)),
  };
}

/** The servers to measure, by their names in the tables. */
async function serversOf(options: Options, baseDir: string): Promise<Map<string, StartOptions>> {
  const tls = options.members > 1 ? await createCertificates(baseDir) : undefined;
  const nodeArgs = options.profile === undefined ? [] : [...PERF_ARGS];
  const env: Record<string, string> = { ETCD_IO_THREADS: options["io-threads"] };
  if (options.counts) {
    nodeArgs.push(...COUNTING_ARGS);
    env["SKEIN_BENCH_COUNTS"] = path.join(baseDir, "counts");
  }
  const skein: StartOptions = { name: "skein", baseDir, tls, nodeArgs, env };
  const servers = new Map<string, StartOptions>();
  for (const wanted of options.servers) {
    const name = SERVER_NAMES.find((each) => each === wanted);
    if (name === undefined) throw new Error(`--servers ${wanted}: ${SERVER_NAMES.join(", ")}`);
    servers.set(name, name === "skein" ? skein : { name, baseDir, tls });
  }
  const { against } = options;
  if (against !== undefined) {
    const isCheckout = existsSync(path.join(against, "package.json"));
    if (!isCheckout && !checkOut(against)) {
      throw new Error(`--against ${against}: no such checkout, and no such commit in this clone`);
    }
    const sourceDir = isCheckout ? path.resolve(against) : RECORDED_ROOT;
    servers.set(`skein-${path.basename(against)}`, { ...skein, sourceDir });
  }
  return servers;
}

/** The servers take turns, because the speed of a machine drifts. A failed run loses no other. */
async function measure(servers: Map<string, StartOptions>, options: Options) {
  const { rounds, profile } = options;
  const program = buildDriver();
  const samples: RunSample[] = [];
  const failures: string[] = [];
  if (profile !== undefined) mkdirSync(profile, { recursive: true });
  for (let round = 1; round <= rounds; round += 1) {
    for (const size of options.sizes) {
      for (const [name, server] of round % 2 === 1 ? servers : [...servers].reverse()) {
        const title = `${name}, ${size.label}, round ${round} of ${rounds}`;
        console.log(title);
        const isProfiled = profile !== undefined && round === rounds && server.name === "skein";
        try {
          const found = await measureRun({
            server,
            program,
            members: options.members,
            valueBytes: size.valueBytes,
            objects: size.objects,
            cycles: options.cycles,
            profilePrefix: isProfiled ? path.join(profile, `${name}-${size.name}`) : undefined,
            sites: Number(options.sites),
          });
          for (const each of found)
            samples.push({ ...each, server: name, size: size.label, round });
        } catch (error) {
          failures.push(`This run failed: ${title}. ${String(error)}`);
          console.log(failures.at(-1));
        }
      }
    }
  }
  return { samples, failures };
}

/** The ratios of the first server to each other one, and then the figures of each server. */
function tablesOf(samples: readonly RunSample[], servers: readonly string[], options: Options) {
  const sizes = options.sizes.map(({ label }) => label);
  const tableOf = (title: string, own: readonly RunSample[]) => ({
    headings: [title, "row", ...sizes],
    lines: linesOf(own, sizes),
  });
  const first = servers[0]!;
  return [
    ...servers
      .slice(1)
      .map((other) => tableOf(`${first} ÷ ${other}`, ratiosOf(samples, first, other))),
    ...[...Map.groupBy(samples, ({ server }) => server)].map(([name, own]) => tableOf(name, own)),
  ];
}

function about(options: Options): string[] {
  const { members, rounds, cycles } = options;
  const subject = members === 1 ? "one member without TLS" : `${members} members with mutual TLS`;
  const runs =
    rounds === 1
      ? "There was one round."
      : `A cell has the median and the range of ${rounds} alternating rounds.`;
  const parts = [
    `Each run starts ${subject}, and warms up with a tenth of the objects. Skein has
${options["io-threads"]} I/O threads. etcd's Go client creates the objects with random bytes, in
transactions of up to 1 MB. It updates each object with Kubernetes' transaction, 32 at a time, with
three \`prev_kv\` watchers. It lists the objects in pages of 500, lets one watcher catch up on the
updates, compacts half of the database away, and updates each object again.`,
    `Except for its wall time, a row includes the work that it leaves behind, such as a commit.
"Per byte" means for each byte of the live values on each member. Written bytes are those that the
disk received. Linux charges dirty bytes to the servers in whole folios of its cache.
${runs}`,
  ];
  if (cycles > 0) {
    parts.push(`The size under steady updates is taken after ${cycles} more cycles of a compaction
and an update of each object. A last compaction precedes the defragmentation.`);
  }
  if (members > 1) {
    parts.push(`The CPU time of all threads is the sum over the members. The main thread, the memory
and the database are the leader's. In the rates, an update counts when all watchers have it.`);
  }
  if (options.counts) {
    parts.push(
      `The counts cover what JavaScript asks for in all threads, and not what Node does inside.`,
    );
  }
  return parts;
}

/** Returns the exit code: 1 if a run has failed. */
export async function runSizes(argv: readonly string[]): Promise<number> {
  const options = parse(argv);
  const origin = originOf(argv, options.dir);
  using cleanUp = new DisposableStack();
  const baseDir = mkdtempSync(path.resolve(options.dir, "skein-sizes-"));
  cleanUp.defer(() => rmSync(baseDir, { recursive: true, force: true }));
  const servers = await serversOf(options, baseDir);
  const { samples, failures } = await measure(servers, options);
  const tables = tablesOf(samples, [...servers.keys()], options);
  for (const { headings, lines } of tables.toReversed())
    console.log(`\n${aligned([headings, ...lines])}`);
  for (const failure of failures) console.log(failure);
  if (options.record) {
    const etcd = servers.has("etcd-3.7") ? ` The other server is ${titleOf("etcd-3.7")}.` : "";
    // The page has only the first table, which holds the ratios if there are two servers.
    const table = markdownTable(tables[0]!.headings, tables[0]!.lines);
    const topic = options.counts ? "Buffers and copies" : "Sizes of values";
    const title = options.members === 1 ? topic : `${topic}, ${options.members} members`;
    writeSection(title, [origin + etcd, ...about(options), ...failures, table].join("\n\n"));
  }
  return failures.length === 0 ? 0 : 1;
}
