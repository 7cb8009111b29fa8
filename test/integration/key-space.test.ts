import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

/**
 * Prints the features whose files are loaded after a put, and again after federation is enabled.
 */
const SCRIPT = `
  import { registerHooks } from "node:module";
  const folders = new Set();
  registerHooks({
    load(url, context, next) {
      folders.add(url.split("/src/").at(-1).split("/")[0]);
      return next(url, context);
    },
  });
  const { testMember } = await import("${import.meta.resolve("../../src/embed/testing.ts")}");
  const { client, close } = await testMember();
  const loaded = () => ["replica", "federation", "shards"].filter((name) => folders.has(name));
  await client.kv.put("a", "1");
  console.log(loaded().join());
  await client.settings.featureEnable("federation");
  await client.kv.put("a", "2");
  console.log(loaded().join());
  await close();`;

test("an ordinary member loads no file of federation or shards, until an entry asks for it", () => {
  const output = execFileSync(process.execPath, ["--input-type=module", "--eval", SCRIPT]);
  assert.equal(String(output), "replica\nreplica,federation\n");
});
