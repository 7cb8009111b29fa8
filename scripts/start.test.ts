import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import path from "node:path";
import { test } from "node:test";

/** What `start.cjs` gives to the Node that it becomes, when that has this version of V8. */
function argumentsFor(v8: string): string {
  const script = `
    Object.defineProperty(process.versions, "v8", { value: "${v8}" });
    process.execve = (_, args) => console.log(args.filter((arg) => arg.startsWith("--")).join());
    require(${JSON.stringify(path.join(import.meta.dirname, "start.cjs"))});`;
  return execFileSync(process.execPath, ["-e", script], { encoding: "utf8" });
}

test("Node 24 is not given an option that it does not know, as it would not start", () => {
  assert.doesNotMatch(argumentsFor("13.6.233.17-node.37"), /max-growing-factor/);
  assert.match(argumentsFor("14.1.146.11-node.10"), /max-growing-factor/);
});
