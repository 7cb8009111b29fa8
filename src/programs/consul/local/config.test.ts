import assert from "node:assert/strict";
import { test } from "node:test";
import { serviceKey } from "../store/tables.ts";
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
  assert.equal(check("c")!.Status, "passing");
  assert.deepEqual(check("c")!.ServiceTags, ["x"]);
  const tagsAfter = (tag: string): string => {
    load({ service: { ...web, tags: [tag], enable_tag_override: true } });
    return check("c")!.ServiceTags.join();
  };
  assert.equal(tagsAfter("y"), "y");
  records.change((plan) =>
    plan.put(serviceKey("a", "web"), { ...records.instance("web").Service, Tags: ["theirs"] }),
  );
  assert.equal(tagsAfter("y"), "theirs");
  assert.equal(tagsAfter("z"), "z");
  assert.throws(
    () => load({ check: { id: "d", service_id: "none", ttl: "1h" } }),
    /does not exist/,
  );
  assert.equal(load({ check: { id: "d", service_id: "api", ttl: "1h" } }), "b d api");
  assert.equal(load(), "b api");
});

test("a file that is not understood is refused", () => {
  for (const [file, message] of [
    [{ servce: {} }, /1.json: unknown field "servce"/],
    [{ acl: { enabled: true } }, /1.json: .*with flags/],
    [{ service: { name: "web", chek: { ttl: "1s" } } }, /1.json: .*"chek"/],
    [{ service: { name: "web", check: { args: ["true"], interval: "1s" } } }, /1.json: Script/],
    [{ check: { name: "c", ttl: "1s", status: "fine" } }, /Bad check status/],
    [[], /must be an object/],
  ] as const) {
    assert.throws(() => parse({}, file), message);
  }
  assert.throws(() => parseDefinitions(new Map([["a.hcl", "{}"]])), /a.hcl: HCL/);
  assert.throws(() => parseDefinitions(new Map([["a.json", "{"]])), /a.json: /);
});

test("a file may be empty, or converted from HCL", () => {
  const meta = { v: "1" };
  const check = { ttl: "1s" };
  assert.deepEqual(parseDefinitions(new Map([["a.json", "\n"]])), parse());
  assert.deepEqual(
    parse({ service: [{ name: "a", meta: [meta], check: [check] }, { name: "b" }] }),
    parse({ services: [{ name: "a", meta, check }, { name: "b" }] }),
  );
});
