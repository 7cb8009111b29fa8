import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { EtcdError } from "../../../client/index.ts";
import type { Need, WritePlan } from "../store/plan.ts";
import { checkKey, CHECKS, nodeKey, NODES, SERVICES } from "../store/tables.ts";
import { DENIED, NO_LEADER, STATE_BYTES_MAX, TestCluster } from "../testing/cluster.ts";
import { limitGrowth, type Planner, type Requester } from "./writer.ts";

const CALLER: Requester = {
  address: "host:1",
  authorize: async () => {},
  step: async (work) => work(),
};

function increment(plan: WritePlan): number {
  const next = Number(plan.get("kv/n")?.record ?? 0) + 1;
  plan.write("kv/n", String(next));
  return next;
}

test("a write plans on the current state, and returns when the mirror shows it", async () => {
  const cluster = new TestCluster();
  cluster.onCall = (kind) => kind === "sync" && settle().then(() => cluster.putText("kv/n", "5"));
  cluster.mirror.expect = (revision) =>
    settle().then(() => void cluster.calls.push(`shown ${revision}`));
  assert.partialDeepStrictEqual(await cluster.writer.write(increment, CALLER), {
    result: 6,
    revision: 3,
  });
  assert.deepEqual(cluster.calls, ["sync", "write", "shown 3"]);
  assert.deepEqual(cluster.lastOptions, { timeoutMs: 7000, forwardedFor: "host:1" });
});

test("concurrent writes of one key each take effect once, within two attempts", async () => {
  const { writer, calls } = new TestCluster();
  const all = await Promise.all(Array.from({ length: 8 }, () => writer.write(increment)));
  assert.deepEqual(
    all.map(({ result }) => result),
    [1, 2, 3, 4, 5, 6, 7, 8],
  );
  assert.equal(calls.filter((kind) => kind === "write").length, 15);
});

test("a write that always conflicts is refused after seven seconds", async () => {
  const cluster = new TestCluster();
  cluster.onCall = (kind) =>
    kind === "sync" ? (cluster.nowMs += 1000) : cluster.putText("kv/n", "0");
  await assert.rejects(cluster.writer.write(increment), { status: 429, message: /retry later/ });
  assert.equal(cluster.nowMs, 7000);
});

test("every attempt is authorized before it is sent, even if it changes nothing", async () => {
  const cluster = new TestCluster();
  cluster.onCall = (kind) => kind === "write" && cluster.putText("kv/n", "0");
  const authorize = async () => {
    if (cluster.calls.includes("write")) throw DENIED;
  };
  await assert.rejects(cluster.writer.write(increment, { ...CALLER, authorize }), DENIED);
  await assert.rejects(
    cluster.writer.write(() => {}, { ...CALLER, authorize }),
    DENIED,
  );
  assert.deepEqual(cluster.calls, ["sync", "write", "sync", "sync"]);
});

test("a failed write is not repeated, and a lasting refusal of the agent is reported", async () => {
  const noSpace = new EtcdError(8, "etcdserver: mvcc: database space exceeded");
  const overQuota = new EtcdError(8, "skein: prefix quota exceeded: consul/");
  for (const [error, caller, problem] of [
    [NO_LEADER, undefined, /^null$/],
    [DENIED, CALLER, /^null$/],
    [DENIED, undefined, /denied; give/],
    [noSpace, undefined, /exceeded; compact/],
    [overQuota, undefined, /exceeded: .* doctor/],
    [new EtcdError(15, "etcdserver: corrupt cluster"), CALLER, /corrupt cluster; .* doctor/],
    [new EtcdError(14, "skein: writes wait for the synchronous standby b"), CALLER, /standby b/],
  ] as const) {
    const cluster = new TestCluster();
    cluster.onCall = (kind) => kind === "write" && Promise.reject(error);
    await assert.rejects(cluster.writer.write(increment, caller), error);
    cluster.nowMs = 29_999;
    assert.match(String(cluster.writer.problem), problem);
    cluster.nowMs += 1;
    assert.equal(cluster.writer.problem, null);
    assert.deepEqual(cluster.calls, ["sync", "write"]);
  }
});

test("ensure calls the cluster only if the state needs a change", async () => {
  const { writer, calls } = new TestCluster();
  for (let round = 0; round < 2; round++)
    await writer.ensure((plan) => plan.put(nodeKey("n"), { Node: "n" }));
  assert.deepEqual(calls, ["sync", "write"]);
  assert.partialDeepStrictEqual(await writer.write(() => "read"), { result: "read", revision: 0 });
});

test("the repairs of a write need no permission, are all made, and cannot fail it", async () => {
  for (const doRepairsFail of [false, true]) {
    const cluster = new TestCluster();
    const asked: Need[] = [];
    cluster.add(NODES, { Node: "n" });
    for (let id = 0; id < 170; id++) cluster.add(SERVICES, { Node: "n", ID: String(id) });
    cluster.onCall = () => doRepairsFail && cluster.calls.length > 2 && Promise.reject(NO_LEADER);
    await cluster.writer.write((plan) => plan.delete(nodeKey("n")), {
      ...CALLER,
      authorize: async (needs) => void asked.push(...needs),
    });
    assert.deepEqual(asked, [{ action: "put", key: "nodes/n/" }]);
    assert.equal(cluster.state.hasUnder(SERVICES.dir), doRepairsFail);
  }
});

test("only the large writes of callers wait while much data is in flight", async () => {
  const bound = STATE_BYTES_MAX / 64;
  for (const [inFlight, bytes, caller, waits] of [
    [bound + 1, 4097, CALLER, true],
    [bound, 4097, CALLER, false],
    [bound + 1, 4096, CALLER, false],
    [bound + 1, 4097, undefined, false],
  ] as const) {
    const cluster = new TestCluster();
    const put = (size: number) =>
      cluster.writer.attempt((plan) => plan.write("kv/k", "x".repeat(size)), caller);
    cluster.onCall = () => settle();
    const [, second] = await Promise.all([put(inFlight), put(bytes)]);
    assert.equal("conflict" in second, waits);
    assert.ok("result" in (await put(bytes)));
  }
});

test("a full store refuses only growth by callers, and refuses keys first", async () => {
  const check = { Node: "n", CheckID: "c" };
  const cases: [used: number, planner: Planner<unknown>, isRefused: boolean][] = [
    [0.39, (plan) => plan.write("kv/new", ""), false],
    [0.4, (plan) => plan.write("kv/new", ""), true],
    [0.4, (plan) => plan.write("kv/k", "123"), true],
    [0.59, (plan) => plan.put(nodeKey("m"), { Node: "m" }), false],
    [0.6, (plan) => plan.put(checkKey("n", "c"), { ...check, Notes: "x" }), true],
    [
      1,
      (plan) => plan.put(checkKey("n", "c"), { ...check, Status: "critical", Output: "x" }),
      false,
    ],
    [1, (plan) => plan.write("kv/k", '""'), false],
    [1, (plan) => plan.delete("kv/k"), false],
    [1, (plan) => plan.write("state/renewals/s", ""), false],
  ];
  for (const [used, planner, isRefused] of cases) {
    const cluster = new TestCluster();
    cluster.putText("kv/k", "12");
    cluster.add(CHECKS, check);
    cluster.state.bytes = used * STATE_BYTES_MAX;
    const write = cluster.writer.write(planner, CALLER);
    await (isRefused ? assert.rejects(write, { status: 507, message: /--memory-limit/ }) : write);
    await cluster.writer.write(planner);
  }
});

test("a full store shortens the output of a check, and keeps its status", () => {
  for (const [used, length] of [
    [0.59, 200],
    [0.6, 128],
  ]) {
    const plan = new TestCluster().writer.newPlan();
    const key = checkKey("n", "c");
    plan.put(key, { Status: "critical", Output: "x".repeat(200) });
    limitGrowth(plan, used, false);
    assert.partialDeepStrictEqual(plan.get(key)?.record, {
      Status: "critical",
      Output: "x".repeat(length),
    });
  }
});
