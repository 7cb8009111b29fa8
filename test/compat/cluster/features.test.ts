/** Opt-in features beside real etcd: it is kept out while one is on, and can return afterwards. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { Client } from "../../../src/client/index.ts";
import { DELETE_DENIAL } from "../../../src/proto/features.ts";
import { ROOT } from "../../integration/program.ts";
import { eventually } from "../../until.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { type Maker, type Process, ProcessCluster } from "./processes.ts";

const OPTIONS = { skip: oraclePath("etcd", "3.7") === undefined, timeout: 240_000 };
const CANNOT_OPEN = /couldn't read members from backend/u;
const run = promisify(execFile);

/** One Skein voter with a key, and a second member that is not added yet. */
async function start(t: TestContext) {
  const flags = ["--strict-reconfig-check=false"];
  const cluster = await ProcessCluster.start(["skein"], { newcomers: 1, flags });
  t.after(() => cluster.stop());
  const [first, second] = cluster.members as [Process, Process];
  const client = new Client({ endpoints: [first.endpoint] });
  t.after(() => client.close());
  await eventually(() => client.kv.put("key", "1"));
  const restart = async (member: Process, maker: Maker, prepare = () => {}): Promise<void> => {
    await cluster.end(member, "SIGTERM");
    prepare();
    Object.assign(member, { maker, log: "" });
    if (member === first) cluster.launch(member);
    else cluster.join(member, [first]);
  };
  const assertRefused = async (member: Process, reason: RegExp): Promise<void> => {
    await eventually(() => assert.match(member.log, reason));
    await cluster.exited(member);
  };
  return { cluster, first, second, client, restart, assertRefused };
}

function untilValue({ endpoint }: Process, value: string): Promise<void> {
  const client = new Client({ endpoints: [endpoint] });
  return eventually(async () => {
    const kv = await client.kv.get("key", { serializable: true, timeoutMs: 1000 });
    assert.equal(Buffer.from(kv!.value).toString(), value);
  }).finally(() => client.close());
}

test("etcd blocks a feature, is then kept out, and can return", OPTIONS, async (t) => {
  const { first, second, client, restart, assertRefused } = await start(t);
  const { settings } = client;
  const wipe = (): void => rmSync(second.dataDir, { recursive: true, force: true });
  const { member } = await client.cluster.memberAdd([second.peerUrl], { isLearner: true });
  await restart(second, "skein");
  await untilValue(second, "1");

  // The learner has run Skein, but runs etcd now.
  await restart(second, "etcd");
  await untilValue(second, "1");
  await assert.rejects(settings.featureEnable(DELETE_DENIAL), /\(m1\) runs etcd/u);
  await client.kv.put("key", "2");
  await untilValue(second, "2");

  await restart(second, "skein");
  await eventually(() => settings.featureEnable(DELETE_DENIAL));
  await client.kv.put("key", "3");
  await untilValue(second, "3");
  await restart(second, "etcd");
  await assertRefused(second, CANNOT_OPEN);
  await restart(second, "skein");
  await untilValue(second, "3");

  // A new etcd member cannot join, and a caller like it cannot send Raft messages.
  await client.cluster.memberRemove(member!.id);
  await eventually(() => client.cluster.memberAdd([second.peerUrl], { isLearner: true }));
  await restart(second, "etcd", wipe);
  await assertRefused(second, /cannot fetch cluster info/u);
  const response = await fetch(`${first.peerUrl}/raft`, { method: "POST" });
  assert.match(await response.text(), /feature delete-denial is enabled/u);

  await settings.featureDisable(DELETE_DENIAL);
  await restart(second, "etcd", wipe);
  await untilValue(second, "3");
  await restart(first, "etcd");
  await eventually(() => client.kv.put("key", "4"));
  await untilValue(second, "4");
});

test("etcd runs on etcdutl's restore, and skeinutl's keeps the denials", OPTIONS, async (t) => {
  const { cluster, first, client, restart } = await start(t);
  await client.settings.featureEnable(DELETE_DENIAL);
  await client.auth.roleAdd("app");
  await client.settings.roleDenyDelete("app", { key: "a/", prefix: true });
  const file = `${first.dataDir}.db`;
  const tool = (name: string, args: readonly string[]) =>
    run(process.execPath, [path.join(ROOT, `src/cli/${name}/main.ts`), ...args]);
  const saved = await tool("ctl", ["--endpoints", first.endpoint, "snapshot", "save", file]);
  assert.match(saved.stderr, /drop their rules.*"delete-denials":1/u);
  await eventually(() => assert.match(first.log, /drop their rules/u));

  const etcdutl = oraclePath("etcdutl", "3.7")!;
  await run(etcdutl, ["snapshot", "status", file]);
  const args = ["snapshot", "restore", file, "--data-dir", first.dataDir];
  const clusterIds = new Set<bigint>();
  for (const maker of ["etcd", "skein"] as const) {
    await cluster.end(first, "SIGKILL");
    rmSync(first.dataDir, { recursive: true });
    if (maker === "etcd") await run(etcdutl, args);
    else assert.match((await tool("utl", args)).stderr, /Delete denials kept: 1/u);
    await restart(first, maker);
    await untilValue(first, "1");
    await eventually(async () => clusterIds.add((await client.kv.range("key")).header.clusterId));
  }
  assert.equal((await client.settings.get()).deleteDenials.length, 1);
  assert.equal(clusterIds.size, 2, "members of both tools cannot form a cluster");
});
