import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { runHere } from "../compat/ctl/in-process.ts";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { ROOT } from "./program.ts";

test("the commands in docs/reference/delete-denial.md print what the page shows", async (t) => {
  const server = await startServer(skeinProgram());
  t.after(() => server.kill());
  const run = async (line: string): Promise<string> => {
    const args = ["--endpoints", server.endpoint, "--command-timeout=60s", ...line.split(" ")];
    const { stdout, stderr } = await runHere({ args }, args);
    return `${stdout.toString()}${stderr.toString()}`;
  };
  const page = readFileSync(path.join(ROOT, "docs/reference/delete-denial.md"), "utf8");
  const steps = [...page.matchAll(/^\$ skeinctl (.*)\n([^$`]*)/gmu)];
  assert.ok(steps.length > 10);
  for (const [, line, expected] of steps) assert.equal(await run(line!), expected, line);
  const status = "--user root:secret feature status";
  assert.match(
    await run(status),
    /^[0-9a-f]+, .*, delete-denial=off member-demotion=off federation=off\n$/u,
  );
  assert.match(
    await run(`${status} -w table`),
    /│ delete-denial=off member-demotion=off federation=off │/u,
  );
  assert.match(
    await run(`${status} -w json`),
    /"capabilities":\["delete-denial","member-demotion","federation"\],"enabled":\[\]/u,
  );
});
