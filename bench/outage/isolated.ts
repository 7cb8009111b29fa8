/**
 * The part of the outage benchmark that runs in namespaces. Its arguments are the programs built
 * from clients.go and slow-sync.c, and then the user's options.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { chooseDir } from "../compare.ts";
import { aligned } from "../report.ts";
import { type ServerName, titleOf } from "../servers.ts";
import { type ClusterOptions, withCluster } from "./cluster.ts";
import { repeatFailovers, starve, STARVED_CORE } from "./endurance.ts";
import { type Fault, FAULT_MS, PLACEMENTS, rolesOf } from "./faults.ts";
import {
  describeErrors,
  describeWrong,
  HEADINGS,
  type Outcome,
  tableRow,
  wrongWrites,
} from "./figures.ts";
import { underLoad } from "./load.ts";
import { createNetwork } from "./network.ts";
import { parseOutageOptions } from "./options.ts";
import { recordOutage, writeChart } from "./record.ts";

/** The load runs this long before a fault, so that connections are open and code is compiled. */
const WARM_UP_MS = 4000;

const [generator, slowSync, ...argv] = process.argv.slice(2) as [string, string, ...string[]];
const options = parseOutageOptions(argv);
const baseDir = options.dir ?? chooseDir();

function clusterOf(name: ServerName): ClusterOptions {
  const cluster = { name, baseDir, isKept: options.keep, flags: ["--log-level", "info"] };
  return options.source === undefined ? cluster : { ...cluster, sourceDir: options.source };
}

function measure(fault: Fault, name: ServerName): Promise<Outcome> {
  const cluster = { ...clusterOf(name), slowSync: fault.slowsDisk === true ? slowSync : undefined };
  return withCluster(cluster, async (members) => {
    const roles = await rolesOf(members);
    let beganMs = 0;
    const seen = await underLoad(generator, PLACEMENTS[fault.clients](roles), async () => {
      await sleep(WARM_UP_MS);
      const { isLeader } = await roles.leader.status();
      assert(isLeader, "the leader has changed before the fault: use a quieter machine");
      beganMs = Date.now();
      await Promise.all([fault.inject(roles), sleep(FAULT_MS)]);
    });
    await fault.heal?.(roles);
    const stores = await Promise.all(members.map((member) => member.keys()));
    return {
      fault: fault.title,
      clients: fault.clients,
      server: titleOf(name),
      requests: seen.requests.map((request) => ({ ...request, dueMs: request.dueMs - beganMs })),
      lostSessions: seen.lostSessions,
      wrong: wrongWrites(seen.requests, stores),
    };
  });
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
  if (options.record) recordOutage(outcomes, `npm run bench -- outage ${argv.join(" ")}`, baseDir);
  else writeChart(".cache/outage.svg", outcomes);
  return outcomes.every(({ wrong }) => describeWrong(wrong).length === 0);
}

async function run(): Promise<boolean> {
  const { failovers: rounds, starve: minutes, faults, loops } = options;
  if (rounds === undefined && minutes === undefined) return measureTable();
  const verdicts: boolean[] = [];
  for (const name of options.servers) {
    console.log(name);
    const cluster = clusterOf(name);
    if (rounds !== undefined) {
      const plan = { generator, faults, rounds };
      verdicts.push(await withCluster(cluster, (members) => repeatFailovers(members, plan)));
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
