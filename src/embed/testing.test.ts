import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { requireMemberNode, requireNodeForDisk } from "../platform/node/platform.ts";
import { testCluster, type TestContext, testMember } from "./testing.ts";

test("a member and its client keep real time under fake timers", async () => {
  // Fake timers are global, so they get a process of their own.
  const script = `import { mock } from "node:test";
    import { testMember } from ${JSON.stringify(import.meta.resolve("./testing.ts"))};
    mock.timers.enable();
    await using server = await testMember();
    await server.client.kv.put("a", "1");
    console.log(await server.client.kv.exists("a"), Date.now());`;
  const args = ["--input-type=module", "--eval", script];
  const { stdout } = await promisify(execFile)(process.execPath, args, {
    env: {},
    timeout: 300_000,
  });
  assert.equal(stdout, "true 0\n");
});

test("Jest's done callback is refused with the form for Jest, and ends the test", async () => {
  for (const start of [testMember, testCluster]) {
    const ended = Promise.withResolvers<Error>();
    const done = (error: Error): void => ended.resolve(error);
    const form = new RegExp(`beforeEach.*await ${start.name}\\(\\)`);
    await assert.rejects(start(done as unknown as TestContext), form);
    assert.match((await ended.promise).message, form);
  }
});

test("the context of Deno.test is refused with the form for Deno", async () => {
  const context = { name: "a test", parent: undefined, step() {} } as unknown as TestContext;
  await assert.rejects(testMember(context), /await using server = await testMember\(\)/);
  await assert.rejects(testCluster(context), /await using server = await testCluster\(\)/);
});

test("a member needs Node 26.10, or Bun or Deno if it is in memory", () => {
  for (const storage of ["in memory", "on disk"] as const) {
    for (const node of ["26.10.0", "100.0.0"]) requireMemberNode(storage, { node });
    for (const node of ["20.19.0", "25.11.0", "26.9.0"])
      assert.throws(() => requireMemberNode(storage, { node }), /needs Node 26.10 or newer/);
  }
  const bun = { node: "24.3.0", bun: "1.5.0" };
  requireMemberNode("in memory", bun);
  assert.throws(() => requireMemberNode("on disk", bun), /in Bun: run/);
});

test("only a browser that may open the console gets a link to it at /", async (t) => {
  const browser = { headers: { accept: "text/html,*/*;q=0.8" } };
  const on = (await testMember(t, { flags: { "enable-console": true } })).endpoints[0]!;
  const off = (await testMember(t, { flags: { "enable-console": false } })).endpoints[0]!;
  assert.match(await (await fetch(on, browser)).text(), /<a href="\.\/console\/">/);
  assert.equal((await fetch(on)).status, 404, "a program");
  assert.equal((await fetch(on, { ...browser, method: "POST" })).status, 404, "a POST");
  assert.equal((await fetch(`${on}/other`, browser)).status, 404, "another path");
  assert.equal((await fetch(off, browser)).status, 404, "the console is off");
});

test("Bun and Deno are refused a data directory", () => {
  requireNodeForDisk({ node: "26.0.0" });
  assert.throws(() => requireNodeForDisk({ node: "26.0.0", bun: "1.5.0" }), /in Bun: run/);
  assert.throws(() => requireNodeForDisk({ node: "26.0.0", deno: "2.9.0" }), /in Deno: run/);
});
