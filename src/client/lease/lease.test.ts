import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createLeaseGrantResponse,
  createLeaseKeepAliveResponse,
  decodeLeaseGrantRequest,
  decodeLeaseKeepAliveRequest,
  decodePutRequest,
  encodeAuthenticateResponseToBytes,
  encodeLeaseGrantResponseToBytes,
  encodeLeaseKeepAliveResponseToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { ErrorCode } from "../../wire/h2/types.ts";
import type { FakeCluster, SeenCall } from "../testing/fake-cluster.ts";
import { answer, outcome, rig, type Rig, silent, unavailable } from "../testing/rig.ts";
import type { KeptLease } from "./kept-lease.ts";

const LEASE = "/etcdserverpb.Lease/";
const ID = -(2n ** 63n);

/** A member with one lease of 6 s. `ttl`: what keep-alives are answered with. */
function member(ttl: () => number): (call: SeenCall) => void {
  return (call) => {
    const { connection, streamId, path, message } = call;
    if (path === `${LEASE}LeaseGrant`) {
      const granted = { ...createLeaseGrantResponse(), id: ID, ttl: 6 };
      connection.reply(streamId, encodeLeaseGrantResponseToBytes(granted));
    } else if (path === `${LEASE}LeaseKeepAlive`) {
      const { id } = decodeLeaseKeepAliveRequest(message, 0, message.length);
      const kept = { ...createLeaseKeepAliveResponse(), id, ttl: ttl() };
      connection.reply(streamId, encodeLeaseKeepAliveResponseToBytes(kept));
    } else answer(call);
  };
}

function keepAlives(cluster: FakeCluster): number {
  return cluster.seen.filter(({ path }) => path === `${LEASE}LeaseKeepAlive`).length;
}

test("a lease that is kept is renewed three times per TTL, until it is released", async () => {
  const { cluster, client } = await rig();
  cluster.servers[0]!.behaviour = member(() => 6);
  const keeping = client.lease.keep(5);
  await cluster.run();
  const lease = await keeping;
  assert.equal(lease.id, ID);
  assert.equal(lease.ttl, 6);
  await cluster.advance(60_000);
  const renewed = keepAlives(cluster);
  assert.ok(renewed >= 29 && renewed <= 31, `${renewed} renewals in a minute`);
  assert.equal(lease.lost, null);
  lease.release();
  await cluster.advance(60_000);
  assert.equal(keepAlives(cluster), renewed);
  client.close();
});

test("a lease with a grace period is renewed and lost by its own, shorter TTL", async () => {
  const { cluster, client } = await rig();
  cluster.servers[0]!.behaviour = member(() => 6);
  const keeping = client.lease.keep(2, { grace: 4 });
  await cluster.run();
  const lease = await keeping;
  const { message } = cluster.seen.find(({ path }) => path === `${LEASE}LeaseGrant`)!;
  assert.equal(decodeLeaseGrantRequest(message, 0, message.length).ttl, 6);
  assert.equal(lease.ttl, 2);
  await cluster.advance(10_000);
  assert.ok(keepAlives(cluster) >= 14, `${keepAlives(cluster)} renewals`);
  assert.equal(lease.lost, null);
  cluster.servers[0]!.behaviour = silent;
  await cluster.advance(2000);
  assert.match(String(lease.lost), /not renewed in time/);
  client.close();
});

for (const validMs of [200, -1]) {
  // With JWT, each change of roles ends the token. A pause before the next renewal could lose the
  // lease.
  test(`a new token is used at once, and only once (it is valid for ${validMs} ms)`, async () => {
    const { cluster, client } = await rig(1, { auth: { username: "ann", password: "secret" } });
    const loginsMs: number[] = [];
    const renew = member(() => 6);
    cluster.servers[0]!.behaviour = (call) => {
      const { connection, streamId, path } = call;
      const nowMs = cluster.monotonicMs();
      if (path.endsWith("/Authenticate")) {
        loginsMs.push(nowMs);
        const token = { header: undefined, token: "jwt" };
        connection.reply(streamId, encodeAuthenticateResponseToBytes(token));
      } else if (path.endsWith("KeepAlive") && nowMs - loginsMs.at(-1)! > validMs)
        connection.fail(streamId, 3, "etcdserver: revision of auth store is old");
      else renew(call);
    };
    const keeping = client.lease.keep(5);
    await cluster.run();
    const lease = await keeping;
    await cluster.advance(20_000);
    assert.equal(lease.lost === null, validMs > 0);
    assert.ok(loginsMs.length < 25, `${loginsMs.length} logins`);
    client.close();
  });
}

for (const hasExpired of [false, true]) {
  test(`a slow grant leaves the lease its whole TTL (it has expired: ${hasExpired})`, async () => {
    const { cluster, client } = await rig();
    const grants = (): number =>
      cluster.seen.filter(({ path }) => path === `${LEASE}LeaseGrant`).length;
    const serve = member(() => (hasExpired && grants() === 1 ? 0 : 6));
    cluster.servers[0]!.behaviour = (call) => {
      const isFirst = call.path === `${LEASE}LeaseGrant` && grants() === 1;
      cluster.startTimer(isFirst ? 5800 : 400, () => serve(call));
    };
    const keeping = client.lease.keep(6);
    await cluster.advance(20_000);
    assert.equal((await keeping).lost, null);
    assert.equal(grants() > 1, hasExpired);
    client.close();
  });
}

test("a lease that the server does not know any more is reported lost once", async () => {
  const { cluster, client } = await rig();
  let ttl = 6;
  cluster.servers[0]!.behaviour = member(() => ttl);
  const keeping = client.lease.keep(5);
  await cluster.run();
  const lease = await keeping;
  const told: string[] = [];
  lease.on("lost", ({ code }) => told.push(code));
  await cluster.advance(10_000);
  ttl = 0;
  await cluster.advance(20_000);
  assert.deepEqual(told, ["LeaseNotFound"]);
  lease.on("lost", ({ code }) => told.push(`later ${code}`));
  assert.deepEqual(told, ["LeaseNotFound", "later LeaseNotFound"]);
  client.close();
});

test("without responses, a lease is lost when its TTL has passed, not before", async () => {
  for (const behaviour of [silent, unavailable]) {
    const { cluster, client } = await rig();
    cluster.servers[0]!.behaviour = member(() => 6);
    const keeping = client.lease.keep(5);
    await cluster.run();
    const lease = await keeping;
    cluster.servers[0]!.behaviour = behaviour;
    await cluster.advance(5500);
    assert.equal(lease.lost, null);
    await cluster.advance(600);
    assert.notEqual(lease.lost, null);
    client.close();
  }
});

test("a member that is silent, or slow, loses no lease that another one renews", async () => {
  const { cluster, client } = await rig(2);
  const renews = member(() => 6);
  for (const server of cluster.servers) server.behaviour = renews;
  const keeping = client.lease.keep(6);
  await cluster.run();
  const lease = await keeping;
  cluster.servers[0]!.behaviour = silent;
  await cluster.advance(60_000);
  assert.equal(lease.lost, null, "one is silent");
  for (const server of cluster.servers) {
    server.behaviour = (call) => void cluster.startTimer(1800, () => renews(call));
  }
  await cluster.advance(60_000);
  assert.equal(lease.lost, null, "both are slow");
  lease.release();
  client.close();
});

test("a renewal counts however late its answer is, as long as the lease lives", async () => {
  // A renewal is sent after 2 of the 6 s, and its answer has to last until the next one arrives.
  for (const delayMs of [500, 1100, 2100, 2900]) {
    const { cluster, client } = await rig();
    const renews = member(() => 6);
    cluster.servers[0]!.behaviour = renews;
    const keeping = client.lease.keep(6);
    await cluster.run();
    const lease = await keeping;
    cluster.servers[0]!.behaviour = (call) => void cluster.startTimer(delayMs, () => renews(call));
    await cluster.advance(60_000);
    assert.equal(lease.lost, null, `answers take ${delayMs} ms`);
    assert.ok(keepAlives(cluster) <= 60, "a slow member gets at most twice the renewals");
    cluster.servers[0]!.behaviour = silent;
    await cluster.advance(6000);
    assert.notEqual(lease.lost, null, "the TTL counts from the request, and not from its answer");
    client.close();
    await cluster.run();
    assert.equal(cluster.pending, 0);
  }
});

test("a listener that throws does not block the other listeners", async () => {
  const { cluster, client } = await rig();
  let ttl = 6;
  cluster.servers[0]!.behaviour = member(() => ttl);
  const keeping = client.lease.keep(5);
  await cluster.run();
  const lease = await keeping;
  const told: string[] = [];
  const fault = new Error("of the listener");
  lease.on("lost", () => {
    throw fault;
  });
  lease.on("lost", ({ code }) => told.push(code));
  ttl = 0;
  // It comes out of the event loop, as from any other callback, and out of no promise.
  await assert.rejects(cluster.advance(3000), fault);
  await cluster.advance(1000);
  assert.deepEqual(told, ["LeaseNotFound"]);
  client.close();
});

test("put with a ttl has a lease of its own, which goes when the put is refused", async () => {
  const { cluster, client } = await rig();
  const grants = member(() => 6);
  cluster.servers[0]!.behaviour = grants;
  const put = outcome(client.kv.put("k", "v", { ttl: 5 }));
  await cluster.run();
  assert.equal(put.state, "done");
  const seen = cluster.seen.find(({ path }) => path.endsWith("/Put"))!.message;
  assert.equal(decodePutRequest(seen, 0, seen.length).lease, ID);
  cluster.servers[0]!.behaviour = (call) => {
    if (call.path.endsWith("/Put"))
      call.connection.fail(call.streamId, 8, "etcdserver: too many requests");
    else grants(call);
  };
  const refused = outcome(client.kv.put("k", "v", { ttl: 5 }));
  await cluster.run();
  assert.match(refused.state!, /etcdserver: too many requests/);
  assert.equal(cluster.seen.at(-1)!.path, `${LEASE}LeaseRevoke`);
  const both = outcome(client.kv.put("k", "v", { ttl: 5, lease: 3n }));
  await cluster.run();
  assert.match(both.state!, /a lease or a ttl/);
  client.close();
});

test("a put with a ttl keeps its lease if it may have been applied", async () => {
  const { cluster, client } = await rig();
  const [server] = cluster.servers;
  const grants = member(() => 6);
  server!.behaviour = (call) => {
    if (call.path.endsWith("/Put")) server!.up = false;
    if (server!.up) grants(call);
    else call.connection.drop("gone");
  };
  const inDoubt = outcome(client.kv.put("k", "v", { ttl: 5 }));
  await cluster.run();
  assert.match(inDoubt.state!, /^Unavailable/);
  server!.up = true;
  await cluster.advance(4000);
  assert.equal(cluster.seen.at(-1)!.path, "/etcdserverpb.KV/Put", "after a lost connection");
  server!.behaviour = (call) => (call.path.endsWith("/Put") ? silent() : grants(call));
  const ending = new AbortController();
  const ended = outcome(client.kv.put("k", "v", { ttl: 5, signal: ending.signal }));
  await cluster.run();
  ending.abort();
  await cluster.run();
  assert.match(ended.state!, /^Canceled/);
  assert.equal(cluster.seen.at(-1)!.path, "/etcdserverpb.KV/Put", "after a cancellation");
  client.close();
});

test("a refused put with a ttl waits for the revocation only until its timeout", async () => {
  const { cluster, client } = await rig();
  const grants = member(() => 6);
  cluster.servers[0]!.behaviour = (call) => {
    const { connection, streamId, path } = call;
    if (path.endsWith("/Put")) connection.fail(streamId, 7, "etcdserver: permission denied");
    else if (!path.endsWith("/LeaseRevoke")) grants(call);
  };
  const ending = new AbortController();
  const options = { ttl: 3600, timeoutMs: 1000 };
  const limited = outcome(client.kv.put("k", "v", options));
  const ended = outcome(client.kv.put("k", "v", { ttl: 3600, signal: ending.signal }));
  await cluster.run();
  ending.abort();
  await cluster.advance(2000);
  assert.match(ended.state!, /^PermissionDenied/);
  assert.match(limited.state!, /^PermissionDenied/);
  client.close();
});

/** A member that grants ids from 1 on and answers keep-alives on the stream they came on. */
function streaming(
  open: Map<object, number>,
  ttl: (id: bigint) => number,
): (call: SeenCall) => void {
  let last = 0n;
  return (call) => {
    const { connection, streamId, path, message, headers } = call;
    if (path === `${LEASE}LeaseGrant`) {
      const granted = { ...createLeaseGrantResponse(), id: ++last, ttl: 6 };
      connection.reply(streamId, encodeLeaseGrantResponseToBytes(granted));
    } else if (path === `${LEASE}LeaseKeepAlive`) {
      if (!open.has(headers)) connection.headersOnly(streamId);
      open.set(headers, streamId);
      const { id } = decodeLeaseKeepAliveRequest(message, 0, message.length);
      const kept = { ...createLeaseKeepAliveResponse(), id, ttl: ttl(id) };
      if (kept.ttl >= 0) connection.send(streamId, encodeLeaseKeepAliveResponseToBytes(kept));
      else connection.end(streamId, 7, "etcdserver: permission denied");
    } else answer(call);
  };
}

async function keepMany({ client, cluster }: Rig, count: number): Promise<readonly KeptLease[]> {
  const keeping = Promise.all(Array.from({ length: count }, () => client.lease.keep(6)));
  await cluster.run();
  return await keeping;
}

test("all leases of a client are renewed on one stream, which ends with the last", async () => {
  const world = await rig();
  const { cluster, client } = world;
  const open = new Map<object, number>();
  cluster.servers[0]!.behaviour = streaming(open, () => 6);
  const leases = await keepMany(world, 50);
  await cluster.advance(60_000);
  assert.ok(leases.every(({ lost }) => lost === null));
  assert.ok(keepAlives(cluster) >= 50 * 29);
  assert.equal(open.size, 1);
  assert.equal(cluster.seen.at(-1)!.headers.get("hasleader"), "true");
  const [connection] = cluster.servers[0]!.connections;
  for (const lease of leases) lease.release();
  await cluster.run();
  assert.deepEqual(connection!.resets, [...open.values()]);
  // The watchdog stops at its next tick.
  await cluster.advance(200);
  assert.equal(cluster.pending, 0);
  client.close();
});

test("a lease that may not be renewed is the only one that is lost", async () => {
  const world = await rig();
  const { cluster, client } = world;
  const serve = streaming(new Map(), (id) => (id === 3n ? -1 : 6));
  cluster.servers[0]!.behaviour = serve;
  const leases = await keepMany(world, 5);
  // All have asked when the first is answered.
  cluster.servers[0]!.behaviour = (call) => void cluster.startTimer(10, () => serve(call));
  await cluster.advance(20_000);
  assert.deepEqual(
    leases.filter(({ lost }) => lost !== null),
    [leases[2]],
  );
  client.close();
});

test("a stream that breaks loses no lease", async () => {
  const world = await rig();
  const { cluster, client } = world;
  cluster.servers[0]!.behaviour = streaming(new Map(), () => 6);
  const leases = await keepMany(world, 5);
  for (let i = 0; i < 10; i++) {
    await cluster.advance(1700);
    for (const connection of cluster.servers[0]!.connections) connection.drop("reset by peer");
  }
  assert.deepEqual(
    leases.map(({ lost }) => lost),
    leases.map(() => null),
  );
  client.close();
});

test("a renewal that a proxy cancels is retried", async () => {
  const { cluster, client } = await rig();
  let cancelled = 0;
  const serve = member(() => 6);
  cluster.servers[0]!.behaviour = (call) => {
    const isFirst = call.path === `${LEASE}LeaseKeepAlive` && cancelled === 0;
    if (!isFirst) return serve(call);
    cancelled += 1;
    call.connection.reset(call.streamId, ErrorCode.cancel);
  };
  const keeping = client.lease.keep(6);
  await cluster.run();
  const lease = await keeping;
  await cluster.advance(60_000);
  assert.equal(cancelled, 1);
  assert.equal(lease.lost, null);
  client.close();
});

test("closing the client ends its leases without the event lost, and leaves no timer", async () => {
  const world = await rig();
  const { cluster, client } = world;
  cluster.servers[0]!.behaviour = streaming(new Map(), () => 6);
  const [lease] = await keepMany(world, 1);
  await cluster.advance(3000);
  const told: string[] = [];
  lease!.on("lost", () => told.push("lost")).on("closed", () => told.push("closed"));
  client.close();
  await cluster.run();
  lease!.on("lost", () => told.push("lost later"));
  assert.deepEqual(told, ["closed"]);
  assert.equal(lease!.lost?.code, "Canceled");
  assert.equal(cluster.pending, 0);
});

test("a lease that is granted as the client is closed keeps no timer", async () => {
  const { cluster, client } = await rig();
  const serve = member(() => 6);
  cluster.servers[0]!.behaviour = (call) => {
    serve(call);
    // Before anybody has heard of the answer.
    cluster.defer(() => cluster.defer(() => client.close()));
  };
  const keeping = client.lease.keep(6);
  const kept = outcome(keeping);
  await cluster.run();
  await cluster.advance(100);
  assert.equal(kept.state, "done");
  assert.equal((await keeping).lost?.code, "Canceled");
  assert.equal(cluster.pending, 0);
});

test("a process that was suspended too long finds its lease lost at once", async () => {
  const world = await rig();
  const { cluster, client } = world;
  cluster.servers[0]!.behaviour = streaming(new Map(), () => 6);
  const [lease] = await keepMany(world, 1);
  const why = (): string | undefined => lease!.lost?.code;
  cluster.stall(5999);
  assert.equal(why(), undefined);
  cluster.stall(1);
  assert.equal(why(), "DeadlineExceeded");
  client.close();
});
