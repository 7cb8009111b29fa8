/**
 * The promise that stored data keeps opening: an earlier release writes each kind of data
 * directory and of backup, and this version must find all of it there, and continue with it.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import type { Client } from "../../../src/client/index.ts";
import { Place } from "../../integration/backup/checks.ts";
import { cleanEnv, Program, ROOT } from "../../integration/program.ts";
import { waitFor } from "../../until.ts";
import { type Process, ProcessCluster } from "../cluster/processes.ts";
import { ask, CALL_MS } from "../cluster/raft-snapshots.ts";
import { type ServerProgram, skeinProgram } from "../ctl/servers.ts";
import { type Release, releasedSkein } from "./previous-release.ts";

const SKEINCTL = path.join(ROOT, "src/cli/ctl/main.ts");

/** A cluster of one member, which an earlier release starts. */
class Single implements AsyncDisposable {
  readonly member: Process;
  readonly #cluster: ProcessCluster;

  private constructor(cluster: ProcessCluster) {
    this.#cluster = cluster;
    this.member = cluster.members[0]!;
  }

  static async start(release: Release, ...flags: string[]): Promise<Single> {
    const options = { flags: ["--bcrypt-cost=4", ...flags] };
    return new Single(await ProcessCluster.start([release], options));
  }

  /** Waits until the member serves, and then calls it once. */
  async call<T>(what: (client: Client) => Promise<T>): Promise<T> {
    try {
      await waitFor("a read", () => ask(this.member, CALL_MS, ({ kv }) => kv.range("ready")));
      return await ask(this.member, CALL_MS, what);
    } catch (error) {
      console.error(this.member.log);
      throw error;
    }
  }

  end(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    return this.#cluster.end(this.member, signal);
  }

  startThisVersion(): void {
    this.member.maker = "skein";
    this.#cluster.launch(this.member);
  }

  /** Empties the data directory, and returns the flags with which a restore fills it again. */
  async wipe(): Promise<string[]> {
    const { id, dataDir, peerUrl, initialCluster } = this.member;
    await this.end("SIGKILL");
    rmSync(dataDir, { recursive: true });
    const peers = [
      `--initial-advertise-peer-urls=${peerUrl}`,
      `--initial-cluster=${initialCluster}`,
    ];
    return [`--name=${id}`, `--data-dir=${dataDir}`, ...peers];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cluster.stop();
  }
}

/** Writes one of everything that a member stores, and returns the last revision. */
async function fill({ kv, lease, auth }: Client): Promise<number> {
  await auth.roleAdd("app");
  await auth.roleGrantPermission("app", { type: "read", key: "配置/", prefix: true });
  await auth.userAdd("app", "pw");
  await auth.userGrantRole("app", "app");
  for (let index = 0; index < 40; index++) await kv.put(`配置/${index % 25}`, `值 ${index}`);
  await kv.compact((await kv.delete("配置/3")).header.revision);
  await kv.put(randomBytes(16), randomBytes(300_000));
  await kv.put("leased", "", { lease: (await lease.grant(3600)).id });
  return put(kv, "last");
}

async function put(kv: Client["kv"], key: string): Promise<number> {
  return (await kv.put(key, "value")).header.revision;
}

/** All keys with their revisions, and all leases, users and permissions. */
async function contentOf({ kv, lease, auth }: Client): Promise<object> {
  return {
    kvs: (await kv.range("", { prefix: true })).kvs,
    leases: (await lease.list()).leases,
    roles: (await auth.userGet("app")).roles,
    permissions: (await auth.roleGet("app")).permissions,
  };
}

async function run({ command, prefix }: ServerProgram, ...args: string[]): Promise<void> {
  await promisify(execFile)(command, [...prefix, ...args], { env: cleanEnv() });
}

function writeKey(dir: string): string {
  const file = path.join(dir, "key");
  writeFileSync(file, randomBytes(32).toString("base64"), { mode: 0o600 });
  return file;
}

/** After a clean shutdown the database has the data, and after a kill the WAL has its end. */
async function directory(release: Release, ...flags: string[]): Promise<void> {
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    await using single = await Single.start(release, ...flags);
    const revision = await single.call(fill);
    const content = await single.call(contentOf);
    await single.end(signal);
    single.startThisVersion();
    assert.deepEqual(await single.call(contentOf), content);
    assert.ok((await single.call(({ kv }) => put(kv, "later"))) > revision);
  }
}

async function standby(release: Release): Promise<void> {
  await using east = await Single.start(release, "--federation-name=east");
  await east.call(fill);
  const primary = `--standby-of=http://${east.member.endpoint}`;
  await using west = await Single.start(release, "--federation-name=west", primary);
  const content = await west.call(contentOf);
  for (const single of [west, east]) await single.end("SIGKILL");
  for (const single of [west, east]) single.startThisVersion();
  for (const single of [east, west]) assert.deepEqual(await single.call(contentOf), content);

  await east.call(({ kv }) => put(kv, "later"));
  const skeinctl = { label: "skeinctl", command: process.execPath, prefix: [SKEINCTL] };
  await run(skeinctl, `--endpoints=${east.member.endpoint}`, "federation", "switchover", "west");
  await west.call(({ kv }) => put(kv, "at the new primary"));
  assert.deepEqual(await west.call(contentOf), await east.call(contentOf));
}

/** Runs `skein backup` until it has stored what `write` has written. */
async function backUp(
  { command, prefix }: ServerProgram,
  source: Single,
  place: Place,
  write: (client: Client) => Promise<number>,
): Promise<void> {
  const flags = [`--endpoints=${source.member.endpoint}`, `--to=${place.location}`];
  const words = ["backup", ...flags, ...place.keyFlags, "--flush-interval=100ms", "--status-key="];
  const backup = new Program([command, ...prefix, ...words], cleanEnv(), place.dir);
  try {
    await place.reached(await source.call(({ kv }) => put(kv, "first")));
    await place.reached(await source.call(write));
  } finally {
    backup.kill("SIGTERM");
    await backup.exited;
  }
}

/** This version continues the target, and restores both the old part and the new one. */
async function backups(
  release: Release,
  dir: string,
  keyFile: string,
  ...flags: string[]
): Promise<void> {
  const place = new Place(path.join(dir, "backups"), dir);
  place.keyFile = keyFile;
  await using single = await Single.start(release, ...flags);
  await backUp(releasedSkein(release), single, place, fill);
  const { header } = await single.call(({ kv }) => kv.range("last"));
  const oldContent = await single.call(contentOf);
  await single.end("SIGTERM");
  single.startThisVersion();
  await backUp(skeinProgram(), single, place, ({ kv }) => put(kv, "later"));
  const newContent = await single.call(contentOf);

  const restores = new Map([
    [oldContent, [`--to-revision=${header.revision}`]],
    [newContent, []],
  ]);
  for (const [content, point] of restores) {
    const { code, err } = await place.utl("restore", ...point, ...flags, ...(await single.wipe()));
    assert.equal(code, 0, err);
    single.startThisVersion();
    assert.deepEqual(await single.call(contentOf), content);
  }
}

/** A saved snapshot, and a directory that the release has restored but never started. */
async function snapshot(release: Release, dir: string): Promise<void> {
  const file = path.join(dir, "snapshot.db");
  await using single = await Single.start(release);
  await single.call(fill);
  const content = await single.call(contentOf);
  const endpoints = `--endpoints=${single.member.endpoint}`;
  await run(releasedSkein(release, "skeinctl"), endpoints, "snapshot", "save", file);

  await run(
    releasedSkein(release, "skeinutl"),
    "snapshot",
    "restore",
    file,
    ...(await single.wipe()),
  );
  single.startThisVersion();
  assert.deepEqual(await single.call(contentOf), content);

  const target = await single.wipe();
  const { code, err } = await new Place(dir, dir).run("snapshot", "restore", file, ...target);
  assert.equal(code, 0, err);
  single.startThisVersion();
  assert.deepEqual(await single.call(contentOf), content);
}

/** One scenario for each kind of stored data. Each gets an empty directory. */
export const STORED_DATA: Readonly<
  Record<string, (release: Release, dir: string) => Promise<void>>
> = {
  "encrypted-directory": (release, dir) =>
    directory(release, `--encryption-key-file=${writeKey(dir)}`),
  "sharded-directory": (release) => directory(release, "--shards=3"),
  standby,
  snapshot,
  backup: (release, dir) => backups(release, dir, ""),
  "encrypted-backup-of-shards": (release, dir) =>
    backups(release, dir, writeKey(dir), "--shards=3"),
};
