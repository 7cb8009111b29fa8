import assert from "node:assert/strict";
import { test } from "node:test";
import { testNode } from "../testing/node.ts";
import { setMaintenance } from "./changes.ts";
import { applyDefinitions, parseDefinitions } from "./config.ts";

const parse = (...files: object[]) =>
  parseDefinitions(new Map(files.map((each, at) => [`${at}.json`, JSON.stringify(each)])));

test("a reload replaces what files have defined, and keeps all else", () => {
  const { records, register, beat, check } = testNode();
  const load = (...files: object[]): string => {
    records.change((plan) => applyDefinitions(plan, "a", parse(...files)));
    return records.state
      .under("state/")
      .flatMap(({ key }) => key.split("/")[3] ?? [])
      .join(" ");
  };
  const web = { name: "web", token: "old", checks: [{ id: "c", ttl: "1h" }] };
  register({ Name: "api", Check: { CheckID: "b", TTL: "1h" } });
  const checks = {
    check: { id: "d", service_id: "web", ttl: "1h" },
    checks: [{ name: "e", ttl: "1h" }],
  };
  assert.equal(load(checks, { service: web, services: [{ name: "db" }] }), "b c d e api db web");
  beat("c");
  records.change((plan) => setMaintenance(plan, "a", "web", ""));
  assert.equal(
    load({ service: web }, { service: { ...web, tags: ["x"] } }),
    "_service_maintenance:web b c api web",
  );
  assert.deepEqual([check("c")!.Status, check("c")!.ServiceTags], ["passing", ["x"]]);
  for (const tags of [["y"], ["z"]]) load({ service: { ...web, tags, enable_tag_override: true } });
  assert.deepEqual(check("c")!.ServiceTags, ["y"]);
  assert.equal(load(), "b api");
});

test("a file that is not understood is refused", () => {
  for (const [file, message] of [
    [{ servce: {} }, /1.json: unknown field "servce"/],
    [{ acl: { enabled: true } }, /1.json: .*with flags/],
    [{ service: { name: "web", chek: { ttl: "1s" } } }, /1.json: .*"chek"/],
    [{ service: { name: "web", check: { args: ["true"], interval: "1s" } } }, /1.json: Script/],
    [{ check: { name: "c", ttl: "1s", service_id: "none" } }, /"none" does not exist/],
    [[], /must be an object/],
  ] as const) {
    assert.throws(() => parse({}, file), message);
  }
  assert.throws(() => parseDefinitions(new Map([["a.hcl", "{}"]])), /a.hcl: HCL/);
  assert.throws(() => parseDefinitions(new Map([["a.json", ""]])), /a.json: /);
});
