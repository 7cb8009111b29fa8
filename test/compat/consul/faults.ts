// Real processes are killed, frozen and rolled back, while clients lock, wait and resolve.
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import type { ConsulHttp } from "../../integration/consul/http.ts";
import { cleanEnv, Program, ROOT, withTempDir } from "../../integration/program.ts";
import { freePorts, ServerProcess } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { ProcessCluster } from "../cluster/processes.ts";
import { leaderOf } from "../cluster/raft-snapshots.ts";
import { discovery } from "./discovery.ts";
import { resolves, startConsul } from "./servers.ts";

const PAUSE_MS = 50;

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

/** The copy has the same ids and history mark, and its revision overtakes the lost one. */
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

/** An agent that restarts without a quorum serves DNS from the member that is left. */
async function noQuorum(dir: string): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const cluster = cleanup.adopt(await ProcessCluster.start(["skein", "skein"]), (each) =>
    each.stop(),
  );
  using agent = await startConsul(
    cluster.members.map(({ endpoint }) => endpoint),
    `--data-dir=${dir}`,
  );
  const get = (path: string) => fetch(`http://${agent.http.address}/${path}`);
  const register = (ID: string) =>
    agent.http.ok("PUT agent/service/register", {
      Name: "web",
      ID,
      Address: ID,
      Check: { TTL: "1h", Status: "passing" },
    });
  await until(async () => (await get("health")).ok);
  using diskless = await startConsul([cluster.members[1].endpoint], "--node=b");
  await diskless.http.ok("PUT agent/service/register", {
    Name: "db",
    Check: { TTL: "10s", Status: "passing" },
  });
  await register("10.0.0.1");
  await sleep(1000);
  await cluster.end(cluster.members[0], "SIGKILL");
  await register("10.0.0.2");
  for (const event of [() => sleep(12_000), () => agent.restart("SIGKILL")]) {
    await event();
    await resolves(agent, "10.0.0.1");
    await agent.http.ok("PUT agent/check/pass/service:10.0.0.2");
    assert.equal((await agent.http.ok("GET health/service/web?cached")).length, 1);
    assert.match(await (await get("health")).text(), /"false".*stale/);
    assert.match(await (await get("metrics")).text(), /^skein_consul_stale 1$/m);
    assert.ok((await get("readyz")).ok);
  }
  await diskless.http.ok("PUT agent/check/pass/service:db");
  await diskless.restart("SIGKILL");
  cluster.launch(cluster.members[0]);
  // The deadline in the catalog is from before the outage.
  await until(async () => (await diskless.http.send("GET agent/checks")).status === 200);
  await diskless.http.ok("GET agent/health/service/id/db");
  await resolves(agent, "10.0.0.1,10.0.0.2");
  console.log("ok no quorum");
}

/** The only agent is down for longer than its lease, so no janitor sees that. */
async function reboot(dir: string): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const [port] = await freePorts(1);
  const member = cleanup.adopt(await ServerProcess.start(`${dir}/data`, port, []), (each) =>
    each.end("SIGKILL"),
  );
  using client = new Client({ endpoints: member.endpoint });
  using agent = await startConsul([member.endpoint], "--node=a");
  const session = await agent.http.session();
  agent.program.kill("SIGKILL");
  await until(async () => !(await client.kv.get("consul/state/agents/a")));
  await agent.restart("SIGKILL");
  await until(async () => (await agent.http.send(`PUT session/renew/${session}`)).status === 404);
  console.log("ok the death of the only agent");
}

/** In a network namespace, dig asks a new address. It accepts a response only from that address. */
async function wildcard(): Promise<void> {
  for (const host of ["0.0.0.0", "[::]", ""]) {
    const script = `ip link set lo up; "$0" scripts/start.cjs consul --dns-addr='${host}:8600' &
      ask() { until dig -p 8600 -b 127.0.0.1 +time=1 +tries=1 @$1 consul; do sleep 1; done; }
      ask 127.0.0.1; ip address add 10.0.0.1/32 dev lo; ask 10.0.0.1`;
    await runIsolated(script);
  }
  console.log("ok DNS on a wildcard address");
}

/** Two hosts have the same name and the default listener. The second must not take the node. */
async function twins(dir: string): Promise<void> {
  const member = "http://10.0.0.1:2379";
  const agent = `"$0" scripts/start.cjs consul --endpoints=${member}`;
  await runIsolated(`ip link set lo up; ip link add v0 type veth peer name v1
    ip address add 10.0.0.1/24 dev v0; ip link set v0 up
    "$0" scripts/start.cjs --data-dir=${dir}/data \
      --listen-client-urls=${member} --advertise-client-urls=${member} &
    ${agent} &
    until curl -fs 127.0.0.1:8500/health; do sleep 1; done
    unshare --net sh -c 'until ip link set v1 up; do sleep 1; done; ip link set lo up
      ip address add 10.0.0.2/24 dev v1; ${agent}' "$0" 2>${dir}/log &
    until grep -qs . ${dir}/log; do sleep 1; done; ip link set v1 netns $!
    until grep -q 'is in use by' ${dir}/log; do sleep 1; done
    curl -fs 127.0.0.1:8500/health`);
  console.log("ok two hosts with one name");
}

/** Runs a script, whose `$0` is Node, in a network namespace. */
async function runIsolated(script: string): Promise<void> {
  const isolated = "unshare --map-root-user --net --pid --kill-child timeout 60 sh -c".split(" ");
  const program = new Program([...isolated, script, process.execPath], cleanEnv(), ROOT);
  assert.equal((await program.exited).code, 0, program.stdout + program.stderr);
}

/** `--only REGEX` selects scenarios. CI runs those that no slow machine can disturb. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const options = {
    only: { type: "string", default: size === "ci" ? "rollBack|reboot" : "" },
  } as const;
  const { only } = parseArgs({ args: [...args], options }).values;
  const scenarios = Object.entries({
    wildcard,
    twins,
    rollBack,
    reboot,
    noQuorum,
    discovery: (dir: string) => discovery(dir, new Prng(seed)),
    losses: () => losses(new Prng(seed)),
  }).filter(([name]) => new RegExp(only).test(name));
  for (const [, scenario] of scenarios) await withTempDir(scenario);
  return { passed: scenarios.length, failed: 0 };
}
