// Real processes are killed, frozen and rolled back, while clients lock, wait and resolve.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { cpSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import type { ConsulHttp } from "../../integration/consul/http.ts";
import { withTempDir } from "../../integration/program.ts";
import { freePorts, ServerProcess } from "../../integration/server-process.ts";
import { ProcessCluster } from "../cluster/processes.ts";
import { leaderOf } from "../cluster/raft-snapshots.ts";
import { until } from "../v2/servers.ts";
import { type ConsulServer, startConsul } from "./servers.ts";

const PAUSE_MS = 50;

/** Waits until DNS gives these addresses, or this error code, for the service `web`. */
function resolves({ dnsPort }: ConsulServer, expected: string): Promise<void> {
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dnsPort}`]);
  const ask = () =>
    resolver.resolve4("web.service.consul").then(
      (all) => all.sort().join(),
      (error: NodeJS.ErrnoException) => error.code,
    );
  return until(async () => (await ask()) === expected);
}

/** Clients that send each request to a random agent. */
class Workload {
  readonly violations: string[] = [];
  turns = 0;
  readonly #pick: () => ConsulHttp;
  readonly #loops: Promise<void>[] = [];
  /** The last answer of each chain of blocking queries. */
  readonly #views = [0, 1, 2].map(() => ({ index: 0, text: "" }));
  #holders = 0;
  #isOver = false;

  constructor(pick: () => ConsulHttp, sessions: readonly string[]) {
    this.#pick = pick;
    for (const id of sessions) this.#loops.push(this.#repeat(() => this.#takeTurn(id)));
    for (const view of this.#views) void this.#repeat(() => this.#watch(view));
  }

  /** Creates and deletes a key. Each chain must see both, long before its query would time out. */
  async check(): Promise<void> {
    const { turns } = this;
    for (const [method, text] of [
      ["PUT", '["w/k"]'],
      ["DELETE", ""],
    ]) {
      await until(() =>
        this.#pick()
          .ok(`${method} kv/w/k`)
          .catch(() => false),
      );
      await until(async () => this.#views.every((view) => view.text === text));
    }
    await until(async () => this.turns > turns + 10);
  }

  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#loops);
  }

  async #repeat(step: () => Promise<void>): Promise<void> {
    for (; !this.#isOver; await sleep(PAUSE_MS)) await step().catch(() => {});
  }

  /** The sessions never end, so a client holds the lock until it begins to release it. */
  async #takeTurn(session: string): Promise<void> {
    // A new value makes a late release of an earlier turn fail its index check.
    const lock = {
      Verb: "lock",
      Key: "lock",
      Session: session,
      Value: btoa(`${performance.now()}`),
    };
    const Index = (await this.#pick().ok("PUT txn", [{ KV: lock }])).Results[0].KV.ModifyIndex;
    if (++this.#holders > 1) this.violations.push("the lock has two holders");
    const read = await this.#pick()
      .send("GET kv/lock")
      .catch(() => null);
    if (read && read.status < 500 && read.body[0]?.Session !== session)
      this.violations.push(`the holder reads ${read.text}`);
    await sleep(PAUSE_MS);
    this.#holders -= 1;
    this.turns += 1;
    await this.#pick().ok(
      "PUT txn",
      ["check-index", "unlock"].map((Verb) => ({ KV: { ...lock, Verb, Index } })),
    );
  }

  async #watch(view: { index: number; text: string }): Promise<void> {
    const { status, index, text } = await this.#pick().send(`GET kv/w/?keys&index=${view.index}`);
    if (status >= 500) return;
    if (index < view.index) this.violations.push(`the index fell from ${view.index} to ${index}`);
    Object.assign(view, { index, text });
  }
}

async function losses(random: Prng): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const cluster = cleanup.adopt(await ProcessCluster.start(["skein", "skein", "skein"]), (each) =>
    each.stop(),
  );
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  const client = cleanup.use(new Client({ endpoints, timeoutMs: 60_000 }));
  await client.kv.get("ready");
  const start = async (at: number) => cleanup.use(await startConsul(endpoints, `--node=n${at}`));
  const agents = [await start(0), await start(1), await start(2)];
  for (const [at, { http }] of agents.entries())
    await http.ok("PUT agent/service/register", { Name: "web", Address: `10.0.0.${at}` });
  const sessions = await Promise.all(
    [...agents, ...agents].map(({ http }) => http.session({ Checks: [] })),
  );
  const load = cleanup.adopt(new Workload(() => agents[random.below(3)].http, sessions), (each) =>
    each.stop(),
  );
  const check = async (fault: string, addresses = "10.0.0.0,10.0.0.1,10.0.0.2"): Promise<void> => {
    await load.check();
    await resolves(agents[2], addresses);
    assert.deepEqual(load.violations, []);
    console.log(`ok ${fault}; ${load.turns} turns at the lock`);
  };
  for (const { child } of cluster.members) {
    child!.kill("SIGSTOP");
    await check("a frozen member").finally(() => child!.kill("SIGCONT"));
  }
  // The frozen agent must resume its watch at another member, after the compaction.
  agents[1].program.kill("SIGSTOP");
  for (const member of cluster.members) {
    await cluster.end(member, "SIGKILL");
    cluster.launch(member);
  }
  await resolves(agents[2], "10.0.0.0,10.0.0.2");
  await client.kv.compact((await client.kv.put("other", "")).header.revision);
  agents[1].program.kill("SIGCONT");
  await check("a frozen agent, restarted members and a compaction");
  await cluster.end((await leaderOf(cluster.members))!, "SIGKILL");
  agents[0].program.kill("SIGKILL");
  await check("a killed leader and agent", "10.0.0.1,10.0.0.2");
  agents[0] = await start(0);
  agents[1].program.kill("SIGTERM");
  await check("a restarted and a stopped agent", "10.0.0.0,10.0.0.2");
}

/** The copy has the same ids and the same epoch, and its revision overtakes the lost one. */
async function rollBack(dir: string): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const [port, hidden] = await freePorts(2);
  const start = async (name: string, at: number) =>
    cleanup.adopt(await ServerProcess.start(`${dir}/${name}`, at, []), (each) =>
      each.end("SIGKILL"),
    );
  let member = await start("data", port);
  using agent = await startConsul([member.endpoint], "--dns-max-stale=3s");
  cpSync(`${dir}/data`, `${dir}/copy`, { recursive: true });
  await agent.http.ok("PUT kv/lost");
  const { index } = await agent.http.send("GET kv/lost");
  const blocked = agent.http.send(`GET kv/lost?index=${index}`);
  await member.end("SIGKILL");
  assert.match((await blocked).text, /^No cluster leader/);
  await resolves(agent, "ESERVFAIL");
  await agent.http.ok("GET kv/lost?stale");
  member = await start("copy", hidden);
  using client = new Client({ endpoints: member.endpoint });
  for (let count = 0; count < 2 * index; count++) await client.kv.put("other", "");
  await member.end("SIGKILL");
  await start("copy", port);
  await until(async () => (await agent.http.send("GET kv/lost")).status !== 500);
  assert.equal((await agent.http.send(`GET kv/lost?index=${index}&wait=1s`)).status, 404);
  console.log("ok a cluster that was rolled back");
}

export async function run({ seed }: LongOptions): Promise<LongResult> {
  await withTempDir(rollBack);
  await losses(new Prng(seed));
  return { passed: 2, failed: 0 };
}
