import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { Client, Mutex } from "../client/index.ts";
import { type LogEntry, type MemberOptions, startMember } from "../index.ts";
import { checkOptions } from "./options.ts";
import { testCluster, testMember } from "./testing.ts";

async function read(client: Client, key: string, serializable = false): Promise<string | null> {
  const [kv] = (await client.kv.range(key, { serializable })).kvs;
  return kv === undefined ? null : new TextDecoder().decode(kv.value);
}

test("a member on disk keeps its data, and by default listens nowhere", async (t) => {
  const dataDir = mkdtempSync(path.join(tmpdir(), "skein-embed-"));
  t.after(() => rmSync(dataDir, { recursive: true }));
  {
    await using member = await startMember({ dataDir });
    await member.client().kv.put("a", "1");
    assert.deepEqual(member.clientUrls, []);
    assert.ok(!process.getActiveResourcesInfo().some((name) => name.startsWith("TCP")));
  }
  await using member = await startMember({ dataDir });
  assert.equal(await read(member.client(), "a"), "1");
});

test("members in memory are independent, and write no file", async () => {
  await using one = await startMember({ inMemory: true });
  await using two = await startMember({ inMemory: true });
  await one.client().kv.put("a", "1");
  assert.equal(await read(two.client(), "a"), null);
  assert.equal(existsSync("/memory"), false);
});

test("a member's status can be logged as JSON", async (t) => {
  const status = (await testMember(t)).member.status();
  assert.match(JSON.stringify(status), new RegExp(`"memberId":"${status.memberId}"`));
});

test("the in-process client carries large values and watches", async (t) => {
  const { client } = await testMember(t);
  const value = Uint8Array.from({ length: 1_400_000 }, (_, at) => at % 251);
  await Promise.all(["a", "b", "c"].map((key) => client.kv.put(`big/${key}`, value)));
  let seen = 0;
  for await (const { events } of client.watch("big/", { prefix: true, startRevision: 1 })) {
    for (const event of events) assert.deepEqual(new Uint8Array(event.kv.value), value);
    if ((seen += events.length) === 3) break;
  }
  await client.maintenance.defragment();
});

test("the in-process client needs a login like any other", async (t) => {
  const { client, member } = await testMember(t);
  await client.auth.userAdd("root", "secret");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  await assert.rejects(member.client().kv.put("a", "1"), /user name is empty/);
  await member.client({ auth: { username: "root", password: "secret" } }).kv.put("a", "1");
});

test("port 0 is advertised as the port that was chosen", async (t) => {
  const { endpoints } = await testMember(t);
  const client = new Client({ endpoints });
  t.after(() => client.close());
  assert.doesNotMatch(endpoints[0]!, /:0$/);
  assert.deepEqual((await client.cluster.memberList()).members[0]!.clientURLs, endpoints);
});

test("closing a member closes its clients", async () => {
  const member = await startMember({ inMemory: true });
  const client = member.client();
  await member.close();
  await assert.rejects(client.kv.put("a", "1"), /clos/);
  assert.throws(() => member.client(), /the member is closed/);
  assert.equal(await member.closed, null);
});

test("flags take effect, and the log starts at the given level", async () => {
  const entries: LogEntry[] = [];
  const onLog = (entry: LogEntry): void => void entries.push(entry);
  const flags = { "max-request-bytes": 100, "log-level": "warn", "max-snapshots": 3 };
  await using server = await testMember({ flags, onLog });
  await assert.rejects(server.client.kv.put("a", "x".repeat(200)), /request is too large/);
  assert.ok(entries.some(({ message }) => message.includes("--max-snapshots is deprecated")));
  assert.ok(entries.every(({ level }) => level !== "info"));
});

test("invalid options are refused with the option's name", async () => {
  const memory = { inMemory: true };
  const cases: [unknown, RegExp][] = [
    [undefined, /TypeError.*pass options/],
    [{}, /TypeError.*either dataDir, or inMemory/],
    [{ ...memory, dataDir: "x" }, /TypeError.*either dataDir, or inMemory/],
    [{ datadir: "x" }, /TypeError.*unknown option datadir; the options are dataDir/],
    [{ ...memory, snapshotCount: 5 }, /write flags: \{ "snapshot-count"/],
    [{ ...memory, listenClientUrls: "http://127.0.0.1:0" }, /listenClientUrls must be an array/],
    [{ ...memory, listenClientUrls: ["127.0.0.1:0"] }, /RangeError.*listen-client-urls/],
    [{ ...memory, flags: { nonsense: 1 } }, /unknown flag nonsense/],
    [{ ...memory, flags: { "data-dir": "x" } }, /with option dataDir/],
    [{ ...memory, flags: { "config-file": "x" } }, /only for the skein program/],
    [{ ...memory, flags: { "peer-auto-tls": true } }, /auto-TLS needs a dataDir/],
    [{ ...memory, flags: { "election-timeout": 1 } }, /RangeError.*election-timeout/],
    [{ ...memory, name: "a", initialCluster: { a: "http://a:1", b: "http://b:1" } }, /PeerUrls/],
  ];
  for (const [options, error] of cases) {
    await assert.rejects(startMember(options as MemberOptions), error);
  }
});

test("a member advertises its URL in initialCluster, or else its listener", () => {
  const advertised = (options: MemberOptions): string[] =>
    checkOptions({ inMemory: true, ...options }).config.initialAdvertisePeerUrls.map((u) => u.text);
  const own = "http://10.0.0.1:2380";
  const other = "http://10.0.0.2:2380";
  assert.deepEqual(advertised({ listenPeerUrls: [own] }), [own]);
  const initialCluster = { a: own, b: other };
  const listenPeerUrls = ["http://0.0.0.0:2380"];
  assert.deepEqual(advertised({ name: "b", listenPeerUrls, initialCluster }), [other]);
});

test("a test cluster survives an isolated leader and a restart", async (t) => {
  const cluster = await testCluster(t);
  await cluster.client.kv.put("a", "1");
  const first = await cluster.leader();
  first.isolate();
  const second = await cluster.leader();
  assert.notEqual(second, first);
  const [atFirst, atSecond] = [first, second].map(({ endpoint }) => {
    const client = new Client({ endpoints: [endpoint] });
    t.after(() => client.close());
    return client;
  }) as [Client, Client];
  await atSecond.kv.put("a", "2");
  assert.notEqual(await read(atFirst, "a", true), "2");
  cluster.heal();
  await Promise.all(cluster.members.map((member) => member.stop()));
  await Promise.all(cluster.members.map((member) => member.start()));
  assert.equal(await read(atFirst, "a"), "2");
});

test("a test cluster closes while a member waits for a quorum", async () => {
  const cluster = await testCluster();
  await Promise.all(cluster.members.map((member) => member.stop()));
  const refused = assert.rejects(cluster.members[0]!.start(), /was stopped while it started/);
  await cluster.close();
  await refused;
  await assert.rejects(testCluster({ size: 0 }), /size must be/);
});

test("members of a test cluster freeze and crash, and keep their data", async (t) => {
  const cluster = await testCluster(t);
  await cluster.client.kv.put("a", "1");
  const first = await cluster.leader();
  using atFirst = new Client({ endpoints: first.endpoint, timeoutMs: 60_000 });
  await read(atFirst, "a");
  first.freeze();
  const waiting = read(atFirst, "a", true);
  assert.notEqual(await cluster.leader(), first);
  assert.equal(await Promise.race([waiting, Promise.resolve("no answer")]), "no answer");
  first.unfreeze();
  assert.equal(await waiting, "1");
  const disconnected = new Promise((resolve) => atFirst.on("disconnected", resolve));
  await Promise.all(cluster.members.map((member) => member.crash()));
  assert.doesNotMatch(JSON.stringify(await disconnected), /going away/);
  await Promise.all(cluster.members.map((member) => member.start()));
  assert.equal(await read(atFirst, "a"), "1");
});

test("a test cluster closes without waiting for any timer", async () => {
  const cluster = await testCluster();
  const leader = await cluster.leader();
  leader.isolate();
  const stopping = leader.stop();
  await Promise.resolve();
  cluster.members.find((member) => member !== leader)!.freeze();
  const late = new Promise((resolve) => setImmediate(resolve, "late"));
  assert.equal(await Promise.race([cluster.close(), late]), undefined);
  await stopping;
});

test("an expired lease loses its keys and its lock, also with authentication", async (t) => {
  for (const server of [await testMember(t), await testCluster(t, { size: 1 })]) {
    const { client } = server;
    const lock = await new Mutex(client, "lock").lock();
    await server.expireLease(lock);
    assert.equal(lock.signal.aborted, true);
    assert.equal(await client.kv.count(""), 0);
    const { id } = await client.lease.grant(600);
    await client.auth.userAdd("root", "secret");
    await client.auth.userGrantRole("root", "root");
    await client.auth.enable();
    await server.expireLease(id);
    await assert.rejects(server.expireLease(id), { code: "LeaseNotFound" });
  }
});
