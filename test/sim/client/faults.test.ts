import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import {
  type Client,
  Election,
  EtcdError,
  GrpcCode,
  type KeyValue,
  Mutex,
  NotOwnerError,
  Session,
  type TxnParts,
} from "../../../src/client/index.ts";
import { ClientWorld } from "./world.ts";

async function keysOf(world: ClientWorld, client: Client): Promise<readonly string[]> {
  const kvs: readonly KeyValue[] = await world.until(client.kv.getAll(""));
  return kvs.map(({ key }) => utf8Text(key));
}

const isEtcd =
  (code: string) =>
  (error: unknown): boolean =>
    error instanceof EtcdError && error.code === code;

test("the key was written and the answer lost: the same place, once", async () => {
  const world = await ClientWorld.start(1);
  const one = world.connect();
  const two = world.connect();
  const session = await world.until(Session.open(one, { ttl: 30 }));
  world.net.block("server", "client-1");
  const locking = new Mutex(session, "m").lock();
  await world.until(world.sleep(100));
  const [key] = await world.until(two.kv.getAll("m/"));
  assert.ok(key !== undefined, "it was written");
  world.reset(1);
  world.net.heal();
  const lock = await world.until(locking);
  assert.equal(lock.revision, key.createRevision);
  assert.deepEqual(await keysOf(world, two), [lock.key]);
  // Now the answer to the unlock is lost.
  world.net.block("server", "client-1");
  const unlocking = lock.unlock();
  await world.until(world.sleep(100));
  world.reset(1);
  world.net.heal();
  await world.until(unlocking);
  assert.deepEqual(await keysOf(world, two), []);
});

test("a write that was given up and comes late does not keep the lock for ever", async () => {
  const world = await ClientWorld.start(7);
  const one = world.connect();
  const two = world.connect();
  const session = await world.until(Session.open(one, { ttl: 60 }));
  world.net.block("client-1", "server");
  const locking = new Mutex(session, "m").lock();
  await world.until(world.sleep(100));
  world.reset(1);
  world.net.heal();
  const lock = await world.until(locking);
  await world.until(lock.unlock());
  // Writes the key as a late first attempt would, one that was delayed between two members.
  await world.until(two.kv.put(lock.key, "", { lease: session.id }));
  const other = await world.until(Session.open(two, { ttl: 60 }));
  await world.until(new Mutex(other, "m").lock({ timeoutMs: 20_000 }));
  // A member that was frozen can apply the attempt later still.
  await world.until(two.kv.put(lock.key, "", { lease: session.id }));
  await world.until(world.sleep(11_000));
  assert.equal(await world.until(two.kv.exists(lock.key)), false);
});

test("a waiter cancelled while the answer is in flight leaves no key behind", async () => {
  const world = await ClientWorld.start(2);
  const one = world.connect();
  const two = world.connect();
  const session = await world.until(Session.open(one, { ttl: 30 }));
  world.net.block("server", "client-1");
  const locking = new Mutex(session, "m").lock({ timeoutMs: 100 });
  await assert.rejects(world.until(locking), isEtcd("DeadlineExceeded"));
  assert.equal((await keysOf(world, two)).length, 1);
  world.net.heal();
  await world.until(world.sleep(100));
  assert.deepEqual(await keysOf(world, two), []);
  const again = await world.until(new Mutex(session, "m").tryLock());
  assert.notEqual(again, null);
});

test("a cancelled waiter leaves no key behind when calls overtake each other", async () => {
  const world = await ClientWorld.start(10);
  const endpoint = "server:2379";
  const client = world.connect({ endpoints: [endpoint!, endpoint!, endpoint!] });
  const session = await world.until(Session.open(client, { ttl: 60 }));
  world.net.latencyMs = { min: 1, max: 100 };
  for (let round = 0; round < 30; round += 1) {
    const timeoutMs = world.prng.below(150);
    const lock = await world.until(
      new Mutex(session, `m${round}`).lock({ timeoutMs }).catch(() => null),
    );
    if (lock !== null) await world.until(lock.unlock());
  }
  await world.until(world.sleep(1000));
  assert.deepEqual(await keysOf(world, client), []);
});

test("of three waiters one gives up, one loses its session, one its key", async () => {
  const world = await ClientWorld.start(3);
  const client = world.connect();
  const sessions = await world.until(
    Promise.all([1, 2, 3, 4, 5].map(() => Session.open(client, { ttl: 6 }))),
  );
  const [owner, quitter, loser, robbed, last] = sessions;
  const lock = await world.until(new Mutex(owner!, "m").lock());
  const stop = new AbortController();
  const waiting = [];
  for (const session of [quitter!, loser!, robbed!, last!]) {
    const options = session === quitter ? { signal: stop.signal } : {};
    const locking = new Mutex(session, "m").lock(options);
    locking.catch(() => {});
    waiting.push(locking);
    await world.until(world.sleep(10));
  }
  const [quitting, losing, robbing, longLived] = waiting;
  stop.abort();
  await assert.rejects(world.until(quitting!), isEtcd("Canceled"));
  await world.until(world.sleep(10));
  await world.until(client.lease.revoke(loser!.id));
  await assert.rejects(world.until(losing!), isEtcd("LeaseNotFound"));
  assert.equal((await world.until(loser!.done))?.code, "LeaseNotFound");
  await world.until(client.kv.delete(`m/${robbed!.id.toString(16)}`));
  await world.until(lock.unlock());
  await assert.rejects(world.until(robbing!), NotOwnerError);
  const own = await world.until(longLived!);
  assert.deepEqual(await keysOf(world, client), [own.key]);
});

test("when a lock is free one session is woken, not all", async () => {
  const world = await ClientWorld.start(4);
  const client = world.connect();
  const open = (): Promise<Session> => Session.open(client, { ttl: 600 });
  const sessions = await world.until(Promise.all(Array.from({ length: 30 }, open)));
  const locks = sessions.map((session) => new Mutex(session, "m").lock());
  const first = await world.until(Promise.race(locks));
  await world.until(world.sleep(1000));
  const before = world.served("Txn");
  await world.until(first.unlock());
  await world.until(world.sleep(1000));
  assert.equal(world.served("Txn") - before, 2, "the deletion and one look");
});

test("a campaign and its observers outlive broken connections", async () => {
  const world = await ClientWorld.start(5);
  const one = world.connect();
  const two = world.connect();
  const three = world.connect();
  const a = await world.until(Session.open(one, { ttl: 20 }));
  const b = await world.until(Session.open(two, { ttl: 20 }));
  const seen: string[] = [];
  const stop = new AbortController();
  const observing = (async () => {
    // At this time there is no leader yet.
    for await (const { kv } of new Election(three, "e").observe({ signal: stop.signal })) {
      seen.push(utf8Text(kv.value));
    }
  })();
  await world.until(world.sleep(100));
  const breakAll = async (): Promise<void> => {
    for (const client of [1, 2, 3]) world.reset(client);
    await world.until(world.sleep(500));
  };
  const leading = await world.until(new Election(one, "e").campaign(a, "a"));
  await world.until(world.sleep(500));
  assert.equal(world.watchers, 2, "the observer and the leader watch the leader's key");
  await breakAll();
  const following = new Election(two, "e").campaign(b, "b");
  await breakAll();
  await world.until(leading.proclaim("a2"));
  await breakAll();
  await world.until(leading.resign());
  const next = await world.until(following);
  await breakAll();
  await world.until(next.proclaim("b2"));
  await world.until(world.sleep(500));
  stop.abort();
  await assert.rejects(world.until(observing), isEtcd("Canceled"));
  assert.deepEqual(seen, ["a", "a2", "b", "b2"]);
  await world.until(world.sleep(10));
  assert.equal(world.watchers, 1, "only that of the leader");
  await world.until(next.resign());
  await world.until(world.sleep(10));
  assert.equal(world.watchers, 0);
});

test("what a leader said long ago and comes late does not replace what it says now", async () => {
  const world = await ClientWorld.start(11);
  const one = world.connect();
  const two = world.connect();
  const session = await world.until(Session.open(one, { ttl: 60 }));
  const leading = await world.until(new Election(one, "e").campaign(session, "a"));
  // The first attempt seems to fail; it arrives later.
  const run = one.kv.runTxn.bind(one.kv);
  const asked: TxnParts[] = [];
  one.kv.runTxn = (parts, options) =>
    asked.push(parts) === 1
      ? Promise.reject(new EtcdError(GrpcCode.unavailable, "the connection broke"))
      : run(parts, options);
  await world.until(leading.proclaim("b"));
  await world.until(leading.proclaim("c"));
  await world.until(two.kv.runTxn(asked[0]!));
  const leader = await world.until(new Election(two, "e").leader());
  assert.equal(utf8Text(leader!.kv.value), "c");
  await world.until(leading.resign());
  await assert.rejects(world.until(leading.proclaim("d")), NotOwnerError);
});

test("an owner that is cut off knows that its time is over before the next one owns", async () => {
  const world = await ClientWorld.start(9);
  const one = world.connect();
  const two = world.connect();
  const first = await world.until(Session.open(one, { ttl: 6 }));
  await world.until(new Mutex(first, "m").lock());
  const next = new Mutex(await world.until(Session.open(two, { ttl: 6 })), "m").lock();
  // The lease is renewed after two seconds, and the answer takes almost another second.
  await world.until(world.sleep(1500));
  world.net.block("server", "client-1");
  await world.until(world.sleep(1400));
  world.net.heal();
  await world.until(world.sleep(10));
  world.isolate(1);
  assert.equal(first.signal.aborted, false);
  await world.until(next);
  assert.equal(first.signal.aborted, true);
});

test("a process that starts again with the lease of its session has what it had", async () => {
  const world = await ClientWorld.start(8);
  const before = world.connect();
  const after = world.connect();
  const other = world.connect();
  const first = await world.until(Session.open(before, { ttl: 20 }));
  const { revision } = await world.until(new Mutex(first, "m").lock());
  const leading = await world.until(new Election(before, "e").campaign(first, "old"));
  before.close();
  const waiting = new Mutex(await world.until(Session.open(other)), "m").lock();
  await world.until(world.sleep(15_000));
  const second = await world.until(Session.open(after, { lease: first.id }));
  await world.until(world.sleep(15_000));
  const lock = await world.until(new Mutex(second, "m").tryLock());
  assert.equal(lock?.revision, revision);
  const again = await world.until(new Election(after, "e").campaign(second, "new"));
  assert.equal(again.revision, leading.revision);
  const leader = await world.until(new Election(other, "e").leader());
  assert.equal(utf8Text(leader!.kv.value), "new");
  await world.until(lock.unlock());
  await world.until(waiting);
});

test("a session that is closed, and a client that is, leave nothing that runs", async () => {
  const world = await ClientWorld.start(6);
  const quiet = world.clock.waiting;
  for (const closes of [true, false]) {
    const client = world.connect();
    const session = await world.until(Session.open(client, { ttl: 20 }));
    const lock = await world.until(new Mutex(session, "m").lock());
    const waiting = new Mutex(session, "m").lock();
    const campaign = new Election(client, "m").campaign(session, "x");
    for (const each of [waiting, campaign]) each.catch(() => {});
    if (closes) await world.until(session.close());
    client.close();
    await assert.rejects(world.until(waiting), isEtcd("Canceled"));
    await assert.rejects(world.until(campaign), isEtcd("Canceled"));
    await world.until(lock.unlock());
    assert.equal((await world.until(session.done))?.code, closes ? undefined : "Canceled");
    await world.until(world.sleep(30_000));
    assert.ok(world.clock.waiting <= quiet, `${world.clock.waiting} timers, ${quiet} before`);
  }
});
