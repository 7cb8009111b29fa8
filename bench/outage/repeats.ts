/** Many outages of one cluster that are so long that etcd's Go client repeats its calls. */
import { mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { spawnMember, untilHealthy } from "../servers.ts";
import { type ClusterOptions, type HostedMember, withCluster } from "./cluster.ts";
import { checkWrites, report } from "./endurance.ts";
import { type Fault, rolesOf } from "./faults.ts";
import { type Request, underLoad } from "./load.ts";
import { OWN_IP } from "./network.ts";
import { createHostCertificates, PROXY_ADDRESS, startProxy } from "./proxy.ts";

/** What may stand between the client and the log. With `standby`, the faults hit the standby. */
export const ROUTES = ["members", "proxy", "standby", "shards"] as const;
/** The address of the standby's primary. */
const OWN_ADDRESS = `${OWN_IP}:2379`;
/** By default a fault lasts for longer than a member's time-out for a request. */
export const OUTAGE_SECONDS = 8;
const ROOT = { username: "root", password: "root-password" };
/** The user of the load behind the proxy. */
const APP = { username: "app", password: "app-password" };

interface Plan {
  readonly generator: string;
  readonly faults: readonly Fault[];
  readonly rounds: number;
  /** The shortest time of each fault. The rounds use them in turn. */
  readonly seconds: readonly number[];
  readonly route: (typeof ROUTES)[number];
}

/** Causes the faults in turn, under a client of all members. Returns false if a write was wrong. */
export async function repeatOutages(options: ClusterOptions, plan: Plan): Promise<boolean> {
  if (plan.route === "proxy") return await repeatBehindProxy(options, plan);
  await using stack = new AsyncDisposableStack();
  const flags = [...(options.flags ?? [])];
  if (plan.route === "shards") flags.push("--shards=4");
  if (plan.route === "standby") {
    const peer = `http://${OWN_IP}:2380`;
    const urls = { member: "east", client: `http://${OWN_ADDRESS}`, peer, cluster: `east=${peer}` };
    const primary = spawnMember({ ...options, flags: ["--federation-name=east"] }, urls);
    stack.defer(() => primary.stop());
    await untilHealthy(OWN_ADDRESS, [primary]);
    flags.push("--federation-name=west", `--standby-of=${urls.client}`);
  }
  return await withCluster({ ...options, flags }, async (members) => {
    const endpoints = members.map(({ address }) => address);
    return await runRounds(members, endpoints, plan);
  });
}

async function repeatBehindProxy(options: ClusterOptions, plan: Plan): Promise<boolean> {
  using stack = new DisposableStack();
  const dir = mkdtempSync(path.join(options.baseDir, "skein-proxy-"));
  if (options.isKept === true) console.log(`The proxy's log is in ${dir}`);
  else stack.defer(() => rmSync(dir, { recursive: true }));
  const tls = await createHostCertificates(dir);
  const flags = [...(options.flags ?? []), "--bcrypt-cost=4"];
  const cluster = { ...options, flags, tls, auth: ROOT };
  return await withCluster(cluster, async (members) => {
    await enableUsers(members[0]!);
    stack.use(await startProxy(cluster, members, path.join(dir, "proxy.log")));
    const loadFlags = { ...tls.loadFlags, user: `${APP.username}:${APP.password}` };
    const args = Object.entries(loadFlags).map(([name, value]) => `--${name}=${value}`);
    return await runRounds(members, [PROXY_ADDRESS], plan, args);
  });
}

async function enableUsers(member: HostedMember): Promise<void> {
  using client = member.connect();
  const { auth } = client;
  for (const { username, password } of [ROOT, APP]) {
    await auth.userAdd(username, password);
    await auth.roleAdd(username);
    await auth.userGrantRole(username, username);
  }
  await auth.roleGrantPermission(APP.username, { type: "readwrite", key: "/", prefix: true });
  await auth.enable();
}

async function runRounds(
  members: readonly HostedMember[],
  endpoints: readonly string[],
  { generator, faults, rounds, seconds }: Plan,
  flags: readonly string[] = [],
): Promise<boolean> {
  const requests: Request[] = [];
  let lostSessions = 0;
  for (let round = 0; round < rounds; round += 1) {
    const fault = faults[round % faults.length]!;
    const roles = await rolesOf(members);
    const outageSeconds = seconds[round % seconds.length]!;
    const work = async (): Promise<void> => {
      await Promise.all([fault.inject(roles), sleep(outageSeconds * 1000)]);
      await fault.heal?.(roles);
      for (const member of members) await member.untilReady();
    };
    const seen = await underLoad(generator, [endpoints], work, { flags });
    report(`${round + 1}. ${fault.name}, ${outageSeconds} s`, seen);
    requests.push(...seen.requests);
    lostSessions += seen.lostSessions;
  }
  report(`All ${rounds} rounds`, { requests, lostSessions });
  return await checkWrites(members, { requests, lostSessions });
}
