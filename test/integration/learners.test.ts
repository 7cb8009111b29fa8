// Learners with real members, clients and skeinctl.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Client, type ClientOptions } from "../../src/client/index.ts";
import { testCluster } from "../../src/embed/testing.ts";
import { runHere } from "../compat/ctl/in-process.ts";
import { waitFor } from "../until.ts";

/** Three members, of which the first has been demoted with skeinctl. */
async function withLearner(t: TestContext, learnerReads: boolean) {
  const flags = { "learner-reads": learnerReads, "strict-reconfig-check": false };
  const { client, endpoints } = await testCluster(t, { flags });
  const { members } = await waitFor("list", () => client.cluster.memberList());
  const { id } = members.find(({ clientURLs }) => clientURLs[0] === endpoints[0])!;
  await waitFor("feature", async () => {
    await client.settings.featureEnable("member-demotion");
    return true;
  });
  const args = ["--endpoints", endpoints[1], "member", "demote", id.toString(16)];
  await waitFor("demotion", async () => {
    const { stdout, stderr } = await runHere({ args }, args);
    return /^Member +\w+ demoted in cluster|learner already/u.test(`${stdout}${stderr}`);
  });
  const connect = (options: ClientOptions = {}): Client => {
    const own = new Client({ endpoints: [endpoints[0]], ...options });
    t.after(() => own.close());
    return own;
  };
  const learner = connect();
  await waitFor("learner", async () => (await learner.maintenance.status()).isLearner);
  return { client, endpoints, id, connect };
}

test("a user logs in at a learner, and reads and watches within its permissions", async (t) => {
  const { client, id, connect, endpoints } = await withLearner(t, true);
  const { auth, kv } = client;
  const { header } = await kv.put("app/a", "1");
  await auth.roleAdd("app");
  await auth.roleGrantPermission("app", { key: "app/", prefix: true, type: "readwrite" });
  for (const name of ["root", "app"]) {
    await auth.userAdd(name, "secret");
    await auth.userGrantRole(name, name);
  }
  await auth.enable();
  const login = { auth: { username: "app", password: "secret" } };
  const reader = connect(login);
  const writer = connect({ ...login, endpoints });
  await writer.kv.put("app/a", "2");
  assert.equal(await reader.kv.getText("app/a"), "2");
  const { value } = await reader.watch("app/a", { startRevision: header.revision + 1 }).next();
  assert.equal(Buffer.from(value!.events[0].kv.value).toString(), "2");
  await assert.rejects(reader.kv.get("other"), { code: "PermissionDenied" });
  await assert.rejects(reader.watch("other").next(), /permission denied/u);
  await assert.rejects(connect().kv.get("app/a"), { code: "UserEmpty" });
  await assert.rejects(reader.kv.put("app/a", "3"), { code: "NotSupportedForLearner" });
  await assert.rejects(writer.cluster.memberDemote(id), { code: "PermissionDenied" });
});

test("a client of all members keeps working after a demotion", async (t) => {
  const { client, endpoints } = await withLearner(t, false);
  const { header } = await client.kv.put("k", "v");
  const { id } = await client.lease.grant(600);
  for (let call = 0; call < endpoints.length; call += 1) {
    const { value } = await client.watch("k", { startRevision: header.revision }).next();
    assert.equal(value!.events.length, 1);
  }
  for (let call = 0; call < endpoints.length; call += 1) await client.lease.keepAliveOnce(id);
});
