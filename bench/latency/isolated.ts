/** The part of the latency benchmark that runs in namespaces; see `runIsolated`. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { chooseDir } from "../compare.ts";
import { type ClusterOptions, type HostedMember, withCluster } from "../outage/cluster.ts";
import { rolesOf } from "../outage/faults.ts";
import { describeErrors, describeWrong, wrongWrites } from "../outage/figures.ts";
import { fill, fragment } from "../outage/fill.ts";
import { underLoad } from "../outage/load.ts";
import { createNetwork } from "../outage/network.ts";
import { warmUp } from "../outage/observe.ts";
import { buildPackage } from "../package.ts";
import { aligned, markdownTable, originOf, writeSection } from "../report.ts";
import { type ServerName, titleOf } from "../servers.ts";
import { parseLatencyOptions } from "./compare.ts";
import { cellsOf, HEADINGS, type Measurement } from "./figures.ts";
import { ROUND_TRIP_MS, type Row } from "./rows.ts";

const VALUE_BYTES = 1024;

const [generator, slowSync, ...argv] = process.argv.slice(2) as [string, string, ...string[]];
const options = parseLatencyOptions(argv);
const baseDir = options.dir ?? chooseDir();
const { source } = options;
const skein = source === undefined ? { packageDir: await buildPackage() } : { sourceDir: source };

function clusterOf(name: ServerName, kind: Row["cluster"]): ClusterOptions {
  const roundTripMs = kind === "distant" ? ROUND_TRIP_MS : undefined;
  const flags = ["--log-level", "info"];
  return { name, baseDir, slowSync, roundTripMs, flags, isKept: options.keep, ...skein };
}

async function warmAndFill(members: readonly HostedMember[], kind: Row["cluster"]): Promise<void> {
  const megabytes = options.megabytes[kind];
  await warmUp(members);
  if (megabytes === 0) return;
  const data = { megabytes, valueBytes: Math.ceil(options.valueKb * 1000) };
  if (kind === "defrag") await fragment(members, data);
  else await fill(members, data);
  for (const member of members) await member.untilReady();
}

async function measure(row: Row, members: readonly HostedMember[]): Promise<Measurement> {
  const roles = await rolesOf(members);
  const follower = roles.followers[0]!;
  const called = row.client === "follower" ? follower : roles.leader;
  const counted = row.operation === undefined ? called : follower;
  await row.prepare?.(roles);
  for (const member of members) member.delaySyncs(row.syncMs, row.slowPath);
  let beganMs = 0;
  let endedMs = 0;
  let syncs: string[] = [];
  const work = async () => {
    await sleep(options.warmUpSeconds * 1000);
    beganMs = Date.now();
    syncs = await counted.syncsDuring(
      () => row.operation?.(roles) ?? sleep(options.seconds * 1000),
    );
    endedMs = Date.now();
  };
  const clients = row.client === "none" ? [] : [[called.address]];
  const shape = { putsPerSecond: options.rate, valueBytes: VALUE_BYTES };
  const { requests } = await underLoad(generator, clients, work, shape);
  for (const member of members) member.delaySyncs(0);

  if (!(await roles.leader.status()).isLeader) console.log("The leader changed in the next row.");
  const stores = await Promise.all(members.map((member) => member.keys()));
  assert.deepEqual(describeWrong(wrongWrites(requests, stores)), []);
  return {
    requests: requests.filter(({ dueMs }) => dueMs >= beganMs && dueMs < endedMs),
    operationMs: row.operation === undefined ? undefined : endedMs - beganMs,
    syncs,
  };
}

async function measureTable(): Promise<string[][]> {
  const lines = new Map(options.rows.map((row): [Row, string[][]] => [row, []]));
  for (const [kind, rows] of Map.groupBy(options.rows, ({ cluster }) => cluster)) {
    const megabytes = options.megabytes[kind];
    for (const name of options.servers) {
      const server = titleOf(name);
      await withCluster(clusterOf(name, kind), async (members) => {
        await warmAndFill(members, kind);
        for (const row of rows) {
          const measurement = await measure(row, members);
          const title = megabytes === 0 ? row.title : `${row.title} with ${megabytes} MB`;
          const line = [title, server, ...cellsOf(measurement)];
          lines.get(row)!.push(line);
          console.log([line.join(" | "), ...describeErrors(measurement.requests)].join("\n"));
        }
      });
    }
  }
  return [...lines.values()].flat();
}

function record(table: readonly string[][]): void {
  const body = `${originOf(["latency", ...argv], baseDir)} One run.

${markdownTable(HEADINGS, table)}

Each cluster has three members. etcd's Go client sends ${options.rate} puts of ${VALUE_BYTES} bytes
and as many linearizable gets a second, whether or not earlier ones have ended. It calls the
leader, unless the row says otherwise. The figures are the median and the p99.

A row without a time lasts ${options.seconds} s, and counts the syncs of the member that is called.
In a row with a time, a follower does the work, and its syncs are counted. Its data has values of
${options.valueKb} KB. A restart includes the stop. A restart or a join ends with \`/readyz\`.
Before the defragmentation, the file has as much free space as data, all of it before the data.

The delay is added to each sync of each member. Syncs of several threads wait at the same time.`;
  writeSection("Slow disks and distant members", body);
  console.log("written: bench/RESULTS.md");
}

createNetwork();
const table = await measureTable();
// The syncs are printed above, and are too wide for a terminal's table.
console.log(`\n${aligned([HEADINGS, ...table].map((line) => line.slice(0, -1)))}`);
console.log("\nPuts and gets show the median / the p99.");
if (options.record) record(table);
