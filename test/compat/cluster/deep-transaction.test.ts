/**
 * Skein admits 1,000 levels of nested transactions. An etcd member admits as many as its
 * `--max-txn-ops` and its decoder allow, and Skein members have to apply that entry too.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { eventually } from "../../until.ts";
import { Wire } from "../differential/wire.ts";
import { field, message } from "../errors/proto-writer.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { skeinutl } from "../utl/tools.ts";
import { type Process, ProcessCluster } from "./processes.ts";
import { agree } from "./raft-snapshots.ts";

const OPTIONS = { skip: oraclePath("etcd", "3.7") === undefined, timeout: 240_000 };
const LEVELS = 4900;

test("a Skein member applies the deepest transaction that etcd admits", OPTIONS, async (t) => {
  const flags = [`--max-txn-ops=${4 * LEVELS}`];
  const cluster = await ProcessCluster.start(["skein", "etcd", "etcd"], { flags });
  t.after(() => cluster.stop());
  const [skein, etcd] = cluster.members as [Process, Process];
  const client = new Client({ endpoints: [skein.endpoint] });
  t.after(() => client.close());
  await eventually(() => client.kv.put("key", "shallow"));
  let txn = field(2, field(2, message([1, "key"], [2, "deep"])));
  for (let level = 0; level < LEVELS; level++) txn = field(2, field(4, txn));
  const wire = await Wire.connect(etcd.endpoint);
  t.after(() => wire.close());
  await eventually(async () => {
    assert.equal((await wire.call("/etcdserverpb.KV/Txn", txn)).code, 0);
  });
  const assertApplied = async (): Promise<void> => {
    const kv = await eventually(() => client.kv.get("key"));
    assert.equal(Buffer.from(kv!.value).toString(), "deep");
    await agree(cluster.members, kv!.modRevision);
  };
  await assertApplied();

  // Both a recovery and a restart compare the newest entries of the log with the database.
  await cluster.end(skein, "SIGTERM");
  const { exitCode, stdout } = await skeinutl()([
    "recover",

    `--data-dir=${skein.dataDir}`,
    `${skein.dataDir}.db`,
  ]);
  assert.equal(exitCode, 0, stdout);
  cluster.launch(skein);
  await assertApplied();
});
