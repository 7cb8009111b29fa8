import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { ROOT, withTempDir } from "./program.ts";

// A shell remembers where it found `node`, so a second plain `node` would be the system's again.
test("the first `npm pack` in a clone builds with the Node that it has just installed", () =>
  withTempDir(async (dir) => {
    const manifest = readFileSync(path.join(ROOT, "package.json"), "utf8");
    const { prepack } = (JSON.parse(manifest) as { scripts: { prepack: string } }).scripts;
    const executable = { mode: 0o755 };
    for (const folder of ["system", "installed"]) mkdirSync(path.join(dir, folder));
    writeFileSync(path.join(dir, "node"), '#!/bin/sh\necho "new $1"\n', executable);
    const setup = '#!/bin/sh\necho "old $1"; cp node installed/\n';
    writeFileSync(path.join(dir, "system/node"), setup, executable);
    const env = { PATH: `${dir}/installed:${dir}/system:${process.env["PATH"]}` };
    const output = execFileSync("/bin/sh", ["-c", prepack], { cwd: dir, env, encoding: "utf8" });
    assert.equal(output, "old scripts/setup.cjs\nnew scripts/package/pack.ts\n");
  }));
