import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { cleanEnv, ROOT, withTempDir } from "./program.ts";

/** What each program in `examples/` must print before it ends by itself. */
const OUTPUT: Readonly<Record<string, string>> = {
  "config.ts": "level: info\nlevel: debug\n",
  "leader.ts": "leader: node-1\nnot the leader any more\n",
  "lock.ts": "written: true\n",
  "registry.ts": "web/1 http://10.0.0.1:8080\n",
  "transfer.ts": "left: 70\n",
};

const dir = path.join(ROOT, "examples");
const library = pathToFileURL(path.join(ROOT, "src/client/index.ts")).href;

test("docs/client.md shows the examples as they are", () => {
  const page = readFileSync(path.join(ROOT, "docs/client.md"), "utf8");
  // test/compat/ctl/security.test.ts runs users.ts, which needs TLS.
  const names = [...Object.keys(OUTPUT), "users.ts"];
  assert.deepEqual(readdirSync(dir).sort(), names);
  for (const name of names) {
    const program = readFileSync(path.join(dir, name), "utf8");
    assert.ok(page.includes(`\`\`\`ts\n${program}\`\`\`\n`), `${name} is not there, or another`);
  }
});

test("the examples of the client library do what they say, and end", async (t) => {
  const server = await startServer(skeinProgram());
  t.after(() => server.kill());
  await withTempDir(async (copies) => {
    for (const [name, expected] of Object.entries(OUTPUT)) {
      const program = readFileSync(path.join(dir, name), "utf8");
      const file = path.join(copies, name.replace(".ts", ".mts"));
      const own = program.replace("127.0.0.1:2379", server.endpoint);
      writeFileSync(file, own.replace('"skein/client"', JSON.stringify(library)));
      const run = promisify(execFile)(process.execPath, [file], { env: cleanEnv() });
      assert.equal((await run).stdout, expected, name);
    }
  });
});
