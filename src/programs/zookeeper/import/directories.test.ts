import assert from "node:assert/strict";
import { cpSync, mkdtempDisposableSync, utimesSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { needs } from "../../../base/testing/needs.ts";
import { readDirectories } from "./directories.ts";

const FIXTURES = `${import.meta.dirname}/fixtures`;

test("snapshots and logs are found in their own directories, with or without version-2", () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-test-`);
  cpSync(`${FIXTURES}/snapshot.0`, `${dir.path}/version-2/snapshot.0`);
  assert.ok(readDirectories(dir.path, FIXTURES, assert.fail).nodes.has("/all"));
  assert.throws(() => readDirectories(FIXTURES, dir.path, assert.fail), /no transaction log/);
  assert.throws(() => readDirectories(`${dir.path}/x`, FIXTURES, assert.fail), /the directory/);
});

test("the files of a server that still writes are refused", () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-test-`);
  cpSync(`${FIXTURES}/snapshot.0`, `${dir.path}/snapshot.0`);
  writeFileSync(`${dir.path}/snapshot.1`, "unfinished");
  const onWarning = () => utimesSync(`${dir.path}/snapshot.1`, 1, 1);
  assert.throws(() => readDirectories(dir.path, FIXTURES, onWarning), /Stop ZooKeeper first/);
});

const LINUX = needs("/proc");

test("a log that is open for writing is refused, but not its copy", LINUX, async () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-test-`);
  const own = `${dir.path}/own`;
  const copy = `${dir.path}/copy`;
  for (const each of [own, copy]) cpSync(FIXTURES, each, { recursive: true });
  await using _writer = await open(`${own}/log.c5`, "a");
  await using _reader = await open(`${copy}/log.c5`, "r");
  await using _output = await open(`${copy}/import.out`, "w");
  const refusal = new RegExp(`process ${process.pid} is writing .*own/log.c5. Stop ZooKeeper`);
  assert.throws(() => readDirectories(copy, own, assert.fail), refusal);
  readDirectories(copy, copy, assert.fail);
});

test("the pid file of a server that was not stopped gives a warning", () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-test-`);
  cpSync(`${FIXTURES}/snapshot.0`, `${dir.path}/version-2/snapshot.0`);
  writeFileSync(`${dir.path}/zookeeper_server.pid`, "1");
  for (const each of [dir.path, `${dir.path}/version-2/`])
    assert.throws(() => readDirectories(each, FIXTURES, assert.fail), /pid exists.* still run/);
});
