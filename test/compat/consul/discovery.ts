// Restores, fail-overs, outages and restarts of agents, while instances come, go, fail and recover.
// One check: soon after the last fault, every agent's DNS has exactly the live, healthy instances.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import type { Prng } from "../../../src/base/prng.ts";
import { Relay } from "../../integration/federation/relay.ts";
import { cleanEnv, ROOT } from "../../integration/program.ts";
import { freePort, ServerProcess } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { type ConsulServer, resolves, startConsul } from "./servers.ts";

const HEARTBEAT_MS = 1000;
/** Longer than the lease of an agent. */
const LONG_MS = 12_000;
const INSTANCES = 9;

const tool = (name: "ctl" | "utl", ...args: string[]) =>
  promisify(execFile)(process.execPath, [`${ROOT}/src/cli/${name}/main.ts`, ...args], {
    env: cleanEnv(),
  });
const ctl = ({ endpoint }: ServerProcess, ...args: string[]) =>
  tool("ctl", `--endpoints=${endpoint}`, "--command-timeout=60s", ...args);
const succeeds = (work: () => Promise<unknown>) =>
  until(() =>
    work().then(
      () => true,
      () => sleep(200, false),
    ),
  );

/** One member behind a fixed address, and three agents. The last agent has no directory. */
class Discovery {
  readonly #cleanup: AsyncDisposableStack;
  readonly #dir: string;
  readonly #random: Prng;
  readonly #agents: ConsulServer[] = [];
  /** By number: whether a registered instance sends heartbeats. */
  readonly #instances = new Map<number, boolean>();
  #relay!: Relay;
  #member!: ServerProcess;
  #site = "site";

  constructor(cleanup: AsyncDisposableStack, dir: string, random: Prng) {
    this.#cleanup = cleanup;
    this.#dir = dir;
    this.#random = random;
  }

  async start(): Promise<void> {
    this.#relay = this.#cleanup.adopt(await Relay.start(), (each) => each.close());
    this.#use(await this.#launch(this.#site, await freePort()));
    for (const at of [0, 1, 2]) {
      const flags = [`--node=n${at}`, "--dns-enable-truncate"];
      if (at < 2) flags.push(`--data-dir=${this.#dir}/n${at}`);
      this.#agents.push(this.#cleanup.use(await startConsul([this.#relay.endpoint], ...flags)));
    }
    const beat = (): void => {
      for (const [id, isLive] of this.#instances)
        if (isLive)
          this.#agents[id % 3].http.send(`PUT agent/check/pass/service:${id}`).catch(() => {});
    };
    this.#cleanup.use(setInterval(beat, HEARTBEAT_MS));
    await this.#change();
  }

  /** Runs a fault of the store, while an agent with a directory restarts at any moment. */
  async round(
    fault: "restore" | "failOver" | "outage" | "deregistration",
    name: string,
  ): Promise<void> {
    const random = this.#random;
    const restart = (at: number, afterMs: number): Promise<void> => {
      const signal = random.chance(0.5) ? "SIGKILL" : "SIGTERM";
      const downMs = random.chance(0.2) ? LONG_MS : 0;
      return sleep(afterMs).then(() => this.#agents[at].restart(signal, downMs));
    };
    await Promise.all([restart(random.below(2), random.below(8000)), this[fault](name)]);
    await this.#check();
    // An agent without a directory can keep only what the catalog has.
    await restart(2, 0);
    await this.#check();
  }

  async restore(name: string): Promise<void> {
    const file = `${this.#dir}/${name}.db`;
    const flags = this.#random.chance(0.5) ? [] : ["--no-bump"];
    await ctl(this.#member, "snapshot", "save", file);
    await this.#change();
    const { http } = this.#agents[2];
    await http.ok("PUT kv/lost");
    const { index } = await http.send("GET kv/?recurse");
    await this.#member.end("SIGKILL");
    await tool("utl", "snapshot", "restore", file, `--data-dir=${this.#dir}/${name}`, ...flags);
    this.#use(await this.#launch(name, this.#member.port));
    await until(async () => (await http.send("GET kv/?recurse")).status === 404);
    if (flags.length === 0) assert.ok((await http.send("GET kv/?recurse")).index > index);
  }

  /** The standby misses the last changes. */
  async failOver(name: string): Promise<void> {
    const port = await freePort();
    const flag = `--standby-of=http://${this.#member.endpoint}`;
    this.#site = name;
    const standby = await this.#launch(name, port, flag);
    await succeeds(() => ctl(standby, "get", "k"));
    await standby.end("SIGKILL");
    await this.#change();
    await this.#member.end("SIGKILL");
    this.#use(await this.#launch(name, port, flag));
    await ctl(this.#member, "federation", "promote", "--yes");
  }

  async outage(): Promise<void> {
    if (this.#random.chance(0.5)) this.#relay.freeze();
    else this.#relay.route(null);
    await Promise.all([
      sleep(this.#random.below(2 * LONG_MS)).then(() => this.#use(this.#member)),
      this.#change(),
    ]);
  }

  async deregistration(): Promise<void> {
    await this.#change();
    for (const Node of ["n0", "n1", "n2"])
      await this.#agents[2].http.ok("PUT catalog/deregister", { Node });
  }

  async #launch(name: string, port: number, ...flags: string[]): Promise<ServerProcess> {
    const member = await ServerProcess.start(`${this.#dir}/${name}`, port, [
      `--federation-name=${this.#site}`,
      ...flags,
    ]);
    return this.#cleanup.adopt(member, (each) => each.end("SIGKILL"));
  }

  #use(member: ServerProcess): void {
    this.#member = member;
    this.#relay.route(member.endpoint);
  }

  /** An application repeats its request until the agent acknowledges it, and never afterwards. */
  async #change(): Promise<void> {
    for (let id = 0; id < INSTANCES; id++) {
      const { http } = this.#agents[id % 3];
      if (this.#random.chance(0.3)) continue;
      if (!this.#instances.has(id)) {
        const body = { Name: "web", ID: `${id}`, Address: `10.0.0.${id}`, Check: { TTL: "5s" } };
        // Without a check, an instance that wrongly returns would stay in DNS.
        await succeeds(() =>
          http.ok("PUT agent/service/register", id < 3 ? { ...body, Check: null } : body),
        );
        this.#instances.set(id, true);
      } else if (id < 3 || this.#random.chance(0.5)) {
        await succeeds(() => http.ok(`PUT agent/service/deregister/${id}`));
        this.#instances.delete(id);
      } else this.#instances.set(id, !this.#instances.get(id));
    }
  }

  async #check(): Promise<void> {
    const live = [...this.#instances].flatMap(([id, isLive]) => (isLive ? `10.0.0.${id}` : []));
    for (const agent of this.#agents) {
      await until(async () => (await fetch(`http://${agent.http.address}/health`)).ok);
      await succeeds(() => agent.http.ok("GET catalog/nodes"));
      await resolves(agent, live.sort().join() || "ENOTFOUND");
    }
  }
}

/** Runs each fault once, in a random order. */
export async function discovery(dir: string, random: Prng): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const world = new Discovery(cleanup, dir, random);
  await world.start();
  const faults = [...(["restore", "failOver", "outage", "deregistration"] as const)];
  while (faults.length > 0) {
    const [fault] = faults.splice(random.below(faults.length), 1);
    await world.round(fault, fault.toLowerCase());
    console.log(`ok DNS after the fault "${fault}"`);
  }
}
