import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";

const ROOT = path.join(import.meta.dirname, "../..");

test("the example in auth.md prints what it shows, and no password is logged", async (t) => {
  const server = await startServer(skeinProgram(), ["--bcrypt-cost=4"]);
  t.after(() => server.kill());
  const page = readFileSync(path.join(ROOT, "docs/reference/auth.md"), "utf8");
  const program = [path.join(ROOT, "src/cli/ctl/main.ts"), `--endpoints=${server.endpoint}`];
  for (const [, line, expected] of page.matchAll(/^\$ skeinctl (.*)\n(.*)$/gmu)) {
    const { stdout, stderr } = spawnSync(process.execPath, [...program, ...line.split(" ")], {
      encoding: "utf8",
    });
    assert.equal((stderr + stdout).trim().split("\n").at(-1), expected);
  }
  await server.stop();
  assert.match(server.log(), /enabled authentication/u);
  assert.doesNotMatch(server.log(), /change-me|secret|\$2[aby]\$/u);
});
