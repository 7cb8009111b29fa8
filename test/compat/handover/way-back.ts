/** What Skein can do and etcd 3.5 cannot is refused, reported, or hidden behind a snapshot. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import path from "node:path";
import { promisify } from "node:util";
import type { Client } from "../../../src/client/index.ts";
import { MEMBER_DEMOTION } from "../../../src/proto/features.ts";
import { waitFor } from "../../until.ts";
import { type Maker, type Process, ProcessCluster } from "../cluster/processes.ts";
import { ask, CALL_MS } from "../cluster/raft-snapshots.ts";
import { QUICK_START } from "./programs.ts";

const SKEINCTL = path.join(import.meta.dirname, "../../../src/cli/ctl/main.ts");
/** The peer URLs of learners that never start. */
const UNUSED_URLS = ["http://127.0.0.1:1", "http://127.0.0.1:2"] as const;

type Scenario = (cluster: ProcessCluster, member: Process) => Promise<void>;

/** Runs each scenario on a member that etcd 3.5 has created. Returns their number. */
export async function wayBack(): Promise<number> {
  const scenarios: Scenario[] = [twoLearners, stopAfterDisable, killAfterDisable, v2Keys];
  for (const scenario of scenarios) {
    const cluster = await ProcessCluster.start(["etcd-3.5"], { newcomers: 1, flags: QUICK_START });
    const member = cluster.members[0]!;
    try {
      await waitFor("the cluster version", async () => {
        const reply = await fetch(`http://${member.endpoint}/version`).catch(() => null);
        return reply !== null && (await reply.text()).includes('"etcdcluster":"3.5.0"');
      });
      await scenario(cluster, member);
      console.log(`the way back to etcd 3.5: ${scenario.name} passed`);
    } catch (error) {
      for (const { id, maker, log } of cluster.members) console.error(`${id} (${maker}):\n${log}`);
      throw error;
    } finally {
      await cluster.stop();
    }
  }
  return scenarios.length;
}

async function twoLearners(cluster: ProcessCluster, member: Process): Promise<void> {
  await replace(cluster, member, "skein", ["--max-learners=2"]);
  const add = (url: string) => (client: Client) =>
    client.cluster.memberAdd([url], { isLearner: true });
  await ask(member, CALL_MS, add(UNUSED_URLS[0]));
  await assert.rejects(ask(member, CALL_MS, add(UNUSED_URLS[1])), /too many learner/u);
  await waitFor("the remedy", () => Promise.resolve(member.log.includes("max-cluster-version")));
  const before = await memberIds(member);
  await cluster.end(member, "SIGKILL");
  await replace(cluster, member, "etcd-3.5");
  assert.deepEqual(await memberIds(member), before);
}

async function stopAfterDisable(cluster: ProcessCluster, member: Process): Promise<void> {
  await replace(cluster, member, "skein");
  await ask(member, CALL_MS, async ({ settings }) => {
    await settings.featureEnable(MEMBER_DEMOTION);
    await settings.featureDisable(MEMBER_DEMOTION);
  });
  await replace(cluster, member, "etcd-3.5");
  // A new member panics if it is sent an entry of the feature.
  const learner = cluster.members[1]!;
  await ask(member, CALL_MS, (client) =>
    client.cluster.memberAdd([learner.peerUrl], { isLearner: true }),
  );
  const { header } = await ask(member, CALL_MS, ({ kv }) => kv.put("last", "v"));
  cluster.join(learner, [member]);
  await waitFor("the learner's copy", async () => {
    const status = await ask(learner, CALL_MS, ({ maintenance }) => maintenance.status());
    return status.header.revision === header.revision;
  });
}

async function killAfterDisable(cluster: ProcessCluster, member: Process): Promise<void> {
  await replace(cluster, member, "skein");
  await ask(member, CALL_MS, ({ settings }) => settings.featureEnable(MEMBER_DEMOTION));
  const flags = [`--endpoints=${member.endpoint}`, "--command-timeout=60s"];
  const words = ["feature", "disable", MEMBER_DEMOTION];
  await promisify(execFile)(process.execPath, [SKEINCTL, ...words, ...flags]);
  await cluster.end(member, "SIGKILL");
  await replace(cluster, member, "etcd-3.5");
}

// etcd does not serve Skein's v2 keys, so after a rollback a v2 lock could get a second holder.
async function v2Keys(cluster: ProcessCluster, member: Process): Promise<void> {
  const flags = [`--endpoints=${member.endpoint}`, "--command-timeout=60s", "--back-to=3.5"];
  const plan = () => promisify(execFile)(process.execPath, [SKEINCTL, "migrate", "plan", ...flags]);
  await replace(cluster, member, "skein", ["--enable-v2"]);
  const url = `http://${member.endpoint}/v2/keys/lock?prevExist=false&value=holder`;
  assert.equal((await fetch(url, { method: "PUT" })).status, 201);
  await assert.rejects(plan, { code: 1, stdout: /Blockers:\n.*v2-proxy/u });
  await replace(cluster, member, "skein");
  assert.match((await plan()).stdout, /Blockers: none\n\nWarnings:\n.*\n.*v2-proxy/u);
}

async function replace(
  cluster: ProcessCluster,
  member: Process,
  maker: Maker,
  flags: readonly string[] = [],
): Promise<void> {
  await cluster.end(member, "SIGTERM");
  member.maker = maker;
  cluster.launch(member, flags);
  await waitFor(`a write on ${maker}`, () => ask(member, CALL_MS, ({ kv }) => kv.put("k", maker)));
}

async function memberIds(member: Process): Promise<unknown[]> {
  const { members } = await ask(member, CALL_MS, ({ cluster }) => cluster.memberList());
  return members.map(({ id }) => id);
}
