import assert from "node:assert/strict";
import { test } from "node:test";
import { testMember } from "../../embed/testing.ts";
import { V3Backend } from "./v3-backend.ts";

test("all paths are read at one revision, also across a compaction", async (t) => {
  const { client } = await testMember(t);
  let version = 0;
  const write = async (): Promise<number> => {
    version++;
    await client.kv.put("/a", String(version));
    return (await client.kv.put("/b/x", String(version))).header.revision;
  };
  await client.kv.put("/apple", "not below /a");
  await write();
  const range = client.kv.range.bind(client.kv);
  let calls = 0;
  t.mock.method(client.kv, "range", async (...args: Parameters<typeof range>) => {
    const result = await range(...args);
    const revision = await write();
    if (++calls === 1) await client.kv.compact(revision);
    return result;
  });
  const { values } = await new V3Backend(client).read(["/a", "/b"], t.signal);
  assert.deepEqual(Object.fromEntries(values), { "/a": "2", "/b/x": "2" });
});

test("a change that a compaction has removed still ends the wait", async (t) => {
  const { client } = await testMember(t);
  const reading = await new V3Backend(client).read(["/a"], t.signal);
  await client.kv.put("/a", "1");
  await client.kv.put("/other", "1");
  await client.kv.compact((await client.kv.put("/other", "2")).header.revision);
  await reading.changed(t.signal);
});
