/** `skeinctl federation`, and a client with the endpoints of two clusters. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import os from "node:os";
import { type TestContext, test } from "node:test";
import { Client, type ClientOptions, WatchCompactedError } from "../../src/client/index.ts";
import { startMember } from "../../src/embed/embedded-member.ts";
import type { FlagValue } from "../../src/embed/options.ts";
import { runHere } from "../compat/ctl/in-process.ts";
import type { Step } from "../compat/ctl/step.ts";
import { waitFor } from "../until.ts";

const ALERTS = new URL("../../deploy/monitoring/alerts.yaml", import.meta.url);

/** Starts clusters of one member, and clients. All end with the test. */
function world(t: TestContext) {
  const dir = mkdtempSync(`${os.tmpdir()}/skein-federation-`);
  const closers: (() => unknown)[] = [];
  t.after(async () => {
    for (const close of closers.toReversed()) await close();
    rmSync(dir, { recursive: true, force: true });
  });
  const connect = (options: ClientOptions): Client => {
    const client = new Client(options);
    closers.push(() => client.close());
    return client;
  };
  const start = async (
    name: string,
    more: Record<string, FlagValue> = {},
    url = "http://127.0.0.1:0",
  ) => {
    const flags = { "federation-name": name, "bcrypt-cost": 4, ...more };
    const listenClientUrls = [url];
    const member = await startMember({ name, dataDir: `${dir}/${name}`, listenClientUrls, flags });
    closers.push(() => member.close());
    return { url: member.clientUrls[0]!, close: () => member.close() };
  };
  return { dir, connect, start };
}

/** Runs `skeinctl federation` with the words of `line`. */
async function ctl(endpoints: string, line: string, stdin = "") {
  const args = [`--endpoints=${endpoints}`, "federation", ...line.split(" ")];
  const { exitCode, stdout, stderr } = await runHere({ stdin } as Step, args);
  return { exitCode, out: String(stdout), err: String(stderr) };
}

function shows(url: string, pattern: RegExp): Promise<unknown> {
  return waitFor(String(pattern), async () => pattern.test((await ctl(url, "status")).out));
}

test("skeinctl configures a federation, and switches over", async (t) => {
  const { start } = world(t);
  const east = await start("east");
  const witness = await start("witness");
  assert.match((await ctl(east.url, "status")).out, /in no federation/u);
  const west = await start("west", { "standby-of": east.url });
  await shows(east.url, /west │ standby │ +true/u);
  await shows(west.url, /^Cluster: west \(standby, serving\)\nEpoch: +1\nMode: +asynchronous/u);

  // A misspelt metric would make an alert rule silent for ever.
  const metrics = await (await fetch(`${east.url}/metrics`)).text();
  for (const name of readFileSync(ALERTS, "utf8").match(/skein_federation_\w+/gu)!) {
    assert.match(metrics, new RegExp(`^${name}[ {]`, "mu"));
  }

  for (const [line, message] of [
    ["configure", /exactly one of/u],
    ["configure --asynchronous --no-witness", /exactly one of/u],
    ["configure --asynchronous --drop-after=5s", /--drop-after needs --synchronous/u],
    ["configure --synchronous=north", /no cluster is called "north"/u],
    ["remove east", /east is the primary/u],
    ["divergence", /no such report/u],
  ] as const) {
    const { exitCode, err } = await ctl(east.url, line);
    assert.match(err, message);
    assert.notEqual(exitCode, 0);
  }
  await ctl(west.url, "configure --synchronous=west --drop-after=90s");
  await shows(east.url, /synchronous with west, dropped after 1m30s .*loses nothing/u);
  await ctl(east.url, "configure --asynchronous");
  await ctl(east.url, `configure --witness=${witness.url} --witness-ttl=2m`);
  await shows(east.url, /asynchronous\nWitness: http.* \(TTL 120s\)/u);
  await ctl(east.url, "configure --no-witness");
  await shows(east.url, /Witness: none/u);

  assert.equal((await ctl(east.url, "switchover")).out, "west is the primary of epoch 2\n");
  const { role, epoch } = JSON.parse((await ctl(west.url, "status -w json")).out);
  assert.deepEqual({ role, epoch }, { role: "primary", epoch: 2 });
  await east.close();
  assert.equal((await ctl(west.url, "remove east")).out, "Standby east removed\n");
  assert.doesNotMatch((await ctl(west.url, "status")).out, /east/u);
});

test("skeinctl promotes only after a yes, and prints what was lost", async (t) => {
  const { start, connect } = world(t);
  let east = await start("east");
  let west = await start("west", { "standby-of": east.url });
  await shows(west.url, /standby, serving/u);
  const both = await ctl(`${east.url},${west.url}`, "promote --yes");
  assert.match(both.err, /the endpoints belong to east and west/u);
  await west.close();
  // The report takes more than one response.
  const value = "x".repeat(300_000);
  await connect({ endpoints: east.url }).kv.put("lost", value);
  await east.close();

  west = await start("west", { "standby-of": east.url });
  assert.match((await ctl(west.url, "promote --dry-run")).out, /after revision 1 may be lost/u);
  for (const answer of ["", "\n", "no\n"]) {
    const { exitCode, err } = await ctl(west.url, "promote", answer);
    assert.match(err, /may be lost[^]*Stop east first[^]*Make west the primary\? .*nothing was/u);
    assert.equal(exitCode, 1);
  }
  assert.match((await ctl(west.url, "status")).out, /west \(standby/u);
  assert.match((await ctl(west.url, "promote", "y\n")).out, /^west is the primary of epoch 2; /u);

  east = await start("east");
  assert.equal((await ctl(east.url, `rejoin ${west.url}`)).out, "east follows west\n");
  await shows(east.url, /Lost: +revisions 2 to 2; run skeinctl federation divergence 1/u);
  const lines = (await ctl(east.url, "divergence")).out.trimEnd().split("\n");
  assert.deepEqual(
    lines.slice(1).map((line) => JSON.parse(line)),
    [{ revision: 2, type: "PUT", key: btoa("lost"), value: btoa(value) }],
  );
});

/** A TCP proxy that can stop passing bytes, while its connections stay open. */
async function freezableProxy(t: TestContext, url: string) {
  const sockets = new Set<net.Socket>();
  let isFrozen = false;
  const pass = (from: net.Socket, to: net.Socket): void => {
    sockets.add(from);
    from
      .on("data", (bytes) => {
        if (!isFrozen) to.write(bytes);
      })
      .on("error", () => {});
  };
  const server = net.createServer((inner) => {
    const outer = net.connect(Number(new URL(url).port), "127.0.0.1");
    pass(inner, outer);
    pass(outer, inner);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const { port } = server.address() as net.AddressInfo;
  return { endpoint: `127.0.0.1:${port}`, freeze: () => void (isFrozen = true) };
}

test("a client moves to another cluster with its login, its watch and its lease", async (t) => {
  const { dir, start, connect } = world(t);
  writeFileSync(`${dir}/password`, "secret");
  const flags = { "federation-user": "root", "federation-password-file": `${dir}/password` };
  const auth = { username: "root", password: "secret" };
  const east = await start("east", flags);
  const direct = connect({ endpoints: east.url, auth });
  await direct.auth.userAdd("root", "secret");
  await direct.auth.userGrantRole("root", "root");
  await direct.auth.enable();
  const west = await start("west", { ...flags, "standby-of": east.url });
  const standby = connect({ endpoints: west.url, auth });
  await waitFor("the seed", async () => (await standby.federation.status()).serving);

  const proxy = await freezableProxy(t, east.url);
  const client = connect({ clusters: [[proxy.endpoint], [west.url]], auth });
  const signal = AbortSignal.timeout(60_000);
  const watch = client.watch("key", { startRevision: 2, signal });
  const next = async () => (await watch.next()).value?.events.map(({ kv }) => kv.modRevision);
  const lease = await client.lease.keep(120);
  await direct.kv.put("key", "1");
  assert.deepEqual(await next(), [2]);

  proxy.freeze();
  await direct.kv.put("key", "2");
  assert.deepEqual(await next(), [3]);
  assert.equal((await client.federation.status()).name, "west");
  assert.equal((await client.kv.put("key", "3", { lease })).header.revision, 4);
  assert.deepEqual(await next(), [4]);

  await east.close();
  await standby.federation.promote();
  assert.equal(await client.kv.getText("key"), "3");
  assert.equal((await client.lease.keepAliveOnce(lease)).ttl, 120);
  assert.equal(lease.lost, null);
  await assert.rejects(
    client.watch("key", { startRevision: 5, signal }).next(),
    WatchCompactedError,
  );
});

test("a user's client refuses a primary that was rolled back or wiped", async (t) => {
  const { dir, start, connect } = world(t);
  writeFileSync(`${dir}/password`, "secret");
  const flags = { "federation-user": "root", "federation-password-file": `${dir}/password` };
  const root = { username: "root", password: "secret" };
  let east = await start("east", flags);
  const direct = connect({ endpoints: east.url, auth: root });
  for (const name of ["root", "app"]) await direct.auth.userAdd(name, "secret");
  await direct.auth.userGrantRole("root", "root");
  await direct.auth.enable();
  const standbyFlags = { ...flags, "standby-of": east.url };
  const west = await start("west", standbyFlags);
  const standby = connect({ endpoints: west.url, auth: root });
  await waitFor("the seed", async () => (await standby.federation.status()).serving);
  // The standby is down, so only the client can notice the loss.
  await west.close();
  const restart = async (change: () => void): Promise<void> => {
    await east.close();
    change();
    east = await start("east", flags, east.url);
  };
  const recursive = { recursive: true };
  await restart(() => cpSync(`${dir}/east`, `${dir}/copy`, recursive));
  await direct.kv.put("key", "1");

  // This user has no permissions.
  const client = connect({ clusters: [east.url, west.url], auth: { ...root, username: "app" } });
  const lease = await client.lease.grant(600);
  await restart(() => {
    rmSync(`${dir}/east`, recursive);
    cpSync(`${dir}/copy`, `${dir}/east`, recursive);
  });
  await assert.rejects(client.lease.keepAliveOnce(lease), { reason: "revision" });
  await restart(() => rmSync(`${dir}/east`, recursive));
  await assert.rejects(client.kv.put("key", "2"), { reason: "lineage", message: /promote/u });
  assert.equal(await direct.kv.exists("key"), false);

  await start("west", standbyFlags, west.url);
  await waitFor("the promotion", () => standby.federation.promote());
  await waitFor("the move", () => client.lease.grant(600).catch(() => null));
  assert.equal((await client.federation.status()).name, "west");
});

test("a client refuses clusters without endpoints, and endpoints beside clusters", () => {
  assert.throws(() => new Client({ clusters: [] }), /no endpoints given/u);
  assert.throws(() => new Client({ clusters: [["a:1"], []] }), /no endpoints given/u);
  assert.throws(() => new Client({ clusters: ["a:1"], endpoints: "b:1" }), /not both/u);
});
