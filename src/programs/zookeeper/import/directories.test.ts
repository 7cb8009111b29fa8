import assert from "node:assert/strict";
import { cpSync, mkdtempDisposableSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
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
