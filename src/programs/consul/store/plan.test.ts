import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { ops } from "../../../client/index.ts";
import { PREFIXES, TestCluster } from "../testing/cluster.ts";
import { PENDING, type WritePlan } from "./plan.ts";
import { NODE } from "./records.ts";
import { RECORD_BYTES_MAX } from "./state.ts";
import { HISTORY_MARK, nodeKey, NODES, serviceKey, SERVICES } from "./tables.ts";

test("a plan fails exactly if a key that it has guarded has changed", () => {
  const cases: [read: (plan: WritePlan) => unknown, written: string, succeeds: boolean][] = [
    [(plan) => plan.get("kv/a"), "kv/a", false],
    [(plan) => plan.get("kv/a"), "kv/ab", true],
    [(plan) => plan.get("kv/new"), "kv/new", false],
    [(plan) => plan.peek("kv/a"), "kv/a", true],
    [(plan) => plan.delete("kv/a"), "kv/a", false],
    [(plan) => plan.put(nodeKey("n"), { Node: "n" }), nodeKey("n"), false],
    [(plan) => plan.guardTree("kv/a"), "kv/ab", false],
    [(plan) => plan.guardTree("kv/a"), "kv/b", true],
    [() => {}, HISTORY_MARK.dir, false],
  ];
  for (const [read, written, succeeds] of cases) {
    const cluster = new TestCluster();
    cluster.putText("kv/a", "old");
    const planner = (plan: WritePlan) => [read(plan), plan.write("kv/out", "")];
    assert.equal(
      cluster.race(planner, () => cluster.putText(written, "new")),
      succeeds,
      `${String(read)}, ${written}`,
    );
  }
});

test("a plan fails if a key that it has read was deleted", () => {
  const cluster = new TestCluster();
  cluster.putText("kv/a", "");
  const remove = () => cluster.change((plan) => plan.delete("kv/a"));
  assert.ok(!cluster.race((plan) => [plan.get("kv/a"), plan.write("kv/b", "")], remove));
});

test("the plan's reads and its transaction agree with the same steps on a map", () => {
  const random = new Prng(1);
  const cluster = new TestCluster();
  const model = new Map<string, string>();
  const keys = ["kv/a", "kv/a\0", "kv/a/", "kv/a/b", "kv/a/c", "kv/a0", "kv/a\xff", "kv/b"];
  const step = (plan: WritePlan): void => {
    const key = random.pick(keys);
    const value = random.pick(["", "x", "\xff"]);
    const kind = random.below(5);
    if (kind === 0) plan.deleteTree(key);
    else if (kind === 1) plan.delete(key);
    else plan.write(key, value);
    for (const each of keys)
      if (kind === 0 ? each.startsWith(key) : each === key) model.delete(each);
    if (kind > 1) model.set(key, value);
    for (const each of keys) assert.equal(plan.peek(each)?.record, model.get(each));
  };
  for (let round = 0; round < 300; round++) {
    cluster.change((plan) => Array.from({ length: 1 + random.below(6) }, () => step(plan)));
    for (const key of keys) assert.equal(cluster.state.get(key)?.record, model.get(key));
  }
});

test("a plan has a transaction only if it writes or deletes something", () => {
  const cases: [planner: (plan: WritePlan) => unknown, hasTxn: boolean][] = [
    [(plan) => plan.delete("kv/none"), false],
    [(plan) => plan.deleteTree("kv/"), false],
    [(plan) => plan.put(nodeKey("n"), { Node: "n" }), false],
    [(plan) => plan.put(nodeKey("n"), { Node: "n" }, 7n), true],
    [(plan) => plan.put(nodeKey("n"), { Node: "n", Address: "x" }), true],
    [(plan) => plan.delete(nodeKey("malformed")), true],
    [(plan) => [plan.deleteTree("kv/"), plan.deleteTree(NODES.dir)], true],
    [(plan) => [plan.write("kv/a", ""), plan.delete("kv/a")], true],
  ];
  for (const [planner, hasTxn] of cases) {
    const cluster = new TestCluster();
    cluster.add(NODES, { Node: "n" });
    cluster.putText(nodeKey("malformed"), "{");
    const [, txn] = cluster.change((plan) => [planner(plan), plan.toTxn(PREFIXES)]);
    assert.equal(txn !== null, hasTxn, String(planner));
    assert.equal(cluster.state.revision, hasTxn ? 4 : 3, String(planner));
  }
});

test("a record needs the permissions for its old and its new form, even if it is unchanged", () => {
  const cluster = new TestCluster();
  const key = serviceKey("n", "1");
  const rightsFor = (Service: string | null) =>
    cluster.change((plan) => {
      if (Service === null) plan.delete(key);
      else plan.put(key, { Node: "n", ID: "1", Service });
      return [...new Set(plan.needs.map((need) => `${need.action} ${need.key}`))];
    });
  assert.deepEqual(rightsFor("web"), ["put services/web/"]);
  assert.deepEqual(rightsFor("web"), ["put services/web/"]);
  assert.deepEqual(rightsFor("db"), ["put services/web/", "put services/db/"]);
  assert.deepEqual(rightsFor(null), ["put services/db/"]);
  assert.deepEqual(rightsFor(null), []);
  assert.deepEqual(cluster.keys(SERVICES.dir), []);
});

test("a plan accepts exactly the records that are small enough to be read again", () => {
  const cluster = new TestCluster();
  const Address = "x".repeat(RECORD_BYTES_MAX - JSON.stringify(NODE({ Node: "n" }, "")).length);
  cluster.change((plan) => plan.put(nodeKey("n"), { Node: "n", Address }, 7n));
  assert.equal(cluster.state.get(nodeKey("n"))?.lease, 7n);
  assert.throws(() => cluster.add(NODES, { Node: "é", Address }), {
    status: 413,
    message: /larger/,
  });
});

test("a rewritten key keeps its creation, and an unchanged value is not sent again", () => {
  const cluster = new TestCluster();
  cluster.putText("kv/a", "large");
  const plan = cluster.writer.newPlan();
  plan.write("kv/a", "large");
  assert.partialDeepStrictEqual(plan.get("kv/a"), { createRevision: 2, modRevision: PENDING });
  assert.deepEqual(plan.toTxn(PREFIXES)?.success, [
    ops.put(Buffer.from("/c/kv/a"), "", { ignoreValue: true }),
  ]);
});

test("a plan has no room for repairs after 80 guards, 80 writes or a deleted tree", () => {
  const countOf = (step: (plan: WritePlan, key: string) => unknown): number => {
    const plan = new TestCluster().writer.newPlan();
    let count = 0;
    while (plan.hasRoom && count < 200) step(plan, `kv/${count++}`);
    return count;
  };
  assert.equal(
    countOf((plan, key) => plan.get(key)),
    80,
  );
  assert.equal(
    countOf((plan, key) => plan.write(key, "")),
    80,
  );
  assert.equal(
    countOf((plan, key) => plan.deleteTree(key)),
    1,
  );
});
