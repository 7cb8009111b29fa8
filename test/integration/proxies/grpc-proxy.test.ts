import assert from "node:assert/strict";
import { test } from "node:test";
import { compare, Mutex, ops } from "../../../src/client/index.ts";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { skeinProgram, startServer } from "../../compat/ctl/servers.ts";
import { Wire } from "../../compat/differential/wire.ts";
import { until } from "../../until.ts";
import { must } from "../abuse/fixture.ts";
import { spawnServer, withTempDir } from "../program.ts";
import { freePort, freePorts } from "../server-process.ts";
import { clientOf, proxied, proxyMetric, RawWatch, watchersAt } from "./rig.ts";
import { startProxy } from "./start-proxy.ts";

const numbers = (count: number): string[] => Array.from({ length: count }, (_, at) => `${at}`);

test("merged watches", async (t) => {
  const { server, proxy, direct, via } = await proxied(t);
  const hasWatchers = (count: number): Promise<void> =>
    until(async () => (await watchersAt(server)) === count, { what: `${count} watchers` });

  await t.test("thousands of watchers of one key are one watcher at the member", async (sub) => {
    const opening = Array.from({ length: 50 }, () => RawWatch.open(sub, proxy.endpoint));
    const watches = await Promise.all(opening);
    // More than the resets that a member accepts in a burst.
    await Promise.all(watches.map((watch) => watch.create("popular", 0, 60)));
    await hasWatchers(1);
    assert.equal(await proxyMetric(proxy, "watchers_coalescing"), 2999);
    await direct.kv.put("popular", "x");
    await until(() => watches.every((watch) => watch.values().length === 60));
    for (const watch of watches) watch.close();
    await hasWatchers(0);
  });

  await t.test("watchers that join during writes get every event once", async (sub) => {
    const first = (await direct.kv.put("busy", "0")).header.revision;
    const watch = await RawWatch.open(sub, proxy.endpoint);
    const all = numbers(300);
    const writing = (async () => {
      for (const value of all.slice(1)) await direct.kv.put("busy", value);
    })();
    const starts: number[] = [];
    for (let i = 0; i < 20; i++) {
      const start = i % 2 === 0 ? first + 5 * i : 0;
      const { header } = await watch.create("busy", start);
      starts.push((start || header!.revision + 1) - first);
    }
    await writing;
    await direct.kv.put("busy", "end");
    for (const [id, start] of starts.entries()) {
      await until(() => watch.values(BigInt(id)).at(-1) === "end", { what: "the last event" });
      assert.deepEqual(watch.values(BigInt(id)), [...all.slice(start), "end"]);
    }
    await hasWatchers(1);
  });

  await t.test("a slow client delays nobody and loses nothing", async (sub) => {
    const fast = await RawWatch.open(sub, proxy.endpoint);
    const { header } = await fast.create("large");
    const slow = via.watch("large", { startRevision: header!.revision + 1 });
    const firstBatch = slow.next();
    await until(async () => (await proxyMetric(proxy, "watchers_coalescing")) === 1);
    const values = numbers(30);
    for (const value of values) await direct.kv.put("large", value.padEnd(1_000_000));
    await until(() => fast.values().length === values.length, { what: "all events" });
    assert.equal(await proxyMetric(proxy, "watchers_coalescing"), 0);
    const seen = (await firstBatch).value!.events.map(({ kv }) => kv.text().trim());
    for await (const { events } of slow) {
      seen.push(...events.map(({ kv }) => kv.text().trim()));
      if (seen.length >= values.length) break;
    }
    assert.deepEqual(seen, values);
  });

  await t.test("a new watcher does not inherit a slow client's compacted backlog", async (sub) => {
    await via.watch("backlog", { createdNotify: true }).next();
    for (const value of numbers(30)) await direct.kv.put("backlog", value.padEnd(1_000_000));
    await direct.kv.compact((await direct.kv.put("other", "")).header.revision);
    const fresh = await RawWatch.open(sub, proxy.endpoint);
    await fresh.create("backlog");
    await direct.kv.put("backlog", "new");
    await until(() => fresh.responses.length > 1, { what: "a response" });
    assert.deepEqual(fresh.values(), ["new"]);
  });
});

test("the cache, and shutdown", async (t) => {
  const { proxy, direct, via } = await proxied(t);

  await t.test("a hit has the current revision, and a write past the proxy is seen", async () => {
    const read = () => via.kv.range("cached/", { prefix: true, serializable: true });
    for (const value of numbers(20)) {
      await direct.kv.put("cached/a", value);
      assert.equal((await read()).kvs[0]!.text(), value);
    }
    const hits = await proxyMetric(proxy, "cache_hits");
    await until(
      async () => {
        const { revision } = (await direct.kv.put("other", "")).header;
        await direct.kv.compact(revision);
        assert.equal((await read()).header.revision, revision);
        return (await proxyMetric(proxy, "cache_hits")) > hits;
      },
      { what: "a hit after another key was written" },
    );
  });

  await t.test("SIGTERM ends watches with Unavailable", async (sub) => {
    const watch = await RawWatch.open(sub, proxy.endpoint);
    await watch.create("k");
    proxy.program.kill("SIGTERM");
    assert.equal((await proxy.program.exited).signal, "SIGTERM");
    await until(() => watch.status !== null, { what: "the status" });
    assert.equal(watch.status, "14 etcdserver: server stopped");
  });
});

test("a namespace applies to requests and responses, and proxies list each other", async (t) => {
  const flags = ["--namespace=ns/", "--resolver-prefix=proxies", "--resolver-ttl=60"];
  const { server, direct, via, proxy } = await proxied(t, [...flags, "--advertise-client-url=a:1"]);
  const { id } = await via.lease.grant(600);
  await direct.kv.put("outside", "x", { lease: id });
  const { revision } = (await via.kv.put("x", "1", { lease: id })).header;
  assert.equal(await direct.kv.getText("ns/x"), "1");
  assert.deepEqual(await via.kv.keys("o"), []);
  const { keys } = await via.lease.timeToLive(id, { keys: true });
  assert.deepEqual(
    keys.map((key) => Buffer.from(key).toString()),
    ["x"],
  );
  const txn = await via.kv.runTxn({ success: [ops.txn({ success: [ops.get("x")] })] });
  assert.match(JSON.stringify(txn), /"key":"x"/);
  assert.equal((await via.kv.rangeStream("x").next()).value!.kvs[0]!.keyText(), "x");
  const batch = await via.watch("x", { startRevision: revision }).next();
  assert.equal(batch.value!.events[0]!.kv.keyText(), "x");

  await t.test("locks and elections share their keys with a client-side mutex", async (sub) => {
    const wire = await Wire.connect(proxy.endpoint);
    sub.after(() => wire.close());
    const call = (name: string, request: object) => must(wire, "", name, request);
    const keyOf = (name: string): string => `${name}/${id.toString(16)}`;
    const lease = String(id);

    const { key } = await call("Lock", { name: btoa("l"), lease });
    assert.equal(key, btoa(keyOf("l")));
    assert.equal(await new Mutex(via, "l").tryLock(), null);
    await call("Unlock", { key });
    assert.equal(await direct.kv.exists(`ns/${keyOf("l")}`), false);

    const name = btoa("e");
    const { leader } = await call("Campaign", { name, lease, value: btoa("one") });
    assert.partialDeepStrictEqual(leader, { name, key: btoa(keyOf("e")) });
    await call("Proclaim", { leader, value: btoa("two") });
    assert.equal(await direct.kv.getText(`ns/${keyOf("e")}`), "two");
    for (const method of ["Leader", "Observe"]) {
      const { kv } = await call(method, { name });
      assert.partialDeepStrictEqual(kv, { key: btoa(keyOf("e")), value: btoa("two") });
    }
    await call("Resign", { leader });
    assert.equal(await direct.kv.exists(`ns/${keyOf("e")}`), false);
  });

  const own = [`--endpoints=${server.endpoint}`, "--advertise-client-url=b:2"];
  const other = await startProxy("grpc-proxy", [...flags, ...own]);
  t.after(() => other.kill());
  const listed = async (): Promise<string> =>
    (await via.cluster.memberList()).members.flatMap(({ clientURLs }) => clientURLs).join();
  await until(async () => (await listed()) === "a:1,b:2", { what: "both proxies" });
  other.program.kill("SIGTERM");
  await other.program.exited;
  assert.equal(await listed(), "a:1");

  const get = (path: string): Promise<Response> => fetch(`http://${proxy.endpoint}${path}`);
  assert.match(await (await get("/metrics")).text(), /^etcd_server_has_leader 1$/m);
  await until(async () => (await get("/health")).ok, { what: "health" });
  await server.kill();
  assert.equal((await get("/health")).status, 503);
});

test("a watch outlives its member, with endpoints from the member list", async (t) => {
  const peers = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  const cluster = `--initial-cluster=${peers.map((url, at) => `m${at}=${url}`).join()}`;
  const members = await Promise.all(
    peers.map(async (url, at) => {
      const urls = [`--listen-peer-urls=${url}`, `--initial-advertise-peer-urls=${url}`];
      const member = await startServer(skeinProgram(), [`--name=m${at}`, cluster, ...urls]);
      t.after(() => member.kill());
      return member;
    }),
  );
  const proxy = await startProxy("grpc-proxy", [
    `--endpoints=${members[0]!.endpoint}`,
    "--endpoints-auto-sync-interval=100ms",
    "--experimental-serializable-ordering",
  ]);
  t.after(() => proxy.kill());
  await proxy.program.saw(/"endpoints":\[[^,]+,[^,]+,[^,]+\].*updated the endpoints/);
  const watch = await RawWatch.open(t, proxy.endpoint);
  await watch.create("k", 0, 2);
  const via = clientOf(t, proxy.endpoint);
  await via.kv.put("k", "before");
  let counts: number[] = [];
  await until(
    async () => {
      counts = await Promise.all(members.map(watchersAt));
      return counts.toSorted((a, b) => a - b).join() === "0,0,1" && watch.values().length === 2;
    },
    { what: "one watcher" },
  );
  await members[counts.indexOf(1)]!.kill();
  // A write whose outcome is unknown may be repeated: the transaction makes it happen once.
  const put = { compare: [compare.version("k", "=", 1)], success: [ops.put("k", "after")] };
  await until(
    () =>
      via.kv.runTxn(put).then(
        () => true,
        () => false,
      ),
    { what: "a write" },
  );
  await until(() => watch.values().length >= 4, { what: "the events" });
  for (const id of [0n, 1n]) assert.deepEqual(watch.values(id), ["before", "after"]);
  assert.equal(await via.kv.getText("k", { serializable: true }), "after");
  assert.equal(watch.status, null);
});

test("mutual TLS on both sides; a certificate with a common name is refused", (t) =>
  withTempDir(async (dir) => {
    const ca = await TestAuthority.create(dir);
    const named = await ca.issue("root");
    const nameless = await ca.issue("");
    const secure = `https://127.0.0.1:${await freePort()}`;
    const urls = `--listen-client-urls=http://$ENDPOINT,${secure}`;
    const server = await startServer(skeinProgram(), [urls, ...ca.serverFlags(named)]);
    t.after(() => server.kill());
    const refused = spawnServer(["grpc-proxy", "start", ...ca.clientFlags(named)]);
    t.after(() => refused.kill("SIGKILL"));
    assert.equal((await refused.exited).code, 1);
    assert.match(refused.stderr, /cert has non empty Common Name \(root\)/);
    const listener = ca.serverFlags(named).filter((flag) => flag !== "--client-cert-auth");
    const flags = [`--endpoints=${secure}`, ...ca.clientFlags(nameless), ...listener];
    const plain = spawnServer([
      "grpc-proxy",
      "start",
      ...flags,
      "--listen-addr=http://127.0.0.1:0",
    ]);
    t.after(() => plain.kill("SIGKILL"));
    assert.equal((await plain.exited).code, 1);
    assert.match(plain.stderr, /TLS settings do not apply to http:/);
    const proxy = await startProxy("grpc-proxy", flags);
    t.after(() => proxy.kill());
    const caFile = ca.own.certFile;
    const { certFile, keyFile } = named;
    const via = clientOf(t, proxy.endpoint, { tls: { caFile, certFile, keyFile } });
    await via.auth.userAdd("root", "pw");
    await via.auth.userGrantRole("root", "root");
    await via.auth.enable();
    await assert.rejects(via.kv.get("k"), { code: "UserEmpty" });
    const stranger = clientOf(t, proxy.endpoint, { tls: { caFile } });
    await until(() => /certificate/.test(stranger.connectionErrors()), { what: "the refusal" });
  }));
