// A cluster of Skein and etcd members with authentication enabled.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../../src/client/index.ts";
import { freePorts } from "../../integration/server-process.ts";
import { launchServer, skeinProgram } from "../ctl/servers.ts";
import { oraclePath } from "../oracles/oracles.ts";

/** Starts one Skein and one etcd member, and returns their endpoints. */
async function startPair(t: TestContext, command: string, tokens: string): Promise<string[]> {
  const peers = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  const programs = [skeinProgram(), { label: "etcd", command, prefix: [] }];
  return Promise.all(
    programs.map(async (program, at) => {
      const server = await launchServer(program, [
        `--name=m${at}`,
        `--listen-peer-urls=${peers[at]}`,
        `--initial-advertise-peer-urls=${peers[at]}`,
        `--initial-cluster=m0=${peers[0]},m1=${peers[1]}`,
        `--auth-token=${tokens}`,
        "--bcrypt-cost=4",
      ]);
      t.after(() => server.kill());
      await server.ready;
      return server.endpoint;
    }),
  );
}

/** Puts a key with the shortest lease. After a long stall the lease is gone, so it tries again. */
async function putLeased(client: Client): Promise<void> {
  const { id } = await client.lease.grant(1);
  await client.kv.put("leased", "v", { lease: id }).catch((error: unknown) => {
    assert.match(String(error), /lease not found/u);
    return putLeased(client);
  });
}

async function play(t: TestContext, endpoints: readonly string[]): Promise<void> {
  const connect = (token?: string): Client[] =>
    endpoints.map((endpoint) => {
      const login =
        token === undefined ? { auth: { username: "root", password: "pw" } } : { token };
      const client = new Client({ endpoints: [endpoint], ...login });
      t.after(() => client.close());
      return client;
    });
  const roots = connect();
  const [skein, etcd] = roots;
  // Each member hashes one password, and both verify both.
  await etcd.auth.userAdd("root", "pw");
  await skein.auth.userAdd("ann", "ä".repeat(36));
  await skein.auth.userGrantRole("root", "root");
  await skein.auth.roleAdd("app");
  await skein.auth.roleGrantPermission("app", { type: "readwrite", key: "a" });
  await skein.auth.userGrantRole("ann", "app");
  await skein.auth.enable();
  for (const issuer of roots) {
    // bcrypt ignores what follows the first 72 bytes.
    const { token } = await issuer.auth.authenticate("ann", "ä".repeat(40));
    // etcd may refuse a token for a moment, until it has applied the login.
    await etcd.kv.get("a");
    for (const ann of connect(token)) {
      await ann.kv.put("a", "v");
      await assert.rejects(ann.kv.put("b", "v"), { code: "PermissionDenied" });
    }
  }
  // Each kind of leader revokes an expired lease, and the other member has to accept the entry.
  for (const [leader, follower] of [roots, roots.toReversed()]) {
    const status = await leader.maintenance.status();
    const { memberId } = status.header;
    if (status.leader !== memberId) await follower.maintenance.moveLeader(memberId);
    await putLeased(leader);
    while ((await leader.kv.get("leased")) !== null) await sleep(100, null, { signal: t.signal });
    assert.equal(await follower.kv.get("leased"), null);
  }
  for (const { kv } of roots) {
    assert.equal((await kv.get("a"))?.version, 4);
    assert.equal(await kv.get("b"), null);
  }
}

const CASES = [
  ["3.5", "simple"],
  ["3.6", `jwt,sign-method=HS256,priv-key=${import.meta.filename}`],
  ["3.7", "simple"],
];
for (const [version, tokens] of CASES) {
  const command = oraclePath("etcd", version);
  const options = {
    skip: command === undefined && "etcd is missing: npm run oracles",
    timeout: 120_000,
  };
  test(
    `Skein and etcd ${version} accept each other's hashes, tokens and entries`,
    options,
    async (t) => play(t, await startPair(t, command!, tokens)),
  );
}
