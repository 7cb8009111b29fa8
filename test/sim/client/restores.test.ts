/** Each recipe that relies on a watch, after the store was replaced without a bump. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import {
  Barrier,
  type Client,
  Config,
  Election,
  EtcdError,
  GrpcCode,
  LiveMap,
  Mutex,
  Queue,
  ReadWriteLock,
  Registry,
  Semaphore,
  Session,
  watchChildren,
} from "../../../src/client/index.ts";
import { TTL } from "./holdings.ts";
import { collect, scenario } from "./scenario.ts";
import type { ClientWorld } from "./world.ts";

/** Longer than the client needs to connect again, and shorter than a recipe's time for silence. */
const RECONNECT_MS = 2000;

/** Restores a backup. Client 1 connects only after `writes`. */
async function restore(
  world: ClientWorld,
  backup: ReturnType<ClientWorld["backUp"]>,
  writes: () => Promise<unknown>,
): Promise<void> {
  world.net.stall("client-1");
  await world.restartMember(0, backup);
  await writes();
  world.net.resume("client-1");
  await world.sleep(RECONNECT_MS);
}

async function advance({ kv }: Client, revisions: number): Promise<void> {
  for (let count = 0; count < revisions; count += 1) await kv.put("other", "");
}

/** Follows `x/`, and returns a function for the text that it shows now. */
type Reader = (client: Client) => Promise<() => unknown>;
const last = <T>(loop: AsyncIterable<T>, show: (value: T) => unknown) => {
  const { seen } = collect(loop);
  return Promise.resolve(() => show(seen.at(-1)!));
};
const READERS: Record<string, Reader> = {
  Config: async (client) => {
    const options = { defaults: { old: "", new: "" }, onError: () => {} };
    const config = await Config.open(client, "x", options);
    return () => Object.entries(config.value).flatMap(([name, value]) => (value ? [name] : []));
  },
  LiveMap: async (client) => {
    const map = await LiveMap.open(client, "x");
    return () => [...map.keys()];
  },
  observe: (client) => last(new Election(client, "x").observe(), ({ kv }) => kv.keyText().slice(2)),
  watchChildren: (client) => last(watchChildren(client, "x"), String),
  "Registry.watch": (client) =>
    last(new Registry(client, { prefix: "" }).watch("x"), (all) => all.map(({ id }) => id)),
  discover: async (client) => {
    const service = await new Registry(client, { prefix: "" }).discover("x");
    return () => service.value.map(({ id }) => id);
  },
};

/** Takes something under `x/` that one holder at a time can have. */
const WAITERS: Record<string, (client: Client) => Promise<unknown>> = {
  mutex: (client) => new Mutex(client, "x", TTL).lock(),
  campaign: (client) => new Election(client, "x").campaign("v", TTL),
  semaphore: (client) => new Semaphore(client, "x", 1, TTL).acquire(),
  "write lock": (client) => new ReadWriteLock(client, "x", TTL).writeLock(),
};

for (const [revision, more] of Object.entries({ lower: 0, "the same": 10, higher: 20 })) {
  for (const [recipe, read] of Object.entries(READERS)) {
    scenario(`${recipe} follows a wipe, to ${revision} revision`, async ({ world, connect }) => {
      const client = connect();
      const other = connect();
      const empty = world.backUp();
      await other.kv.put("x/old", '{"Addr":"a"}');
      await advance(other, 10);
      const show = await read(client);
      await world.sleep(100);
      assert.equal(String(show()), "old");
      await restore(world, empty, async () => {
        await other.kv.put("x/new", '{"Addr":"a"}');
        await advance(other, more);
      });
      assert.equal(String(show()), "new");
    });
  }

  /** `wait` must end after `free`, which the restored store has below the waiter's revision. */
  const wakes = (
    recipe: string,
    wait: (client: Client) => Promise<unknown>,
    free: (other: Client) => Promise<unknown>,
  ): void =>
    scenario(`${recipe}: a waiter follows a restore, to ${revision} revision`, async (scene) => {
      const { world, connect } = scene;
      const client = connect();
      const other = connect();
      if (recipe in WAITERS) await other.kv.put("x/owner", "1");
      let isDone = false;
      void wait(client).then(
        () => (isDone = true),
        () => {},
      );
      await world.sleep(100);
      const backup = world.backUp();
      await advance(other, 10);
      // Progress reports and new reads move the waiter's watch to the present revision.
      await world.sleep(11_000);
      assert.equal(isDone, false);
      await restore(world, backup, () => free(other).then(() => advance(other, more)));
      assert.equal(isDone, true);
    });
  for (const [recipe, wait] of Object.entries(WAITERS))
    wakes(recipe, wait, ({ kv }) => kv.delete("x/owner"));
  wakes(
    "queue",
    (client) => new Queue(client, "x", TTL).take(),
    (other) => new Queue(other, "x").push(1),
  );
  wakes(
    "barrier",
    (client) => new Barrier(client, "x", 2, TTL).wait(),
    (other) => new Barrier(other, "x", 2, TTL).wait(),
  );
}

scenario("a restore between a read and its watch is noticed", async ({ world, connect }) => {
  const client = connect();
  const other = connect();
  const empty = world.backUp();
  await other.kv.put("x/old", "");
  const names = watchChildren(client, "x");
  assert.deepEqual((await names.next()).value, ["old"]);
  await restore(world, empty, () => other.kv.put("x/new", ""));
  assert.deepEqual((await Promise.race([names.next(), world.sleep(1000)]))?.value, ["new"]);
});

scenario("a new lock takes over no key that a restore has brought back", async (scene) => {
  const { world, connect } = scene;
  const mutex = new Mutex(await Session.open(connect(), TTL), "x");
  const other = connect();
  const first = await mutex.lock();
  const waiting = new Mutex(other, "x", TTL).lock();
  await world.sleep(100);
  const backup = world.backUp();
  await first.unlock();
  const second = await waiting;
  await world.restartMember(0, backup);
  const third = mutex.lock();
  await world.sleep(RECONNECT_MS);
  await second.unlock();
  assert.ok((await third).revision > second.revision, "the fencing token does not go back");
});

for (const recipe of ["mutex", "campaign", "write lock"] as const) {
  scenario(`${recipe}: a holder that a restore has displaced blocks nobody`, async (scene) => {
    const { world, connect } = scene;
    const client = connect();
    const other = connect();
    const options = { ttl: 10 };
    const take = {
      mutex: () => new Mutex(client, "x", options).lock(),
      campaign: () => new Election(client, "x").campaign("v", options),
      "write lock": () => new ReadWriteLock(client, "x", options).writeLock(),
    }[recipe];
    await other.kv.put("x/owner", "");
    const waiting = take();
    await world.sleep(100);
    const backup = world.backUp();
    await other.kv.delete("x/owner");
    const { signal } = await waiting;
    await restore(world, backup, () => advance(other, 5));
    assert.equal(signal.aborted, true);
    await other.kv.delete("x/owner");
    await world.sleep(15_000);
    assert.deepEqual(await other.kv.keys("x/"), []);
  });
}

scenario("an instance takes back a copy of its key that has no lease", async (scene) => {
  const { world, connect } = scene;
  const client = connect();
  const registration = await new Registry(client).register("web", { address: "a:1" });
  await client.kv.put(registration.key, (await client.kv.get(registration.key))!.value);
  await world.sleep(20_000);
  assert.equal(registration.status, "registered");
  await registration.close();
  assert.equal(await client.kv.get(registration.key), null);
});

scenario("a session's lock whose reads were refused is held until its unlock", async (scene) => {
  const { world, connect } = scene;
  const client = connect();
  const lock = await new Mutex(await Session.open(client, { ttl: 10 }), "x").lock();
  const refusal = new EtcdError(GrpcCode.permissionDenied, "etcdserver: permission denied");
  const refused = mock.method(client.kv, "range", () => Promise.reject(refusal));
  await world.sleep(7000);
  refused.mock.restore();
  assert.equal(lock.signal.aborted, true);
  await world.sleep(15_000);
  assert.equal(await new Mutex(connect(), "x").tryLock(), null, "`skeinctl lock` still has a job");
});
