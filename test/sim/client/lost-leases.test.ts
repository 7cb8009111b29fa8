/** Each recipe that waits with a lease of its own, against each way to lose that lease. */
import assert from "node:assert/strict";
import {
  type Client,
  Election,
  EtcdError,
  type Leadership,
  Mutex,
  Queue,
  ReadWriteLock,
  Semaphore,
} from "../../../src/client/index.ts";
import { scenario } from "./scenario.ts";
import type { ClientWorld } from "./world.ts";

const TTL = { ttl: 9 };
/** Longer than a TTL and the longest pause between attempts to connect. */
const RECOVERY_MS = 40_000;

/** Takes `lease` from client 1. */
type Loss = (world: ClientWorld, other: Client, lease: bigint) => Promise<unknown>;
const LOSSES: Record<string, Loss> = {
  "a revocation": (_, other, lease) => other.lease.revoke(lease),
  "an outage": async (world) => {
    world.isolate(1);
    await world.sleep(30_000);
    world.net.heal();
  },
};
const deleteKey: Loss = (_, other) => other.kv.delete("x/", { prefix: true });

const WAITS: Record<
  string,
  (client: Client) => Promise<AsyncDisposable & { signal: AbortSignal }>
> = {
  mutex: (client) => new Mutex(client, "x", TTL).lock(),
  campaign: (client) => new Election(client, "x").campaign("v", TTL),
  semaphore: (client) => new Semaphore(client, "x", 1, TTL).acquire(),
  "write lock": (client) => new ReadWriteLock(client, "x", TTL).writeLock(),
  queue: (client) => new Queue(client, "queue", TTL).take(),
};

const leasesOf = async (client: Client) => (await client.lease.list()).leases;
const untilAborted = ({ signal }: Leadership) =>
  new Promise((resolve) => signal.addEventListener("abort", resolve));

for (const [recipe, wait] of Object.entries(WAITS)) {
  for (const [name, lose] of Object.entries(LOSSES)) {
    scenario(`${recipe}: a waiter gets its turn after ${name}`, async ({ world, connect }) => {
      const client = connect();
      const other = connect();
      await new Queue(other, "queue").push(1);
      const holder = await wait(other);
      const [held] = await leasesOf(other);
      const waiter = wait(client);
      await world.sleep(100);
      await lose(
        world,
        other,
        (await leasesOf(other)).find((id) => id !== held)!,
      );
      assert.equal(await Promise.race([waiter, world.sleep(RECOVERY_MS)]), undefined);
      await holder[Symbol.asyncDispose]();
      assert.equal((await waiter).signal.aborted, false);
      assert.equal((await leasesOf(other)).length, 1);
    });
  }
}

for (const [recipe, wait] of Object.entries(WAITS)) {
  scenario(`${recipe}: a grant that was read after a long pause is not used`, async (scene) => {
    const { world, connect } = scene;
    const client = connect();
    const other = connect();
    await new Queue(other, "queue").push(1);
    const holder = await wait(other);
    const waiter = wait(client);
    await world.sleep(100);
    // The pause ends with the reply of the last read, or with the event. No timer has run yet.
    const { platform, kv } = client;
    const { monotonicMs } = platform;
    const pause = (): void => void (platform.monotonicMs = () => monotonicMs() + 60_000);
    const runTxn = kv.runTxn.bind(kv);
    kv.runTxn = (parts, options) => runTxn(parts, options).finally(pause);
    if (["semaphore", "write lock"].includes(recipe)) pause();
    await holder[Symbol.asyncDispose]();
    assert.equal((await waiter).signal.aborted, false);
  });
}

for (const [name, lose] of Object.entries({ ...LOSSES, "the deletion of its key": deleteKey })) {
  scenario(
    `run: leads again after ${name}, once its work has ended`,
    async ({ world, connect }) => {
      const client = connect();
      const other = connect();
      const log: string[] = [];
      const work = async (leadership: Leadership): Promise<void> => {
        log.push("start");
        await untilAborted(leadership);
        await world.sleep(2000);
        // The work may end by returning, or by throwing.
        if (log.push("end") > 2) throw new Error("aborted");
      };
      const running = new Election(client, "x").run("v", work, TTL);
      await world.sleep(100);
      for (let round = 0; round < 2; round += 1) {
        await lose(world, other, (await new Election(other, "x").leader())!.kv.lease);
        await world.sleep(RECOVERY_MS);
      }
      assert.deepEqual(log, ["start", "end", "start", "end", "start"]);
      client.close();
      await running;
    },
  );
}

scenario(
  "run: a stop ends the work, and only then lets another lead",
  async ({ world, connect }) => {
    const election = new Election(connect(), "x");
    const stop = new AbortController();
    const leaders: unknown[] = [];
    const work = async (leadership: Leadership): Promise<void> => {
      await untilAborted(leadership);
      await world.sleep(1000);
      leaders.push((await election.leader())?.kv.key.toString() === leadership.key);
    };
    const runs = ["a", "b"].map((value) => election.run(value, work, { signal: stop.signal }));
    await world.sleep(100);
    stop.abort();
    await Promise.all(runs);
    assert.equal(await election.leader(), null);
    assert.deepEqual(leaders, [true]);
  },
);

scenario("run: ends with its work only if that work still leads", async ({ connect }) => {
  const client = connect();
  const election = new Election(client, "x");
  const errors: string[] = [];
  const work = async ({ key }: Leadership) => errors.length === 0 && client.kv.delete(key);
  await election.run("v", work, { onError: ({ name }) => errors.push(name) });
  assert.deepEqual(errors, ["NotOwnerError"]);
  await assert.rejects(
    election.run("v", () => Promise.reject(new Error("a bug"))),
    /a bug/,
  );
  assert.deepEqual(await leasesOf(client), []);
});

for (const [recipe, wait] of Object.entries(WAITS)) {
  scenario(`${recipe}: it outlasts the writes that etcd drops in a hand-over`, async (scene) => {
    const client = scene.connect();
    await new Queue(client, "queue").push(1);
    const dropOnce = <T extends object>(owner: T, method: keyof T): void => {
      const original = owner[method];
      const drop = (): Promise<never> => {
        owner[method] = original;
        return Promise.reject(new EtcdError(2, "raft proposal dropped"));
      };
      owner[method] = drop as T[keyof T];
    };
    dropOnce(client.kv, "runTxn");
    dropOnce(client.kv, "put");
    dropOnce(client.lease, "grant");
    dropOnce(client.lease, "revoke");
    await (await wait(client))[Symbol.asyncDispose]();
    assert.deepEqual(await leasesOf(client), []);
  });
}
