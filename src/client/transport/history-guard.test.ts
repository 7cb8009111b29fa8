import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { sized } from "../../base/testing/tier.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import * as skein from "../../proto/gen/skeinpb.ts";
import { Client } from "../index.ts";
import { FakeCluster, type SeenCall } from "../testing/fake-cluster.ts";
import { outcome, unavailable } from "../testing/rig.ts";

const { PRIMARY, STANDBY } = skein.FederationRole;
const GOOD = {
  lineage: 7,
  epoch: 2,
  revision: 25,
  role: PRIMARY as number,
  serving: true,
  fenced: false,
};
/** How a cluster differs from `GOOD`. A linearizable read applies `afterRead`. */
type State = Partial<typeof GOOD> & { afterRead?: State; error?: [number, string] };
const WIPED: State = { lineage: 0, epoch: 0, revision: 1, role: 0, serving: false };
const CUT_OFF: State = { role: STANDBY, serving: false };
const REFUSED = /^ClusterHistory: the cluster at 10.0.0.1:1000/u;

function respond(call: SeenCall, given: State): void {
  const { path, connection, streamId } = call;
  if (path.endsWith("TimeToLive")) {
    if (given.serving === false && given.role !== 0) return unavailable(call);
    Object.assign(given, given.afterRead);
  }
  const state = { ...GOOD, ...given };
  const header = { ...pb.createResponseHeader(), revision: state.revision };
  let reply = pb.encodeCompactionResponseToBytes({ header });
  if (path.endsWith("Federation/Status")) {
    if (state.error) return connection.fail(streamId, ...state.error);
    const status = { ...skein.createFederationStatus(), ...state, header };
    reply = skein.encodeFederationStatusToBytes(status as skein.FederationStatus);
  } else if (/LeaseGrant|LeaseKeepAlive/u.test(path)) {
    reply = pb.encodeLeaseKeepAliveResponseToBytes({ header, id: 1n, ttl: 30 });
  } else if (path.endsWith("RangeStream")) {
    const rangeResponse = { ...pb.createRangeResponse(), header };
    reply = pb.encodeRangeStreamResponseToBytes({ rangeResponse });
  }
  connection.reply(streamId, reply);
}

/** A client of clusters with one member each. A null state is a cluster that is down. */
function world(t: TestContext, ...states: (State | null)[]) {
  const net = new FakeCluster(states.length);
  const restart = (at: number, state: State | null): State => {
    const server = net.servers[at]!;
    const own = { ...state };
    for (const connection of server.connections) connection.drop("restart");
    server.up = state !== null;
    server.behaviour = (call) => respond(call, own);
    net.seen.length = 0;
    return own;
  };
  states.forEach((state, at) => restart(at, state));
  const client = new Client({ clusters: net.endpoints, platform: net });
  t.after(async () => {
    client.close();
    await net.run();
    assert.equal(net.pending, 0);
    assert.equal(net.openConnections, 0);
  });
  const run = async (call: (client: Client) => Promise<unknown>, waitMs = 4000) => {
    await net.run();
    const result = outcome(call(client));
    await net.advance(waitMs);
    return result.state ?? "waiting";
  };
  /** The number of calls at each cluster since the last restart, without checks and probes. */
  const counts = (): number[] => {
    const calls = net.seen.filter(({ path }) => !/Federation|TimeToLive/u.test(path));
    return net.servers.map((server) => calls.filter((call) => call.server === server).length);
  };
  return { net, restart, run, counts };
}

const put = (client: Client) => client.kv.put("k", "v");
const getOld = (client: Client) => client.kv.range("k", { serializable: true });
const CALLS: Record<string, (client: Client) => Promise<unknown>> = {
  put,
  getOld,
  get: (client) => client.kv.range("k"),
  hurried: (client) => client.kv.put("k", "v", { timeoutMs: 300 }),
  stream: (client) => client.kv.rangeStream("k").next(),
  watch: (client) => client.watch("k", { progressNotify: true }).next(),
  revoke: (client) => client.lease.revoke(1n),
  raw: (client) => client.call("/v3lockpb.Lock/Unlock", new Uint8Array(0)),
};
const LOSSES: Record<string, State> = {
  wiped: WIPED,
  "restored with a higher revision": { ...WIPED, revision: 1000 },
  "in another federation": { lineage: 8, epoch: 9, revision: 1000 },
  "rolled back": { revision: 24 },
  "rolled back to an earlier epoch": { epoch: 1 },
  "the standby of a primary that was rolled back": { role: STANDBY, revision: 24 },
  fenced: { fenced: true, serving: false },
};

for (const [loss, state] of Object.entries(LOSSES)) {
  test(`a cluster that is ${loss} gets no call of any kind`, async (t) => {
    for (const [name, call] of sized({
      quick: Object.entries(CALLS).slice(0, 2),
      full: Object.entries(CALLS),
    })) {
      const { restart, run, counts } = world(t, {}, CUT_OFF);
      assert.equal(await run(call), "done", name);
      restart(0, state);
      assert.match(await run(call), REFUSED, name);
      assert.equal(await run((client) => client.federation.promote()), "done");
      assert.deepEqual(counts(), [0, 0], name);
      restart(1, { epoch: 3, revision: 2 ** 36 });
      assert.equal(await run(put), "done", name);
      assert.deepEqual(counts(), [0, 1], name);
    }
  });

  test(`the client does not move to a cluster that is ${loss}`, async (t) => {
    const { restart, run, counts } = world(t, {}, state, { role: STANDBY });
    await run(put);
    restart(0, state);
    assert.equal(await run(put), "done");
    assert.deepEqual(counts(), [0, 0, 1]);
  });
}

test("a roll-back stays refused when the revision rises, until the data is back", async (t) => {
  const { restart, run } = world(t, {});
  await run(put);
  const state = restart(0, { revision: 3 });
  assert.match(await run(put), /is at revision 3, but this client has seen 25/u);
  state.revision = 100;
  assert.match(await run(put), REFUSED);
  restart(0, {});
  assert.equal(await run(put), "done");
});

test("a member that lags is used at once, also while another cluster is down", async (t) => {
  const { restart, run } = world(t, {}, null);
  assert.equal(await run(put, 0), "done");
  for (const state of [{ revision: 3 }, { epoch: 1, role: STANDBY }, WIPED]) {
    await run(put);
    restart(0, { ...state, afterRead: GOOD });
    assert.equal(await run(put, 0), "done");
  }
});

test("without a linearizable read, only a standby may answer with older data", async (t) => {
  for (const [state, expected] of [
    [{ serving: false }, ["done", "done"]],
    [{ ...CUT_OFF, revision: 3 }, ["done", "waiting"]],
    [{ serving: false, revision: 3 }, ["waiting", "waiting"]],
  ] as const) {
    const { restart, run } = world(t, {}, null);
    await run(put);
    restart(0, state);
    assert.deepEqual([await run(getOld), await run(put)], expected);
  }
});

test("a new client waits for the lineage of a slow second cluster", async (t) => {
  const { net, run, counts } = world(t, WIPED, null);
  net.startTimer(1100, () => void (net.servers[1]!.up = true));
  assert.equal(await run(put), "done");
  assert.deepEqual(counts(), [0, 1]);
});

test("a cluster without a lineage is used until only another one has a lineage", async (t) => {
  const etcd: State = { ...WIPED, error: [12, "unknown service"] };
  for (const [state, isFederated] of [
    [WIPED, true],
    [WIPED, false],
    [etcd, false],
  ] as const) {
    const { net, restart, run } = world(t, null, null);
    const first = restart(0, state);
    assert.equal(await run(put), "done");
    const connections = [...net.servers[0]!.connections];
    if (isFederated) Object.assign(first, GOOD);
    restart(1, CUT_OFF);
    await net.advance(5000);
    assert.match(await run(put), isFederated ? /done/u : REFUSED);
    assert.equal(
      connections.every(({ alive }) => alive),
      isFederated,
    );
  }
});

test("a kept lease is not renewed at a wiped cluster", async (t) => {
  const { net, restart, run, counts } = world(t, {}, null);
  assert.equal(await run((client) => client.lease.keep(30)), "done");
  restart(0, WIPED);
  await net.advance(15_000);
  assert.deepEqual(counts(), [0, 0]);
  restart(0, {});
  await net.advance(2000);
  assert.ok(net.seen.some(({ path }) => path.endsWith("LeaseKeepAlive")));
});

test("one wiped member gets no calls, and the rest of its cluster stays in use", async () => {
  const net = new FakeCluster(3);
  for (const [at, server] of net.servers.entries()) {
    server.behaviour = (call) => respond(call, at === 1 ? WIPED : {});
  }
  using client = new Client({ clusters: [net.endpoints], platform: net });
  await net.advance(3000);
  const result = outcome(Promise.all(net.servers.map(() => put(client))));
  await net.run();
  assert.equal(result.state, "done");
  assert.ok(!net.seen.some(({ path, server }) => path.endsWith("Put") && server.port === 1001));
});

test("a call reports that the check lacked a login", async (t) => {
  const { run } = world(t, { error: [3, "etcdserver: user name is empty"] }, null);
  assert.match(await run(put), /^UserEmpty/u);
});
