/** The rows of the command line: skeinctl, skeinutl and backups. */
import assert from "node:assert/strict";
import { cpSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Program } from "../../test/integration/program.ts";
import type { Server } from "../servers.ts";
import { checkKeys, checkListing, dataDirOf, filledMember, KEYS } from "./data.ts";
import { keyOf, preload, repeat, snapshotOf } from "./data.ts";
import { checkedLoad, flagsFor, oracle, PREFIX, type Row, type Stage } from "./stage.ts";

const COMMANDS = { peer: "etcdctl", size: 20, unit: "commands" } as const;
const LISTS = { peer: "etcdctl", size: KEYS.listed, unit: "keys" } as const;
const FILES = { peer: "etcdutl", size: KEYS.file, unit: "keys" } as const;
const SORTED_LIMIT = 100;
const POLL_MS = 20;

/** Runs one short command after another, each of which must print `expected`. */
function short(args: readonly string[], expected: string): Row["run"] {
  return async (stage, count) => {
    const member = await stage.member();
    await stage.etcdctl(member, "put", "key", "value");
    const outputs = await stage.read(() => repeat(count, 1, () => stage.ctl(member, ...args)));
    for (const output of outputs) assert.equal(output, expected);
  };
}

const get = short(["get", "key"], "key\nvalue\n");

function bareNode(stage: Stage, count: number): Promise<unknown> {
  return stage.read(() => repeat(count, 1, () => stage.command(stage.node("-e", "0"))));
}

function list(...flags: string[]): (stage: Stage, keys: number) => Promise<void> {
  return async (stage, keys) => {
    const member = await filledMember(stage, keys);
    const output = await stage.read(() => stage.ctl(member, "get", PREFIX, "--prefix", ...flags));
    if (!flags.includes("-w=json")) return checkListing(output, keys);
    const kvs: { key: string }[] = JSON.parse(output).kvs;
    checkListing(kvs.map(({ key }) => atob(key)).join(), keys);
  };
}

async function sortedRange(stage: Stage, keys: number): Promise<void> {
  const member = await filledMember(stage, keys);
  await stage.etcdctl(member, "put", keyOf(0), "newest");
  const flags = ["--sort-by=MODIFY", "--order=DESCEND", `--limit=${SORTED_LIMIT}`, "-w=json"];
  const output = await stage.read(() => stage.ctl(member, "get", PREFIX, "--prefix", ...flags));
  const kvs: { key: string; mod_revision: number }[] = JSON.parse(output).kvs;
  assert.equal(kvs.length, Math.min(keys, SORTED_LIMIT));
  assert.equal(atob(kvs[0]!.key), keyOf(0));
  assert.ok(kvs.slice(1).every((kv, at) => kv.mod_revision <= kvs[at]!.mod_revision));
}

function startWatch(stage: Stage, member: Server): Program {
  const args = ["watch", PREFIX, "--prefix", "--rev=1"];
  return stage.daemon([...stage.program("etcdctl"), ...flagsFor(member), ...args]);
}

/** Writes a marker, and waits until `watch` has printed it, and so every earlier event. */
async function catchUp(stage: Stage, member: Server, watch: Program, name: string): Promise<void> {
  const marker = `${PREFIX}${name}\n${name}\n`;
  // Looking at the end of `watch.stdout` would copy all of it each time.
  let tail = "";
  watch.child.stdout!.on("data", (text: string) => (tail = (tail + text).slice(-marker.length)));
  await stage.etcdctl(member, "put", PREFIX + name, name);
  const hasArrived = (): boolean => tail === marker;
  while (!hasArrived()) {
    assert.ok(watch.child.exitCode === null && !stage.disposed, watch.stderr);
    await sleep(POLL_MS);
  }
}

async function watchHistory(stage: Stage, keys: number): Promise<void> {
  const member = await filledMember(stage, keys);
  const output = await stage.read(async () => {
    const watch = startWatch(stage, member);
    await catchUp(stage, member, watch, "end");
    return watch.stdout;
  });
  assert.equal(new Set(output.match(/^bench\/\d{10}$/gm)).size, keys);
}

/** Writes the first `keys` keys, each with a revision of its own. */
function putEach({ address }: Server, keys: number): Promise<void> {
  return checkedLoad(address, { workload: "preload", keys, limit: 1 });
}

async function watchLive(stage: Stage, keys: number): Promise<void> {
  const member = await stage.member();
  const watch = startWatch(stage, member);
  await catchUp(stage, member, watch, "start");
  await stage.write(async () => {
    await putEach(member, keys);
    await catchUp(stage, member, watch, "end");
  });
  assert.equal(new Set(watch.stdout.match(/^bench\/\d{10}$/gm)).size, keys);
}

async function compact(stage: Stage, keys: number): Promise<void> {
  const member = await filledMember(stage, keys);
  await preload(member, keys);
  const revision = await checkKeys(stage, member, keys);
  await stage.settle();
  await stage.write(() => stage.etcdctl(member, "compaction", "--physical", String(revision)));
  await assert.rejects(stage.etcdctl(member, "get", "key", `--rev=${revision - 1}`), /compacted/);
  await checkKeys(stage, member, keys);
}

async function checkDataDir(stage: Stage, dataDir: string, keys: number): Promise<void> {
  await checkKeys(stage, await stage.member({ dataDir, command: [oracle("etcd")] }), keys);
}

async function defragment(stage: Stage, keys: number): Promise<void> {
  const dataDir = path.join(stage.dir, "data");
  cpSync(await dataDirOf(stage, keys, false), dataDir, { recursive: true });
  const inode = () => statSync(path.join(dataDir, "member/snap/db")).ino;
  const before = inode();
  await stage.read(() => stage.utl("defrag", `--data-dir=${dataDir}`));
  assert.notEqual(inode(), before);
  await checkDataDir(stage, dataDir, keys);
}

async function snapshotStatus(stage: Stage, keys: number): Promise<void> {
  const file = await snapshotOf(stage, keys);
  const output = await stage.read(() => stage.utl("snapshot", "status", file, "-w=json"));
  assert.equal(JSON.parse(output).totalKey, keys);
}

async function snapshotRestore(stage: Stage, keys: number): Promise<void> {
  const file = await snapshotOf(stage, keys);
  const dataDir = path.join(stage.dir, "restored");
  await stage.read(() => stage.utl("snapshot", "restore", file, `--data-dir=${dataDir}`));
  await checkDataDir(stage, dataDir, keys);
}

async function snapshotSave(stage: Stage, keys: number): Promise<void> {
  const member = await filledMember(stage, keys);
  const file = path.join(stage.dir, "snapshot");
  await stage.read(() => stage.ctl(member, "snapshot", "save", file));
  const status = await stage.helper([oracle("etcdutl"), "snapshot", "status", file, "-w=json"]);
  assert.equal(JSON.parse(status.stdout).totalKey, keys);
}

function backupCommand(stage: Stage, { address }: Server): string[] {
  return [...stage.program("etcd"), "backup", `--endpoints=${address}`, `--to=${stage.dir}/backup`];
}

function restoreBackup(stage: Stage): Promise<string> {
  const { dir } = stage;
  return stage.utl("backup", "restore", `--from=${dir}/backup`, `--data-dir=${dir}/restored`);
}

/** Takes a backup and restores it, and measures one of the two steps. */
function backupOnce(measured: "save" | "restore"): Row["run"] {
  return async (stage, keys) => {
    if (!stage.isSkein) return (measured === "save" ? snapshotSave : snapshotRestore)(stage, keys);
    const member = await filledMember(stage, keys);
    const save = () => stage.command([...backupCommand(stage, member), "--once"]);
    await (measured === "save" ? stage.read(save) : save());
    await (measured === "restore" ? stage.read(() => restoreBackup(stage)) : restoreBackup(stage));
    await checkDataDir(stage, `${stage.dir}/restored`, keys);
  };
}

async function continuousBackup(stage: Stage, keys: number): Promise<void> {
  if (!stage.isSkein) return watchLive(stage, keys);
  const member = await stage.member();
  const backup = stage.daemon(backupCommand(stage, member));
  await backup.saw(/snapshot/);
  await stage.write(() => putEach(member, keys));
  backup.kill("SIGTERM");
  await backup.exited;
  await restoreBackup(stage);
  await checkDataDir(stage, `${stage.dir}/restored`, keys);
}

async function undo(stage: Stage, keys: number): Promise<void> {
  const member = await filledMember(stage, keys);
  const flags = [`--to-revision=${await checkKeys(stage, member, keys)}`, "--yes"];
  await stage.etcdctl(member, "del", PREFIX, "--prefix");
  await stage.settle();
  await stage.write(() => stage.ctl(member, "undo", "--prefix", PREFIX, ...flags));
  await checkKeys(stage, member, keys);
}

async function exportKeys(stage: Stage, keys: number): Promise<void> {
  if (!stage.isSkein) return list("-w=json")(stage, keys);
  const member = await filledMember(stage, keys);
  const file = path.join(stage.dir, "keys.jsonl");
  await stage.read(() => stage.ctl(member, "export", PREFIX, `--output=${file}`));
  checkListing(readFileSync(file, "utf8"), keys);
}

async function importKeys(stage: Stage, keys: number): Promise<void> {
  const file = path.join(stage.dir, "keys.jsonl");
  const source = await filledMember(stage, keys);
  await stage.ctl(source, "export", PREFIX, `--output=${file}`);
  await source.stop();
  stage.pids.delete(source.pid);
  const member = await stage.member();
  await stage.write(() => stage.ctl(member, "import", file));
  await checkKeys(stage, member, keys);
}

export const COMMAND_ROWS: readonly Row[] = [
  { name: "ctl-get", ...COMMANDS, run: get },
  {
    name: "ctl-startup",
    ...COMMANDS,
    peer: "bare Node",
    run: (stage, count) => (stage.isSkein ? get : bareNode)(stage, count),
  },
  { name: "ctl-put", ...COMMANDS, run: short(["put", "key", "value"], "OK\n") },
  { name: "ctl-lock", ...COMMANDS, run: short(["lock", "name", "echo", "held"], "held\n") },
  { name: "ctl-list", ...LISTS, run: list() },
  { name: "ctl-list-keys", ...LISTS, run: list("--keys-only") },
  { name: "ctl-list-json", ...LISTS, run: list("-w=json") },
  { name: "ctl-list-sorted", ...LISTS, run: sortedRange },
  { name: "ctl-watch-history", ...LISTS, unit: "events", run: watchHistory },
  { name: "ctl-watch-live", ...LISTS, size: 50_000, unit: "puts", run: watchLive },
  { name: "compaction", ...LISTS, peer: "etcd", run: compact },
  { name: "defrag", ...FILES, run: defragment },
  { name: "snapshot-status", ...FILES, run: snapshotStatus },
  { name: "snapshot-restore", ...FILES, run: snapshotRestore },
  { name: "snapshot-save", ...FILES, peer: "etcdctl", run: snapshotSave },
  { name: "backup-once", ...LISTS, peer: "nearest: `snapshot save`", run: backupOnce("save") },
  {
    name: "backup-restore",
    ...LISTS,
    peer: "nearest: `snapshot restore`",
    run: backupOnce("restore"),
  },
  {
    name: "backup-continuous",
    peer: "nearest: `etcdctl watch`",
    size: 50_000,
    unit: "puts",
    run: continuousBackup,
  },
  { name: "export", ...LISTS, peer: "nearest: `get -w json`", run: exportKeys },
  { name: "import", size: KEYS.listed, unit: "keys", run: importKeys },
  { name: "undo", size: KEYS.listed, unit: "keys", run: undo },
];
