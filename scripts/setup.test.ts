import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";

/**
 * A fake npm. It reports its arguments, optionally installs a Node, and exits with a given code.
 */
const NPM = `
  const fs = require("node:fs");
  console.log("npm " + process.argv[2]);
  fs.mkdirSync("node_modules/.bin", { recursive: true });
  const script = "#!/bin/sh\\nexit " + process.env.NODE_STATUS;
  if (process.env.BRINGS_NODE === "true") {
    fs.writeFileSync("node_modules/.bin/node", script, { mode: 0o755 });
  }
  process.exit(Number(process.env.STATUS));`;
const OLD_NODE = `Object.defineProperty(process.versions, "node", { value: "20.0.0" });`;

/** A minimal fresh clone, on a machine whose Node reports version 20. */
function newClone(t: TestContext) {
  const root = mkdtempSync(path.join(tmpdir(), "skein-setup-"));
  t.after(() => rmSync(root, { recursive: true, force: true }));
  const write = (name: string, text: string): string => {
    writeFileSync(path.join(root, name), text);
    return path.join(root, name);
  };
  const script = path.join(root, "scripts", "setup.cjs");
  mkdirSync(path.dirname(script));
  copyFileSync(path.join(import.meta.dirname, "setup.cjs"), script);
  write("package-lock.json", "1");
  const setUp = ({ npmStatus = 0, bringsNode = true, nodeStatus = 0 } = {}): string => {
    const npm = { STATUS: String(npmStatus), BRINGS_NODE: String(bringsNode) };
    const env = { ...npm, NODE_STATUS: String(nodeStatus), npm_execpath: write("npm.cjs", NPM) };
    const args = ["--require", write("old.cjs", OLD_NODE), script];
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { env, encoding: "utf8" });
    assert.equal(stdout, "", "the output of the command that follows stays clean");
    return `${stderr}exit ${status}`;
  };
  return { setUp, write };
}

test("the first run installs, the second does nothing, a new lock file installs again", (t) => {
  const { setUp, write } = newClone(t);
  assert.match(setUp(), /npm install\nexit 0$/);
  assert.equal(setUp(), "exit 0");
  write("package-lock.json", "2");
  assert.match(setUp(), /npm install\nexit 0$/);
});

test("a failed install is reported and retried", (t) => {
  const { setUp } = newClone(t);
  assert.match(setUp({ npmStatus: 1 }), /npm install failed.*\nexit 1$/);
  assert.match(setUp(), /npm install\nexit 0$/);
});

test("where no packaged Node fits, an old one is refused with a remedy", (t) => {
  assert.match(newClone(t).setUp({ bringsNode: false }), /install a newer Node\nexit 1$/);
});

test("a packaged Node that cannot run, as on Alpine, counts as none", (t) => {
  assert.match(newClone(t).setUp({ nodeStatus: 127 }), /install a newer Node\nexit 1$/);
});
