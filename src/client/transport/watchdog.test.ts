import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, ClientOptions, EtcdError } from "../index.ts";
import { answer, outcome, rig, silent } from "../testing/rig.ts";
import { WatchModel } from "../testing/watch-model.ts";

const PROBE = /\/(?:MemberList|Range)$/u;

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
  const costly = outcome(client.kv.compact(1));
  await cluster.advance(5500);
  assert.equal(write.state, undefined);
  await cluster.advance(1500);
  assert.equal(read.state, "done");
  assert.match(write.state!, /^Unavailable: .*no answer for 6 s.*outcome of the write is unknown/);
  assert.equal(costly.state, undefined);
  await cluster.advance(34_000);
  assert.match(costly.state!, /^Unavailable: .*no answer for 40 s/);
  assert.equal(cluster.seen.length, 1);
  assert.deepEqual(events, [
    "disconnected 10.0.0.1:1000 no answer for 6 s",
    "connected 10.0.0.1:1000",
  ]);
});

const put = (client: Client) => client.kv.put("k", "v");
const PINGS = { timeMs: 10_000, timeoutMs: 5000, withoutStream: false };
const FROZEN_WRITES: [
  name: string,
  failsAfterMs: number,
  write: (client: Client) => Promise<unknown>,
  options?: ClientOptions,
][] = [
  ["a put", 3000, put],
  ["a put with a long time limit", 3000, put, { timeoutMs: 60_000 }],
  ["a deletion", 3000, (client) => client.kv.delete("k")],
  ["a put that may still be on its way", 13_000, (c) => c.kv.put("k", "v".repeat(640_000))],
  ["a put of a client with pings", 15_000, put, { keepalive: PINGS }],
  ["a put of a client without keepalives", 30_000, put, { keepalive: null }],
];

for (const [name, failsAfterMs, write, options] of FROZEN_WRITES) {
  test(`at a frozen member, ${name} is sent once and fails in ${failsAfterMs} ms`, async () => {
    const { cluster, client } = await rig(2, options);
    for (const connection of cluster.servers[0]!.connections) connection.receive = silent;
    const errors: EtcdError[] = [];
    // Calls go round-robin, so each member gets one write.
    for (const _ of cluster.servers) write(client).catch((error: EtcdError) => errors.push(error));
    await cluster.advance(failsAfterMs - 500);
    assert.equal(errors.length, 0);
    await cluster.advance(1000);
    assert.equal(errors[0]?.mayHaveApplied, true);
    assert.equal(cluster.seen.filter(({ path }) => path.includes(".KV/")).length, 1);
  });
}

test("a write keeps waiting at a slow member that answers keepalives", async () => {
  const { cluster, client } = await rig(2);
  cluster.servers[0]!.behaviour = (call) => {
    if (call.path.endsWith("Put")) cluster.startTimer(20_000, () => answer(call));
  };
  const writes = outcome(Promise.all([put(client), put(client)]));
  await cluster.advance(21_000);
  assert.equal(writes.state, "done");
});

test("a connection with an idle watch is probed every five seconds, and no other", async () => {
  const { cluster, client } = await rig(2);
  new WatchModel(cluster).revision = 100;
  const probes = (): number => cluster.seen.filter(({ path }) => PROBE.test(path)).length;
  outcome(client.watch("k").next());
  await cluster.advance(4000);
  const before = probes();
  await cluster.advance(5000);
  assert.equal(probes(), before + 1);
});

test("a silent connection keeps a watch that cannot move, and loses its other calls", async () => {
  const { cluster, client } = await rig(1, { timeoutMs: Infinity });
  const model = new WatchModel(cluster);
  const batch = outcome(client.watch("k").next());
  await cluster.advance(1000);
  cluster.servers[0]!.frozen = true;
  const compaction = outcome(client.kv.compact(1));
  await cluster.advance(45_000);
  assert.match(compaction.state!, /no answer for 40 s/);
  cluster.servers[0]!.frozen = false;
  model.put();
  await cluster.advance(10_000);
  assert.equal(batch.state, "done");
  assert.equal(cluster.seen.filter(({ path }) => path.endsWith("/Watch")).length, 1);
});
