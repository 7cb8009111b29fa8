import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client } from "../index.ts";
import { answer, outcome, rig, silent } from "../testing/rig.ts";

function eventsOf(client: Client): string[] {
  const events: string[] = [];
  for (const type of ["connected", "disconnected", "slow", "recovered"] as const) {
    client.on(type, ({ endpoint, reason }) => events.push(`${type} ${endpoint} ${reason}`.trim()));
  }
  return events;
}

test("a long call on a healthy member is neither moved nor ended", async () => {
  const { cluster, client } = await rig(3);
  const events = eventsOf(client);
  for (const server of cluster.servers) {
    server.behaviour = (call) => (call.path.endsWith("Range") ? silent() : answer(call));
  }
  const read = outcome(client.kv.get("k", { timeoutMs: Infinity }));
  await cluster.advance(2000);
  cluster.stall(60_000);
  await cluster.advance(45_000);
  assert.equal(read.state, undefined);
  assert.deepEqual(events, []);
  assert.equal(cluster.seen.length, 2);
});

test("a read that blocks every member that it reaches still ends", async () => {
  const { cluster, client } = await rig(3);
  for (const server of cluster.servers) {
    let busyUntilMs = 0;
    server.behaviour = (call) => {
      if (call.path.endsWith("Range")) busyUntilMs = cluster.monotonicMs() + 1200;
      cluster.startTimer(busyUntilMs - cluster.monotonicMs(), () => answer(call));
    };
  }
  const read = outcome(client.kv.get("k"));
  await cluster.advance(5000);
  assert.equal(read.state, "done");
});

test("timeouts shorter than a tick set a member aside too, until it answers", async () => {
  const { cluster, client } = await rig(2);
  const events = eventsOf(client);
  cluster.servers[0]!.behaviour = silent;
  for (let ms = 0; ms < 2000; ms += 100) {
    const put = outcome(client.kv.put("k", "v", { timeoutMs: 50 }));
    await cluster.advance(100);
    if (ms >= 1000) assert.equal(put.state, "done");
  }
  cluster.servers[0]!.behaviour = answer;
  await cluster.advance(3000);
  assert.deepEqual(events, ["slow 10.0.0.1:1000", "recovered 10.0.0.1:1000"]);
  assert.equal(cluster.pending, 0);
});

test("a silent connection to the only endpoint is replaced, and only its read moves", async () => {
  const { cluster, client } = await rig(1, { timeoutMs: Infinity });
  const events = eventsOf(client);
  for (const connection of cluster.servers[0]!.connections) connection.receive = silent;
  const read = outcome(client.kv.get("k"));
  const write = outcome(client.kv.put("k", "v"));
  await cluster.advance(7000);
  assert.equal(read.state, "done");
  assert.equal(write.state, undefined);
  await cluster.advance(34_000);
  assert.match(write.state!, /^Unavailable: .*no answer for 40 s/);
  assert.equal(cluster.seen.length, 1);
  assert.deepEqual(events, [
    "disconnected 10.0.0.1:1000 no answer for 6 s",
    "connected 10.0.0.1:1000",
  ]);
});
