import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { gunzipSync } from "node:zlib";
import { has, needs } from "../../base/testing/needs.ts";
import type { LogFile, LogRotation } from "../log-file.ts";
import { openLogFile } from "./log-file.ts";

const ROTATION = {
  maxSizeBytes: 10,
  maxBackups: 0,
  maxAgeMs: 0,
  compress: false,
  localTime: false,
};

function newRig(t: TestContext) {
  const dir = fs.mkdtempSync(path.join(tmpdir(), "skein-log-"));
  t.after(() => fs.rmSync(dir, { recursive: true }));
  const at = (name: string): string => path.join(dir, name);
  const files = (): string[] => fs.readdirSync(dir).sort().map(at);
  const contents = (): string[] =>
    files().map((file) => {
      const bytes = fs.readFileSync(file);
      return file.endsWith(".gz") ? `gz:${gunzipSync(bytes).toString()}` : bytes.toString();
    });
  const append = async (text: string, rotation: Partial<LogRotation> = {}): Promise<void> => {
    const file = openLogFile(at("a.log"), { ...ROTATION, ...rotation });
    assert.equal(await write(file, text), "");
    await file.close();
  };
  return { dir, at, files, contents, append };
}

/** Resolves with what was not written. */
function write(file: LogFile, text: string): Promise<string> {
  return new Promise((resolve) => {
    file.write(Buffer.from(text), (_error, rest) => resolve(Buffer.from(rest).toString()));
  });
}

test("files are rotated between lines, and have etcd's names", async (t) => {
  const { append, contents, files } = newRig(t);
  await append("1111\n");
  await append("2222\n3\nlonger than a file\n4\n");
  assert.deepEqual(contents(), ["1111\n2222\n", "3\n", "longer than a file\n", "4\n"]);
  assert.match(files()[0]!, /a-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log$/);
});

test("the newest backups are kept and compressed, and all files are private", async (t) => {
  const { append, contents, files } = newRig(t);
  await append("1\n2\n3\n4\n5\n", { maxSizeBytes: 2, maxBackups: 2, compress: true });
  assert.deepEqual(contents(), ["gz:3\n", "gz:4\n", "5\n"]);
  if (!has("POSIX file modes")) return;
  for (const file of files()) assert.equal(fs.statSync(file).mode & 0o777, 0o600);
});

test("opening deletes expired backups and nothing else, and ends a torn line", async (t) => {
  const { append, contents, at } = newRig(t);
  fs.writeFileSync(at("a-1960-01-01T00-00-00.000.log.gz"), "expired");
  fs.writeFileSync(at("a-2999-01-01T00-00-00.000.log"), "recent");
  fs.writeFileSync(at("a-b-1960-01-01T00-00-00.000.log"), "foreign");
  fs.writeFileSync(at("a.log"), "torn");
  await append("1\n", { maxAgeMs: 1000 });
  assert.deepEqual(contents(), ["recent", "foreign", "torn\n1\n"]);
});

test("a failed rotation returns the unwritten lines, and the next write recovers", async (t) => {
  const { dir, at, contents } = newRig(t);
  const file = openLogFile(at("a.log"), ROTATION);
  fs.rmSync(dir, { recursive: true });
  assert.equal(await write(file, "11111111\n22\n"), "22\n");
  fs.mkdirSync(dir);
  assert.equal(await write(file, "22\n"), "");
  await file.close();
  assert.deepEqual(contents(), ["22\n"]);
});

test("a symbolic link is never renamed", needs("symbolic links"), async (t) => {
  const { append, at, contents } = newRig(t);
  fs.symlinkSync(at("target"), at("a.log"));
  await append("1\n2\n", { maxSizeBytes: 2 });
  assert.deepEqual(contents(), ["1\n2\n", "1\n2\n"]);
});
