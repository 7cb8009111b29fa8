import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { runHere } from "../compat/ctl/in-process.ts";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { ROOT } from "./program.ts";

/** A command with its optional input, and the output below it. */
const STEP = /^\$ (?:echo (\S+) \| )?skeinctl (.*)\n([^$`]*)/gmu;

test("docs/guides/users.md prints what it shows, and no password is logged", async (t) => {
  const server = await startServer(skeinProgram(), ["--bcrypt-cost=4"]);
  t.after(() => server.kill());
  const run = async (line: string, input?: string): Promise<string> => {
    const args = ["--endpoints", server.endpoint, "--command-timeout=60s", ...line.split(" ")];
    const command = input === undefined ? { args } : { args, stdin: `${input}\n` };
    const { stdout, stderr } = await runHere(command, args);
    return `${stdout.toString()}${stderr.toString()}`;
  };
  const page = readFileSync(path.join(ROOT, "docs/guides/users.md"), "utf8");
  const steps = [...page.matchAll(STEP)];
  assert.ok(steps.length > 10);
  for (const [, input, line, expected] of steps) {
    assert.equal(await run(line!, input), expected, line);
  }

  // The page ends by lifting the denial.
  assert.equal(await run("--user ann:new-secret del app/color"), "1\n");
  const status = "--user root:change-me feature status";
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

  await server.stop();
  assert.match(server.log(), /enabled authentication/u);
  assert.doesNotMatch(server.log(), /change-me|secret|\$2[aby]\$/u);
});
