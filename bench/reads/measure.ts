/** Grows a cluster with learners, and loads it at each size while each member has a CPU quota. */
import os from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../src/client/index.ts";
import { addLearner, type ClusterTarget, startCluster } from "../cluster/members.ts";
import { load, type LoadFlags } from "../loader.ts";
import { exactCpuMs, machineBusyMs } from "../proc.ts";
import { requireVerified } from "../round.ts";
import { type StartOptions, untilHealthy } from "../servers.ts";
import { Quotas } from "./quotas.ts";

export const VOTERS = 3;
/** Each member's share of a core. 27 members then leave a third of two cores to the load. */
export const QUOTA_CORES = 0.05;
export const KEYS = 10_000;
/** The load on each member. */
export const CONNECTIONS = 4;
export const CALLS_PER_CONNECTION = 64;
/** The load before the quota applies. Under the quota, V8 would compile for minutes. */
const WARM_UP_GETS_PER_MEMBER = 50_000;
const WARM_UP_PUTS = { count: 10_000, conns: VOTERS, inflight: 6 };
/** The warm-up of twelve new members can take a minute. The load generator is killed after this. */
const WARM_UP_SECONDS_MAX = 300;
/** The first seconds under the quota fill the queues, and do not count. */
const SETTLE_SECONDS = 2;
/** etcd needs seconds for a request under this load. A time-out would hide that. */
const DEADLINE_MS = 60_000;

/** A run is void if the voters take less than this part of its puts. Chance explains the rest. */
const WRITES_SHARE_MIN = 0.7;

/** One load at one size. */
export interface Sample {
  readonly members: number;
  readonly writesPercent: number;
  /** Requests a second that got a right answer. */
  readonly throughput: number;
  readonly p99Ms: number;
  /** The used part of the leader's quota, and of all cores, from 0 to 1. */
  readonly leaderBusy: number;
  readonly machineBusy: number;
}

/** The sizes and loads of one cluster. */
export interface Plan {
  readonly server: StartOptions;
  readonly sizes: readonly number[];
  readonly writesPercents: readonly number[];
  readonly seconds: number;
}

/** @throws Error if a request fails or gets a wrong answer, or if the leader changes. */
export async function measure(plan: Plan): Promise<Sample[]> {
  const { server } = plan;
  await using quotas = new Quotas();
  let cluster = await startCluster(server, VOTERS);
  try {
    const preload = { addr: cluster.address, workload: "preload", keys: KEYS };
    requireVerified(await load({ ...preload, ...server.tls?.loadFlags }));
    const samples: Sample[] = [];
    for (const size of plan.sizes) {
      const warm = size === plan.sizes[0] ? 0 : cluster.pids.length;
      while (cluster.pids.length < size) {
        cluster = await addLearner(server, cluster);
        await untilHealthy(cluster.address.split(",").at(-1)!, cluster.members, server.tls);
      }
      await warmUp(plan, cluster, warm);
      for (const writesPercent of plan.writesPercents) {
        const run = () => sample(plan, cluster, writesPercent);
        samples.push(await quotas.during(cluster.pids, QUOTA_CORES, run));
        console.log(server.name, JSON.stringify(samples.at(-1)));
      }
    }
    return samples;
  } finally {
    await cluster.stop();
  }
}

function flagsOf({ server }: Plan, addresses: readonly string[], writesPercent: number): LoadFlags {
  return {
    addr: addresses.join(),
    workload: "mixed",
    "range-percent": 100 - writesPercent,
    writers: VOTERS,
    keys: KEYS,
    conns: CONNECTIONS * addresses.length,
    inflight: CALLS_PER_CONNECTION,
    "check-gets": 1,
    "timeout-ms": DEADLINE_MS,
    verify: 100,
    ...server.tls?.loadFlags,
  };
}

/** The first `warm` members have had their gets. All members apply the puts. */
async function warmUp(plan: Plan, cluster: ClusterTarget, warm: number): Promise<void> {
  const addresses = cluster.address.split(",");
  const seconds = WARM_UP_SECONDS_MAX;
  if (plan.writesPercents.some((percent) => percent > 0)) {
    const flags = flagsOf(plan, addresses.slice(0, VOTERS), 100);
    requireVerified(await load({ ...flags, ...WARM_UP_PUTS, seconds }));
    // The puts did not wait for the learners.
    for (const address of addresses) await untilHealthy(address, cluster.members, plan.server.tls);
  }
  const cold = addresses.slice(warm);
  const count = WARM_UP_GETS_PER_MEMBER * cold.length;
  requireVerified(await load({ ...flagsOf(plan, cold, 0), count, seconds }));
}

async function sample(plan: Plan, cluster: ClusterTarget, writesPercent: number): Promise<Sample> {
  const { seconds } = plan;
  const addresses = cluster.address.split(",");
  const flags = { ...flagsOf(plan, addresses, writesPercent), seconds, warmup: SETTLE_SECONDS };
  const [result, busy] = await Promise.all([load(flags), busyShares(cluster.pids[0]!, seconds)]);
  const { throughput, p99_us: p99Us, rise, all_ok: answered } = requireVerified(result);
  if (100 * rise < WRITES_SHARE_MIN * writesPercent * answered) {
    throw new Error(`the voters took only ${rise} puts among ${answered} requests`);
  }
  using first = new Client({ endpoints: [addresses[0]!], ...plan.server.tls?.clientOptions });
  const { leader, header } = await first.maintenance.status();
  if (leader !== header.memberId) throw new Error("the leader has changed during the run");
  return { members: addresses.length, writesPercent, throughput, p99Ms: p99Us / 1000, ...busy };
}

async function busyShares(leaderPid: number, seconds: number) {
  const now = () => ({
    atMs: performance.now(),
    leaderMs: exactCpuMs(leaderPid),
    machineMs: machineBusyMs(),
  });
  await sleep(SETTLE_SECONDS * 1000);
  const before = now();
  await sleep(seconds * 1000);
  const after = now();
  const elapsedMs = after.atMs - before.atMs;
  return {
    leaderBusy: (after.leaderMs - before.leaderMs) / elapsedMs / QUOTA_CORES,
    machineBusy: (after.machineMs - before.machineMs) / elapsedMs / os.cpus().length,
  };
}
