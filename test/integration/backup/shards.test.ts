/** Continuous backups of a sharded cluster. */
import assert from "node:assert/strict";
import { appendFileSync, rmSync } from "node:fs";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { changesFile, changesFiles } from "../../../src/programs/backup/catalog.ts";
import { CATALOG, CATALOG_COPY } from "../../../src/programs/backup/repository.ts";
import { decodeBatches, encodeBatch } from "../../../src/programs/backup/repository.ts";
import { GroupClient } from "../../../src/shards/api/group-client.ts";
import { runHere } from "../../compat/ctl/in-process.ts";
import { skeinProgram, startServer } from "../../compat/ctl/servers.ts";
import type { Step } from "../../compat/ctl/step.ts";
import { needOracle } from "../../compat/oracles/oracles.ts";
import { etcdutl, skeinutl } from "../../compat/utl/tools.ts";
import { spawnServer } from "../program.ts";
import { stateOf } from "./checks.ts";
import { Rig, write } from "./rig.ts";

const SEED = Number(process.env["SEED"] ?? 1);

async function describe(client: Client) {
  const { compactRevision } = await client.maintenance.hashKv();
  const leases = new Set((await client.lease.list()).leases);
  const { users } = await client.auth.userList();
  return { ...(await stateOf(client)), compactRevision, leases, users };
}

test(`skein backup follows a sharded member, for restores and undo (SEED=${SEED})`, async (t) => {
  const rig = new Rig(t);
  const prng = new Prng(SEED);
  await using stack = new AsyncDisposableStack();
  const server = await startServer(skeinProgram(), ["--shards=3", "--bcrypt-cost=4"]);
  stack.defer(() => server.kill());
  const endpoints = `--endpoints=${server.endpoint}`;
  const client = stack.use(new Client({ endpoints: server.endpoint, timeoutMs: 60_000 }));
  await write(client, prng, 20);
  const often = ["--flush-interval=100ms", "--hash-interval=200ms", "--status-key="];
  const backup = spawnServer(["backup", endpoints, `--to=${rig.location}`, ...often]);
  stack.defer(async () => {
    backup.kill("SIGKILL");
    await backup.exited;
  });
  await rig.reached(1);

  await Promise.all([1, 2, 3, 4].map(() => write(client, prng, 15)));
  await client.auth.userAdd("ann", "secret");
  // Once this is compacted, HashKV of the cluster differs from that of its replay.
  const nothing = ops.delete("none/", { prefix: true });
  await client.kv.txn().then(nothing, ops.put("stays", "")).commit();
  await client.kv.compact((await client.kv.put("undone", "old")).header.revision);
  const { end } = await rig.put(client, "middle");
  const middle = await describe(client);
  await client.auth.userDelete("ann");
  await write(client, prng, 20);
  const { revision } = (await client.kv.delete("undone")).header;
  await client.kv.compact(revision);
  await rig.put(client, "last");
  await rig.reached(revision, ({ hashes }) => hashes.at(-1)?.revision === revision + 1);

  const verified = await rig.utl("verify");
  assert.match(verified.out + verified.err, RegExp(`^.*hash matches at revision ${revision + 1}`));
  for (const [expected, ...flags] of [
    [middle, `--to-revision=${middle.revision}`, "--shards=2"],
    [middle, `--to-time=${new Date(end.timeMs).toISOString()}`, "--allow-gap"],
    [await describe(client)],
  ] as const) {
    assert.deepEqual(await rig.restored(["--no-bump", ...flags], describe), expected);
  }
  const from = [`--to-revision=${middle.revision}`, `--from=${rig.location}`];
  const undo = await runHere({ stdin: "" } as Step, [
    endpoints,
    "undo",
    "undone",
    "--yes",
    ...from,
  ]);
  assert.equal(undo.exitCode, 0, String(undo.stderr));
  assert.equal(String((await client.kv.range("undone")).kvs[0]!.value), "old");
});

test("a catalog is rebuilt from files that have only a part of one revision", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t, { flags: { shards: 2 } });
  await rig.start(endpoints);
  const puts = ["a", "b", "c"].map((key) => ops.put(key, "x".repeat(300_000)));
  await rig.reached(
    (
      await client.kv
        .txn()
        .then(...puts)
        .commit()
    ).header.revision,
  );
  await rig.stop();
  const repository = await rig.repository();
  const backup = await rig.reached(1);
  const files = await Promise.all(changesFiles(backup).map((name) => repository.read(name)));
  const batches = files.flatMap((content) => [...decodeBatches(content)]);
  assert.ok(batches.some(({ entries }) => entries.length === 0));
  for (const [at, batch] of batches.entries()) {
    await repository.write(changesFile(backup, backup.runs[0]!.id, at + 1), encodeBatch(batch));
  }
  for (const name of [CATALOG, CATALOG_COPY]) rmSync(`${rig.location}/${name}`);
  assert.equal((await rig.utl("rebuild-catalog")).code, 0);
  await rig.assertRestores(await stateOf(client));
});

test("revisions without an event are restored from a backup, and from a snapshot", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t, { flags: { shards: 2 } });
  await rig.start(endpoints);
  // Each revocation then uses a barrier, and takes a revision although its lease has no key.
  // oxlint-disable-next-line require-yield
  t.mock.method(GroupClient.prototype, "unconfirmed", function* (groups: readonly number[]) {
    return [...groups];
  });
  for (const id of [1n, 2n]) {
    await client.lease.grant(3600, { id });
    await client.kv.put("k", "leased", { lease: id });
    await client.kv.put("k", "free");
    await client.lease.revoke(id);
  }
  const expected = await stateOf(client);
  assert.equal(expected.revision, 7);
  const check = async (restored: Client): Promise<void> => {
    assert.deepEqual(await stateOf(restored), expected);
    assert.equal((await restored.kv.put("k", "new")).header.revision, 8);
    const revisions: number[] = [];
    for await (const { events } of restored.watch("", { prefix: true, startRevision: 1 })) {
      revisions.push(...events.map(({ kv }) => kv.modRevision));
      if (revisions.includes(8)) break;
    }
    assert.deepEqual(revisions, [2, 3, 5, 6, 8]);
    for (const revision of [4, 8]) await restored.kv.compact(revision, { physical: true });
  };
  await rig.reached(expected.revision);
  await rig.restored(["--no-bump"], check);

  const file = `${rig.dir}/snapshot`;
  for await (const { blob } of client.maintenance.snapshot()) appendFileSync(file, blob);
  const into = (dataDir: string) => ["snapshot", "restore", file, `--data-dir=${dataDir}`];
  for (const shards of [0, 2]) {
    const dataDir = `${rig.dir}/${shards}`;
    const args = [...into(dataDir), `--shards=${shards}`, "--no-bump"];
    assert.equal((await skeinutl()(args)).error, "");
    await using member = await startMember({ dataDir });
    await check(member.client());
  }
  const command = needOracle(t, "etcd", "3.7");
  if (command === undefined) return;
  assert.equal((await etcdutl()(into(`${rig.dir}/etcd`))).error, "");
  const etcd = await startServer({ label: "etcd", command, prefix: [] }, [], `${rig.dir}/etcd`);
  await using _ = { [Symbol.asyncDispose]: () => etcd.kill() };
  using ofEtcd = new Client({ endpoints: etcd.endpoint, timeoutMs: 60_000 });
  await check(ofEtcd);
});
