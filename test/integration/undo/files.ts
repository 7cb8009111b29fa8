// After a random history, a server's snapshot and its database must answer as the server does.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { chmodSync, copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import type { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { type Maker, ProcessCluster } from "../../compat/cluster/processes.ts";
import { waitFor } from "../../until.ts";
import { withTempDir } from "../program.ts";
import { ctl } from "./ctl.ts";

/** The program of each target of the suite `undo`. */
export const FILE_TARGETS: Readonly<Record<string, Maker>> = {
  "file-skein": "skein",
  "file-encrypted": "skein",
  "file-shards": "skein",
  "file-etcd-3.5": "etcd-3.5",
  "file-etcd-3.6": "etcd-3.6",
  "file-etcd-3.7": "etcd",
};
const COMPACTED = 40;
const READS = [
  "get k --prefix",
  `get k --prefix --rev=${COMPACTED} --sort-by=MODIFY --order=DESCEND --limit=3`,
  `get k --prefix --rev=${COMPACTED - 1}`,
  "tree -w json",
  `diff --rev=${COMPACTED} -w json`,
  "history k/1",
  "history k/2 -w json",
];

async function writeHistory({ kv, lease, auth }: Client, prng: Prng): Promise<void> {
  const { id } = await waitFor("a first write", () => lease.grant(3600));
  for (let at = 0; at < 3 * COMPACTED; at++) {
    const value = `${at}`.repeat(prng.chance(0.2) ? 3000 : 1);
    await kv.put(`k/${at % 13}`, value, prng.chance(0.2) ? { lease: id } : {});
    if (prng.chance(0.3)) await kv.delete(`k/${at % 5}`, { prefix: true });
  }
  await kv.compact(COMPACTED, { physical: true });
  await auth.userAdd("root", "secret");
  await auth.userGrantRole("root", "root");
  await auth.enable();
}

/** Runs one of `FILE_TARGETS`. */
export function compareFiles(target: string, prng: Prng): Promise<void> {
  return withTempDir(async (dir) => {
    await using stack = new AsyncDisposableStack();
    writeFileSync(`${dir}/key`, randomBytes(32).toString("base64"), { mode: 0o600 });
    const keyFlags = target === "file-encrypted" ? [`--encryption-key-file=${dir}/key`] : [];
    const isSharded = target === "file-shards";
    const flags = ["--bcrypt-cost=4", ...(isSharded ? ["--shards=3"] : keyFlags)];
    const cluster = await ProcessCluster.start([FILE_TARGETS[target]!], { flags });
    stack.defer(() => cluster.stop());
    const { endpoint, dataDir } = cluster.members[0]!;
    const auth = { username: "root", password: "secret" };
    using client = new Client({ endpoints: endpoint, auth, timeoutMs: 60_000 });
    await writeHistory(client, prng);
    const run = (line: string, ...more: string[]) => ctl(endpoint, [...more, ...line.split(" ")]);
    const readAll = (...more: string[]) => Promise.all(READS.map((line) => run(line, ...more)));
    const root = "--user=root:secret";
    const snapshot = `${dir}/snap`;
    const database = `${dataDir}/member/snap/db`;
    const expected = await readAll(root);
    assert.deepEqual(
      expected.map(({ code }) => code),
      [0, 0, 1, 0, 6, 0, 0],
    );
    const assertSame = async (file: string, answers: typeof expected): Promise<void> => {
      chmodSync(file, 0o400);
      const before = readFileSync(file);
      const found = await readAll(`--snapshot=${file}`, ...keyFlags);
      for (const each of found)
        each.text = each.text.replace(/^Warning: .*member's database.*\n/, "");
      assert.deepEqual(found, answers);
      assert.deepEqual(readFileSync(file), before);
    };
    for await (const { blob } of client.maintenance.snapshot()) await appendFile(snapshot, blob);
    await assertSame(snapshot, expected);
    await client.kv.delete("k", { prefix: true });
    assert.match((await run(`undo k --prefix --from ${snapshot} --yes`, root)).text, /Put back/);
    const undone = await readAll(root);
    assert.deepEqual(undone[0], expected[0]);
    assert.match(
      (await run(`get k --snapshot ${database}`)).text,
      isSharded ? /sharded/ : /in use/,
    );
    if (isSharded) return;
    await cluster.end(cluster.members[0]!, "SIGTERM");
    copyFileSync(database, `${dir}/copy`);
    await assertSame(`${dir}/copy`, undone);
  });
}
