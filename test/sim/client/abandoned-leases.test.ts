/**
 * Each recipe with a lease of its own, after an outage that is longer than the TTL. The restarted
 * member gives the lease its full TTL again, although the client has given it up.
 */
import assert from "node:assert/strict";
import {
  Barrier,
  type Client,
  Config,
  Election,
  type Leadership,
  Mutex,
  Queue,
  ReadWriteLock,
  Registry,
  Semaphore,
  Session,
} from "../../../src/client/index.ts";
import { scenario } from "./scenario.ts";
import { virtualPlatform } from "../../../src/sim/world/client-platform.ts";

const TTL = { ttl: 20 };
const OUTAGE_MS = 45_000;
/** Longer than the pause between attempts to connect, and much shorter than the TTL. */
const RECOVERY_MS = 5000;

const leasesOf = async (client: Client) => (await client.lease.list()).leases;
const untilAborted = ({ signal }: Leadership) =>
  new Promise((resolve) => signal.addEventListener("abort", resolve));
const register = (client: Client) =>
  new Registry(client).register("web", { ...TTL, address: "10.0.0.1:80" });

type Acquire = (client: Client, options?: { timeoutMs: number }) => Promise<AsyncDisposable>;
const EXCLUSIVE: Record<string, Acquire> = {
  mutex: (client, options) => new Mutex(client, "x", TTL).lock(options),
  campaign: (client, options) => new Election(client, "x").campaign("v", { ...TTL, ...options }),
  semaphore: (client, options) => new Semaphore(client, "x", 1, TTL).acquire(options),
  "write lock": (client, options) => new ReadWriteLock(client, "x", TTL).writeLock(options),
  queue: (client, options) => new Queue(client, "queue", TTL).take(options),
};

for (const [recipe, acquire] of Object.entries({ ...EXCLUSIVE, registration: register })) {
  for (const [when, afterMs] of Object.entries({ before: 1000, after: 30_000 })) {
    scenario(
      `${recipe}: a release ${when} the loss of the lease revokes it after the outage`,
      async ({ world, connect }) => {
        const client = connect();
        await new Queue(client, "queue").push(1);
        const held = await acquire(client);
        const released = world.sleep(afterMs).then(() => held[Symbol.asyncDispose]());
        await Promise.allSettled([released, world.restartMember(OUTAGE_MS)]);
        await world.sleep(RECOVERY_MS);
        assert.deepEqual(await leasesOf(client), []);
      },
    );
  }
}

for (const [recipe, acquire] of Object.entries(EXCLUSIVE)) {
  scenario(
    `${recipe}: a holder keeps its lost lease until it releases, and a failed waiter does not`,
    async ({ world, connect }) => {
      const client = connect();
      await new Queue(client, "queue").push(1);
      const held = await acquire(client);
      const leases = await leasesOf(client);
      const waiters = [1000, 30_000].map((timeoutMs) =>
        assert.rejects(acquire(client, { timeoutMs })),
      );
      await world.sleep(100);
      await Promise.all([...waiters, world.restartMember(OUTAGE_MS)]);
      await world.sleep(RECOVERY_MS);
      assert.deepEqual(await leasesOf(client), leases);
      await held[Symbol.asyncDispose]();
      assert.deepEqual(await leasesOf(client), []);
    },
  );
}

scenario("barrier: a waiter that has failed no longer counts", async ({ world, connect }) => {
  const client = connect();
  const waiter = assert.rejects(new Barrier(client, "x", 2, TTL).wait());
  await world.sleep(100);
  await Promise.all([waiter, world.restartMember(OUTAGE_MS)]);
  await world.sleep(RECOVERY_MS);
  assert.equal(await client.kv.count("x/"), 0);
});

scenario(
  "registration: the lost lease is revoked, and the key stays",
  async ({ world, connect }) => {
    const client = connect();
    const { key } = await register(client);
    const before = (await client.kv.get(key))!;
    await world.restartMember(OUTAGE_MS);
    await world.sleep(2 * RECOVERY_MS);
    const after = (await client.kv.get(key))!;
    assert.notEqual(after.lease, before.lease);
    assert.equal(after.createRevision, before.createRevision);
    assert.deepEqual(await leasesOf(client), [after.lease]);
  },
);

scenario("run: leads again soon after the outage", async ({ world, connect }) => {
  let terms = 0;
  const work = (leadership: Leadership) => {
    terms += 1;
    return untilAborted(leadership);
  };
  void new Election(connect(), "x").run("v", work, TTL);
  await world.sleep(100);
  await world.restartMember(21_000);
  await world.sleep(RECOVERY_MS);
  assert.equal(terms, 2);
});

scenario("run: keeps its key while the work has not ended", async ({ world, connect }) => {
  const election = new Election(connect(), "x");
  void election.run("v", () => new Promise(() => {}), TTL);
  await world.sleep(100);
  const before = await election.leader();
  await world.restartMember(OUTAGE_MS);
  await world.sleep(RECOVERY_MS);
  assert.equal((await election.leader())?.kv.lease, before!.kv.lease);
});

scenario("a recipe never revokes the caller's session", async ({ world, connect }) => {
  const client = connect();
  const session = await Session.open(client, TTL);
  const lock = await new Mutex(session, "x").lock();
  const leadership = await new Election(client, "y").campaign(session, "v");
  await world.restartMember(OUTAGE_MS);
  await lock.unlock();
  await leadership.resign();
  await world.sleep(RECOVERY_MS);
  assert.deepEqual(await leasesOf(client), [session.id]);
});

scenario("warnings name their recipe and its key", async ({ world }) => {
  const subjects = new Set<string>();
  const warn = (message: string): void => void subjects.add(message.split(": ")[0]!);
  using root = world.connect({ platform: { ...virtualPlatform(world, "host"), warn } });
  const client = root.namespace("app/");
  void new Election(client, "x").run("v", untilAborted, TTL);
  const { key } = await register(root);
  await Config.open(client, "config", { defaults: { port: 1 } });
  await client.kv.put("config/port", "no number");
  await world.sleep(100);
  await world.restartMember(OUTAGE_MS);
  assert.deepEqual(
    subjects,
    new Set(['Config "app/config/"', 'Election "app/x"', `Registration "${key}"`]),
  );
});
