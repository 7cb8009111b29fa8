import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Client } from "../../../src/client/index.ts";
import { skeinProgram, startServer } from "../../compat/ctl/servers.ts";
import { until } from "../../until.ts";
import { freePort } from "../server-process.ts";
import { clientOf, proxied, proxyMetric, RawWatch, watchersAt } from "./rig.ts";
import { type RunningProxy, startProxy } from "./start-proxy.ts";

const SECRET = { key: "secret", prefix: true } as const;
const read = (client: Client): Promise<string | null> =>
  client.kv.getText("secret", { serializable: true });

/** Enables authentication. Alice and Carol may use the key `secret`; Bob may not. */
async function secure(t: TestContext, direct: Client, endpoint: string): Promise<Client> {
  for (const name of ["root", "alice", "bob", "carol"]) {
    await direct.auth.userAdd(name, "pw");
    await direct.auth.roleAdd(name);
    await direct.auth.userGrantRole(name, name);
  }
  for (const role of ["alice", "carol"]) {
    await direct.auth.roleGrantPermission(role, { ...SECRET, type: "readwrite" });
  }
  await direct.auth.enable();
  return clientOf(t, endpoint, { auth: { username: "root", password: "pw" } });
}

async function login(t: TestContext, endpoint: string, name: string): Promise<[Client, string]> {
  const { token } = await clientOf(t, endpoint).auth.authenticate(name, "pw");
  return [clientOf(t, endpoint, { token }), token];
}

async function readUntilHit(proxy: RunningProxy, client: Client): Promise<void> {
  const hits = await proxyMetric(proxy, "cache_hits");
  await until(
    async () => {
      await read(client);
      return (await proxyMetric(proxy, "cache_hits")) > hits;
    },
    { what: "a cache hit" },
  );
}

test("what one user may have, another gets from neither cache, watch nor renewal", async (t) => {
  const { server, proxy, direct, via } = await proxied(t);
  const lease = await direct.lease.grant(600);
  await direct.kv.put("secret", "1", { lease: lease.id });
  await readUntilHit(proxy, via);
  const root = await secure(t, direct, server.endpoint);
  const [alice, aliceToken] = await login(t, proxy.endpoint, "alice");
  const [bob, bobToken] = await login(t, proxy.endpoint, "bob");
  const [carol, carolToken] = await login(t, proxy.endpoint, "carol");
  const refusal = async (token: string): Promise<string> =>
    (await (await RawWatch.open(t, proxy.endpoint, token)).create("secret")).cancelReason;

  await t.test("the cache, after authentication was enabled past the proxy", async () => {
    await assert.rejects(read(via), { code: "UserEmpty" });
    await readUntilHit(proxy, alice);
    await readUntilHit(proxy, carol);
    await assert.rejects(read(bob), { code: "PermissionDenied" });
  });

  await t.test("concurrent reads and renewals", async () => {
    const renew = (client: Client) => client.lease.keepAliveOnce(lease.id);
    for (const call of [read, renew]) {
      const callers = Array.from({ length: 150 }, (_, at) => [alice, bob, via][at % 3]!);
      const results = await Promise.allSettled(callers.map((client) => call(client)));
      const served = results.map(({ status }) => status === "fulfilled");
      assert.deepEqual(
        served,
        callers.map((client) => client === alice),
      );
    }
    const metrics = await (await fetch(`http://${proxy.endpoint}/proxy/metrics`)).text();
    assert.match(metrics, /^skein_grpc_proxy_renewals_coalesced_total [1-9]/m);
  });

  await t.test("equal watches of several users", async () => {
    const watches = await Promise.all(
      [aliceToken, carolToken, bobToken].map((token) => RawWatch.open(t, proxy.endpoint, token)),
    );
    for (const watch of watches) await watch.create("secret");
    await until(async () => (await watchersAt(server)) === 2, { what: "one for each user" });
    await root.kv.put("secret", "2", { lease: lease.id });
    await until(() => watches[0]!.values().length + watches[1]!.values().length === 2, {
      what: "events",
    });
    // This answer comes after anything that Bob was sent.
    assert.match((await watches[2]!.create("secret")).cancelReason, /permission denied/);
    assert.deepEqual(watches[2]!.values(), []);
    assert.match(await refusal(""), /user name is empty/);
  });

  await t.test("after a permission is revoked, or a token invalidated", async () => {
    await readUntilHit(proxy, alice);
    await readUntilHit(proxy, carol);
    assert.equal(await refusal(aliceToken), "");
    await root.auth.roleRevokePermission("alice", SECRET);
    await assert.rejects(read(alice), { code: "PermissionDenied" });
    await assert.rejects(alice.lease.keepAliveOnce(lease.id), { code: "PermissionDenied" });
    assert.match(await refusal(aliceToken), /permission denied/);
    await root.auth.userChangePassword("carol", "other");
    await assert.rejects(read(carol), { code: "InvalidAuthToken" });
    assert.match(await refusal(carolToken), /invalid auth token/);
  });
});

test("an expired token gets no cache hit, nor the rights of the proxy's user", async (t) => {
  const jwt = `--auth-token=jwt,sign-method=HS256,ttl=2s,priv-key=${import.meta.filename}`;
  const own = ["--user=root:pw", "--resolver-prefix=proxies", "--resolver-ttl=60"];
  const { server, proxy, direct, via } = await proxied(t, own, [jwt]);
  const root = await secure(t, direct, proxy.endpoint);
  const [alice, token] = await login(t, proxy.endpoint, "alice");
  const aliceDirect = clientOf(t, server.endpoint, { token });
  await until(
    async () => {
      await read(alice).catch(() => {});
      return read(aliceDirect).then(
        () => false,
        () => true,
      );
    },
    { what: "expiry" },
  );
  await readUntilHit(proxy, root);
  await assert.rejects(read(alice), { code: "InvalidAuthToken" });
  assert.equal((await root.cluster.memberList()).members.length, 1);
  await assert.rejects(via.cluster.memberList(), { code: "UserEmpty" });
  await assert.rejects(read(via), { code: "UserEmpty" });
});

test("--cache-max-staleness: an old check unlocks no new data and no other user", async (t) => {
  const { server, proxy, direct } = await proxied(t, ["--cache-max-staleness=1h"]);
  await direct.kv.put("secret", "old");
  const root = await secure(t, direct, server.endpoint);
  const [alice] = await login(t, proxy.endpoint, "alice");
  const [bob] = await login(t, proxy.endpoint, "bob");
  const [carol] = await login(t, proxy.endpoint, "carol");
  // The entry's watch must be Carol's, or the revocation would drop the entry.
  await readUntilHit(proxy, carol);
  await readUntilHit(proxy, alice);
  await assert.rejects(read(bob), { code: "PermissionDenied" });
  await root.auth.roleRevokePermission("alice", SECRET);
  assert.equal(await read(alice), "old");
  await root.kv.put("secret", "new");
  await until(async () => (await read(carol)) === "new", { what: "the invalidation" });
  await readUntilHit(proxy, carol);
  await assert.rejects(read(alice), { code: "PermissionDenied" });
  const [rootVia] = await login(t, proxy.endpoint, "root");
  await rootVia.auth.roleRevokePermission("carol", SECRET);
  await assert.rejects(read(carol), { code: "PermissionDenied" });
});

test("a resumed watch is checked again, and learns of a compaction behind it", async (t) => {
  const server = await startServer(skeinProgram(), ["--bcrypt-cost=4"]);
  t.after(() => server.kill());
  // The gateway is a link to the member that the test can cut.
  const link = [`--endpoints=${server.endpoint}`, `--listen-addr=127.0.0.1:${await freePort()}`];
  let gateway = await startProxy("gateway", link);
  t.after(() => gateway.kill());
  const proxy = await startProxy("grpc-proxy", [`--endpoints=${gateway.endpoint}`]);
  t.after(() => proxy.kill());
  const root = await secure(t, clientOf(t, server.endpoint), server.endpoint);
  const watchAs = async (name: string): Promise<RawWatch> => {
    const watch = await RawWatch.open(t, proxy.endpoint, (await login(t, proxy.endpoint, name))[1]);
    assert.equal((await watch.create("secret")).canceled, false);
    return watch;
  };
  const alice = await watchAs("alice");
  const carol = await watchAs("carol");
  await gateway.kill();
  await root.auth.roleRevokePermission("alice", SECRET);
  await root.kv.put("secret", "1");
  const { revision } = (await root.kv.put("secret", "2")).header;
  await root.kv.compact(revision);
  gateway = await startProxy("gateway", link);
  await until(() => alice.status !== null && carol.responses.length > 1, { what: "both outcomes" });
  assert.match(alice.status!, /^14 .*could not resume.*permission denied/);
  assert.equal(alice.responses.length, 1);
  assert.equal(carol.responses[1]!.compactRevision, revision);
});
