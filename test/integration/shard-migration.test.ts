// Data into and out of a sharded cluster, and its files: snapshots, restores, encryption, tools.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { test } from "node:test";
import { restoredRevision } from "../../src/storage/restore/restored-revisions.ts";
import { Prng } from "../../src/base/prng.ts";
import { Client, EtcdError, ops } from "../../src/client/index.ts";
import { type EmbeddedMember, startMember } from "../../src/embed/embedded-member.ts";
import type { MemberOptions } from "../../src/embed/options.ts";
import { startServer } from "../compat/ctl/servers.ts";
import { needOracle } from "../compat/oracles/oracles.ts";
import { bboltCheck, etcdutl, saveSnapshot, skeinutl } from "../compat/utl/tools.ts";
import { waitFor } from "../until.ts";
import { randomWrite, stateOf } from "./backup/checks.ts";
import { withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const MARKER = "m4rk3d";
const LEASE = 100n;
const FLAGS = { "bcrypt-cost": 4 };

/** Writes the same history for the same seed, with a compaction at a deletion in the middle. */
async function fill(client: Client): Promise<void> {
  const { kv, lease, auth } = client;
  const prng = new Prng(SEED);
  const write = async (): Promise<void> => {
    for (let count = 0; count < 40; count += 1) {
      await randomWrite(client, prng).catch((error) => assert.ok(error instanceof EtcdError));
    }
  };
  // Not in key order, so that only the order of the operations gives the order of the events.
  const putAll = (prefix: string) => {
    const puts = "h d f b g a e c"
      .split(" ")
      .map((name) => ops.put(prefix + name, MARKER, { lease: LEASE }));
    return kv
      .txn()
      .then(...puts)
      .commit();
  };
  await lease.grant(3600, { id: LEASE });
  await putAll("old/");
  await kv.put("old/h", MARKER.repeat(20_000));
  await write();
  await putAll("gone/");
  const { header } = await kv.delete("gone/", { prefix: true });
  await write();
  await putAll("new/");
  const deletions = [ops.delete("new/e", { rangeEnd: "new/z" }), ops.delete("new/a")];
  await kv
    .txn()
    .then(ops.put("z", ""), ...deletions, ops.put("y", ""))
    .commit();
  await kv.compact(header.revision, { physical: true });
  await auth.roleAdd("root");
  await auth.userAdd("root", "secret");
  await auth.userGrantRole("root", "root");
}

/** Everything that a client can learn of the data. */
async function describe(client: Client) {
  const { kv, lease, auth, maintenance } = client;
  const now = await stateOf(client);
  const { compactRevision } = await maintenance.hashKv();
  await assert.rejects(kv.get("k", { revision: compactRevision - 1 }), /compacted/u);
  const hashes = [];
  for (const revision of [compactRevision + 1, now.revision - 9, now.revision]) {
    hashes.push((await maintenance.hashKv({ revision })).hash);
  }
  const events = [];
  for await (const response of client.watch("", { prefix: true, startRevision: compactRevision })) {
    for (const { type, kv } of response.events) {
      events.push([type, kv.modRevision, Buffer.from(kv.key), kv.value.length].join(" "));
    }
    if (response.events.at(-1)?.kv.modRevision === now.revision) break;
  }
  const leases = new Map<bigint, string[]>();
  for (const id of (await lease.list()).leases) {
    const { keys } = await lease.timeToLive(id, { keys: true });
    leases.set(id, keys.map((key) => String(Buffer.from(key))).sort());
  }
  const past = await stateOf(client, compactRevision);
  return { now, past, hashes, events, leases, roles: (await auth.userGet("root")).roles };
}

async function save({ maintenance }: Client, path: string): Promise<void> {
  for await (const { blob } of maintenance.snapshot()) fs.appendFileSync(path, blob);
}

/** Returns the error's text, which is empty after a success. */
async function utl(...args: string[]): Promise<string> {
  const { exitCode, error } = await skeinutl()(args);
  assert.equal(exitCode === 0, error === "");
  return error;
}

function markedIn(dir: string): string[] {
  return fs
    .readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => `${parentPath}/${name}`)
    .filter((path) => fs.readFileSync(path).includes(MARKER));
}

test(`etcd restores the snapshot of a sharded cluster as its own history (SEED=${SEED})`, (t) =>
  withTempDir(async (dir) => {
    const command = needOracle(t, "etcd", "3.7");
    if (command === undefined || needOracle(t, "bbolt") === undefined) return;
    const onEtcd = async <T>(dataDir: string, use: (client: Client) => Promise<T>): Promise<T> => {
      const server = await startServer(
        { label: "etcd", command, prefix: [] },
        ["--bcrypt-cost=4"],
        dataDir,
      );
      using client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
      try {
        return await use(client);
      } finally {
        await server.kill();
      }
    };
    const expected = await onEtcd(`${dir}/own`, (client) =>
      fill(client).then(() => describe(client)),
    );
    await using sharded = await startMember({
      inMemory: true,
      listenClientUrls: ["http://127.0.0.1:0"],
      flags: { ...FLAGS, shards: 5 },
    });
    await fill(sharded.client());
    assert.deepEqual(await describe(sharded.client()), expected);
    await saveSnapshot("3.7", sharded.clientUrls[0]!, `${dir}/snapshot`);
    bboltCheck(`${dir}/snapshot`);
    const restore = ["snapshot", "restore", `${dir}/snapshot`, `--data-dir=${dir}/restored`];
    assert.equal((await etcdutl()(restore)).error, "");
    assert.deepEqual(await onEtcd(`${dir}/restored`, describe), expected);
  }));

test(`encrypted members restore their shares of a snapshot, and give it back (SEED=${SEED})`, (t) =>
  withTempDir(async (dir) => {
    const snapshot = `${dir}/snapshot`;
    const key = `${dir}/key`;
    await using plain = await startMember({ inMemory: true, flags: FLAGS });
    await fill(plain.client());
    await save(plain.client(), snapshot);
    fs.writeFileSync(key, randomBytes(32).toString("base64"));
    const urls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
    const members: EmbeddedMember[] = [];
    const starts = urls.map(async (url, at) => {
      const error = await utl(
        ...["snapshot", "restore", snapshot, "--shards=6", "--shard-replicas=2", `--name=m${at}`],
        ...[`--data-dir=${dir}/data/${at}`, `--initial-advertise-peer-urls=${url}`],
        `--initial-cluster=${urls.map((each, index) => `m${index}=${each}`).join()}`,
        `--encryption-key-file=${key}`,
        "--shard-rule=new/=1",
        "--no-bump",
      );
      assert.equal(error, "");
      const flags = { "encryption-key-file": key };
      const own = { name: `m${at}`, dataDir: `${dir}/data/${at}`, listenPeerUrls: [url] };
      members.push(await startMember({ ...own, flags, signal: t.signal }));
    });
    try {
      await Promise.all(starts);
      const client = members[0]!.client();
      const expected = await describe(plain.client());
      assert.deepEqual(await describe(client), expected);
      assert.equal((await client.shards.rules()).rules.length, 1);
      // The first writes wait for elections. A repeated revocation would take no revision.
      await waitFor("revocation", () =>
        client.lease
          .revoke(LEASE)
          .catch((error: Error) => assert.match(error.message, /not found/u))
          .then(() => true),
      );
      await plain.client().lease.revoke(LEASE);
      for (const { kv } of [client, plain.client()]) await kv.put("y", MARKER);
      await save(client, `${dir}/back`);
    } finally {
      await Promise.all(members.map((member) => member.close()));
    }
    assert.deepEqual(markedIn(`${dir}/data`), []);
    const restore = ["snapshot", "restore", `${dir}/back`, `--data-dir=${dir}/plain`, "--no-bump"];
    assert.equal(await utl(...restore), "");
    await using back = await startMember({ dataDir: `${dir}/plain` });
    assert.deepEqual(await describe(back.client()), await describe(plain.client()));
    const holders = [];
    for (const at of urls.keys()) {
      assert.equal(
        await utl("decrypt", `--data-dir=${dir}/data/${at}`, `--encryption-key-file=${key}`),
        "",
      );
      const files = fs.globSync(`${dir}/data/${at}/shards/groups/*.db`);
      holders.push(files.some((file) => fs.readFileSync(file).includes(MARKER.repeat(20_000))));
    }
    assert.equal(holders.filter(Boolean).length, 2);
  }));

test("offline tools work on a sharded directory, or say what to do", () =>
  withTempDir(async (dir) => {
    const dataDir = `${dir}/data`;
    const snapshot = `${dir}/snapshot`;
    const key = `${dir}/key`;
    const dataFlag = `--data-dir=${dataDir}`;
    const keyFlag = `--encryption-key-file=${key}`;
    const [first, second] = [0, 1].map(() => `${randomBytes(32).toString("base64")}\n`);
    const start = (flags: MemberOptions["flags"] = {}) => startMember({ dataDir, flags });
    {
      await using plain = await startMember({ inMemory: true });
      await plain.client().kv.put("k", MARKER);
      await save(plain.client(), snapshot);
    }
    const restore = ["snapshot", "restore", snapshot, dataFlag, "--shards=2"];
    assert.match(await utl(...restore, "--shard-replicas=0"), /must be from 1 to 9/u);
    assert.match(await utl(...restore, "--shard-rule=a=1,ab=1"), /overlaps/u);
    const good = fs.readFileSync(snapshot);
    fs.writeFileSync(
      snapshot,
      good.map((byte, at) => (at === 9000 ? byte ^ 1 : byte)),
    );
    assert.match(await utl(...restore), /expected sha256/u);
    assert.equal(fs.existsSync(dataDir), false, "a failed restore removes what it has created");
    fs.writeFileSync(snapshot, good);
    assert.equal(await utl(...restore, "--bump-revision=1000", "--mark-compacted"), "");
    const mark = `${dataDir}/shards/control/member/restoring`;
    fs.writeFileSync(mark, "");
    await assert.rejects(start(), /the restore of a snapshot into .*data was cut off/u);
    fs.rmSync(mark);
    {
      await using member = await start();
      const { kv } = member.client();
      await assert.rejects(kv.get("k", { revision: 1001 }), /compacted/u);
      assert.equal((await kv.put("l", MARKER)).header.revision, 1003);
      assert.match(await utl("defrag", dataFlag, "--timeout=1ms"), /is locked/u);
    }
    const sharded = /belongs to a sharded cluster.*snapshot save/u;
    assert.match(await utl("migrate", dataFlag, "--target-version=3.6"), sharded);
    for (const name of [
      "member/snap/db",
      "shards/groups/0-0.db",
      "shards/control/member/snap/db",
    ]) {
      const path = `${dataDir}/${name}`;
      assert.match(await utl("hashkv", path), sharded);
      assert.match(await utl("snapshot", "status", path), sharded);
      assert.match(await utl(...restore.with(2, path).with(3, `--data-dir=${dir}/new`)), sharded);
      if (name !== "member/snap/db") assert.equal(await utl("check", path), "");
    }
    fs.writeFileSync(key, first!);
    await assert.rejects(start({ "encryption-key-file": key }), /is not encrypted/u);
    assert.equal(await utl("encrypt", dataFlag, keyFlag), "");
    assert.equal(await utl("defrag", dataFlag, keyFlag), "");
    assert.deepEqual(markedIn(dataDir), []);
    await assert.rejects(start(), /no key was given/u);
    {
      await using member = await start({ "encryption-key-file": key });
      fs.writeFileSync(key, second! + first!);
      await member.reloadEncryptionKeys();
    }
    fs.writeFileSync(key, second!);
    await using member = await start({ "encryption-key-file": key });
    assert.deepEqual(await member.client().kv.getAllText(""), { k: MARKER, l: MARKER });
  }));

test("only root may save a sharded cluster, and its restore still needs a login", () =>
  withTempDir(async (dir) => {
    const root = { auth: { username: "root", password: "secret" } };
    await using source = await startMember({ inMemory: true, flags: { ...FLAGS, shards: 2 } });
    const { auth, maintenance } = source.client();
    await auth.roleAdd("root");
    await auth.userAdd("root", "secret");
    await auth.userGrantRole("root", "root");
    await auth.enable();
    await assert.rejects(maintenance.snapshot().next(), /user name is empty/u);
    await assert.rejects(maintenance.hashKv(), /user name is empty/u);
    await save(source.client(root), `${dir}/snapshot`);
    const dataDir = `${dir}/data`;
    const time = "2026-01-02T15:04:05Z";
    const flags = [`--data-dir=${dataDir}`, "--shards=3", `--bump-time=${time}`];
    assert.equal(await utl("snapshot", "restore", `${dir}/snapshot`, ...flags), "");
    await using member = await startMember({ dataDir });
    await assert.rejects(member.client().kv.put("k", "v"), /user name is empty/u);
    const { header } = await member.client(root).kv.put("k", "v");
    assert.equal(header.revision, restoredRevision(1, Date.parse(time)) + 1);
  }));
