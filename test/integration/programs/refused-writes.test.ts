// The data of a refused write reaches no file of the cluster, through any of the adapters.
// ZooKeeper's protocol has its own generator, in src/programs/zookeeper/server/writes.test.ts.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { ProcessCluster } from "../../compat/cluster/processes.ts";
import { send, startProxy } from "../../compat/v2/servers.ts";
import { until } from "../../until.ts";
import { startAgent } from "../consul/rig.ts";
import { spawnServer } from "../program.ts";

const MARK = "refused-data-";
const DATA = MARK.repeat(2000);
const ROOT = { username: "root", password: "pw" };

/** The user `app` may write only below `consul/kv/own/`. */
async function startCluster(t: TestContext) {
  const cluster = await ProcessCluster.start(["skein"], { flags: ["--bcrypt-cost=4"] });
  t.after(() => cluster.stop());
  const [{ endpoint, dataDir }] = cluster.members;
  const client = new Client({ endpoints: [endpoint], auth: ROOT });
  t.after(() => client.close());
  await until(() => client.kv.put("ready", "").then(Boolean, () => false));
  const { auth } = client;
  for (const name of ["root", "app"]) {
    await auth.userAdd(name, "pw");
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  await auth.roleGrantPermission("app", { type: "readwrite", key: "consul/kv/own/", prefix: true });
  await auth.enable();
  const isStored = (text: string): boolean =>
    readdirSync(dataDir, { recursive: true, withFileTypes: true })
      .filter((file) => file.isFile() && !file.name.endsWith(".tmp"))
      .some((file) => readFileSync(path.join(file.parentPath, file.name)).includes(text));
  return { endpoints: [endpoint], client, isStored };
}

async function refuseInConsul(t: TestContext, endpoints: string[]): Promise<void> {
  const { http } = await startAgent(t, endpoints, { auth: ROOT, dnsLogin: null });
  const Value = btoa(DATA);
  const set = { KV: { Verb: "set", Key: "own/a", Value } };
  await http.as("app:pw").ok("PUT kv/own/k", "1");
  const requests: [line: string, body: unknown][] = [
    ["PUT kv/other", DATA],
    ["PUT kv/own/k?cas=0", DATA],
    ["PUT kv/own/k?acquire=00000000-0000-0000-0000-000000000000", DATA],
    ["PUT kv/own/k", DATA.repeat(30)],
    ["PUT txn", [set, { KV: { Verb: "set", Key: "other", Value } }]],
    ["PUT txn", [set, { KV: { Verb: "check-index", Key: "own/k", Index: 1 } }]],
    ["PUT session/create", { Name: DATA }],
    ["PUT agent/service/register", { Name: DATA }],
    ["PUT agent/check/register", { Name: "c", TTL: "1h", Notes: DATA }],
    ["PUT catalog/register", { Node: DATA, Address: "10.0.0.1" }],
  ];
  for (const login of ["", "app:pw"]) {
    for (const [line, body] of requests) {
      const answer = await http.as(login).send(line, body);
      assert.ok(answer.status >= 400 || answer.body === false, `${login} ${line}`);
    }
  }
}

async function refuseInV2(t: TestContext, endpoints: string[]): Promise<void> {
  const { url } = await startProxy(t, endpoints, "--user=root:pw");
  assert.equal((await send(url, "PUT /dir/file value=1", "root:pw")).status, 201);
  const lines = [
    "PUT /dir",
    "PUT /dir/file/below",
    "PUT /dir/file?prevExist=false",
    "PUT /dir/file?prevValue=2",
    "PUT /dir/file?prevIndex=1",
    "PUT /none?prevExist=true",
    "PUT /dir/file?ttl=never",
    "POST /dir/file",
  ];
  for (const login of [undefined, "app:pw", "root:pw"]) {
    for (const line of login === "root:pw" ? lines : [...lines, "PUT /new", "POST /dir"]) {
      assert.ok(
        (await send(url, `${line} value=${DATA}`, login)).status >= 400,
        `${login} ${line}`,
      );
    }
  }
}

async function refuseInMetad(t: TestContext, endpoints: string[]): Promise<void> {
  const addresses = ["--listen=127.0.0.1:0", "--listen-manage=127.0.0.1:0"];
  const program = spawnServer([
    "metad",
    "--prefix=/",
    `--endpoints=${endpoints[0]}`,
    "--user=root:pw",
    ...addresses,
  ]);
  t.after(() => program.kill("SIGKILL"));
  await program.saw(/serving metadata.*\n/);
  const [, address, management] = /"address":"(.*?)".*"management":"(.*?)"/.exec(program.stderr)!;
  const requests: [url: string, body: unknown][] = [
    [`${address}/v1/data`, { a: DATA }],
    [`${management}/v1/data`, { a: DATA, _metad: "reserved" }],
    [`${management}/v1/data`, { a: DATA, "": "no name" }],
    [`${management}/v1/data`, { a: DATA, b: Array.from({ length: 2001 }, () => 1) }],
    [`${management}/v1/mapping`, { "10.0.0.1": { a: `/${DATA}` }, host: { a: "/" } }],
    [`${management}/v1/rule`, { "10.0.0.1": [{ path: `/${DATA}`, mode: 7 }] }],
  ];
  for (const [url, body] of requests) {
    const response = await fetch(`http://${url}`, { method: "PUT", body: JSON.stringify(body) });
    assert.ok(response.status >= 400, `${url} ${await response.text()}`);
  }
}

test("a refused write takes no space in the cluster", { timeout: 300_000 }, async (t) => {
  const { endpoints, client, isStored } = await startCluster(t);
  await Promise.all([refuseInConsul, refuseInV2, refuseInMetad].map((each) => each(t, endpoints)));
  // This write follows all others in the log, and shows that the search would find them.
  await client.kv.put("last", "accepted-data");
  assert.ok(isStored("accepted-data"));
  assert.ok(!isStored(MARK));
});
