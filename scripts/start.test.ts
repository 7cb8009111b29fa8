import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";
import { needs } from "../src/base/testing/needs.ts";

/** The arguments that `start.cjs` executes Node with, given this version of Node or V8. */
function argumentsFor(part: "node" | "v8", version: string, before = ""): string {
  const script = `${before}
    Object.defineProperty(process.versions, "${part}", { value: "${version}" });
    process.execve = (_, args) => console.log(args.filter((arg) => arg.startsWith("--")).join());
    require(${JSON.stringify(path.join(import.meta.dirname, "start.cjs"))}).start("main.ts");`;
  return execFileSync(process.execPath, ["-e", script], { encoding: "utf8", stdio: "pipe" });
}

test(
  "a tested V8 gets the options that a trial finds, without the time of a trial",
  needs("exec"),
  () => {
    const tested = argumentsFor("v8", process.versions.v8, "child_process.spawnSync = null;");
    assert.equal(tested, argumentsFor("v8", "99.0.0"));
    assert.match(argumentsFor("v8", "14.6.202.34-node.34"), /max-growing-factor/);
  },
);

test("an untested V8 gets all options but those that it refuses", needs("exec"), () => {
  // The launcher is loaded with two options that no V8 has.
  const plant = `require.extensions[".cjs"] = (module, file) =>
    module._compile(fs.readFileSync(file, "utf8").replace(/global-limit|reducer/g, "gone"), file);`;
  const known = argumentsFor("v8", "99.0.0").replace(/--[\w-]+(?:global-limit|reducer),/g, "");
  assert.match(known, /--max-semi-space-size/);
  assert.equal(argumentsFor("v8", "99.0.0", plant), known);
});

test("an old Node is refused with a remedy", () => {
  for (const version of ["20.20.2", "25.11.0", "26.9.0"]) {
    const cause = `skein: needs Node 26.10 or newer, and this is ${version}.`;
    const stderr = `${cause} Install a newer Node.\n`;
    assert.throws(() => argumentsFor("node", version), { stderr });
  }
});
