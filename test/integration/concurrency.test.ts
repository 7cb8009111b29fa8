/**
 * Tests the client library's locks and elections on Skein and on etcd, together with `etcdctl`
 * where possible.
 */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { utf8Text } from "../../src/base/testing/bytes.ts";
import {
  Client,
  Election,
  type Lock,
  Mutex,
  NotOwnerError,
  ops,
  Session,
} from "../../src/client/index.ts";
import { type RunningServer, skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { needOracle, oraclePath } from "../compat/oracles/oracles.ts";
import { HOLDS, THEFTS, TTL } from "../sim/client/holdings.ts";
import { until } from "../until.ts";
import { cleanEnv, Program, ROOT } from "./program.ts";

/** TTL of leases in seconds; longer than any test, so that none expires on a slow machine. */
const TTL_S = 120;
/** The streams that HAProxy allows on one connection by default. */
const STREAMS_MAX = 100;
/** etcdctl prints the key that it holds, and then waits. */
const KEY_LINE = /^(\S+\/[0-9a-f]+)$/m;

function connect(t: TestContext, { endpoint }: RunningServer): Client {
  const client = new Client({ endpoints: [endpoint] });
  t.after(() => client.close());
  return client;
}

function etcdctl(t: TestContext, server: RunningServer, args: readonly string[]): Program {
  const command = [oraclePath("etcdctl", "3.7")!, "--endpoints", server.endpoint, ...args];
  const program = new Program(command, cleanEnv(), ROOT);
  t.after(() => program.kill("SIGKILL"));
  return program;
}

async function oneOwner(t: TestContext, server: RunningServer): Promise<void> {
  const clients = [connect(t, server), connect(t, server)];
  const sessions = clients.map((client) => Session.open(client, { ttl: TTL_S }));
  const [one, two] = await Promise.all(sessions);
  const first = await new Mutex(one!, "m").lock();
  assert.equal(first.key, `m/${one!.id.toString(16)}`);
  assert.equal(await new Mutex(two!, "m").tryLock(), null);
  const waiting = new Mutex(two!, "m").lock();
  await first.unlock();
  await using second = await waiting;
  assert.ok(second.revision > first.revision);
  const guarded = (lock: Lock) =>
    clients[0]!.kv.txn().if(lock.isOwner()).then(ops.put("guarded", "x")).commit();
  assert.equal((await guarded(first)).succeeded, false);
  assert.equal((await guarded(second)).succeeded, true);
}

async function oneSession(t: TestContext, server: RunningServer): Promise<void> {
  const session = await Session.open(connect(t, server), { ttl: TTL_S });
  const mutex = new Mutex(session, "n");
  const first = await mutex.lock();
  assert.equal(await new Mutex(session, "n").tryLock(), null);
  let isSecond = false;
  const second = new Mutex(session, "n").lock().then(async (lock) => {
    isSecond = true;
    await lock.unlock();
  });
  assert.equal(isSecond, false);
  await first.unlock();
  await second;
  const again = await mutex.tryLock();
  assert.notEqual(again, null);
}

/**
 * Several clients read a number and write it back increased. Without the lock, counts would be
 * lost.
 */
async function contended(t: TestContext, server: RunningServer): Promise<void> {
  const clients = [1, 2, 3].map(() => connect(t, server));
  const count = async (client: Client): Promise<void> => {
    const session = await Session.open(client, { ttl: TTL_S });
    for (let times = 0; times < 5; times += 1) {
      await using lock = await new Mutex(session, "counter").lock();
      const before = Number(utf8Text((await client.kv.get("count"))?.value ?? new Uint8Array(0)));
      await client.kv.put("count", String(before + 1));
      const owner = await client.kv.range("counter/", { prefix: true, sortTarget: "create" });
      assert.equal(utf8Text(owner.kvs[0]!.key), lock.key);
    }
    await session.close();
  };
  await Promise.all(clients.flatMap((client) => [1, 2, 3, 4].map(() => count(client))));
  assert.equal(utf8Text((await clients[0]!.kv.get("count"))!.value), "60");
}

async function leaders(t: TestContext, server: RunningServer): Promise<void> {
  const client = connect(t, server);
  const election = new Election(client, "e");
  let last = "";
  const observing = (async () => {
    for await (const { kv } of new Election(connect(t, server), "e").observe()) {
      last = utf8Text(kv.value);
      if (last === "b2") break;
    }
  })();
  assert.equal(await election.leader(), null);
  const one = await Session.open(client, { ttl: TTL_S });
  const two = await Session.open(client, { ttl: TTL_S });
  const a = await election.campaign(one, "a");
  const following = election.campaign(two, "b");
  await a.proclaim("a2");
  assert.equal(utf8Text((await election.leader())!.kv.value), "a2");
  await one.close();
  const b = await following;
  await b.proclaim("b2");
  await observing;
  await assert.rejects(a.proclaim("a3"));
  await assert.rejects(election.resume(two, a).proclaim("a3"), NotOwnerError);
  await election.resume(two, b).resign();
  assert.equal(await election.leader(), null);
}

/**
 * The client library, etcdctl and the client library again lock the same name; each waits for the
 * one before.
 */
async function lockWithGo(t: TestContext, server: RunningServer): Promise<void> {
  const client = connect(t, server);
  const session = await Session.open(client, { ttl: TTL_S });
  const lock = await new Mutex(session, "shared").lock();
  const go = etcdctl(t, server, ["lock", "shared", `--ttl=${TTL_S}`]);
  await until(async () => (await client.kv.getAll("shared/")).length === 2);
  assert.doesNotMatch(go.stdout, KEY_LINE);
  await lock.unlock();
  await go.saw(KEY_LINE);
  const [own] = await client.kv.getAll("shared/");
  assert.equal(KEY_LINE.exec(go.stdout)![1], utf8Text(own!.key));
  assert.equal(await new Mutex(session, "shared").tryLock(), null);
  const again = new Mutex(session, "shared").lock();
  await until(async () => (await client.kv.getAll("shared/")).length === 2);
  go.kill("SIGINT");
  assert.ok((await again).revision > own!.modRevision);
}

async function electWithGo(t: TestContext, server: RunningServer): Promise<void> {
  const client = connect(t, server);
  const session = await Session.open(client, { ttl: TTL_S });
  const election = new Election(client, "board");
  const go = etcdctl(t, server, ["elect", "board", "from go"]);
  await go.saw(KEY_LINE);
  assert.equal(utf8Text((await election.leader())!.kv.value), "from go");
  const listener = etcdctl(t, server, ["elect", "board", "--listen"]);
  await listener.saw(/^from go$/m);
  const leading = election.campaign(session, "from node");
  await until(async () => (await client.kv.getAll("board/")).length === 2);
  go.kill("SIGINT");
  const leadership = await leading;
  await listener.saw(/^from node$/m);
  await leadership.proclaim("news");
  await listener.saw(/^news$/m);
}

async function holdersAreTold(t: TestContext, server: RunningServer): Promise<void> {
  const client = connect(t, server);
  const operator = connect(t, server);
  for (const [theft, steal] of Object.entries(THEFTS)) {
    const signals: AbortSignal[] = [];
    for (const [recipe, hold] of Object.entries(HOLDS)) {
      const { key, signal } = await hold(
        client,
        `${recipe}, ${theft}`,
        await Session.open(client, TTL),
      );
      await steal(operator, key, (await operator.kv.get(key))!.lease);
      signals.push(signal);
    }
    await until(() => signals.every(({ reason }) => reason instanceof NotOwnerError));
  }
}

async function manyWatches(t: TestContext, server: RunningServer): Promise<void> {
  const client = connect(t, server);
  const batches = Array.from({ length: STREAMS_MAX + 40 }, () => client.watch("w").next());
  await client.kv.put("w", "1");
  for (const { value } of await Promise.all(batches))
    assert.equal(value!.events[0]!.kv.text(), "1");
  assert.equal(await client.kv.getNumber("w"), 1);
  await client.lease.keepAliveOnce(await client.lease.grant(TTL_S));
}

for (const label of ["skein", "etcd"]) {
  test(`locks and elections on ${label}, shared with Go`, async (t) => {
    const etcd = label === "etcd" ? needOracle(t, "etcd", "3.7") : "";
    if (etcd === undefined) return;
    const program = etcd === "" ? skeinProgram() : { label, command: etcd, prefix: [] };
    const server = await startServer(program, [`--max-concurrent-streams=${STREAMS_MAX}`]);
    t.after(() => server.kill());
    await t.test("one owner, then the next", (each) => oneOwner(each, server));
    await t.test("mutexes that share a session exclude each other", (each) =>
      oneSession(each, server),
    );
    await t.test("many concurrent waiters", (each) => contended(each, server));
    await t.test("all see the leader", (each) => leaders(each, server));
    await t.test("each holder is told of each loss", (each) => holdersAreTold(each, server));
    await t.test("more watches than streams", (each) => manyWatches(each, server));
    await t.test("etcdctl lock", async (each) => {
      if (needOracle(each, "etcdctl", "3.7") !== undefined) await lockWithGo(each, server);
    });
    await t.test("etcdctl elect", async (each) => {
      if (needOracle(each, "etcdctl", "3.7") !== undefined) await electWithGo(each, server);
    });
  });
}
