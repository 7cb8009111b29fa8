// `skeinutl recover` with what only a real machine has: special files and signals.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { realWorld } from "../../src/cli/utl/program.ts";
import { recover } from "../../src/offline/recover/recover.ts";
import { PATHS } from "../../src/offline/recover/testing/directory.ts";
import { fill, Recording } from "../../src/offline/recover/testing/recording.ts";
import { until } from "../until.ts";
import { cleanEnv, ROOT, withTempDir } from "./program.ts";

const member = fill(new Recording({ hasChecksums: true }), 5);
const FILES = { [PATHS.db]: member.commit(), [PATHS.wal]: member.wal() };
/** The scan of a sparse database of this size takes many minutes. */
const ENDLESS_BYTES = 2 ** 40;

/** What can be in the place of a file, with the text of its error. */
const SPECIAL_FILES: readonly (readonly [string, (file: string) => void])[] = [
  ["not a regular file", (file) => execFileSync("mkfifo", [file])],
  ["not a regular file", (file) => fs.symlinkSync("/dev/zero", file)],
  ["is a directory", (file) => fs.mkdirSync(file)],
  ["too many levels of symbolic links", (file) => fs.symlinkSync(file, file)],
  ["no such file or directory", (file) => fs.symlinkSync("nowhere", file)],
];

function writeDirectory(dir: string): void {
  for (const [name, bytes] of Object.entries(FILES)) {
    fs.mkdirSync(path.dirname(dir + name), { recursive: true });
    fs.writeFileSync(dir + name, bytes);
  }
}

for (const name of Object.values(PATHS)) {
  test(`a special file as ${name} does not stall a recovery`, async () => {
    for (const [cause, create] of SPECIAL_FILES) {
      await withTempDir(async (dir) => {
        writeDirectory(dir);
        const file = dir + name;
        fs.rmSync(file, { force: true });
        create(file);
        const base = name === PATHS.base ? file : "";
        const result = recover(realWorld(), { dataDir: `${dir}/data`, base, output: `${dir}/out` });
        if (name === PATHS.sums) assert.equal((await result).verdict, "consistent");
        else await assert.rejects(result, new RegExp(`${name}: ${cause}`));
        assert.doesNotMatch(fs.readdirSync(dir).join(), /recovering/u);
      });
    }
  });
}

for (const signal of ["SIGINT", "SIGKILL"] as const) {
  test(`a recovery leaves no file behind after ${signal}`, () =>
    withTempDir(async (dir) => {
      writeDirectory(dir);
      fs.truncateSync(dir + PATHS.db, ENDLESS_BYTES);
      const args = [`${ROOT}/src/cli/utl/main.ts`, "recover", "--data-dir", "data", "my out"];
      const tool = spawn(process.execPath, args, { cwd: dir, env: cleanEnv({}), detached: true });
      const closed = once(tool, "close");
      try {
        await until(() => fs.readdirSync(dir).join().includes("my out.recovering"));
      } finally {
        // A terminal signals the whole process group.
        process.kill(-tool.pid!, signal);
      }
      await closed;
      assert.deepEqual(fs.readdirSync(dir), ["data"]);
    }));
}
