import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import type { Client } from "../../../src/client/index.ts";
import { testCluster } from "../../../src/embed/testing.ts";
import { decodeShardRoutes } from "../../../src/proto/gen/skeinpb.ts";
import { shardOf } from "../../../src/proto/shard-hash.ts";
import { waitFor } from "../../until.ts";
import { clientOf } from "./rig.ts";
import { startProxy } from "./start-proxy.ts";

test("the client and the proxy send puts to the leaders, one of which does not vote", async (t) => {
  const flags = { shards: 6, "shard-replicas": 1, "bcrypt-cost": 4 };
  const { client, endpoints } = await testCluster(t, { size: 6, flags });
  await waitFor("a learner", async () => {
    return (await client.cluster.memberList()).members.some(({ isLearner }) => isLearner);
  });
  await client.auth.userAdd("root", "pw");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  const auth = { username: "root", password: "pw" };
  const direct = clientOf(t, "", { endpoints, auth });
  const routesAll = async ({ kv }: Client, namespace: string): Promise<boolean> => {
    const { shards } = await direct.shards.status({ all: true });
    const puts = await Promise.all(Array.from({ length: 100 }, (_, at) => kv.put(`k${at}`, "v")));
    return puts.every(({ header }, at) => {
      return header.memberId === shards[shardOf(utf8(`${namespace}k${at}`), [], 6)]!.leader;
    });
  };
  await waitFor("routed puts", () => routesAll(direct, ""));

  const proxy = await startProxy("grpc-proxy", [
    `--endpoints=${endpoints[0]}`,
    "--endpoints-auto-sync-interval=200ms",
    "--namespace=shop/",
    "--user=root:pw",
  ]);
  t.after(() => proxy.kill());
  await proxy.program.saw(/updated the endpoints/u);
  const via = clientOf(t, proxy.endpoint, { auth });
  await waitFor("routed puts through the proxy", () => routesAll(via, "shop/"));
  const reply = await via.call("/skeinpb.Shards/Routes", new Uint8Array(0));
  const { groups, members } = decodeShardRoutes(reply, 0, reply.length);
  assert.deepEqual(groups, []);
  assert.deepEqual(members, []);
});
