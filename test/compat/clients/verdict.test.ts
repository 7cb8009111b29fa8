import assert from "node:assert/strict";
import { test } from "node:test";
import { count, describe, judge } from "./verdict.ts";

const UNSERVED = { "Auth.": "users", "Cluster.Add": "members" };

test("what is unserved has to be on the list, and what is on the list has to be unserved", () => {
  const judged = judge(
    ["ok KV.Put", "unserved Auth.On", "unserved KV.Get", "ok Cluster.Add", "FAIL KV.Do: no"],
    UNSERVED,
  );
  assert.deepEqual(judged, [
    "ok KV.Put",
    "skipped Auth.On: users",
    "FAIL KV.Get: the server does not know it",
    "FAIL Cluster.Add: it works now, take Cluster.Add off the list",
    "FAIL KV.Do: no",
  ]);
  assert.deepEqual(count(judged), { passed: 1, failed: 3 });
});

test("methods are listed by type, in order, once", () => {
  const report = judge(
    ["ok KV.Put, KV.Get", "ok KV.Get: with a revision", "ok a case of its own", "unserved Auth.On"],
    UNSERVED,
  );
  assert.equal(
    describe("A client", report),
    "### A client\n\n- KV: Get, Put\n- not supported yet, users: Auth.On\n",
  );
});
