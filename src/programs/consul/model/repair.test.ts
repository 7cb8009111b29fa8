import assert from "node:assert/strict";
import { test } from "node:test";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, type CheckRecord, SESSION } from "../store/records.ts";
import { agentKey, AGENTS, checkKey, CHECKS, DEADLINES, DELAYS, nodeKey } from "../store/tables.ts";
import { NODES, SERVICES, SESSIONS } from "../store/tables.ts";
import { keyOp, TestCluster } from "../testing/cluster.ts";
import { applyKeyOp } from "./keys.ts";
import { cascade, dueKeys, FORCED_TO_LEAVE, repairSome, sessionProblem } from "./repair.ts";

const sweep = (plan: WritePlan) => repairSome(plan, dueKeys(plan));
const repairAll = (plan: WritePlan) =>
  repairSome(
    plan,
    plan.state.under("").map(({ key }) => key),
  );

/** The nodes `n` and `n2` each have one session for each kind of dependency. */
function catalog(): TestCluster {
  const cluster = new TestCluster();
  for (const Node of ["n", "n2"]) {
    cluster.add(NODES, { Node });
    cluster.add(AGENTS, { Node });
    cluster.add(SERVICES, { Node, ID: "web" });
    cluster.add(DEADLINES, { Node, ServiceID: "web" });
    cluster.add(CHECKS, { Node, CheckID: AGENT_CHECK, IsLocal: true });
    cluster.add(CHECKS, { Node, CheckID: "http", ServiceID: "web", IsLocal: true });
    cluster.add(SESSIONS, { Node, ID: Node });
    cluster.add(SESSIONS, { Node, ID: `${Node}-agent`, NodeChecks: [AGENT_CHECK] });
    cluster.add(SESSIONS, { Node, ID: `${Node}-web`, Checks: ["http"], Behavior: "delete" });
    cluster.putText(`state/renewals/${Node}`, '""');
    cluster.change((plan) =>
      applyKeyOp(plan, keyOp("lock", { Key: Node, Session: `${Node}-web` })),
    );
  }
  return cluster;
}

test("a change removes exactly its dependents, in its own transaction or by later repairs", () => {
  const ofCheck = ["sessions/n-web", "kv/n", "keys/n"];
  const ofNode = [
    "services/n/web",
    "deadlines/n/web",
    "checks/n/http",
    "checks/n/serfHealth",
    "sessions/n",
    "sessions/n-agent",
    "renewals/n",
  ];
  const cases: [key: string, status: string | null, removed: string[]][] = [
    ["kv/n", null, ["keys/n"]],
    ["state/sessions/n", null, ["renewals/n"]],
    ["state/renewals/n", null, []],
    ["state/deadlines/n/web", null, []],
    ["state/agents/n", null, ["sessions/n-agent"]],
    ["state/checks/n/http", "warning", []],
    ["state/checks/n/http", "critical", ofCheck],
    ["state/checks/n/http", null, ofCheck],
    ["state/services/n/web", null, ["checks/n/http", ...ofCheck]],
    ["state/nodes/n", null, [...ofNode, ...ofCheck]],
  ];
  for (const isAtOnce of [true, false]) {
    for (const [key, Status, removed] of cases) {
      const cluster = catalog();
      const others = cluster.keys("").filter((each) => each !== key);
      cluster.change((plan) => {
        plan.write(key, Status ? { ...plan.get<CheckRecord>(key)!.record, Status } : undefined);
        if (isAtOnce) assert.deepEqual(cascade(plan), []);
      });
      if (!isAtOnce) for (let round = 0; round < 4; round++) cluster.change(repairAll);
      const gone = others
        .filter((each) => !cluster.state.get(each))
        .map((each) => each.replace("state/", ""));
      assert.deepEqual(new Set(gone), new Set(removed), `${key} ${Status}`);
      assert.deepEqual(cluster.keys(DELAYS.dir), []);
    }
  }
});

test("a session needs its node and all of its checks, none of which may be critical", () => {
  const cluster = catalog();
  cluster.add(CHECKS, { Node: "n", CheckID: "bad", Status: "critical" });
  for (const [fields, problem] of [
    [{ Checks: ["http"] }, null],
    [{ Node: "x" }, "Missing node registration"],
    [{ Checks: ["http", "x"] }, "Missing check 'x' registration"],
    [{ NodeChecks: ["bad"] }, "Check 'bad' is in critical state"],
    [{ ServiceChecks: [{ ID: "bad" }] }, "Check 'bad' is in critical state"],
  ] as const)
    assert.equal(
      sessionProblem(cluster.writer.newPlan(), SESSION({ Node: "n", ...fields }, "")),
      problem,
    );
});

function assertEndsAt(cluster: TestCluster, key: string, endMs: number): void {
  cluster.nowMs = endMs - 1;
  cluster.change(repairAll);
  assert.ok(cluster.state.get(key), `${key} has ended early`);
  cluster.nowMs = endMs;
  cluster.change(sweep);
  assert.equal(cluster.state.get(key), undefined);
}

test("a session ends one lifetime after its creation, its last renewal or the last outage", () => {
  for (const [renewedMs, reachableMs, endMs] of [
    [0, 0, 1100],
    [300, 200, 1300],
    [300, 400, 1400],
  ]) {
    const cluster = catalog();
    cluster.nowMs = 100;
    cluster.add(SESSIONS, { Node: "n", ID: "s", LifetimeMs: 1000 });
    cluster.nowMs = renewedMs;
    if (renewedMs > 0) cluster.putText("state/renewals/s", '""');
    cluster.mirror.reachableSinceMs = reachableMs;
    assertEndsAt(cluster, "state/sessions/s", endMs);
    assert.equal(cluster.keys(SESSIONS.dir).length, 6);
  }
});

test("a renewal that arrives during the expiry keeps the session", () => {
  const cluster = catalog();
  cluster.add(SESSIONS, { Node: "n", ID: "s", LifetimeMs: 1000 });
  cluster.nowMs = 1000;
  assert.ok(!cluster.race(sweep, () => cluster.putText("state/renewals/s", '""')));
});

test("a lock delay is removed when it is over, and nothing is due before", () => {
  const cluster = catalog();
  cluster.add(NODES, { Node: "external" });
  cluster.putText("state/delays/k", '{"Ms":50}');
  assert.deepEqual(cluster.change(dueKeys), []);
  assertEndsAt(cluster, "state/delays/k", 50);
});

test("a node is removed 72 hours after its agent has died, however old its check was", () => {
  const cluster = catalog();
  cluster.nowMs = 1e9;
  cluster.change((plan) => [plan.delete(agentKey("n")), cascade(plan)]);
  assert.match(cluster.state.get(checkKey("n", AGENT_CHECK))!.record.Output, /not live/);
  assertEndsAt(cluster, nodeKey("n"), 1e9 + 72 * 3_600_000);
});

test("a node that is forced to leave is removed only if it had an agent, and that has died", () => {
  for (const [IsLocal, isAlive, stays] of [
    [true, false, false],
    [true, true, true],
    [false, false, true],
  ]) {
    const cluster = catalog();
    cluster.add(CHECKS, { Node: "n", CheckID: AGENT_CHECK, IsLocal, Notes: FORCED_TO_LEAVE });
    if (!isAlive) cluster.change((plan) => plan.delete(agentKey("n")));
    cluster.change(repairAll);
    assert.equal(cluster.keys(NODES.dir).includes("n"), stays);
  }
});
