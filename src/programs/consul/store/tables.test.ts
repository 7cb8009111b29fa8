import assert from "node:assert/strict";
import { test } from "node:test";
import { PREFIXES, TestCluster } from "../testing/cluster.ts";
import * as tables from "./tables.ts";

const { clusterKey, idPart, LINKS, relativeKey, rightOf, RIGHTS, tableOf } = tables;

test("each record has its documented key, and the permission of its service, node or user", () => {
  const cases: [table: tables.Table, fields: object, key: string, right?: string][] = [
    [tables.NODES, {}, "state/nodes/n", "nodes/n/"],
    [tables.SERVICES, { ID: "I/1", Service: "Web" }, "state/services/n/I%2F1", "services/web/"],
    [tables.CHECKS, { CheckID: "C", ServiceName: "Web" }, "state/checks/n/C", "nodes/n/"],
    [
      tables.CHECKS,
      { CheckID: "C", ServiceID: "1", ServiceName: "Web" },
      "state/checks/n/C",
      "services/web/",
    ],
    [tables.SESSIONS, { ID: "S", Owner: "Ann" }, "state/sessions/s", "sessions/Ann/"],
    [tables.AGENTS, {}, "state/agents/n"],
    [tables.DEADLINES, { ServiceID: "I" }, "state/deadlines/n/I"],
  ];
  for (const [table, fields, key, right = key] of cases) {
    const record = table.decode({ Node: "N", ...fields }, "");
    assert.equal(table.keyOf!(record), key);
    assert.deepEqual(tableOf(key), table);
    assert.equal(rightOf({ key, record }), right);
  }
});

test("the other documented keys belong to their tables", () => {
  const cases = {
    "kv/state/nodes/n": tables.VALUES,
    "state/keys/k": tables.KEY_METAS,
    "state/delays/k": tables.DELAYS,
    "state/renewals/s": tables.RENEWALS,
    "state/epoch": tables.HISTORY_MARK,
    "state/floor": tables.FLOOR,
    "state/handover": tables.HANDOVER,
    "registry/web/1": tables.REGISTRY,
    "registry/.failing/web/1": tables.FAILURES,
  };
  for (const [key, table] of Object.entries(cases)) {
    assert.equal(tableOf(key), table, key);
    assert.equal(relativeKey(PREFIXES, clusterKey(PREFIXES, `${key}\xff`)), `${key}\xff`);
  }
  assert.equal(String(clusterKey(PREFIXES, "registry/web/1")), "/r/web/1");
  assert.equal(String(clusterKey(PREFIXES, "kv/registry/")), "/c/kv/registry/");
});

test("no name reaches the permission or the records of another name", () => {
  const names = ["", "a", "ab", "a/", "/a", "a/b", "a%2fb", "a b", "a%20b", "a@b", "a//", "š"];
  const prefixes = [
    ...Object.values(RIGHTS),
    LINKS.instances,
    tables.serviceKey,
    tables.checkKey,
  ].flatMap((prefixOf) => names.map((name) => clusterKey(PREFIXES, prefixOf(name)).toString()));
  for (const prefix of prefixes)
    assert.deepEqual(
      prefixes.filter((each) => each.startsWith(prefix)),
      [prefix],
    );
  for (const name of names) assert.doesNotMatch(idPart(name), /[/ @]/);
});

test("a write to the key of a permission cannot forge a record", () => {
  for (const key of [...Object.values(RIGHTS).map((right) => right("a")), "registry/a/1"])
    assert.equal(relativeKey(PREFIXES, Buffer.from(PREFIXES.own + key)), null);
});

test("the instances of a service are found by its name, sorted by node and id", () => {
  const cluster = new TestCluster();
  for (const [Service, Node, ID] of [
    ["web", "n-1", "1"],
    ["Web", "n", "3"],
    ["web", "n", "2"],
    ["web2", "n", "4"],
  ])
    cluster.add(tables.SERVICES, { Service, Node, ID });
  assert.deepEqual(
    cluster.state.linked(LINKS.instances("WEB")).map(({ record }) => record.ID),
    ["2", "3", "1"],
  );
});
