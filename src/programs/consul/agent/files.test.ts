import assert from "node:assert/strict";
import { test } from "node:test";
import { mkdtempDisposableSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { testNode } from "../testing/node.ts";
import { AgentDirectory, readDefinitions } from "./files.ts";

test("a directory gives back what was saved, and refuses foreign and damaged files", async () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-agent-`);
  const load = (node = "a") => new AgentDirectory(dir.path, node).load();
  const directory = new AgentDirectory(dir.path, "a");
  const { register, records } = testNode();
  assert.equal(await directory.load(), null);
  await directory.save([]);
  assert.deepEqual(await load(), [], "an agent without instances adopts none");
  register({ Name: "../web", Check: { TTL: "1s" } });
  register({ Name: "db" });
  await directory.save(["../web", "db"].map((id) => records.instance(id)));
  await directory.save([{ ID: "db", Service: null, Checks: [] }]);
  assert.deepEqual(await load("A"), [records.instance("../web")]);
  await assert.rejects(load("b"), /belongs to the node "a"/);
  const file = `${dir.path}/${readdirSync(dir.path).find((name) => name.endsWith(".json"))}`;
  const json = readFileSync(file, "utf8");
  for (const text of [
    "",
    "{}",
    json.slice(0, -9),
    json.replace('"a"', '"b"'),
    json.replace("Checks", "Chicks"),
  ]) {
    writeFileSync(file, text);
    await assert.rejects(load(), /is damaged/);
  }
  rmSync(`${dir.path}/node-name`);
  assert.equal(await load(), null);
  assert.deepEqual(readdirSync(dir.path), []);
});

test("definitions are read whatever the case of their extension, and never misread", async () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-agent-`);
  const json = '{"service": {"name": "web", "tags": ["é"]}}';
  writeFileSync(`${dir.path}/web.JSON`, `\ufeff${json}`, "utf16le");
  assert.equal((await readDefinitions([dir.path])).services[0]?.ID, "web");
  writeFileSync(`${dir.path}/db.HCL`, "");
  await assert.rejects(readDefinitions([dir.path]), /HCL is not supported/);
  writeFileSync(`${dir.path}/web.JSON`, json, "latin1");
  await assert.rejects(readDefinitions([dir.path]), /web.JSON is not valid UTF-8/);
});
