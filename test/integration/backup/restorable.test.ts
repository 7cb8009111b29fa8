/** A backup that looks healthy can be restored, and retention keeps what only it can restore. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { Changes } from "../../../src/client/admin/changes.ts";
import { GrpcCode } from "../../../src/client/errors.ts";
import { Maintenance } from "../../../src/client/admin/maintenance.ts";
import { Client, EtcdError } from "../../../src/client/index.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { testMember } from "../../../src/embed/testing.ts";
import type { BackupService } from "../../../src/programs/backup/backup-service.ts";
import { changesFiles, snapshotFiles } from "../../../src/programs/backup/catalog.ts";
import { TargetError } from "../../../src/programs/backup/target.ts";
import { waitFor } from "../../until.ts";
import { stateOf } from "./checks.ts";
import { Operator } from "./operator.ts";
import { Rig } from "./rig.ts";

/** Makes members look like etcd, which has no change stream. */
function withoutChangeStream(t: TestContext): void {
  const refusal = new EtcdError(GrpcCode.unimplemented, "unknown service, as in etcd");
  t.mock.method(Changes.prototype, "snapshot", () => Promise.reject(refusal));
}

async function failsHealth({ monitor }: BackupService, reason: RegExp): Promise<void> {
  await waitFor(`bad health: ${reason}`, async () => reason.test(`${monitor.problem(Date.now())}`));
}

/** Runs as `--once` does from cron, and keeps as little as it may. */
async function once(rig: Rig, endpoints: readonly string[]): Promise<void> {
  const { running } = await rig.start(endpoints, { isOnce: true, retentionMs: 1 });
  assert.equal(await running, undefined);
  await rig.stop();
}

test("a damaged file fails the health until a new snapshot is stored", async (t) => {
  const { client, endpoints } = await testMember(t);
  for (const filesOf of [snapshotFiles, changesFiles]) {
    const rig = new Rig(t);
    const repository = await rig.repository();
    const { service } = await rig.start(endpoints, { repository });
    const backup = await rig.put(client, "a");
    const write = repository.write.bind(repository);
    repository.write = (name, content) =>
      name.includes("/snapshot-") ? Promise.reject(new TargetError("full")) : write(name, content);
    const name = filesOf(backup)[0]!;
    rig.damage(name);
    await failsHealth(service, new RegExp(`${name} is damaged`));
    assert.equal(rig.metric("revision"), 0);
    repository.write = write;
    await waitFor("good health", async () => service.monitor.problem(Date.now()) === null);
    await rig.assertRestores(await stateOf(client));
    await rig.stop();
  }
});

test("--once fails, and deletes nothing, if its snapshot is damaged in the target", async (t) => {
  const rig = new Rig(t);
  const { endpoints } = await testMember(t);
  await once(rig, endpoints);
  const repository = await rig.repository();
  const put = repository.target.put.bind(repository.target);
  repository.target.put = (name, bytes) =>
    put(name, name.includes("/snapshot-") ? bytes.subarray(1) : bytes);
  const { running } = await rig.start(endpoints, { repository, isOnce: true, retentionMs: 1 });
  assert.match(String(await running), /the new snapshot is damaged/);
  assert.equal((await rig.backups()).length, 2);
});

test("flushes leave the catalog alone, and their changes can be restored", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  const catalog = (): Buffer => readFileSync(`${rig.location}/catalog`);
  const before = catalog();
  for (const key of ["a", "b", "c"]) await rig.put(client, key);
  await rig.assertRestores(await stateOf(client));
  assert.deepEqual(catalog(), before);
  await rig.stop();
  const stored = JSON.parse(String(await (await rig.repository()).read("catalog")));
  assert.deepEqual(stored.backups, await rig.backups(), "a clean stop lists everything");
  assert.equal(stored.backups[0].end.revision, 4);
});

test("backups from cron expire although etcd is compacted between the runs", async (t) => {
  withoutChangeStream(t);
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  for (const key of ["unchanged", "deleted", "changed"]) await client.kv.put(key, "值");
  for (let run = 0; run < 3; run += 1) {
    await once(rig, endpoints);
    await client.kv.delete("deleted");
    await client.kv.put("changed", "a");
    await client.kv.compact((await client.kv.put("changed", "b")).header.revision);
  }
  assert.equal((await rig.backups()).length, 1);
  assert.doesNotMatch(rig.log, /keeping a backup/);
});

test("a backup before a gap stays unless unchanged keys exist and all of them match", async (t) => {
  withoutChangeStream(t);
  // The writes of a cluster that has the same id, and has passed the old revision 3.
  const successors = {
    differs: ["a=1", "b=other"],
    "is overwritten": ["c=1", "c=2"],
    "was created before the gap, but is not in the backup": ["a=1", "c=2"],
  };
  for (const [name, writes] of Object.entries(successors)) {
    const rig = new Rig(t);
    const old = await testMember(t);
    for (const key of ["a", "b"]) await old.client.kv.put(key, "1");
    await once(rig, old.endpoints);
    const { id } = (await rig.backups())[0]!;
    const { client, endpoints } = await testMember(t);
    for (const write of [...writes, "c=3"])
      await client.kv.put(...(write.split("=") as [string, string]));
    await client.kv.compact(4);
    for (let run = 0; run < 3; run += 1) {
      rig.log = "";
      await once(rig, endpoints);
      assert.match(rig.log, new RegExp(`keeping a backup .*${id}`), name);
      // Later backups lack the evidence.
      await client.kv.put("b", "overwritten");
    }
    const backups = await rig.backups();
    assert.equal(backups[0]!.id, id, name);
    assert.equal(backups[0]!.history, backups[1]!.history, name);
    assert.equal(backups.length, 2, name);
  }
});

test("a backup stays if an older snapshot was restored, although its keys match", async (t) => {
  withoutChangeStream(t);
  const rig = new Rig(t);
  const older = new Rig(t);
  const old = await testMember(t);
  await old.client.kv.put("config", "1");
  await once(older, old.endpoints);
  await old.client.kv.put("lost", "1");
  await once(rig, old.endpoints);
  const dataDir = `${older.dir}/restored`;
  await older.utl("restore", `--data-dir=${dataDir}`);
  await using restored = await startMember({ dataDir, listenClientUrls: ["http://127.0.0.1:0"] });
  const { clusterId } = (await restored.client().kv.put("new", "1")).header;
  // A restore by etcdutl with the same flags keeps the cluster's id.
  const backups = await rig.backups();
  Object.assign(backups[0]!, { clusterId: clusterId.toString(16) });
  const catalog = Buffer.from(JSON.stringify({ writer: "", backups }));
  await (await rig.repository()).write("catalog", catalog);
  await once(rig, restored.clientUrls);
  const [first, second] = await rig.backups();
  assert.equal(first!.id, backups[0]!.id);
  assert.equal(first!.history, second!.history);
});

test("a refused cluster's --retention deletes nothing", async (t) => {
  const rig = new Rig(t);
  const own = await testMember(t);
  for (let run = 0; run < 2; run += 1) {
    await (
      await rig.start(own.endpoints, { isOnce: true })
    ).running;
    await rig.stop();
  }
  const foreign = await testMember(t, { flags: { "initial-cluster-token": "foreign" } });
  const { service } = await rig.start(foreign.endpoints, { retentionMs: 1 });
  await failsHealth(service, /unrelated cluster/);
  // Retention would run between two attempts.
  const attempts = (): number => rig.metric('failures_total{operation="snapshot"}');
  await waitFor("a second attempt", async () => attempts() >= 2);
  await rig.stop();
  assert.equal((await rig.backups()).length, 2);
});

test("a file that stays unreadable counts as damaged", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const repository = await rig.repository();
  await rig.start(endpoints, { repository });
  const backup = await rig.put(client, "a");
  const get = repository.target.get.bind(repository.target);
  repository.target.get = (name) =>
    name === snapshotFiles(backup)[0] ? Promise.reject(new TargetError("EIO")) : get(name);
  await rig.reached(1, (newest) => newest.id !== backup.id);
});

test("a gap in the log of one history keeps no backup", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  const { id } = await rig.put(client, "a");
  await rig.stop();
  await rig.loseProof();
  await once(rig, endpoints);
  const backups = await rig.backups();
  assert.equal(backups.length, 1);
  assert.equal(backups[0]!.history, id);
  assert.notEqual(backups[0]!.chain, id);
});

test("an unrelated cluster is followed only if it was restored from ours, or named", async (t) => {
  const rig = new Rig(t);
  const own = await testMember(t);
  await rig.start(own.endpoints);
  const { clusterId } = await rig.put(own.client, "a");
  await rig.stop();

  const foreign = await testMember(t, { flags: { "initial-cluster-token": "foreign" } });
  const newClusterId = (await foreign.client.kv.range("a")).header.clusterId.toString(16);
  const { service } = await rig.start(foreign.endpoints, { newClusterId: "1234" });
  await failsHealth(service, new RegExp(`add --new-cluster-id=${newClusterId}`));
  await rig.stop();
  assert.equal((await rig.backups()).length, 1);

  const dataDir = `${rig.dir}/restored`;
  await rig.utl("restore", `--data-dir=${dataDir}`, "--initial-cluster-token=new");
  await using restored = await startMember({ dataDir, listenClientUrls: ["http://127.0.0.1:0"] });
  await rig.start(restored.clientUrls);
  await rig.reached(1, (newest) => newest.clusterId !== clusterId);
  await rig.stop();

  await rig.start(foreign.endpoints, { newClusterId });
  await rig.reached(1, (newest) => newest.clusterId === newClusterId);
});

test("a standby is followed once it is promoted", async (t) => {
  const operator = await Operator.start(t, 1);
  const { rig } = operator;
  const standby = await operator.newSite(operator.site);
  await rig.stop();
  const { clusterId } = (await rig.backups()).at(-1)!;
  const { service } = await rig.start(standby.endpoints);
  await failsHealth(service, /--new-cluster-id/);
  await standby.client.federation.promote({ force: true });
  await rig.reached(1, (newest) => newest.clusterId !== clusterId);
});

test("an etcd whose snapshots cannot be restored fails the health, and gives none", async (t) => {
  withoutChangeStream(t);
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await once(rig, endpoints);
  const status = { ...(await client.maintenance.status()), storageVersion: "3.8.0" };
  t.mock.method(Maintenance.prototype, "status", async () => status);
  const { service } = await rig.start(endpoints);
  await failsHealth(service, /etcd 3\.8\.0, whose snapshots/);
  await rig.stop();
  const { running } = await rig.start(endpoints, { isOnce: true });
  assert.match(String(await running), /no snapshot was stored/);
  assert.equal((await rig.backups()).length, 1);
});

test("a restore file does not silently go back to before authentication was enabled", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  await rig.put(client, "secret");
  await client.auth.userAdd("root", "pw");
  await client.auth.userGrantRole("root", "root");
  await rig.stop();
  await client.auth.enable();
  const login = { auth: { username: "root", password: "pw" } };
  using root = new Client({ endpoints, ...login });
  const prepare = (name: string, ...flags: string[]) =>
    rig.run("restore", "prepare", `${rig.dir}/${name}`, "--from", rig.location, ...flags);
  // First the changes show it, and then the snapshot of a later backup.
  for (const isOnce of [false, true]) {
    const { running } = await rig.start(endpoints, { isOnce }, login);
    await (isOnce ? running : rig.put(root, "later"));
    await rig.stop();
    const refused = await prepare("refused", "--to-revision=2");
    assert.match(refused.err, /authentication is off.*--allow-auth-off/u);
    assert.equal(refused.code, 1);
  }
  assert.equal((await prepare("allowed", "--to-revision=2", "--allow-auth-off")).code, 0);
  assert.equal((await prepare("newest")).code, 0);
});
