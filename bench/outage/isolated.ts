/**
 * The part of the outage benchmark that runs in namespaces. Its arguments are the programs built
 * from clients.go and slow-sync.c, and then the user's options.
 */
import { chooseDir } from "../compare.ts";
import { buildPackage } from "../package.ts";
import { aligned } from "../report.ts";
import { type ServerName, titleOf } from "../servers.ts";
import { type ClusterOptions, withCluster } from "./cluster.ts";
import { repeatFailovers, starve, STARVED_CORE } from "./endurance.ts";
import type { Fault } from "./faults.ts";
import { describeErrors, describeWrong, HEADINGS, type Outcome, tableRow } from "./figures.ts";
import { createNetwork } from "./network.ts";
import { observeFault } from "./observe.ts";
import { parseOutageOptions } from "./options.ts";
import { recordOutage, writeChart } from "./record.ts";
import { repeatOutages } from "./repeats.ts";

const [generator, slowSync, ...argv] = process.argv.slice(2) as [string, string, ...string[]];
const options = parseOutageOptions(argv);
const baseDir = options.dir ?? chooseDir();
const { source } = options;
const skein = source === undefined ? { packageDir: await buildPackage() } : { sourceDir: source };

function clusterOf(name: ServerName): ClusterOptions {
  return { name, baseDir, isKept: options.keep, flags: ["--log-level", "info"], ...skein };
}

async function measure(fault: Fault, name: ServerName): Promise<Outcome> {
  const cluster = { ...clusterOf(name), slowSync: fault.slowsDisk === true ? slowSync : undefined };
  const seen = await withCluster(cluster, (members) => observeFault(generator, members, fault));
  return { ...seen, server: titleOf(name) };
}

async function measureTable(): Promise<boolean> {
  const outcomes: Outcome[] = [];
  for (const fault of options.faults) {
    for (const name of options.servers) {
      const outcome = await measure(fault, name);
      outcomes.push(outcome);
      const details = [...describeErrors(outcome.requests), ...describeWrong(outcome.wrong)];
      console.log([tableRow(outcome).join(" | "), ...details].join("\n"));
    }
  }
  console.log(`\n${aligned([HEADINGS, ...outcomes.map(tableRow)])}\n`);
  if (options.record) recordOutage(outcomes, argv, baseDir);
  else writeChart(".cache/outage.svg", outcomes);
  return outcomes.every(({ wrong }) => describeWrong(wrong).length === 0);
}

async function run(): Promise<boolean> {
  const { failovers: rounds, starve: minutes, repeats, route, faults, loops } = options;
  if ((rounds ?? repeats ?? minutes) === undefined) return measureTable();
  const verdicts: boolean[] = [];
  for (const name of options.servers) {
    console.log(name);
    const cluster = clusterOf(name);
    if (rounds !== undefined) {
      const plan = { generator, faults, rounds };
      verdicts.push(await withCluster(cluster, (members) => repeatFailovers(members, plan)));
    }
    if (repeats !== undefined) {
      const plan = { generator, faults, rounds: repeats, route, seconds: options.seconds };
      verdicts.push(await repeatOutages({ ...cluster, slowSync }, plan));
    }
    if (minutes !== undefined) {
      const pinned = { ...cluster, core: STARVED_CORE };
      const plan = { generator, minutes, loops };
      verdicts.push(await withCluster(pinned, (members) => starve(members, plan)));
    }
  }
  return !verdicts.includes(false);
}

createNetwork();
process.exitCode = (await run()) ? 0 : 1;
