/** Many outages of one cluster that are so long that etcd's Go client repeats its calls. */
import { spawn } from "node:child_process";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { waitFor } from "../../test/until.ts";
import { isListening, spawnMember, untilHealthy } from "../servers.ts";
import { type ClusterOptions, type HostedMember, withCluster } from "./cluster.ts";
import { checkWrites, report } from "./endurance.ts";
import { type Fault, rolesOf } from "./faults.ts";
import { type Request, underLoad } from "./load.ts";
import { OWN_IP } from "./network.ts";

/** What may stand between the client and the log. With `standby`, the faults hit the standby. */
export const ROUTES = ["members", "proxy", "standby", "shards"] as const;
/** The address of the proxy, or of the standby's primary. */
const OWN_ADDRESS = `${OWN_IP}:2379`;
const START_FILE = path.join(import.meta.dirname, "..", "..", "scripts", "start.cjs");
/** A fault lasts for at least this long, which is more than a member's time-out for a request. */
const OUTAGE_MS = 8000;

interface Plan {
  readonly generator: string;
  readonly faults: readonly Fault[];
  readonly rounds: number;
  readonly route: (typeof ROUTES)[number];
}

/** Causes the faults in turn, under a client of all members. Returns false if a write was wrong. */
export async function repeatOutages(options: ClusterOptions, plan: Plan): Promise<boolean> {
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
    if (plan.route !== "proxy") return await runRounds(members, endpoints, plan);
    const args = [`--endpoints=${endpoints.join()}`, `--listen-addr=${OWN_ADDRESS}`];
    stack.use(
      spawn(process.execPath, [START_FILE, "grpc-proxy", "start", ...args], { stdio: "ignore" }),
    );
    await waitFor("the proxy", () => isListening(OWN_ADDRESS));
    return await runRounds(members, [OWN_ADDRESS], plan);
  });
}

async function runRounds(
  members: readonly HostedMember[],
  endpoints: readonly string[],
  { generator, faults, rounds }: Plan,
): Promise<boolean> {
  const requests: Request[] = [];
  let lostSessions = 0;
  for (let round = 0; round < rounds; round += 1) {
    const fault = faults[round % faults.length]!;
    const roles = await rolesOf(members);
    const seen = await underLoad(generator, [endpoints], async () => {
      await Promise.all([fault.inject(roles), sleep(OUTAGE_MS)]);
      await fault.heal?.(roles);
      for (const member of members) await member.untilReady();
    });
    report(`${round + 1}. ${fault.name}`, seen);
    requests.push(...seen.requests);
    lostSessions += seen.lostSessions;
  }
  report(`All ${rounds} rounds`, { requests, lostSessions });
  return await checkWrites(members, { requests, lostSessions });
}
