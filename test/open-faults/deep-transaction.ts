/**
 * An open fault, so this test fails, and no tier or suite runs it:
 * `npm run node -- test/open-faults/deep-transaction.ts`.
 *
 * Skein applies nested transactions by recursion, and admits 1,000 levels. An etcd member admits as
 * many as its `--max-txn-ops` allows, and Skein members cannot apply that entry.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProcessCluster } from "../compat/cluster/processes.ts";
import { Wire } from "../compat/differential/wire.ts";
import { field, message } from "../compat/errors/proto-writer.ts";
import { until } from "../until.ts";

const LEVELS = 4900;

test("a Skein member applies the deepest transaction that an etcd member admits", async (t) => {
  const flags = [`--max-txn-ops=${4 * LEVELS}`];
  const cluster = await ProcessCluster.start(["skein", "etcd", "etcd"], { flags });
  t.after(() => cluster.stop());
  const [skein, etcd] = cluster.members;
  const call = async (endpoint: string, method: string, request: Uint8Array): Promise<boolean> => {
    const wire = await Wire.connect(endpoint).catch(() => null);
    const answer = await wire?.call(`/etcdserverpb.KV/${method}`, request);
    wire?.close();
    return answer?.code === 0;
  };
  const put = message([1, "key"], [2, "value"]);
  await until(() => call(skein!.endpoint, "Put", put), { what: "a first write" });
  let txn = field(2, field(2, put));
  for (let level = 0; level < LEVELS; level++) txn = field(2, field(4, txn));
  assert.ok(await call(etcd!.endpoint, "Txn", txn), "etcd admits the transaction");
  assert.ok(await call(skein!.endpoint, "Put", put), skein!.log.slice(-1000));
});
