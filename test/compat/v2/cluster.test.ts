// What etcd's own v2 store does not have to solve: several servers, v3 users, compaction.

import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { testCluster, testMember } from "../../../src/embed/testing.ts";
import { encodeNode, keyOf } from "../../../src/programs/v2/layout.ts";
import { until } from "../../until.ts";
import { runHere } from "../ctl/in-process.ts";
import { skeinProgram } from "../ctl/servers.ts";
import { begin, send, startProxy, startV2Member, type V2Answer } from "./servers.ts";

const LIMIT = { timeout: 600_000 };
const KEYS = "/skein/v2/keys";

function times<T>(count: number, work: (at: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => work(at)));
}

async function checkCommands(url: string): Promise<void> {
  const ctl = async (line: string): Promise<string> => {
    const args = [`--endpoints=${url}`, "--timeout=0", "--total-timeout=0", ...line.split(" ")];
    return (await runHere({ args, env: { ETCDCTL_API: "2" } }, args)).stdout.toString();
  };
  assert.equal(await ctl("mk /net/subnets/a 1 --ttl 500"), "1\n");
  assert.equal(await ctl("ls /net -r"), "/net/subnets\n/net/subnets/a\n");
}

test("two proxies serve one cluster", LIMIT, async (t) => {
  const { client, endpoints } = await testMember(t);
  const proxies = await times(2, () => startProxy(t, endpoints));
  const urlOf = (at: number): string => proxies[at % 2]!.url;
  const { kv } = client;

  await t.test("skeinctl has the v2 commands", () => checkCommands(urlOf(0)));

  await t.test("concurrent compare-and-swap loses no increment", async () => {
    await send(urlOf(0), "PUT /count?value=0");
    await times(8, async (at) => {
      for (let status = 0; status !== 200;) {
        const { value } = (await send(urlOf(at), "GET /count")).node;
        const swap = `PUT /count?prevValue=${value}&value=${Number(value) + 1}`;
        ({ status } = await send(urlOf(at), swap));
      }
    });
    assert.equal((await send(urlOf(0), "GET /count?quorum=true")).node.value, "8");
  });

  await t.test("in-order keys are distinct, and sort in commit order", async () => {
    const posts = await times(30, (at) => send(urlOf(at), `POST /queue?value=${at}`));
    const committed = posts.toSorted((a, b) => a.index - b.index).map(({ node }) => node);
    assert.deepEqual((await send(urlOf(0), "GET /queue?quorum=true")).node.nodes, committed);
  });

  await t.test("racing writes leave no node without its directory", async () => {
    const lines = ["PUT /race/a/b/c?value=1", "PUT /race/a?value=1", "DELETE /race/a?recursive=1"];
    lines.push("PUT /race/a/b?dir=true", "DELETE /race/a/b?dir=true", "POST /race/a/b?value=1");
    const first = (await kv.put("start", "")).header.revision;
    await times(6, async (at) => {
      for (let step = 0; step < 12; step++) await send(urlOf(at), lines[(at + step) % 6]!);
    });
    const last = (await kv.put("end", "")).header.revision;
    for (let revision = first; revision < last; revision++) {
      const kvs = await kv.getAll(`${KEYS}/race/`, { revision });
      const tree = new Map(kvs.map(({ key, value }) => [utf8Text(key), utf8Text(value)]));
      for (const key of [...tree.keys()].slice(1)) {
        assert.match(tree.get(key.replace(/[^/]*\/$/, "")) ?? "", /^dir/, `${key} at ${revision}`);
      }
    }
  });

  await t.test("a listing spans pages, and skips subtrees", async () => {
    await send(urlOf(0), "PUT /big/a?dir=true");
    await send(urlOf(0), "PUT /big/z?value=1");
    await times(600, (at) => kv.put(`${KEYS}/big/a/${at}/`, "file set - -\n1"));
    const { nodes } = (await send(urlOf(1), "GET /big?quorum=true&recursive=true")).node;
    assert.deepEqual(
      nodes!.map((node) => node.nodes?.length),
      [600, undefined],
    );
    const flat = (await send(urlOf(1), "GET /big")).node.nodes!;
    assert.deepEqual(
      flat.map((node) => node.key + (node.nodes ? "!" : "")),
      ["/big/a", "/big/z"],
    );
  });

  await t.test("the history has the last 1,000 events", async () => {
    const { index } = await send(urlOf(0), "PUT /old?value=1");
    await times(999, (at) => kv.put(`${KEYS}/big/a/${at}/`, "file set - -\n2"));
    const wait = (): Promise<V2Answer> => send(urlOf(0), `GET /old?wait=true&waitIndex=${index}`);
    await send(urlOf(0), `GET /big?wait=true&recursive=true&waitIndex=${index + 999}`);
    assert.equal((await wait()).node.value, "1");
    await send(urlOf(0), "PUT /newer?value=1");
    await until(async () => (await wait()).errorCode === 401);
  });
});

test("a watch and a TTL outlive each member, and SIGTERM ends a watch", LIMIT, async (t) => {
  const cluster = await testCluster(t);
  const { url, program } = await startProxy(t, cluster.endpoints);
  for (const member of cluster.members) {
    const key = `/${member.name}`;
    const watch = await begin(url, `GET ${key}?wait=true`);
    await member.stop();
    await until(async () => (await send(url, `PUT ${key}?value=1&ttl=0`)).status < 300);
    assert.equal((await watch.answer).action, "set");
    await until(async () => (await send(url, `GET ${key}`)).errorCode === 100);
    await member.start();
  }
  const watch = await begin(url, "GET /never?wait=true");
  assert.match(await (await fetch(`${url}/metrics`)).text(), /^skein_v2_watchers 1$/m);
  program.kill("SIGTERM");
  assert.equal((await watch.answer).text, "");
  assert.equal((await program.exited).signal, "SIGTERM");
});

test("a proxy that missed compacted events says so, and catches up", LIMIT, async (t) => {
  const { client, endpoints } = await testMember(t);
  let isCut = false;
  const sockets = new Set<net.Socket>();
  const relay = net.createServer((near) => {
    const far = net.connect(Number(new URL(endpoints[0]!).port), "127.0.0.1");
    for (const socket of [near, far]) sockets.add(socket.on("error", () => {}));
    if (isCut) near.destroy();
    else near.pipe(far).pipe(near);
  });
  const cut = (): void => {
    isCut = true;
    for (const socket of sockets) socket.destroy();
  };
  t.after(() => {
    cut();
    relay.close();
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const { url } = await startProxy(t, [`127.0.0.1:${(relay.address() as net.AddressInfo).port}`]);
  const { index } = await send(url, "PUT /a?value=1");
  const watch = await begin(url, "GET /a?wait=true");
  cut();
  await client.kv.put(`${KEYS}/a/`, "file set - -\n2");
  await client.kv.compact((await client.kv.put(`${KEYS}/due/`, "file set - 1\nx")).header.revision);
  await client.kv.put(`${KEYS}/a/`, "file set - -\n3");
  isCut = false;
  assert.equal((await watch.answer).text, "");
  await until(async () => (await send(url, "GET /due")).errorCode === 100);
  assert.equal((await send(url, `GET /a?wait=true&waitIndex=${index + 1}`)).errorCode, 401);
  // A new server recovers the history that is not compacted.
  for (const each of [url, (await startProxy(t, endpoints)).url]) {
    const { node, prevNode } = await send(each, `GET /a?wait=true&waitIndex=${index + 3}`);
    assert.equal(prevNode?.value, "2");
    assert.equal(node.value, "3");
  }
});

test("v2 callers have the rights of their v3 user", LIMIT, async (t) => {
  const member = await startV2Member(t, skeinProgram(), "--bcrypt-cost=4");
  const v3 = new Client({ endpoints: [member], auth: { username: "root", password: "r" } });
  t.after(() => v3.close());
  const { auth } = v3;
  for (const name of ["root", "app", "exact"]) {
    await auth.userAdd(name, name[0]!);
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  const range = { key: `${KEYS}/top/app/`, prefix: true };
  await auth.roleGrantPermission("exact", { type: "readwrite", key: `${KEYS}/top/` });
  await send(member, "PUT /top/app?dir=true");
  await send(member, "PUT /top/apple?value=secret");
  const proxy = await startProxy(t, [member], "--user=root:r");
  await auth.enable();
  for (const url of [member, proxy.url]) {
    await auth.roleGrantPermission("app", { type: "readwrite", ...range });
    const status = async (line: string, login?: string) => (await send(url, line, login)).status;
    for (const login of [undefined, "app:wrong", "nobody:x", ":", "app:a"]) {
      for (const line of [
        ...["GET /top/apple", "GET /top", "GET /?recursive=true", "GET /top/apple?wait=true"],
        ...["GET /top?wait=true&recursive=true&waitIndex=1", "PUT /top/apple?prevValue=x"],
        ...["PUT /new?value=1", "DELETE /top?recursive=true"],
      ].slice(0, login === "app:a" ? Infinity : 1)) {
        const { errorCode } = await send(url, line, login);
        assert.equal(errorCode, 110, `${line} as ${login}`);
      }
    }
    assert.equal((await fetch(`${url}/v2/members/1`, { method: "DELETE" })).status, 401);
    // A TTL on a directory would delete what is in it.
    assert.equal(await status("PUT /top?prevExist=true&ttl=1000", "exact:e"), 401);
    assert.equal(await status("PUT /top?prevExist=true", "exact:e"), 200);
    assert.equal(await status("GET /top?wait=true&recursive=true", "exact:e"), 401);
    assert.equal(await status("PUT /top/app/d/k?value=1", "app:a"), 201);
    assert.equal(await status("DELETE /top/app/d/k?prevValue=1", "app:a"), 200);
    const { index } = await send(url, "PUT /top/app/t?value=1&ttl=0", "app:a");
    const expiry = await send(url, `GET /top/app/t?wait=true&waitIndex=${index + 1}`, "app:a");
    assert.equal(expiry.action, "expire");
    const watch = await begin(url, "GET /top/app?wait=true&recursive=true", "app:a");
    await auth.roleRevokePermission("app", range);
    await send(url, "PUT /top/app/k?value=revoked", "root:r");
    assert.equal((await watch.answer).text, "");
  }
  const powerless = await startProxy(t, [member], "--cors=http://ui.example");
  for (const [{ url }, origin, status] of [
    [proxy, "http://ui.example", 403],
    [proxy, "http://localhost:3000", 401],
    [powerless, "http://ui.example", 401],
    [powerless, "http://evil.example", 403],
  ] as const) {
    const init = { method: "POST", headers: { origin } };
    assert.equal((await fetch(`${url}/v2/keys/q`, init)).status, status, origin);
  }
  const refused = await send(powerless.url, "PUT /x?value=1&ttl=5", "root:r");
  assert.match(refused.cause!, /give v2-proxy a --user/);
  assert.equal((await send(member, "GET /top/apple", "exact:e")).status, 401);
  await auth.userChangePassword("exact", "new");
  assert.equal((await send(member, "PUT /top?prevExist=true", "exact:e")).status, 401);
});

test("a delete denial forbids a TTL that a v3 client writes into a node", LIMIT, async (t) => {
  const { client, endpoints } = await testMember(t, { flags: { "bcrypt-cost": 4 } });
  const { auth, settings } = client;
  for (const name of ["root", "app"]) {
    await auth.userAdd(name, name);
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  await auth.roleGrantPermission("app", { type: "readwrite", key: "", prefix: true });
  await settings.featureEnable("delete-denial");
  await settings.roleDenyDelete("app", { key: `${KEYS}/top/kept/`, prefix: true });
  await auth.enable();
  using app = new Client({ endpoints, auth: { username: "app", password: "app" } });
  for (const [path, isDirectory, expiresMs, isAllowed] of [
    ["/top", true, 1, false],
    ["/top/kept/file", false, 0, false],
    ["/top", true, null, true],
    ["/top", false, 1, true],
    ["/top/kept/file", false, null, true],
    ["/top/kep", true, 1, true],
  ] as const) {
    const node = {
      path,
      isDirectory,
      expiresMs,
      ttl: null,
      value: "1\n",
      action: "set",
      createdIndex: 7,
    };
    const key = keyOf(path);
    const value = encodeNode(node);
    const inTxn = () => app.kv.runTxn({ success: [ops.put(key, value)] });
    for (const write of [() => app.kv.put(key, value), inTxn]) {
      await (isAllowed ? write() : assert.rejects(write(), /permission denied/u, path));
    }
  }
});
