// etcd serves a database whose root has become an old leaf. Skein must refuse it, as `check` does.
// Once etcd has written to it, the loss is only likely. Skein then serves, and keeps a copy.
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { doubtedCopyOf } from "../../../src/storage/member-dirs.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { launchServer, type ServerProgram } from "../ctl/servers.ts";
import {
  assertNoDoubt,
  databaseOf,
  programs,
  QUICK_START,
  withServer,
} from "../handover/programs.ts";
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

/** What a client does with one run of a server. */
type Run = (client: Client) => Promise<unknown>;

function withClient(server: ServerProgram, dataDir: string, run: Run): Promise<unknown> {
  return withServer(server, dataDir, async ({ endpoint }) => {
    const client = new Client({ endpoints: [endpoint] });
    try {
      return await run(client);
    } finally {
      client.close();
    }
  });
}

function putting(count: number, prefix = "new"): Run {
  return async (client) => {
    for (let at = 0; at < count; at++) await client.kv.put(`${prefix}/${at}`, "1");
  };
}

const compacting: Run = async (client) => {
  const { header } = await client.kv.put("last", "1");
  await client.kv.compact(header.revision, { physical: true });
};

/** Writes 1,070 keys, compacts, and updates `updates` of them. */
function filling(updates: number): Run {
  return async (client) => {
    let revision = 0;
    for (let at = 0; at < 107; at++) {
      const keys = Array.from({ length: 10 }, (_, each) => `key/${10 * at + each}`);
      const txn = client.kv.txn().then(...keys.map((key) => ops.put(key, "v".repeat(400))));
      revision = (await txn.commit()).header.revision;
    }
    await client.kv.compact(revision, { physical: true });
    for (let at = 0; at < updates; at++) await client.kv.put(`key/${at}`, "w".repeat(400));
  };
}

const AFTER_THE_LOSS: Readonly<Record<string, readonly [updates: number, ...runs: Run[]]>> = {
  "three puts": [0, putting(3)],
  "more puts than were lost, and a restart": [30, putting(60), putting(3, "later")],
  "a compaction": [30, compacting],
};

for (const [name, [updates, ...runs]] of Object.entries(AFTER_THE_LOSS)) {
  test(`a lost tree is in doubt after etcd has taken ${name}`, { skip }, async (t) => {
    const scratch = mkdtempSync(path.join(tmpdir(), "lost-tree-"));
    t.after(() => rmSync(scratch, { recursive: true }));
    const dataDir = path.join(scratch, "data");
    const copy = doubtedCopyOf(dataDir);
    const [etcd, skein] = programs("3.7");
    const check = () => skeinutl()(["check", databaseOf(dataDir)]);
    await withClient(etcd, dataDir, filling(updates));
    assert.match((await check()).stdout, /: (sound|inconclusive): /);
    writeFiles(withLeafAsRoot(readFiles(dataDir), new Prng(1)), dataDir);
    for (const run of runs) await withClient(etcd, dataDir, run);
    const doubted = readFileSync(databaseOf(dataDir));
    const report = await check();
    assert.match(report.stdout, /: in doubt: /);
    assert.equal(report.exitCode, 7);
    assert.ok(report.error.endsWith(`skeinutl recover --data-dir ${dataDir} recovered.db`));

    for (const server of [skein, etcd]) await withClient(server, dataDir, putting(200, "served"));
    await withServer(skein, dataDir, async ({ endpoint, log }) => {
      const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
      assert.ok(metrics.includes(`skein_database_in_doubt{copy="${copy}"} 1`));
      assert.ok(log().includes(`skeinutl recover --data-dir ${copy} recovered.db`), log());
    });
    assert.ok(doubted.equals(readFileSync(databaseOf(copy))));
    assert.equal(statSync(copy).mode & 0o777, 0o700);
    assert.equal(statSync(databaseOf(copy)).mode & 0o777, 0o600);
    assert.ok((await check()).error.endsWith(`--data-dir ${copy} recovered.db`));
    const recovery = await skeinutl()(["recover", "--data-dir", copy, `${scratch}/out.db`]);
    assert.match(recovery.stdout, /keys: (1,?0[7-9]\d|1,?1\d\d)\b/);

    renameSync(copy, path.join(scratch, "kept"));
    await withClient(skein, dataDir, putting(1));
    assertNoDoubt(dataDir);
  });
}
