/** The recipes in which clients wait for each other: queue, barrier and shared locks. */
import assert from "node:assert/strict";
import {
  Barrier,
  NotOwnerError,
  ops,
  Queue,
  ReadWriteLock,
  Semaphore,
} from "../../../src/client/index.ts";
import { Lease } from "../../../src/client/lease/lease.ts";
import { outcome } from "../../../src/client/testing/rig.ts";
import { again, delayWrites, scenario, withResets } from "./scenario.ts";

const TTL = { ttl: 5 };
const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

scenario("semaphore: competing clients use all permits and no more", async ({ world, connect }) => {
  let holders = 0;
  let most = 0;
  const work = async (): Promise<void> => {
    most = Math.max(most, ++holders);
    await world.sleep(100);
    holders -= 1;
  };
  const workers = upTo(5).map(async () => {
    const semaphore = new Semaphore(connect(), "s", 2);
    for (const _ of upTo(4)) await again(() => semaphore.run(work));
  });
  await withResets(world, 5, Promise.all(workers));
  assert.equal(most, 2);
  assert.equal(await connect().kv.count("s/"), 0);
});

scenario("semaphore: an expired permit goes to the oldest waiter", async ({ world, connect }) => {
  const lost = await new Semaphore(connect(), "s", 2, TTL).acquire();
  const client = connect();
  const semaphore = new Semaphore(client, "s", 2, TTL);
  assert.notEqual(await semaphore.tryAcquire(), null);
  assert.equal(await semaphore.tryAcquire(), null);
  await assert.rejects(semaphore.acquire({ timeoutMs: 100 }), { code: "DeadlineExceeded" });
  await assert.rejects(new Semaphore(client, "s", 3).acquire(), /permits is 3, .* with "2"/);
  const first = semaphore.acquire();
  await world.sleep(100);
  const second = outcome(semaphore.acquire());
  world.isolate(1);
  const permit = await first;
  assert.ok(lost.signal.aborted && permit.revision > lost.revision);
  assert.equal((await client.kv.txn().if(lost.isOwner()).commit()).succeeded, false);
  await world.sleep(1000);
  assert.equal(second.state, undefined);
  await permit.unlock();
  await world.sleep(100);
  assert.equal(second.state, "done");
});

scenario(
  "read-write lock: competing readers overlap, and writers are alone",
  async ({ world, connect }) => {
    let readers = 0;
    let writers = 0;
    let mostReaders = 0;
    const workers = upTo(5).map(async () => {
      const shared = new ReadWriteLock(connect(), "rw");
      for (const _ of upTo(6)) {
        const writes = world.prng.float() < 0.3;
        await using _lock = await again(() => (writes ? shared.writeLock() : shared.readLock()));
        assert.equal(writes ? readers + writers++ : writers, 0);
        if (!writes) mostReaders = Math.max(mostReaders, ++readers);
        await world.sleep(100);
        if (writes) writers -= 1;
        else readers -= 1;
      }
    });
    await withResets(world, 5, Promise.all(workers));
    assert.ok(mostReaders > 1);
  },
);

scenario(
  "read-write lock: a waiting writer holds later readers back",
  async ({ world, connect }) => {
    const [one, two, three] = upTo(3).map(() => new ReadWriteLock(connect(), "rw", TTL));
    const reading = await one.readLock();
    assert.equal(await three.tryWriteLock(), null);
    const writing = two.writeLock();
    await world.sleep(100);
    assert.equal(await three.tryReadLock(), null);
    const later = three.readLock();
    world.isolate(1);
    const lock = await writing;
    assert.ok(reading.signal.aborted);
    world.isolate(2);
    await later;
    assert.ok(lock.signal.aborted);
  },
);

scenario("barrier: no party is ever a round ahead", async ({ world, connect }) => {
  const arrived = upTo(4).map(() => 0);
  const parties = upTo(3).map(async () => {
    const barrier = new Barrier(connect(), "b", 3);
    for (const round of upTo(4)) {
      await world.sleep(world.prng.float() * 50);
      arrived[round] += 1;
      await again(() => barrier.wait());
      assert.equal(arrived[round], 3);
    }
  });
  await withResets(world, 3, Promise.all(parties));
});

scenario(
  "barrier: an expired waiter does not count, and extra ones wait",
  async ({ world, connect }) => {
    const dead = outcome(new Barrier(connect(), "b", 2, TTL).wait());
    const client = connect();
    const barrier = new Barrier(client, "b", 2);
    await world.sleep(100);
    await assert.rejects(new Barrier(client, "b", 3).wait(), /parties is 3, .* waits for 2/);
    world.isolate(1);
    await world.sleep(10_000);
    assert.equal(dead.state, "DeadlineExceeded: lease was not renewed in time");
    const waits = upTo(5).map(() => outcome(barrier.wait()));
    await world.sleep(1000);
    assert.equal(waits.filter(({ state }) => state === "done").length, 4);
    await barrier.wait();
    await world.sleep(100);
    assert.ok(waits.every(({ state }) => state === "done"));
    assert.deepEqual(await client.kv.keys("b/"), ["b/released"]);
  },
);

scenario("queue: competing consumers get each item once", async ({ world, connect }) => {
  const taken: number[] = [];
  const consumers = upTo(4).map(async () => {
    const queue = new Queue<number>(connect(), "q");
    for (;;) {
      const job = await again(() => queue.take());
      const { value } = job;
      await job.ack(ops.put(`done/${value}`, ""));
      if (value < 0) return;
      taken.push(value);
    }
  });
  const client = connect();
  const queue = new Queue<number>(client, "q");
  const producing = async (): Promise<void> => {
    await Promise.all(upTo(40).map((value) => queue.push(value)));
    for (const at of upTo(4)) await queue.push(-1 - at);
  };
  await withResets(world, 4, Promise.all([producing(), ...consumers]));
  assert.deepEqual(
    taken.sort((a, b) => a - b),
    upTo(40),
  );
  const versions = (await client.kv.getAll("done/")).map(({ version }) => version);
  assert.deepEqual(versions, Array(44).fill(1));
  assert.equal(await client.kv.count("q/"), 0);
});

scenario(
  "queue: items keep their order, and return when a consumer dies",
  async ({ world, connect }) => {
    const dying = new Queue<number>(connect(), "q", TTL);
    const client = connect();
    const queue = new Queue<number>(client, "q");
    assert.equal(await queue.tryTake(), null);
    for (const value of upTo(20)) await queue.push(value);
    const lost = await dying.take();
    await (await queue.take()).release();
    const jobs = [];
    for (const _ of upTo(19)) jobs.push(await queue.take());
    assert.deepEqual(
      [lost, ...jobs].map(({ value }) => value),
      upTo(20),
    );
    assert.equal(await queue.tryTake(), null);
    assert.equal(await queue.size(), 20);
    world.isolate(1);
    const retried = await queue.take();
    assert.equal(retried.id, lost.id);
    assert.equal(lost.signal.aborted, true);
    await assert.rejects(lost.ack(), NotOwnerError);
    // The consumer has not noticed yet that its lease is gone.
    await client.lease.revoke((await client.kv.get(`q/claims/${retried.id}`))!.lease);
    await assert.rejects(retried.ack(ops.put("done", "")), NotOwnerError);
    assert.equal(await client.kv.exists("done"), false);
    assert.equal(await queue.size(), 20);
  },
);

for (const next of ["nothing", "another item", "a deletion"]) {
  scenario(`queue: a late claim hides no item, after ${next}`, async ({ world, connect }) => {
    const client = connect();
    const other = connect();
    const queue = new Queue<number>(other, "q");
    await queue.push(1);
    const delays = [1000];
    delayWrites(world, client, () => delays.pop() ?? null);
    let isLagging = false;
    const watch = client.watch.bind(client);
    client.watch = async function* (...args) {
      for await (const batch of watch(...args)) {
        if (isLagging) await world.sleep(2000);
        yield batch;
      }
    };
    const taking = new Queue<number>(client, "q").take();
    await world.sleep(50);
    const first = await queue.take();
    if (next === "another item") await queue.push(2);
    await world.sleep(500);
    // The consumer must not notice the release before its claim arrives.
    isLagging = true;
    const { range } = client.kv;
    client.kv.range = (...args) => world.sleep(2000).then(() => range.apply(client.kv, args));
    await first.release();
    await world.sleep(1000);
    if (next === "a deletion") {
      await other.kv.delete("q/items/", { prefix: true });
      await queue.push(2);
    }
    assert.equal((await taking).value, next === "nothing" ? 1 : 2);
    assert.equal(await other.kv.count("q/claims/"), 1);
    client.kv.range = range;
    await world.sleep(2000);
  });
}

scenario("queue: the acknowledgement of a deleted item fails", async ({ connect }) => {
  const client = connect();
  const queue = new Queue<number>(client, "q");
  await queue.push(1);
  const job = await queue.take();
  await client.kv.delete("q/items/", { prefix: true });
  await assert.rejects(job.ack(ops.put("result", "")), NotOwnerError);
  assert.equal(await client.kv.exists("result"), false);
});

scenario("keys from a cluster with higher revisions keep their meaning", async (scene) => {
  const client = scene.connect();
  await client.kv.put("b/released", 5000);
  await assert.rejects(new Barrier(client, "b", 2).wait({ timeoutMs: 1000 }), /timed out/);
  await Promise.all(upTo(2).map(() => new Barrier(client, "b", 2).wait()));
  await client.kv.put("q/items/0000000000005000-a", 0);
  const queue = new Queue<number>(client, "q");
  for (const value of [1, 2, 3, 4]) await queue.push(value);
  for (const value of upTo(5)) assert.equal((await queue.take()).value, value);
});

scenario("barrier: a party that waits again after a time-out counts once", async (scene) => {
  const { world, connect } = scene;
  const client = connect();
  const other = outcome(new Barrier(connect(), "b", 3).wait());
  // The first revocation goes to a member that is frozen for five seconds.
  const { revoke } = client.lease;
  client.lease.revoke = (...args) => {
    client.lease.revoke = revoke;
    return world.sleep(5000).then(() => revoke.apply(client.lease, args));
  };
  for (const timeoutMs of [100, 8000])
    await assert.rejects(new Barrier(client, "b", 3).wait({ timeoutMs }), /timed out/);
  assert.equal(other.state, undefined);
  assert.equal(Lease.abandonedOf(client.lease).size, 0);
});
