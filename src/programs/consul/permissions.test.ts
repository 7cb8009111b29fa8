import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError } from "../../client/index.ts";
import type { Need } from "./store/plan.ts";
import { DENIED, NO_LEADER, TestCluster } from "./testing/cluster.ts";

const ANN = { login: "ann:pw", address: "host:1" };
const NOBODY = { login: undefined, address: "host:1" };
const ALL_KEYS: Need[] = [{ action: "get", key: "kv/", prefix: true }];

/** The agent knows that authentication is disabled. */
async function openCluster(): Promise<TestCluster> {
  const cluster = new TestCluster();
  await cluster.permissions.tick(0);
  cluster.calls.length = 0;
  return cluster;
}

test("a caller may read exactly the keys that one of its roles may read now", async () => {
  const cluster = new TestCluster();
  const keys = ["a", "b", "b/1", "c"];
  for (const [rights, readable] of [
    [["read kv/*"], keys],
    [[], []],
    [["write kv/*"], []],
    [["read kv/"], []],
    [["read kv/b"], ["b"]],
    [["readwrite kv/b*"], ["b", "b/1"]],
    [["read kv/b+"], ["b", "b/1", "c"]],
    [
      ["read kv/a", "write kv/b", "read kv/c"],
      ["a", "c"],
    ],
  ]) {
    cluster.allow(...rights);
    const { user, revision, mayRead } = await cluster.permissions.grant(ANN, ALL_KEYS, false);
    assert.equal(user, "ann");
    assert.equal(revision, 1);
    assert.deepEqual(
      keys.filter((key) => mayRead(`kv/${key}`)),
      readable,
    );
  }
});

test("only the single byte zero makes a range endless", async () => {
  const cluster = new TestCluster();
  for (const rangeEnd of [Buffer.of(1), Buffer.of(0, 0)]) {
    cluster.rights = [{ type: "read", key: Buffer.of(0), rangeEnd }];
    assert.ok(!(await cluster.permissions.grant(ANN, ALL_KEYS, false)).mayRead("kv/a"));
  }
});

test("a user's grant for an empty scope allows no read", async () => {
  const cluster = new TestCluster();
  cluster.allow("read kv/");
  assert.ok(!(await cluster.permissions.grant(ANN, [], false)).mayRead("kv/a"));
  assert.deepEqual(cluster.lastOptions, {
    token: "valid",
    forwardedFor: "host:1",
    timeoutMs: 7000,
  });
  assert.equal(cluster.permissions.isOpen, false);
  assert.equal(cluster.calls.at(-1), "quorum");
});

test("a quorum must allow every need, and the question changes nothing", async () => {
  const cluster = new TestCluster();
  cluster.allow("read kv/r", "write kv/w", "readwrite kv/t*");
  const cases: [need: Need, refusal: string | null][] = [
    [{ action: "get", key: "kv/r" }, null],
    [{ action: "put", key: "kv/w" }, null],
    [{ action: "delete", key: "kv/w" }, null],
    [{ action: "delete", key: "kv/t", prefix: true }, null],
    [{ action: "get", key: "kv/w" }, "read /c/kv/w"],
    [{ action: "get", key: "kv/r", prefix: true }, "read /c/kv/r"],
    [{ action: "put", key: "services/db/" }, "write /c/kv/t, /c/services/db/"],
    [{ action: "delete", key: "kv/r" }, "delete /c/kv/r"],
    [{ action: "delete", key: "kv/w", prefix: true }, "delete /c/kv/w"],
  ];
  for (const [need, refusal] of cases) {
    const answer = cluster.permissions.require(ANN, [{ action: "put", key: "kv/t" }, need]);
    const message = `Permission denied: the user needs a role that may ${refusal}`;
    await (refusal === null ? answer : assert.rejects(answer, { status: 403, message }));
  }
  assert.deepEqual(new Set(cluster.calls), new Set(["quorum"]));
  assert.equal(cluster.state.revision, 1);
});

test("a permission is still checked while the cluster refuses puts for their space", async () => {
  for (const text of [
    "etcdserver: mvcc: database space exceeded",
    "skein: prefix quota exceeded: ",
  ]) {
    const cluster = new TestCluster();
    cluster.allow("write kv/w");
    const ask = (key: string) => {
      const refusals = [new EtcdError(8, text)];
      cluster.onCall = () => refusals.length > 0 && Promise.reject(refusals.pop());
      return cluster.permissions.require(ANN, [{ action: "put", key }]);
    };
    await ask("kv/w");
    await assert.rejects(ask("kv/other"), { status: 403 });
  }
});

test("a denial hides the services and users that the caller has not named", () => {
  const { permissions } = new TestCluster();
  for (const [key, shown = key] of [
    ["services/d\nb/", "services/NAME/"],
    ["sessions/bob/", "sessions/USER/"],
    ["kv/services/sessions/a"],
  ]) {
    assert.ok(permissions.denial([{ action: "put", key }], false).message.endsWith(`/c/${shown}`));
    assert.ok(permissions.denial([{ action: "put", key }]).message.endsWith(`/c/${key}`));
  }
});

test("a missing or wrong login is refused as soon as authentication is enabled", async () => {
  for (const isStale of [false, true]) {
    for (const [login, message] of [
      [undefined, /^Permission denied: the token/],
      ["ann:x", /^ACL not found/],
    ] as const) {
      const cluster = await openCluster();
      const grant = () => cluster.permissions.grant({ ...ANN, login }, ALL_KEYS, isStale);
      const { user, mayRead } = await grant();
      assert.equal(user, null);
      assert.equal(mayRead("kv/a"), true);
      cluster.allow("read *");
      await assert.rejects(grant(), { status: 403, message });
      assert.equal(cluster.permissions.isOpen, false);
    }
  }
});

test("a denial of a caller without a login is a refusal", async () => {
  const cluster = new TestCluster();
  cluster.onCall = () => Promise.reject(DENIED);
  await assert.rejects(cluster.permissions.grant(NOBODY, [], false), { status: 403 });
});

test("in an outage, only a cluster that is known to be open allows stale reads", async () => {
  const open = await openCluster();
  const unknown = new TestCluster();
  const closed = new TestCluster();
  closed.allow("read *");
  await closed.permissions.grant(ANN, [], false);
  for (const cluster of [open, unknown, closed]) {
    cluster.onCall = () => Promise.reject(NO_LEADER);
    await cluster.permissions.tick(1000);
    await assert.rejects(cluster.permissions.grant(ANN, ALL_KEYS, false), NO_LEADER);
    await assert.rejects(cluster.permissions.require(ANN, ALL_KEYS), NO_LEADER);
    const stale = cluster.permissions.grant(ANN, ALL_KEYS, true);
    await (cluster === open ? stale : assert.rejects(stale, NO_LEADER));
    assert.equal(cluster.lastOptions?.timeoutMs, cluster === open ? 1000 : 7000);
    assert.equal(await cluster.permissions.confirmOpen(), cluster === open);
  }
});

test("one member decides a stale read only if it knows as much as the mirror", async () => {
  for (const [isStale, lag, problem, calls] of [
    [true, 0, null, ["local"]],
    [true, 1, null, ["local", "quorum"]],
    [true, 0, "cut off", []],
    [false, 0, "cut off", ["quorum"]],
  ] as const) {
    const cluster = await openCluster();
    cluster.localLag = lag;
    cluster.mirror.problem = problem;
    assert.equal((await cluster.permissions.grant(NOBODY, ALL_KEYS, isStale)).revision, 1);
    assert.deepEqual(cluster.calls, calls);
  }
});

test("a tick each second notices authentication, and only a quorum undoes that", async () => {
  const cluster = await openCluster();
  const { permissions } = cluster;
  cluster.allow();
  await permissions.tick(999);
  assert.equal(permissions.isOpen, true);
  await permissions.tick(1000);
  cluster.rights = null;
  await permissions.tick(5000);
  assert.equal(await permissions.confirmOpen(), false);
  assert.deepEqual(cluster.calls, ["local"]);
  for (const isStale of [true, false]) {
    await permissions.grant(NOBODY, ALL_KEYS, isStale);
    assert.equal(permissions.isOpen, !isStale);
  }
});

test("a wiped member lets no caller in, and is reported until it is gone", async () => {
  for (const wipedOf3 of [1, 3]) {
    for (const [caller, hasData] of [
      [NOBODY, false],
      [NOBODY, true],
      [ANN, true],
    ] as const) {
      const cluster = new TestCluster();
      const { permissions } = cluster;
      cluster.allow("read kv/other");
      await permissions.tick(0);
      await permissions.grant(ANN, [], false);
      if (hasData) cluster.putText("kv/secret", "1");
      // Without more data, nothing tells a cluster that was wiped from `auth disable`.
      else if (wipedOf3 === 3) continue;
      let turn = 0;
      cluster.isAtWipedMember = () => turn++ % 3 < wipedOf3;
      const put = () => permissions.require(caller, [{ action: "put", key: "kv/secret" }]);
      await assert.rejects(put(), { status: 500, message: /remove it from --endpoints/ });
      turn = 0;
      const stale = await permissions.grant(caller, ALL_KEYS, true).catch(() => null);
      assert.notEqual(stale?.mayRead("kv/secret"), true);
      await permissions.tick(5000);
      assert.notEqual(permissions.problem, null);
      cluster.isAtWipedMember = () => false;
      await permissions.tick(6000);
      assert.equal(permissions.problem, null);
      await assert.rejects(put(), { status: 403 });
    }
  }
});

test("a cluster that was restored with its users still decides", async () => {
  const cluster = new TestCluster();
  cluster.allow("read kv/*");
  await cluster.permissions.tick(0);
  cluster.state.revision = 9;
  await cluster.permissions.tick(1);
  cluster.state.revision = 2;
  assert.equal((await cluster.permissions.grant(ANN, ALL_KEYS, false)).revision, 2);
  cluster.calls.length = 0;
  await cluster.permissions.grant(ANN, ALL_KEYS, false);
  assert.deepEqual(cluster.calls, ["quorum"]);
});

test("after a restore with a bump, a grant waits until the mirror has followed", async () => {
  for (const right of ["read kv/*", "read kv/a"]) {
    const cluster = new TestCluster();
    cluster.allow(right);
    await cluster.permissions.tick(0);
    cluster.localLag = -1e9;
    await cluster.permissions.grant(ANN, ALL_KEYS, true);
    assert.equal(cluster.calls.at(-1), "sync", right);
  }
});

test("confirmOpen asks a quorum, unless the mirror is late", async () => {
  for (const isLate of [false, true]) {
    const cluster = await openCluster();
    cluster.allow();
    cluster.mirror.isLate = isLate;
    assert.equal(await cluster.permissions.confirmOpen(), isLate);
    assert.deepEqual(cluster.calls, isLate ? [] : ["quorum"]);
  }
});

test("callers share a question only if it is equally strict and not yet sent", async () => {
  const cluster = await openCluster();
  const grant = (isStale: boolean) => cluster.permissions.grant(NOBODY, ALL_KEYS, isStale);
  cluster.onCall = () => cluster.calls.length === 2 && grant(false);
  await Promise.all([true, false, true, false].map(grant));
  assert.deepEqual(cluster.calls, ["local", "quorum", "quorum"]);
});

test("a scope with a list and a single key gives the readable part of the list", async () => {
  const cluster = new TestCluster();
  cluster.allow("read kv/a");
  const scope: Need[] = [...ALL_KEYS, { action: "get", key: "nodes/a/" }];
  const { mayRead } = await cluster.permissions.grant(ANN, scope, false);
  assert.deepEqual(["kv/a", "kv/b", "nodes/a/"].filter(mayRead), ["kv/a"]);
});
