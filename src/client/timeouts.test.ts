import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, type ClientOptions, Election, type EtcdError, Mutex } from "./index.ts";
import { FakeCluster } from "./testing/fake-cluster.ts";
import { outcome, type Rig, rig, silent, unavailable } from "./testing/rig.ts";

/** Tracks the whole message of a rejection. */
function failure(promise: Promise<unknown>): { text?: string } {
  const result: { text?: string } = {};
  promise.catch((error: EtcdError) => (result.text = `${error.code}: ${error.message}`));
  return result;
}

function down(options: ClientOptions = {}): Rig {
  const cluster = new FakeCluster(2);
  for (const server of cluster.servers) server.up = false;
  const client = new Client({ endpoints: cluster.endpoints, platform: cluster, ...options });
  return { cluster, client };
}

const BOTH_REFUSED = /10\.0\.0\.1:1000: ECONNREFUSED; 10\.0\.0\.1:1001: ECONNREFUSED/;

for (const options of [{}, { auth: { username: "ann", password: "x" } }]) {
  test(`a cluster that is down is named, with causes (${Object.keys(options)})`, async () => {
    const { cluster, client } = down(options);
    const calls = [
      client.kv.put("k", "v"),
      client.kv.rangeStream("k").next(),
      new Mutex(client, "m").lock(),
    ].map(failure);
    await cluster.advance(4999);
    assert.deepEqual(calls, [{}, {}, {}]);
    await cluster.advance(1);
    for (const { text } of calls) {
      assert.match(text!, /^Unavailable: cannot connect: .*Check that the server runs/);
      assert.match(text!, BOTH_REFUSED);
    }
    client.close();
    await cluster.advance(100);
    assert.equal(cluster.pending, 0);
  });
}

test("with a time limit, a call waits that long for a connection", async () => {
  const { cluster, client } = down();
  const limit = { timeoutMs: 9000 };
  const calls = [client.kv.get("k", limit), new Mutex(client, "m").lock(limit)].map(failure);
  await cluster.advance(8999);
  assert.deepEqual(calls, [{}, {}]);
  await cluster.advance(1);
  assert.match(calls[0]!.text!, /^DeadlineExceeded: .*Range timed out after 9000 ms/);
  assert.match(calls[1]!.text!, /^DeadlineExceeded: .*9000 ms waiting for the lock "m"/);
  for (const { text } of calls) assert.match(text!, BOTH_REFUSED);
  client.close();
});

test("a hung member is named, and only slow methods wait for it without a limit", async () => {
  // An hour of keepalives would take seconds. watchdog.test.ts has a long call with them.
  const { cluster, client } = await rig(1, { keepalive: null });
  cluster.servers[0]!.behaviour = silent;
  const put = failure(client.kv.put("k", "v"));
  const patient = [
    client.maintenance.defragment(),
    client.call("/v3lockpb.Lock/Lock", new Uint8Array(0)),
    client.kv.get("k", { timeoutMs: Infinity }),
  ].map(failure);
  await cluster.advance(3_600_000);
  assert.equal(
    put.text,
    "DeadlineExceeded: context deadline exceeded: Put timed out after 30000 ms: " +
      "no response from 10.0.0.1:1000, which may have applied the write",
  );
  assert.deepEqual(patient, [{}, {}, {}]);
  assert.ok(cluster.seen.every(({ headers }) => headers.get("grpc-timeout") === undefined));
  client.close();
});

test("a timeout names the error that caused the retries", async () => {
  const { cluster, client } = await rig();
  cluster.servers[0]!.behaviour = unavailable;
  const get = failure(client.kv.get("k", { timeoutMs: 90 }));
  await cluster.advance(90);
  assert.match(get.text!, /failed at 10\.0\.0\.1:1000: etcdserver: no leader/);
  client.close();
});

test("a deadline that the server notices first is explained too", async () => {
  const { cluster, client } = await rig();
  cluster.servers[0]!.behaviour = ({ connection, streamId }) =>
    connection.fail(streamId, 4, "context deadline exceeded");
  const get = failure(client.kv.get("k", { timeoutMs: 90 }));
  await cluster.run();
  assert.match(get.text!, /after 90 ms: no response from 10\.0\.0\.1:1000$/);
  client.close();
});

test("close ends endless loops quietly, and an unfinished read with an error", async () => {
  for (const { cluster, client } of [await rig(), down({ timeoutMs: Infinity })]) {
    cluster.servers[0]!.behaviour = silent;
    const loops = [
      client.watch("k", { progressIntervalMs: 1000 }),
      client.namespace("n/").watch("k"),
      new Election(client, "e").observe(),
      client.kv.rangeStream("k"),
    ].map((loop) => outcome(loop.next()));
    await cluster.advance(20_000);
    client[Symbol.dispose]();
    await cluster.run();
    const states = loops.map(({ state }) => state);
    assert.deepEqual(states, ["done", "done", "done", "Canceled: client is closed"]);
    assert.equal(cluster.pending, 0);
  }
});
