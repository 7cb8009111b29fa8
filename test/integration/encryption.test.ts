// Encryption at rest with real processes and files.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { realWorld } from "../../src/cli/utl/program.ts";
import { runUtl } from "../../src/cli/utl/run.ts";
import { Client } from "../../src/client/index.ts";
import { startMember } from "../../src/embed/embedded-member.ts";
import { listOwnFiles } from "../../src/storage/encryption/own-files.ts";
import { runHere } from "../compat/ctl/in-process.ts";
import { waitFor } from "../until.ts";
import { spawnServer, withTempDir } from "./program.ts";
import { ANY_PORT_URL, freePorts, ServerProcess } from "./server-process.ts";

const MARKER = "m4rk3d";
const newKey = (): string => `${randomBytes(32).toString("base64")}\n`;

/** The flag for a key file, or none for the empty name. */
const keyFlagOf = (file: string) => (file === "" ? {} : { "encryption-key-file": file });

/** The contents of all files below `dir`, by path. */
function filesIn(dir: string): Map<string, Buffer> {
  const paths = fs
    .readdirSync(dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => `${parentPath}/${name}`);
  return new Map(paths.map((path) => [path, fs.readFileSync(path)]));
}

function markedIn(dir: string): string[] {
  return [...filesIn(dir)].filter(([, bytes]) => bytes.includes(MARKER)).map(([path]) => path);
}

/** The paths that would not count as the member's if its folders were links. */
function unknownNamesIn(dataDir: string, walDir = `${dataDir}/member/wal`): string[] {
  return listOwnFiles(realWorld().disk, { dataDir, walDir, isLink: () => true }).foreign;
}

/** Runs skeinutl, and returns its exit code and output as one text. */
async function utl(...argv: string[]): Promise<string> {
  let output = "";
  const print = (text: string): void => void (output += text);
  const code = await runUtl(argv, { ...realWorld(), out: print, err: print }, "0");
  return `${code} ${output}`;
}

/** The same for skeinctl. */
async function ctl(...args: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await runHere({ args }, args);
  return `${exitCode} ${stdout.toString()}${stderr.toString()}`;
}

test("no marker is on disk after a Raft snapshot, maintenance, a rotation and kill -9", () =>
  withTempDir(async (dir) => {
    const [port, ...peerPorts] = await freePorts(3);
    const [ownUrl, plainUrl] = peerPorts.map((each) => `http://127.0.0.1:${each}`);
    await using plain = await startMember({
      dataDir: `${dir}/plain`,
      listenPeerUrls: [plainUrl],
      flags: { "snapshot-count": 20, "snapshot-catchup-entries": 5, "max-wals": 1 },
    });
    const leader = plain.client();
    let count = 0;
    const put = () => leader.kv.put(`${MARKER}-${count++}`, MARKER.repeat(1 + (count % 900)));
    const load = () => Promise.all(Array.from({ length: 100 }, put));
    await load();
    await leader.cluster.memberAdd([ownUrl], { isLearner: true });
    await load();
    const keyFile = `${dir}/key`;
    const first = newKey();
    const second = newKey();
    fs.writeFileSync(keyFile, first);
    const start = () =>
      ServerProcess.start(`${dir}/own/data`, port, [
        ...["--name=own", `--wal-dir=${dir}/own/wal`, `--encryption-key-command=cat ${keyFile}`],
        ...[`--listen-peer-urls=${ownUrl}`, `--initial-advertise-peer-urls=${ownUrl}`],
        `--initial-cluster=own=${ownUrl},default=${plainUrl}`,
        "--initial-cluster-state=existing",
      ]);
    let server = await start();
    const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
    try {
      assert.match(server.log, /applied snapshot/);
      await waitFor("promotion", async () => {
        const { members } = await leader.cluster.memberList();
        return leader.cluster.memberPromote(members.find(({ isLearner }) => isLearner)!.id);
      });
      await load();
      await leader.kv.compact(plain.status().revision);
      await client.maintenance.defragment();
      fs.writeFileSync(keyFile, second + first);
      process.kill(server.pid, "SIGHUP");
      await load();
      await waitFor("rotation", async () => server.log.includes("rotated the encryption key"));
      await load();
      await server.end("SIGKILL");
      assert.deepEqual(markedIn(`${dir}/own`), []);
      assert.deepEqual(unknownNamesIn(`${dir}/own/data`, `${dir}/own/wal`), []);
      assert.notDeepEqual(markedIn(`${dir}/plain/member/wal`), []);
      fs.writeFileSync(keyFile, second);
      server = await start();
      const all = await waitFor("read", () => client.kv.getAllText(MARKER));
      assert.equal(Object.keys(all).length, count);
      assert.deepEqual(all, await leader.kv.getAllText(MARKER));
    } finally {
      client.close();
      await server.end("SIGKILL");
    }
  }));

test("a rotation is reported only if the files have got another key", () =>
  withTempDir(async (dir) => {
    const [port, peerPort] = await freePorts(2);
    const keyFile = `${dir}/key`;
    const old = newKey();
    const next = newKey();
    fs.writeFileSync(keyFile, old);
    const server = await ServerProcess.start(`${dir}/data`, port, [
      `--encryption-key-file=${keyFile}`,
      `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
    ]);
    const outcomes = () => server.log.match(/rotated the encryption key|key is unchanged/g) ?? [];
    const reload = async (keys: string): Promise<string | undefined> => {
      const before = outcomes().length;
      fs.writeFileSync(keyFile, keys);
      process.kill(server.pid, "SIGHUP");
      await waitFor("the reload", async () => outcomes().length > before);
      return outcomes().at(-1);
    };
    try {
      assert.equal(await reload(old), "key is unchanged", "the new file has not arrived");
      assert.equal(await reload(old + next), "key is unchanged", "the new key was appended");
      assert.equal(await reload(next + old), "rotated the encryption key");
      assert.equal(await reload(next + old), "key is unchanged", "a second reload");
      const metrics = async () => (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
      fs.writeFileSync(keyFile, old);
      process.kill(server.pid, "SIGHUP");
      await waitFor("the failure", async () => (await metrics()).includes("reload_failed 1\n"));
      await reload(next);
      assert.match(await metrics(), /^skein_encryption_reload_failed 0$/m);
    } finally {
      await server.end("SIGKILL");
    }
  }));

test("the tools convert a directory, and a key that does not fit changes nothing", () =>
  withTempDir(async (dir) => {
    const dataDir = `${dir}/data`;
    const key = `${dir}/key`;
    const other = `${dir}/other`;
    const db = `${dataDir}/member/snap/db`;
    const dataFlag = `--data-dir=${dataDir}`;
    for (const path of [key, other]) fs.writeFileSync(path, newKey());
    const keyFlag = `--encryption-key-file=${key}`;
    const start = (file = "", where = dataDir) =>
      startMember({ dataDir: where, flags: keyFlagOf(file) });
    const serves = async (file: string, where = dataDir): Promise<void> => {
      await using member = await start(file, where);
      assert.equal(await member.client().kv.getText("k"), MARKER);
    };
    {
      await using member = await start();
      await member.client().kv.put("k", MARKER);
      assert.match(await utl("encrypt", dataFlag, keyFlag, "--timeout=1ms"), /^1 .* is locked/);
    }
    const hash = await utl("hashkv", db);
    fs.copyFileSync(db, `${dir}/snapshot`);
    await assert.rejects(start(key), /db is not encrypted, but a key was given/);
    assert.match(await utl("defrag", dataFlag, keyFlag), /^1 .* is not encrypted/);
    const inside = `${dataDir}/member/wal/key`;
    fs.copyFileSync(key, inside);
    assert.match(await utl("encrypt", dataFlag, `--encryption-key-file=${inside}`), /^1 .*move it/);
    fs.renameSync(inside, `${dataDir}/member/key`);
    assert.match(await utl("encrypt", dataFlag, keyFlag), /^1 .*has the key/);
    fs.rmSync(`${dataDir}/member/key`);
    assert.match(await utl("encrypt", dataFlag, keyFlag), /^0 /);
    assert.deepEqual(markedIn(dataDir), []);

    const before = filesIn(dataDir);
    await assert.rejects(start(), /encrypted with the key \w{16}, and no key was given/);
    await assert.rejects(start(other), /not among the given keys/);
    assert.match(await utl("check", db), /^1 .* no key was given/);
    assert.match(
      await utl("decrypt", dataFlag, `--encryption-key-file=${other}`),
      /^1 .*not among/,
    );
    const migrate = ["migrate", dataFlag, "--target-version=3.7"];
    assert.match(await utl(...migrate), /^1 .* no key was given/);
    assert.match(await ctl("defrag", dataFlag), /^1 .* no key was given/);
    assert.deepEqual(filesIn(dataDir), before);

    assert.match(await utl(...migrate, keyFlag), /^0 /);
    assert.match(await utl("defrag", dataFlag, keyFlag), /^0 /);
    assert.equal(await utl("hashkv", db, keyFlag), hash);
    const restore = ["snapshot", "restore", `${dir}/snapshot`, "--skip-hash-check"];
    assert.match(await utl(...restore, `--data-dir=${dir}/restored`, keyFlag), /^0 /);
    assert.match(await ctl("defrag", dataFlag, keyFlag), /^0 /);
    assert.match(await ctl("snapshot", "status", db, keyFlag), /^0 /);
    assert.match(await ctl(...restore, `--data-dir=${dir}/restored/ctl`, keyFlag), /^0 /);
    assert.deepEqual([...markedIn(dataDir), ...markedIn(`${dir}/restored`)], []);
    await serves(key, `${dir}/restored`);
    {
      await using member = await start(key);
      const old = fs.readFileSync(key);
      fs.copyFileSync(other, key);
      await assert.rejects(member.reloadEncryptionKeys(), /not among the given keys/);
      fs.appendFileSync(key, old);
      await member.reloadEncryptionKeys();
    }
    await serves(other);
    assert.match(await utl("decrypt", dataFlag, keyFlag), /^0 /);
    await serves("");
  }));

test("an encrypted member repairs itself, but only with its key", (t) =>
  withTempDir(async (dir) => {
    const key = `${dir}/key`;
    const other = `${dir}/other`;
    const dataDir = `${dir}/m0`;
    const db = `${dataDir}/member/snap/db`;
    for (const path of [key, other]) fs.writeFileSync(path, newKey());
    const urls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
    let repairs = 0;
    const start = (at: number, file = key, rejoin = false) =>
      startMember({
        name: `m${at}`,
        dataDir: `${dir}/m${at}`,
        listenPeerUrls: [urls[at]],
        initialCluster: Object.fromEntries(urls.map((url, each) => [`m${each}`, url])),
        flags: { ...keyFlagOf(file), "self-repair-interval": "100ms", rejoin },
        onLog: ({ message }) => void (repairs += Number(message.startsWith("repaired this"))),
        signal: t.signal,
      });
    const members = await Promise.all([0, 1, 2].map((at) => start(at)));
    const isRepaired = async (count: number): Promise<void> => {
      await waitFor("repair", async () => repairs >= count);
      assert.equal(await waitFor("read", () => members[0].client().kv.getText("k")), MARKER);
      await members[0].close();
      assert.ok(fs.existsSync(`${dataDir}/member/damaged/db`));
      assert.deepEqual(unknownNamesIn(dataDir), []);
      assert.deepEqual(markedIn(dataDir), []);
    };
    const needsItsKey = async (): Promise<void> => {
      const before = filesIn(dataDir);
      await assert.rejects(start(0, ""), /and no key was given/);
      await assert.rejects(start(0, other), /not among the given keys/);
      assert.deepEqual(filesIn(dataDir), before);
    };
    try {
      await waitFor("write", () => members[0].client().kv.put("k", MARKER));
      await members[0].close();
      // One bit in each page behind the header and the two meta pages.
      const bytes = fs.readFileSync(db);
      for (let at = 4 * 4096 + 40; at < bytes.length; at += 4096) bytes[at] ^= 1;
      fs.writeFileSync(db, bytes);
      const losses = [[], [db], [db, `${dataDir}/member/wal`]];
      for (const [round, paths] of losses.entries()) {
        for (const path of paths) fs.rmSync(path, { recursive: true });
        await needsItsKey();
        members[0] = await start(0, key, paths.length > 1);
        await isRepaired(round + 1);
      }
    } finally {
      await Promise.all(members.map((member) => member.close()));
    }
  }));

test("a member joins an encrypted cluster without a key only if the operator says so", () =>
  withTempDir(async (dir) => {
    fs.writeFileSync(`${dir}/key`, newKey());
    const [a, b] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    await using first = await startMember({
      name: "a",
      dataDir: `${dir}/a`,
      listenPeerUrls: [a],
      flags: keyFlagOf(`${dir}/key`),
    });
    await first.client().kv.put("k", MARKER);
    await first.client().cluster.memberAdd([b], { isLearner: true });
    const join = async (flags: Record<string, boolean>): Promise<void> => {
      const member = await startMember({
        name: "b",
        dataDir: `${dir}/b`,
        listenPeerUrls: [b],
        initialCluster: { a, b },
        initialClusterState: "existing",
        flags,
      });
      await member.close();
    };
    await assert.rejects(join({}), /this new member has no encryption key/);
    await assert.rejects(join({ rejoin: true }), /this new member has no encryption key/);
    assert.deepEqual(markedIn(dir), []);
    await join({ "allow-unencrypted": true });
    // Only the first join needs the flag.
    await join({});
    assert.notDeepEqual(markedIn(`${dir}/b`), []);
  }));

test("a backup of an encrypted member needs a key, also if the member starts later", () =>
  withTempDir(async (dir) => {
    fs.writeFileSync(`${dir}/key`, newKey());
    const url = `http://127.0.0.1:${(await freePorts(1))[0]}`;
    const backUp = (target: string, ...flags: string[]) =>
      spawnServer(["backup", `--endpoints=${url}`, `--to=${dir}/${target}`, ...flags]);
    const early = backUp("early", "--command-timeout=1s");
    try {
      await early.saw(/backing up/);
      await using _member = await startMember({
        dataDir: `${dir}/data`,
        listenClientUrls: [url],
        flags: keyFlagOf(`${dir}/key`),
      });
      const refused = backUp("target", "--once");
      await refused.exited;
      assert.match(refused.stderr, /plain text.*--backup-key-file/);
      assert.ok(!fs.existsSync(`${dir}/target`));
      assert.equal((await early.exited).code, 1);
      assert.match(early.stderr, /plain text.*--backup-key-file/);
      const withKey = backUp("target", "--once", `--backup-key-file=${dir}/key`);
      const plain = backUp("plain", "--once", "--allow-unencrypted");
      assert.equal((await withKey.exited).code, 0, withKey.stderr);
      assert.equal((await plain.exited).code, 0, plain.stderr);
    } finally {
      early.kill("SIGKILL");
    }
  }));

test("a conversion refuses links out of the member, and other files in its WAL directory", () =>
  withTempDir(async (dir) => {
    await (await startMember({ dataDir: `${dir}/data` })).close();
    fs.writeFileSync(`${dir}/key`, newKey());
    fs.mkdirSync(`${dir}/etc`);
    fs.writeFileSync(`${dir}/etc/passwd`, "root");
    fs.renameSync(`${dir}/data/member/wal`, `${dir}/wal`);
    fs.symlinkSync(`${dir}/wal`, `${dir}/data/member/wal`);
    const encrypt = () =>
      utl("encrypt", `--data-dir=${dir}/data`, `--encryption-key-file=${dir}/key`);
    for (const [name, plant] of [
      ["data/member/x", (path: string) => fs.symlinkSync(`${dir}/etc`, path)],
      ["data/member/snap/x", (path: string) => fs.symlinkSync(`${dir}/etc/passwd`, path)],
      ["wal/notes.txt", (path: string) => fs.writeFileSync(path, "mine")],
    ] as const) {
      plant(`${dir}/${name}`);
      const before = filesIn(dir);
      assert.match(await encrypt(), /^1 .*must not be converted/u, name);
      assert.ok(isDeepStrictEqual(filesIn(dir), before), name);
      fs.unlinkSync(`${dir}/${name}`);
    }
    assert.match(await encrypt(), /^0 /u, "the WAL directory itself may be a link");
  }));

/** Moves the folder `path` to `target`, and leaves a link to it. */
function moveAndLink(path: string, target: string): void {
  fs.renameSync(path, target);
  fs.symlinkSync(target, path);
}

test("a conversion takes a linked folder only if all files in it are the member's", async () => {
  for (const [shards, folders] of [
    [0, ["member/snap", "member"]],
    [2, ["shards/groups", "shards/log", "shards/control", "shards"]],
  ] as const) {
    await withTempDir(async (dir) => {
      const dataDir = `${dir}/data`;
      {
        await using member = await startMember({ dataDir, flags: { shards } });
        await member.client().kv.put("k", MARKER);
      }
      fs.writeFileSync(`${dir}/key`, newKey());
      const flags = [`--data-dir=${dataDir}`, `--encryption-key-file=${dir}/key`];
      for (const [at, folder] of folders.entries()) {
        const volume = `${dir}/volume${at}`;
        moveAndLink(`${dataDir}/${folder}`, volume);
        fs.writeFileSync(`${volume}/notes.txt`, "mine");
        const before = filesIn(dir);
        assert.match(await utl("encrypt", ...flags), /^1 .*notes.txt .*must not be conv/u, folder);
        assert.ok(isDeepStrictEqual(filesIn(dir), before), folder);
        fs.unlinkSync(`${volume}/notes.txt`);
      }
      assert.match(await utl("encrypt", ...flags), /^0 /u);
      assert.deepEqual(markedIn(dir), []);
      assert.match(await utl("decrypt", ...flags), /^0 /u);
    });
  }
});

// That user could swap a folder for a link during the run, and so make root rewrite any file.
test(
  "root neither converts nor defragments the files of another user",
  { skip: process.geteuid?.() !== 0 && "only root can give a file away" },
  () =>
    withTempDir(async (dir) => {
      await (await startMember({ dataDir: `${dir}/data` })).close();
      fs.writeFileSync(`${dir}/key`, newKey());
      const flags = [`--data-dir=${dir}/data`, `--encryption-key-file=${dir}/key`];
      const before = filesIn(dir);
      for (const name of ["data", "data/member", "data/member/wal", "data/member/snap/db"]) {
        fs.chownSync(`${dir}/${name}`, 12345, 12345);
        for (const command of ["encrypt", "decrypt"]) {
          assert.match(await utl(command, ...flags), /^1 .*sudo -u '#12345'/u, name);
        }
        if (name.endsWith("db")) assert.match(await utl("defrag", flags[0]!), /^1 .*sudo -u/u);
        assert.ok(isDeepStrictEqual(filesIn(dir), before), name);
        fs.chownSync(`${dir}/${name}`, 0, 0);
      }
    }),
);

test("a rotation covers the member's linked folders, and names the paths that it leaves", () =>
  withTempDir(async (dir) => {
    const dataDir = `${dir}/data`;
    const key = `${dir}/key`;
    const first = newKey();
    const second = newKey();
    const warnings: string[] = [];
    const start = () =>
      startMember({
        dataDir,
        flags: keyFlagOf(key),
        onLog: (line) => {
          if (line.level === "warn") warnings.push(JSON.stringify(line));
        },
      });
    fs.writeFileSync(key, first);
    await (await start()).close();
    fs.cpSync(`${dataDir}/member`, `${dir}/archive`, { recursive: true });
    fs.symlinkSync(`${dir}/archive`, `${dataDir}/member/previous`);
    moveAndLink(`${dataDir}/member/snap`, `${dir}/volume`);
    moveAndLink(`${dir}/volume/db`, `${dir}/db`);
    fs.copyFileSync(`${dir}/db`, `${dir}/volume/db.bak`);
    const foreign = () => [filesIn(`${dir}/archive`), fs.readFileSync(`${dir}/volume/db.bak`)];
    const before = foreign();
    {
      await using member = await start();
      await member.client().kv.put("k", MARKER);
      fs.writeFileSync(key, second + first);
      await member.reloadEncryptionKeys();
    }
    assert.ok(isDeepStrictEqual(foreign(), before), "the other files are unchanged");
    assert.match(warnings.join("\n"), /member\/previous.*member\/snap\/db\.bak/u);
    fs.writeFileSync(key, second);
    await using member = await start();
    assert.equal(await member.client().kv.getText("k"), MARKER);
  }));

test("a standby copies an encrypted primary without a key only if the operator says so", () =>
  withTempDir(async (dir) => {
    fs.writeFileSync(`${dir}/key`, newKey());
    const start = (name: string, flags: Record<string, string | boolean>) =>
      startMember({ dataDir: `${dir}/${name}`, listenClientUrls: [ANY_PORT_URL], flags });
    const primaryFlags = { "federation-name": "east", ...keyFlagOf(`${dir}/key`) };
    await using east = await start("east", primaryFlags);
    await east.client().kv.put("k", MARKER);
    const flags = { "federation-name": "west", "standby-of": east.clientUrls[0]! };
    {
      await using west = await start("west", flags);
      const { federation } = west.client();
      await waitFor("the refusal", async () => {
        const { problem } = await federation.status();
        return problem.includes("no encryption key");
      });
      assert.deepEqual(markedIn(dir), []);
    }
    const allowed = { ...flags, "allow-unencrypted": true };
    await using west = await start("west", allowed);
    const read = (): Promise<unknown> => west.client().kv.getText("k");
    assert.equal(await waitFor("the seed", () => read().catch(() => false)), MARKER);
  }));
