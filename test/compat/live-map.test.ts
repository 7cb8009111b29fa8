/** `LiveMap` and the status of live values on real etcd. The simulation covers Skein. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, Config, LiveMap, ops } from "../../src/client/index.ts";
import { until, waitFor } from "../until.ts";
import { ProcessCluster } from "./cluster/processes.ts";
import { missingOracle, oraclePath } from "./oracles/oracles.ts";

const skip = oraclePath("etcd", "3.7") === undefined && missingOracle("etcd", "3.7");

test("on etcd, a map follows, and is stale while its member has no quorum", { skip }, async (t) => {
  const cluster = await ProcessCluster.start(["etcd", "etcd"]);
  t.after(() => cluster.stop());
  const other = cluster.members[1]!;
  using client = new Client({ endpoints: [cluster.members[0]!.endpoint] });
  await waitFor("a write", () => client.kv.put("m/old", "1"));
  const map = await LiveMap.open<number>(client, "m");
  const values = [map, await Config.open(client, "c", { defaults: { size: 1 } })];
  const success = [ops.delete("m/old"), ops.put("m/new", "2")];
  await map.waitFor((await client.kv.runTxn({ success })).header.revision);
  await map.waitFor((await client.kv.put("elsewhere", "")).header.revision);
  assert.deepEqual([...map], [["new", 2]]);

  await cluster.end(other, "SIGKILL");
  await until(() => values.every(({ staleForMs }) => staleForMs > 0), { what: "stale values" });
  cluster.launch(other);
  const { header } = await waitFor("a write", () => client.kv.put("m/new", "3"));
  await map.waitFor(header.revision);
  assert.equal(map.get("new"), 3);
  await until(() => values.every(({ isCurrent }) => isCurrent), { what: "current values" });
});
