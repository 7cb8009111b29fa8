import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { readRestoreSource } from "../../../src/storage/restore/restore-source.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { Client } from "../../../src/client/index.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { testCluster, testMember } from "../../../src/embed/testing.ts";
import { type Backup, changesFiles } from "../../../src/programs/backup/catalog.ts";
import { Monitor } from "../../../src/programs/backup/monitor.ts";
import { FILE_BYTES } from "../../../src/programs/backup/repository.ts";
import { TargetError } from "../../../src/programs/backup/target.ts";
import { ProcessCluster } from "../../compat/cluster/processes.ts";
import { needOracle } from "../../compat/oracles/oracles.ts";
import { waitFor } from "../../until.ts";
import { stateOf } from "./checks.ts";
import { HOUR_MS, Rig, write } from "./rig.ts";

const SEED = Number(process.env["SEED"] ?? 1);

test(`restores equal the source, across a restart and a compaction (SEED=${SEED})`, async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const prng = new Prng(SEED);
  await write(client, prng, 60);
  const states = [await stateOf(client)];
  await rig.start(endpoints);
  for (let round = 0; round < 3; round += 1) {
    if (round === 1) await rig.stop();
    await write(client, prng, 60);
    states.push(await stateOf(client));
    await client.kv.compact(states.at(-1)!.revision);
    if (round === 1) await rig.start(endpoints, { hashIntervalMs: 50 });
  }
  const { end, runs } = await rig.put(client, "last");
  await rig.reached(end.revision, ({ hashes }) => hashes.at(-1)?.revision === end.revision);
  await rig.stop();
  assert.equal((await rig.backups()).length, 1);
  assert.ok(runs.length > 0);
  for (const state of states) await rig.assertRestores(state);
  const hashed = new RegExp(
    `ok, restored revision ${end.revision}, .* at revision ${end.revision}`,
  );
  assert.match((await rig.utl("verify")).out, hashed);
  assert.match(await rig.failure("restore", "--to-revision=2"), /no backup has revision 2;/);
  assert.match(await rig.failure("restore", `--to-revision=${end.revision + 1}`), /no backup has/);

  const { keys } = await stateOf(client);
  await rig.restored([], async (restored) => {
    const state = await stateOf(restored);
    assert.deepEqual(state.keys, keys);
    assert.ok(state.revision >= end.revision + 1e9);
    await assert.rejects(stateOf(restored, end.revision), { code: "Compacted" });
    const leases = async ({ lease }: Client) => new Set((await lease.list()).leases);
    assert.deepEqual(await leases(restored), await leases(client));
  });
  const nowMs = Date.now();
  const bumpTime = (afterMs: number) => `--bump-time=${new Date(nowMs + afterMs).toISOString()}`;
  const { header, members: listed } = await client.cluster.memberList();
  const idAt = async (revision: number): Promise<string> => {
    const dataDir = `${rig.dir}/${randomBytes(4).toString("hex")}`;
    const flags = [`--data-dir=${dataDir}`, `--to-revision=${revision}`, bumpTime(0)];
    const { out } = await rig.utl("restore", ...flags);
    const source = readRestoreSource(new NodeDisk(), dataDir)!;
    assert.equal(source.clusterId, header.clusterId.toString(16));
    assert.deepEqual(source.members, [{ id: header.memberId, peerUrls: listed[0]!.peerURLs }]);
    return /id is (\w+)/.exec(out)![1]!;
  };
  const revisions: number[] = [];
  for (const flags of [[bumpTime(0)], [bumpTime(1000), `--to-revision=${end.revision - 1}`]]) {
    await rig.restored(flags, async (each) => void revisions.push((await stateOf(each)).revision));
  }
  assert.equal(revisions[1]! - revisions[0]!, 1e5, "a second restore, of an earlier state");
  const members = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381";
  assert.match(await rig.failure("restore", members), /the same --bump-time=\d{4}-/);
  assert.equal(await idAt(end.revision), await idAt(end.revision));
  assert.notEqual(await idAt(end.revision), await idAt(end.revision - 1));
});

test("a time in the future fails the health, and does not outlast a restart", async (t) => {
  const { client, endpoints } = await testMember(t);
  const futureMs = Date.now() + 720 * HOUR_MS;
  // The start is dated by the backup's clock, and the end by a member's.
  for (const point of ["start", "end"] as const) {
    const rig = new Rig(t);
    const { service } = await rig.start(endpoints);
    const backup = await rig.put(client, "a");
    assert.match(service.monitor.problem(Date.now() - HOUR_MS)!, /check the clocks/);
    await rig.stop();
    const backups = [{ ...backup, [point]: { ...backup[point], completeMs: futureMs } }];
    const catalog = Buffer.from(JSON.stringify({ writer: "", backups }));
    await (await rig.repository()).write("catalog", catalog);
    const { out, err } = await rig.utl("restore", `--data-dir=${rig.dir}/restored`);
    assert.match(err, /a clock is or was wrong/);
    assert.doesNotMatch(out, /every change before/);
    await rig.start(endpoints);
    assert.equal(rig.metric("gaps_total"), Number(point === "start"));
    await rig.reached(1, (newest) => newest[point].completeMs < futureMs);
    await rig.stop();
  }
});

test("a backup that has lost its snapshot is not reported as restorable", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const repository = await rig.repository();
  await rig.start(endpoints, { repository });
  const { id } = await rig.put(client, "a");
  const write = repository.write.bind(repository);
  repository.write = (name, content) =>
    name.includes("/snapshot-") ? Promise.reject(new TargetError("full")) : write(name, content);
  writeFileSync(`${rig.dir}/target/${id}/snapshot-000001`, "");
  await waitFor("the gap", async () => rig.metric("gaps_total") === 1);
  assert.equal(rig.metric("last_success_timestamp_seconds"), 0);
  assert.equal(rig.metric("revision"), 0);
  repository.write = write;
  await waitFor("a new snapshot", async () => rig.metric("revision") > 0);
});

test("the status key is not written while the backup is unhealthy", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const problem = t.mock.method(Monitor.prototype, "problem", (): string | null => "a problem");
  await rig.start(endpoints, { statusKey: "status", snapshotIntervalMs: 50 });
  await waitFor("three snapshots", async () => (await rig.backups()).length >= 3);
  assert.equal((await client.kv.range("status")).kvs.length, 0);
  problem.mock.mockImplementation(() => null);
  await waitFor("the status", async () => (await client.kv.range("status")).kvs.length === 1);
});

test("users are restored, refused writes stay refused, and no token is stored", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const root = { auth: { username: "root", password: "secret" } };
  await client.auth.userAdd("root", "secret");
  await client.auth.userGrantRole("root", "root");
  await client.auth.enable();
  await rig.start(endpoints, {}, root);
  using admin = new Client({ endpoints, ...root });
  await admin.auth.userAdd("ann", "hers");
  const { token } = await client.auth.authenticate("ann", "hers");
  using ann = new Client({ endpoints, token });
  await assert.rejects(ann.kv.put("forbidden", ""), { code: "PermissionDenied" });
  const backup = await rig.put(admin, "allowed");
  await rig.stop();
  let stored = "";
  for await (const [, content] of (await rig.repository()).readEach(changesFiles(backup))) {
    stored += content.toString("latin1");
  }
  assert.ok(stored.includes("allowed") && !stored.includes(token.split(".")[0]!));
  const check = async (anonymous: Client): Promise<void> => {
    await assert.rejects(anonymous.kv.get("allowed"), { code: "UserEmpty" });
    await anonymous.auth.authenticate("ann", "hers");
  };
  await rig.restored([], check);
});

test("a restored cluster takes writes, whatever alarms its backup has", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const raise = async (alarm: string): Promise<void> => {
    const body = JSON.stringify({ action: "ACTIVATE", alarm, memberID: 171 });
    assert.ok((await fetch(`${endpoints[0]}/v3/maintenance/alarm`, { method: "POST", body })).ok);
  };
  await raise("NOSPACE");
  await rig.start(endpoints);
  await raise("CORRUPT");
  const { raftIndex } = await client.maintenance.status();
  await waitFor("the alarm's entry", async () => (await rig.reached(1)).end.index >= raftIndex);
  await rig.stop();
  await rig.restored([], async ({ kv }, { err }) => {
    await kv.put("a", "1");
    assert.match(err, /NOSPACE of the former member ab[^]*CORRUPT .* before the damage/);
  });
});

test("--to-time leaves out later changes, and exits with 7 in a gap", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  const { end } = await rig.put(client, "a", "good");
  await waitFor("a later time", async () => Date.now() > end.timeMs + 1);
  await rig.put(client, "a", "bad");
  await rig.stop();
  const valueWith = (flags: string[]) => rig.restored(flags, ({ kv }) => kv.getText("a"));
  const toTime = (timeMs: number): string => `--to-time=${new Date(timeMs).toISOString()}`;
  assert.equal(await valueWith([toTime(end.timeMs), "--allow-gap"]), "good");
  const inGap = await rig.utl("restore", `--data-dir=${rig.dir}/gap`, toTime(Date.now() + HOUR_MS));
  assert.equal(inGap.code, 7);
  // The chart shows only the line of the error.
  const advice = /^Error: changes between .* a new one with (.*)/m.exec(inGap.err)![1]!;
  assert.equal(await valueWith(advice.split(" ")), "bad");
  assert.match(await rig.failure("restore", "--to-time=2001-01-01T00:00:00Z"), /that old/);
  assert.match(await rig.failure("restore", "--to-time=9000d"), /that old/);
  for (const time of ["2031-02-30T00:00:00Z", "yesterday"]) {
    assert.match(await rig.failure("restore", `--to-time=${time}`), /must be a time such as/);
  }
  const several = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381";
  for (const time of ["2031-01-01T00:00:00", "03:12Z", "10m"]) {
    assert.match(await rig.failure("restore", several, `--to-time=${time}`), /a time with a zone/);
  }
});

test("damaged files are named, and so is a replay that differs from the cluster", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  for (const key of ["a", "b", "c"]) await rig.put(client, key);
  await rig.stop();
  await rig.assertDamageIsNamed((name) => rmSync(`${rig.location}/${name}`));

  const repository = await rig.repository();
  const [backup] = (await rig.backups()) as [Backup];
  const wrong: [Partial<Backup>, RegExp][] = [
    [{ hashes: [{ revision: 3, compactRevision: -1, hash: 7 }] }, /but the cluster had 7/],
    [{ start: { ...backup.start, revision: 2 } }, /leads to revision 1, but/],
    [{ start: { ...backup.start, index: 1 } }, /changes-\S+ has entry \d+ after entry 1\n/],
    [{ runs: [] }, /ends at entry/],
  ];
  for (const [change, message] of wrong) {
    const catalog = { writer: "", backups: [{ ...backup, ...change }] };
    await repository.write("catalog", Buffer.from(JSON.stringify(catalog)));
    assert.match(await rig.failure("verify"), message);
    if (change.hashes === undefined) continue;
    assert.match(await rig.failure("restore"), /with --skip-hash-check/);
    assert.equal(await rig.restored(["--skip-hash-check"], ({ kv }) => kv.getText("c")), "v");
  }
  await repository.write("catalog", Buffer.from(JSON.stringify({ writer: "", backups: [backup] })));

  // A backup with a missing file is not continued.
  rmSync(`${rig.location}/${changesFiles(backup)[0]}`);
  await rig.start(endpoints);
  await rig.reached(1, ({ id }) => id !== backup.id);
  await rig.assertRestores(await stateOf(client));
});

test("a lost catalog is rebuilt, with the changes that no copy lists", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const path = (name: string): string => `${rig.location}/${name}`;
  await rig.start(endpoints);
  const { id } = await rig.put(client, "a");
  rmSync(path("catalog"));
  await client.kv.put("while it runs", "");
  await waitFor("the catalog", async () => readdirSync(rig.location).includes("catalog"));
  await rig.put(client, "b");
  await rig.stop();

  // A process stores a file, and crashes before the catalog lists it.
  const catalog = readFileSync(path("catalog"));
  const copy = readFileSync(path("catalog.copy"));
  await rig.start(endpoints);
  await rig.put(client, "c");
  await rig.stop();
  writeFileSync(path("catalog"), catalog);
  await client.kv.put("d", "");
  await rig.start(endpoints);
  await rig.put(client, "e");
  await rig.stop();

  assert.match(await rig.failure("rebuild-catalog"), /has an intact catalog/);
  for (const lost of [copy, "damaged"]) {
    rmSync(path("catalog"));
    writeFileSync(path("catalog.copy"), lost);
    assert.match(await rig.failure("list"), /catalog is missing; run skeinutl backup rebuild-cat/);
    assert.equal((await rig.utl("rebuild-catalog")).code, 0);
    await rig.assertRestores(await stateOf(client));
  }
  for (const name of ["catalog", "catalog.copy"]) rmSync(path(name));
  await rig.start(endpoints);
  assert.match(rig.log, /rebuilt a missing or damaged catalog/);
  assert.equal((await rig.put(client, "f")).id, id, "the stream continues");
  await rig.assertRestores(await stateOf(client));
});

test("a restore keeps delete denials", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  await rig.put(client, "before");
  await client.auth.roleAdd("app");
  await client.settings.featureEnable("delete-denial");
  await client.settings.roleDenyDelete("app", { key: "kept" });
  await rig.put(client, "after");
  const { deleteDenials } = await client.settings.get();
  await rig.restored([], async ({ settings }, { out }) => {
    const found = await settings.get();
    assert.deepEqual(found.features, ["delete-denial"]);
    assert.deepEqual(found.deleteDenials, deleteDenials);
    assert.ok(out.includes(`id is ${found.header.clusterId.toString(16)}.`));
  });
});

test("an outage of the target is reported, and loses nothing", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  const { service } = await rig.start(endpoints);
  const before = await rig.put(client, "before");
  await waitFor("metric", async () => rig.metric("revision") === before.end.revision);
  assert.equal(service.monitor.problem(Date.now()), null);
  renameSync(rig.location, `${rig.location}.away`);
  // More than the recorder holds, so that it has to stop reading.
  const value = "x".repeat(1_000_000);
  const count = Math.ceil((2.2 * FILE_BYTES) / value.length);
  for (let at = 0; at < count; at += 1) await client.kv.put("large", `${at}${value}`);
  await waitFor("failure", async () => rig.metric('failures_total{operation="store"}') > 0);
  assert.equal(rig.metric("revision"), before.end.revision);
  assert.match(service.monitor.problem(Date.now() + HOUR_MS)!, /last backup is \d+ s old.*target/);
  renameSync(`${rig.location}.away`, rig.location);
  const after = await rig.put(client, "after");
  assert.equal(after.id, before.id);
  const repository = await rig.repository();
  for await (const [, content] of repository.readEach(changesFiles(after))) {
    assert.ok(content.length < FILE_BYTES + 2 * value.length);
  }
  await rig.assertRestores(await stateOf(client));

  // A snapshot of several parts, by a second process that takes over.
  await rig.stop();
  const { running } = await rig.start(endpoints);
  await rig.start(endpoints, { snapshotIntervalMs: Date.now() - before.start.completeMs });
  await rig.reached(1, ({ snapshotFiles }) => snapshotFiles > 1);
  await client.kv.put("late", "");
  assert.match(String(await running), /another skein backup now writes/);
  await rig.stop();
  await rig.assertRestores(await stateOf(client, after.end.revision));
});

test("backups overlap, a new history is a gap, and retention deletes only ours", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints, { snapshotIntervalMs: 100 });
  await waitFor("three backups", async () => {
    await client.kv.put("a", "old");
    return (await rig.backups()).length > 2;
  });
  await rig.stop();
  const [first, second] = (await rig.backups()) as [Backup, Backup];
  assert.ok(first.end.index >= second.start.index && !second.followsGap);

  const other = await testMember(t);
  await other.client.kv.put("a", "new");
  await rig.start(other.endpoints);
  await rig.reached(1, ({ followsGap }) => followsGap);
  assert.equal(rig.metric("gaps_total"), 1);
  await rig.stop();
  assert.match((await rig.utl("list")).out, /gap .* new history .*\n.*\n└/);
  const valueIn = (...flags: string[]) => rig.restored(flags, ({ kv }) => kv.getText("a"));
  assert.equal(await valueIn("--backup", (await rig.backups()).at(-1)!.id), "new");
  assert.equal(await valueIn("--backup", second.id), "old");

  for (const name of ["foreign", "20010101T000000Z-00000000"]) mkdirSync(`${rig.location}/${name}`);
  await rig.start(other.endpoints, { snapshotIntervalMs: 100, retentionMs: 1 });
  await waitFor(
    "deletion",
    async () => rig.log.includes(`"${first.id}",`) && /deleted/.test(rig.log),
  );
  await rig.stop();
  const { id: last, history } = (await rig.backups())[0]!;
  assert.equal(history, first.id);
  assert.equal(await valueIn("--backup", last), "old", "the old history does not expire");
  const left = readdirSync(rig.location);
  assert.ok(left.includes("foreign"));
  assert.ok(!left.some((name) => name === first.id || name.startsWith("2001")));
  assert.equal((await rig.utl("verify")).code, 0);

  rmSync(`${rig.location}/${last}`, { recursive: true });
  await rig.start(other.endpoints, { snapshotIntervalMs: 100, retentionMs: 1 });
  await waitFor("its removal", async () => (await rig.backups())[0]!.id !== last);
});

test("of several histories none is restored by mistake, and the bump passes all", async (t) => {
  const rig = new Rig(t);
  const record = async (member: { client: Client; endpoints: readonly string[] }, key: string) => {
    const known = (await rig.backups()).length;
    await rig.start(member.endpoints);
    await waitFor("a new backup", async () => (await rig.backups()).length > known);
    const backup = await rig.put(member.client, key);
    await rig.stop();
    return backup;
  };
  const original = await record(await testMember(t), "original");
  const dataDir = `${rig.dir}/first`;
  assert.doesNotMatch((await rig.utl("restore", "--data-dir", dataDir)).err, /Warning/);
  await using restored = await startMember({ dataDir, listenClientUrls: ["http://127.0.0.1:0"] });
  const bumped = await record(
    { client: restored.client(), endpoints: restored.clientUrls },
    "bumped",
  );
  await restored.close();
  await rig.restored([], async (_, { err }) => assert.ok(err.includes(`--backup ${original.id}.`)));
  const emptied = await record(await testMember(t), "emptied");

  const choice = RegExp(`Nothing was restored.*--backup ${bumped.id}.*--backup ${emptied.id}`);
  assert.match(await rig.failure("restore"), choice);
  assert.match(await rig.failure("restore", "--to-revision=2"), /both have a revision 2/);
  await rig.restored(["--to-revision=2", "--backup", original.id], async ({ kv }) => {
    assert.equal(await kv.getText("original"), "v");
    assert.ok((await kv.put("next", "")).header.revision > bumped.end.revision + 1);
  });
});

test("the stream moves to another member when its own is cut off", async (t) => {
  const rig = new Rig(t);
  const cluster = await testCluster(t);
  await rig.start(cluster.endpoints, { statusKey: "status" });
  const status = await waitFor("status", () => cluster.client.kv.getText("status"));
  assert.equal((JSON.parse(status) as { target: string }).target, rig.location);
  cluster.members[0]!.isolate();
  using client = new Client({ endpoints: (await cluster.leader()).endpoint });
  await rig.put(client, "a");
  assert.equal((await rig.backups()).length, 1);
  await rig.assertRestores(await stateOf(client));
});

test("backups and restored directories are encrypted, and keys rotate", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  // Random, because compression would hide another text.
  const secret = randomBytes(12).toString("hex");
  const oldKey = rig.newKeyFile("old");
  for (const keyFile of [oldKey, rig.newKeyFile("both", oldKey)]) {
    rig.keyFile = keyFile;
    await rig.start(endpoints);
    await rig.put(client, "secret", secret);
    await rig.stop();
  }
  const diskKey = rig.newKeyFile("disk");
  const read = async ({ kv }: Client): Promise<void> => {
    assert.equal(await kv.getText("secret"), secret);
    for (const entry of readdirSync(rig.dir, { recursive: true, withFileTypes: true })) {
      const file = `${entry.parentPath}/${entry.name}`;
      if (entry.isFile()) assert.ok(!readFileSync(file).includes(secret), file);
    }
  };
  const flags = { "encryption-key-file": diskKey };
  await rig.restored(["--encryption-key-file", diskKey], read, { flags });
  assert.equal((await rig.utl("verify")).code, 0);
  for (const keyFile of [oldKey, ""]) {
    rig.keyFile = keyFile;
    assert.match(await rig.failure("restore"), /catalog is encrypted with the key \w{16}; give/);
  }
});

test("after a change of the key, the newest backup needs only the new key", async (t) => {
  const { client, endpoints } = await testMember(t);
  for (const isInterrupted of [false, true]) {
    const rig = new Rig(t);
    rig.keyFile = rig.newKeyFile("old");
    await rig.start(endpoints);
    const first = await rig.put(client, "a");
    await rig.stop();
    rig.keyFile = rig.newKeyFile("both", rig.keyFile);
    // Without a member, only the catalog gets the new key.
    await rig.start(isInterrupted ? ["http://127.0.0.1:1"] : endpoints);
    if (!isInterrupted) await rig.reached(1, ({ id }) => id !== first.id);
    await rig.stop();
    writeFileSync(rig.keyFile, readFileSync(rig.keyFile, "utf8").split("\n")[0]!);
    const { service } = await rig.start(endpoints);
    assert.equal(service.monitor.unrestorableId, isInterrupted ? first.id : null);
    assert.equal(rig.metric("gaps_total"), Number(isInterrupted));
    await rig.reached(1, ({ id }) => id !== first.id);
    await rig.stop();
    assert.equal(await rig.restored([], ({ kv }) => kv.getText("a")), "v");
  }
});

test("an endpoint of another cluster fails the health, and is not backed up", async (t) => {
  const rig = new Rig(t);
  rig.probeTimeoutMs = 1000;
  const own = await testMember(t);
  const foreign = await testMember(t, { flags: { "initial-cluster-token": "foreign" } });
  const { service } = await rig.start([...own.endpoints, ...foreign.endpoints]);
  await waitFor("bad health", async () =>
    String(service.monitor.problem(Date.now())).includes(`answers at ${foreign.endpoints[0]}`),
  );
  const { id } = await rig.put(own.client, "a");
  await rig.stop();
  // A snapshot is due at the start, and the cluster's own member is down.
  await rig.start([...foreign.endpoints, "http://127.0.0.1:1"], { snapshotIntervalMs: 1 });
  await waitFor("the refusal", async () => /the member is of the cluster/.test(rig.log));
  await rig.stop();
  assert.equal((await rig.backups()).at(-1)!.id, id);
});

test("a backup that is put back can be restored before the catalog lists it", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints);
  const { id } = await rig.put(client, "a");
  await rig.stop();
  const catalog = JSON.stringify({ writer: "", backups: [] });
  await (await rig.repository()).write("catalog", Buffer.from(catalog));
  assert.equal(await rig.restored(["--backup", id], ({ kv }) => kv.getText("a")), "v");
});

test("against etcd it follows a watch, says what that lacks, and writes nothing", async (t) => {
  if (needOracle(t, "etcd", "3.7") === undefined) return;
  const rig = new Rig(t);
  const cluster = await ProcessCluster.start(["etcd"]);
  t.after(() => cluster.stop());
  const endpoints = [cluster.members[0]!.endpoint];
  using client = new Client({ endpoints });
  await waitFor("put", () => client.kv.put("a", "1"));
  await rig.start(endpoints, { snapshotIntervalMs: 200, statusKey: "status" });
  await rig.put(client, "a", "2");
  await rig.stop();
  assert.match(rig.log, /following a watch.*users and roles/);
  assert.equal((await rig.utl("verify")).code, 0);
  assert.equal((await stateOf(client)).revision, 3);
  for (const revision of [2, 3]) await rig.assertRestores(await stateOf(client, revision));
});
