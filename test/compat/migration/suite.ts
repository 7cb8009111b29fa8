/**
 * Follows docs/guides/migration.md under traffic, with mutual TLS and authentication: three etcd
 * members are replaced by Skein one by one, and then by etcd again. The route `upgrade` does the
 * same with the package of Skein's previous release in place of etcd. The scenarios of
 * stored-data.ts open the other kinds of files that this release has written.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { promisify } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client } from "../../../src/client/index.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { waitFor } from "../../until.ts";
import { type Maker, type Process, ProcessCluster } from "../cluster/processes.ts";
import { agree, ask, CALL_MS } from "../cluster/raft-snapshots.ts";
import { shareQueues } from "./shared-queue.ts";
import { STORED_DATA } from "./stored-data.ts";
import { Traffic } from "./traffic.ts";

const SKEINCTL = path.join(import.meta.dirname, "../../../src/cli/ctl/main.ts");
/** Every mix of members must acknowledge this many puts. */
const PUTS_PER_STEP = 50;
/** `skeins` is the number of members that move to Skein. */
const ROUTES = [
  { name: "3.7", from: "etcd", to: "etcd", skeins: 3 },
  { name: "3.6", from: "etcd-3.6", to: "etcd-3.6", skeins: 3 },
  { name: "downgrade", from: "etcd", to: "etcd-3.6", skeins: 3 },
  { name: "mixed-downgrade", from: "etcd", to: "etcd-3.6", skeins: 2 },
  { name: "upgrade", from: "previous-skein", to: "previous-skein", skeins: 3 },
] as const;

/**
 * Runs the routes and the kinds of stored data named in `args`, or all of them. At CI size, the
 * seed chooses one of the routes from etcd.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const scenarios = new Map<string, (dir: string) => Promise<void>>();
  for (const [name, check] of Object.entries(STORED_DATA)) {
    scenarios.set(name, (dir) => check("previous-skein", dir));
    scenarios.set(`oldest-${name}`, (dir) => check("oldest-skein", dir));
  }
  scenarios.set("shared-queue", shareQueues);
  const fromEtcd = ROUTES.filter(({ from }) => from !== "previous-skein");
  const isSample = size === "ci" && args.length === 0;
  for (const route of ROUTES) {
    const { name, from, to, skeins } = route;
    if (isSample && name !== "upgrade" && route !== fromEtcd[seed % fromEtcd.length]) continue;
    scenarios.set(name, async (dir) => {
      const puts = await migrate(dir, from, to, skeins, seed);
      console.log(`${puts} puts, linearizable, no event lost, equal hashes`);
    });
  }
  const names = args.length === 0 ? [...scenarios.keys()] : args;
  for (const name of names) {
    const scenario = scenarios.get(name);
    assert.ok(scenario !== undefined, `the scenarios are ${[...scenarios.keys()].join(", ")}`);
    using dir = mkdtempDisposableSync(path.join(tmpdir(), "skein-migration-"));
    await scenario(dir.path);
    console.log(`${name}: ok`);
  }
  return { passed: names.length, failed: 0 };
}

async function migrate(
  dir: string,
  from: Maker,
  to: Maker,
  skeins: number,
  seed: number,
): Promise<number> {
  const ca = await TestAuthority.create(dir);
  const server = await ca.issue("member");
  const root = await ca.issue("root");
  const tls = { caFile: ca.own.certFile, certFile: root.certFile, keyFile: root.keyFile };
  const cluster = await ProcessCluster.start([from, from, from], {
    scheme: "https",
    flags: [
      ...ca.serverFlags(server, ""),
      ...ca.serverFlags(server, "peer-"),
      "--bcrypt-cost=4",
      "--election-timeout=3000",
    ],
    credentials: { tls },
  });
  const { members } = cluster;
  const endpoints = members.map(({ endpoint }) => endpoint);
  const skeinctl = async (...words: string[]): Promise<string> => {
    const flags = [`--endpoints=${endpoints[0]}`, "--command-timeout=60s", ...ca.clientFlags(root)];
    return (await promisify(execFile)(process.execPath, [SKEINCTL, ...flags, ...words])).stdout;
  };
  const auth = { username: "app", password: "pw" };
  const client = new Client({ endpoints, tls, auth, timeoutMs: CALL_MS });
  let traffic: Traffic | undefined;
  try {
    await awaitVersion(members, from);
    await ask(members[0]!, CALL_MS, enableAuth);
    traffic = new Traffic(client, seed);
    for (const member of members.slice(0, skeins)) {
      await replace(cluster, member, "skein", traffic);
      if (member !== members[0] || from === "previous-skein") continue;
      const plan = await skeinctl("migrate", "plan");
      for (const line of [/m0: Skein/u, /m1: etcd 3/u, /Blockers: none/u]) assert.match(plan, line);
    }
    const planBack = () => skeinctl("migrate", "plan", `--back-to=${releaseOf(to)}`);
    if (from !== to) await assert.rejects(planBack, { code: 1, stdout: /downgrade enable 3\.6/u });
    for (const action of from === to ? [] : ["validate", "enable"]) {
      const output = await skeinctl("downgrade", action, "3.6");
      assert.equal(output, `Downgrade ${action} success, cluster version 3.7\n`);
    }
    await awaitVersion(members, to);
    assert.match(await planBack(), /Blockers: none/u);
    for (const member of members) await replace(cluster, member, to, traffic);
    await agree(members, await traffic.verify());
    await assert.rejects(client.kv.put("other", "v"), { code: "PermissionDenied" });
    await waitFor("end of the downgrade", () =>
      ask(
        members[0]!,
        CALL_MS,
        async ({ maintenance }) => (await maintenance.status()).downgradeInfo?.enabled !== true,
      ),
    );
    return traffic.acknowledged.size;
  } catch (error) {
    for (const { id, maker, log } of members) console.error(`${id} (${maker}):\n${log}`);
    throw error;
  } finally {
    await traffic?.stop();
    client.close();
    await cluster.stop();
  }
}

async function enableAuth({ auth }: Client): Promise<void> {
  await auth.roleAdd("app");
  await auth.roleGrantPermission("app", { type: "readwrite", key: "app/", prefix: true });
  for (const name of ["root", "app"]) {
    await auth.userAdd(name, "pw");
    await auth.userGrantRole(name, name);
  }
  await auth.enable();
}

function releaseOf(maker: Maker): string {
  return maker === "etcd-3.6" ? "3.6" : "3.7";
}

async function awaitVersion(members: readonly Process[], maker: Maker): Promise<void> {
  const version = `${releaseOf(maker)}.0`;
  const hasVersion = async ({ maintenance }: Client): Promise<boolean> =>
    (await maintenance.status()).storageVersion === version;
  for (const member of members) {
    await waitFor(`storage version ${version} on ${member.id}`, () =>
      ask(member, CALL_MS, hasVersion),
    );
  }
}

async function replace(
  cluster: ProcessCluster,
  member: Process,
  maker: Maker,
  traffic: Traffic,
): Promise<void> {
  await cluster.end(member, "SIGTERM");
  member.maker = maker;
  cluster.launch(member);
  const read = (): Promise<number> =>
    waitFor(`read on ${member.id}`, () =>
      ask(member, CALL_MS, async ({ kv }) => (await kv.range("app/")).header.revision),
    );
  await read();
  const goal = traffic.acknowledged.size + PUTS_PER_STEP;
  await waitFor("progress", () => Promise.resolve(traffic.acknowledged.size >= goal));
  await agree(cluster.members, await read());
  console.log(`${member.id} runs ${maker}`);
}
