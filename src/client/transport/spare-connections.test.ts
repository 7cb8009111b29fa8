import assert from "node:assert/strict";
import { test } from "node:test";
import { createWatchResponse, encodeWatchResponseToBytes } from "../../proto/gen/etcdserverpb.ts";
import { Client } from "../index.ts";
import { follow } from "../recipes/follow.ts";
import { FakeCluster, type SeenCall } from "../testing/fake-cluster.ts";
import { answer, outcome, type Rig } from "../testing/rig.ts";

const isWatch = ({ path }: SeenCall): boolean => path.endsWith("/Watch");

/** A connected client, whose members allow `limit` streams and confirm each watch. */
async function limitedRig(members: number, limit: number): Promise<Rig> {
  const cluster = new FakeCluster(members);
  const created = encodeWatchResponseToBytes({ ...createWatchResponse(), created: true });
  for (const server of cluster.servers) {
    server.maxConcurrentStreams = limit;
    server.behaviour = (call) => {
      if (!isWatch(call)) return answer(call);
      call.connection.headersOnly(call.streamId);
      call.connection.send(call.streamId, created);
    };
  }
  const client = new Client({ endpoints: cluster.endpoints, platform: cluster });
  await cluster.run();
  return { cluster, client };
}

test("spare connections are opened on demand, unreported, and closed when idle", async () => {
  const { cluster, client } = await limitedRig(1, 8);
  client.on("connected", () => assert.fail("connected"));
  client.on("disconnected", () => assert.fail("disconnected"));
  const watches = Array.from({ length: 5 }, () => client.watch("k"));
  await cluster.run();
  assert.equal(cluster.openConnections, 1);
  watches.push(...Array.from({ length: 8 }, () => client.watch("k")));
  await cluster.advance(100_000);
  assert.equal(cluster.seen.filter(isWatch).length, 13);
  assert.equal(cluster.openConnections, 3);
  for (const watch of watches) void watch.return();
  await cluster.advance(31_000);
  assert.equal(cluster.openConnections, 1);
  assert.equal(client.reconnections, 0);
  client.close();
  await cluster.run();
  assert.equal(cluster.pending, 0);
});

test("without a further connection, a watch fails with the remedy, and calls go on", async () => {
  const { cluster, client } = await limitedRig(1, 4);
  cluster.servers[0]!.up = false;
  const watches = Array.from({ length: 3 }, () => client.watch("k").next());
  const refused = assert.rejects(watches[2]!, /no stream for a watch.*ECONNREFUSED; raise the/);
  const read = outcome(client.kv.get("k"));
  const write = outcome(client.kv.put("k", "v"));
  await cluster.run();
  assert.equal(read.state, "done");
  await cluster.advance(3000);
  assert.equal(write.state, "done");
  await refused;
  client.close();
});

test("watches leave a frozen member for one whose connection is full", async () => {
  const { cluster, client } = await limitedRig(2, 4);
  for (let count = 0; count < 10; count += 1) client.watch("k");
  await cluster.run();
  cluster.servers[0]!.frozen = true;
  await cluster.advance(15_000);
  const healthy = cluster.seen.filter(
    (call) => isWatch(call) && call.server === cluster.servers[1],
  );
  assert.equal(healthy.length, 10);
  client.close();
});

test("a server that allows no stream gets one spare connection", async () => {
  const { cluster, client } = await limitedRig(1, 0);
  client.watch("k");
  await cluster.advance(10_000);
  assert.equal(cluster.servers[0]!.connects, 2);
  client.close();
});

test("a recipe reads again if a proxy ends its watch, but keeps the connection", async () => {
  const { cluster, client } = await limitedRig(1, 100);
  let reads = 0;
  const read = () => Promise.resolve({ state: ++reads, revision: 0 });
  const states = follow(client, { prefix: "k", read, apply: () => true }, client.closed);
  await states.next();
  outcome(states.next());
  await cluster.run();
  const { connection, streamId } = cluster.seen.find(isWatch)!;
  connection.end(streamId, 14, "the backend is gone");
  await cluster.advance(100);
  assert.equal(reads, 2);
  client.close();
});
