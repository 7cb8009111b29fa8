// One seeded run: three members, three instances, and clients that append to a list and take locks.

import { Op } from "../../../src/programs/zookeeper/protocol/codes.ts";
import { create } from "../../../src/programs/zookeeper/testing/peer.ts";
import type { Outcome, Plan } from "../seeds/plan.ts";
import { Tally } from "../seeds/tally.ts";
import { Violation } from "../seeds/violation.ts";
import { SimZkClient } from "./client.ts";
import { checkSkew, SKEWS } from "./clocks.ts";
import { DEATHS, OVERLAPPING, RESTORES, type Scene, TIMEOUTS_MS } from "./nemesis.ts";
import { BACKLOGS, checkSlowLink } from "./slow-link.ts";
import { AppendList, EphemeralLock } from "./workloads.ts";
import { PREFIX, ZkWorld } from "./world.ts";

export const TROUBLE_MS = 50_000;
export const FAULTS = [OVERLAPPING, RESTORES, DEATHS].flatMap((faults) => Object.keys(faults));
export const HAPPENINGS = ["resumed", "expired", "lock taken", "reloaded", "higher zxid refused"];
/** An instance recovers from these findings, but no fault of this simulation may cause them. */
const DIVERGENCE = /differs from|out of order|not writing|Only skein zookeeper|Cannot read prop/;

/** Runs a plan to its end, or to the first violation. */
export async function runPlan(plan: Plan): Promise<Outcome> {
  const run = new ZkRun(plan);
  const { world, tally, clients, list } = run;
  let wrong: Outcome["wrong"] = null;
  let message: string = "";
  try {
    await world.run(() => run.scenario());
  } catch (error) {
    wrong = error instanceof Violation ? error.wrong : "crash";
    message = error instanceof Violation ? error.message : String((error as Error).stack);
  }
  for (const client of clients) tally.add(client.tally.counts);
  tally.count("acknowledged", list.acknowledged.length);
  const atMs = world.clock.monotonicMs();
  return { wrong, message, atMs, counts: [...tally.counts], hash: atMs + world.prng.uint32() };
}

class ZkRun {
  readonly world: ZkWorld;
  readonly tally = new Tally();
  readonly list = new AppendList();
  readonly clients: SimZkClient[];
  readonly #locks = ["/a", "/b", "/c"].map((path) => new EphemeralLock(path));
  readonly #plan: Plan;
  #isWorking = true;

  constructor(plan: Plan) {
    this.#plan = plan;
    const world = (this.world = new ZkWorld(plan.seed, 3));
    this.clients = TIMEOUTS_MS.map((timeoutMs, at) => new SimZkClient(world, `c${at}`, timeoutMs));
    world.onLog = (message, { reason, error }) => {
      if (message === "loading the tree again") this.tally.count("reloaded");
      if (message.includes("higher zxid")) this.tally.count("higher zxid refused");
      if (error || DIVERGENCE.test(String(reason))) world.fail(new Error(String(error ?? reason)));
    };
  }

  async scenario(): Promise<void> {
    const { world, clients } = this;
    for (const instance of world.instances) instance.start();
    await world.until(async () => (await clients[0].call(create("/list"))) !== null);
    const workers = clients.map((client) => this.#work(client).catch(world.fail));
    const endMs = world.clock.monotonicMs() + this.#plan.troubleMsMax;
    while (world.clock.monotonicMs() < endMs) {
      await world.sleep(world.prng.between(300, 2000));
      const isAlone = world.prng.chance(0.25);
      const alone = world.prng.chance(0.6) ? RESTORES : DEATHS;
      const kinds = isAlone ? [alone] : [OVERLAPPING, OVERLAPPING];
      await Promise.all(kinds.map((faults) => this.#inject(faults)));
    }
    await world.until(() => world.instances.every(({ running }) => running!.problem() === null));
    await world.until(() => clients.every(({ isConnected }) => isConnected));
    await world.until(() => this.#locks.every(({ holders }) => holders.length === 1));
    this.#isWorking = false;
    await Promise.all(workers);
    const { kv } = world.admin.namespace(PREFIX);
    await world.until(async () => (await kv.range("log/", { prefix: true })).count === 0);
    // This instance knows only what the checkpoints have stored.
    world.instances[2].crash("kill");
    world.instances[2].start();
    for (const { name } of world.instances) await this.#verifyAt(name);
    await checkSlowLink(world, world.prng.pick(BACKLOGS));
    await checkSkew(world, world.prng.pick(SKEWS));
  }

  async #verifyAt(host: string): Promise<void> {
    const reader = new SimZkClient(this.world, `reader-${host}`, 30_000, [host]);
    await this.world.until(async () => {
      const reply = await reader.call([Op.getChildren, "/list", false]);
      if (reply) this.list.verify(reply.body.vector(() => reply.body.string()));
      return reply !== null;
    });
  }

  async #work(client: SimZkClient): Promise<void> {
    const { world, list } = this;
    const { prng } = world;
    client.onConnected = () => this.#locks.forEach((lock) => lock.verify());
    // In the phases without writes, a client keeps its locks.
    let isWriting = true;
    while (this.#isWorking) {
      if (prng.chance(0.07)) isWriting = !isWriting;
      await world.sleep(prng.between(50, 700));
      if (client.isIdle) continue;
      const lock = prng.pick(this.#locks);
      await (isWriting && prng.chance(0.3) ? lock.release(client) : lock.tryToTake(client));
      if (!isWriting) continue;
      for (let left = prng.below(4); left > 0; left--) list.append(client).catch(world.fail);
      if (prng.chance(0.2)) list.syncAndRead(client).catch(world.fail);
    }
  }

  async #inject(faults: typeof OVERLAPPING): Promise<void> {
    const { world, list, clients } = this;
    const { prng } = world;
    const kind = prng.pick(Object.keys(faults));
    if (this.#plan.without.includes(kind)) return;
    await world.sleep(prng.below(500));
    // The holder with the shortest timeout is the first that can lose its lock.
    const holders = this.#locks.flatMap((lock) => lock.holders);
    const shortest = clients.find((each) => holders.includes(each));
    const client = shortest && prng.chance(0.6) ? shortest : prng.pick([...holders, ...clients]);
    const scene: Scene = {
      world,
      list,
      clients,
      client,
      instance: world.instances.find(({ name }) => name === client.host)!,
      member: prng.pick(world.members),
      durationMs: prng.chance(0.7) ? prng.between(100, 3000) : prng.between(6000, 16_000),
    };
    this.tally.count(kind);
    await faults[kind](scene);
  }
}
