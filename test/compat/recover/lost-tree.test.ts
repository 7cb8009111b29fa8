// etcd serves a database whose root has become an old leaf. Skein must refuse it, as `check` does.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { launchServer } from "../ctl/servers.ts";
import { databaseOf, programs, QUICK_START, withServer } from "../handover/programs.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { skeinutl } from "../utl/tools.ts";
import { withLeafAsRoot } from "./damage.ts";
import { changedFiles, readFiles, writeFiles } from "./files.ts";

const TRANSACTIONS = 260;
const skip = oraclePath("etcd", "3.7") === undefined && "etcd is missing: npm run oracles";

/** Writes 1,040 keys, and compacts. With a lease, the log cannot show that a put has succeeded. */
async function write(endpoint: string, hasLease: boolean): Promise<void> {
  const client = new Client({ endpoints: [endpoint] });
  try {
    const lease = hasLease ? (await client.lease.grant(3600)).id : 0n;
    let revision = 0;
    for (let at = 0; at < TRANSACTIONS; at++) {
      const puts = [0, 1, 2, 3].map((each) =>
        ops.put(`key/${at}/${each}`, "v".repeat(400), { lease }),
      );
      const txn = client.kv.txn().then(ops.delete(`key/${at - 1}/0`), ...puts);
      revision = (await txn.commit()).header.revision;
    }
    await client.kv.compact(revision, { physical: true });
  } finally {
    client.close();
  }
}

for (const hasLease of [false, true]) {
  const keys = hasLease ? "keys with a lease" : "keys";
  test(`a start refuses a compacted store that has lost its ${keys}`, { skip }, async (t) => {
    const dataDir = mkdtempSync(path.join(tmpdir(), "lost-tree-"));
    t.after(() => rmSync(dataDir, { recursive: true }));
    const [etcd, skein] = programs("3.7");
    await withServer(etcd, dataDir, ({ endpoint }) => write(endpoint, hasLease));
    const files = withLeafAsRoot(readFiles(dataDir), new Prng(1));
    writeFiles(files, dataDir);
    assert.match((await skeinutl()(["check", databaseOf(dataDir)])).stdout, /has lost its tree/);
    const server = await launchServer(skein, QUICK_START, dataDir);
    t.after(() => server.kill());
    await assert.rejects(server.ready, /has lost (its tree|keys)[^]*skeinutl recover/);
    assert.deepEqual(changedFiles(files, dataDir), []);
  });
}
