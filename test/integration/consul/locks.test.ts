// Sessions and locks, with several agents and a simulated clock.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { EtcdError, GrpcCode, withContext } from "../../../src/client/errors.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { ConsulWriter } from "../../../src/programs/consul/model/writer.ts";
import { until } from "../../until.ts";
import { type Rig, startAgent } from "./rig.ts";

/** The agent `a` is the janitor. */
async function twoAgents(t: TestContext) {
  const member = await testMember(t);
  const a = await startAgent(t, member.endpoints);
  return { member, a, b: await startAgent(t, member.endpoints, { node: "b", clock: a.clock }) };
}

const holderOf = async ({ http }: Rig, key = "k") => (await http.ok(`GET kv/${key}`))[0].Session;

/** Holds back the agent's transactions from the next one on, until `meanwhile` is done. */
function beforeNextTxn(
  t: TestContext,
  { client: { kv } }: Rig,
  meanwhile: () => Promise<unknown>,
): void {
  const original = kv.runTxn.bind(kv);
  let done: Promise<unknown> | undefined;
  t.mock.method(kv, "runTxn", async (...args: Parameters<typeof original>) => {
    await (done ??= meanwhile());
    return original(...args);
  });
}

test("a session ends twice its TTL after the last renewal, and then delays its lock", async (t) => {
  const { member, a, b } = await twoAgents(t);
  const first = await b.http.session({ TTL: "10s" });
  const second = await a.http.session();
  assert.equal(await b.http.ok(`PUT kv/k?acquire=${first}`, "value"), true);
  assert.equal((await member.client.kv.get("consul/kv/k"))?.text(), "value");
  await a.advance(19_999);
  await b.http.ok(`PUT session/renew/${first}`);
  await a.advance(19_999);
  assert.equal(await holderOf(b), first);
  await a.advance(1);
  assert.equal(await holderOf(b), undefined);
  assert.equal((await b.http.send(`PUT session/renew/${first}`)).status, 404);
  await a.advance(14_999);
  const late = await startAgent(t, member.endpoints, { node: "c" });
  for (const { http } of [a, b, late])
    assert.equal(await http.ok(`PUT kv/k?acquire=${second}`), false);
  await a.advance(1);
  assert.equal(await late.http.ok(`PUT kv/k?acquire=${second}`), true);
});

test("a renewal that overtakes the expiry keeps the session", async (t) => {
  const { a, b } = await twoAgents(t);
  const id = await b.http.session({ TTL: "10s" });
  beforeNextTxn(t, a, () => b.http.ok(`PUT session/renew/${id}`));
  await a.advance(20_000);
  assert.equal((await b.http.ok("GET session/list")).length, 1);
});

test("a slow acquisition loses against whatever has happened meanwhile", async (t) => {
  const { a, b } = await twoAgents(t);
  for (const [key, events, expected] of [
    ["taken", ["kv/taken?acquire=OTHER"], /^false/],
    ["delayed", ["kv/delayed?acquire=OTHER", "session/destroy/OTHER"], /^false/],
    ["ended", ["session/destroy/OWN"], /^invalid session/],
  ] as const) {
    const own = await b.http.session();
    const other = await a.http.session({ Behavior: "delete" });
    beforeNextTxn(t, b, async () => {
      for (const path of events)
        await a.http.ok(`PUT ${path.replace("OWN", own).replace("OTHER", other)}`);
    });
    assert.match((await b.http.send(`PUT kv/${key}?acquire=${own}`)).text, expected, key);
  }
});

test("a lock that is taken while its session ends is released too", async (t) => {
  const { a, b } = await twoAgents(t);
  const id = await b.http.session();
  beforeNextTxn(t, b, () => a.http.ok(`PUT kv/k?acquire=${id}`));
  await b.http.ok(`PUT session/destroy/${id}`);
  await a.advance(0);
  assert.equal(await holderOf(b), undefined);
});

test("a write whose reply is lost is reported as unknown, and never as refused", async (t) => {
  const { b } = await twoAgents(t);
  const original = b.client.kv.runTxn.bind(b.client.kv);
  t.mock.method(b.client.kv, "runTxn", async (...args: Parameters<typeof original>) => {
    await original(...args);
    throw withContext(new EtcdError(GrpcCode.unavailable, "lost"), { mayHaveApplied: true });
  });
  assert.match((await b.http.send("PUT kv/k?cas=0")).text, /may or may not/);
});

test("the end of a session releases more locks than one transaction holds", async (t) => {
  const { b } = await twoAgents(t);
  const Session = await b.http.session();
  for (const group of ["x", "y", "z"]) {
    await b.http.ok(
      "PUT txn",
      Array.from({ length: 64 }, (_, at) => ({ KV: { Verb: "lock", Key: group + at, Session } })),
    );
  }
  await b.http.ok(`PUT session/destroy/${Session}`);
  const { body, text } = await b.http.send("GET kv/?recurse");
  assert.equal(body.length, 192);
  assert.equal(text.includes(Session), false);
});

test("a dead janitor loses its locks, and its services become critical", async (t) => {
  const { member, a, b } = await twoAgents(t);
  await a.http.ok(`PUT kv/k?acquire=${await a.http.session()}`);
  await a.http.ok("PUT agent/service/register", { Name: "web" });
  await a.advance(0);
  await b.advance(0);
  assert.equal(b.lookUp("web.service.consul"), "127.0.0.1");
  await a.crash();
  await member.expireLease((await member.client.kv.get("consul/state/agents/a"))!);
  assert.equal(await member.client.kv.exists("services/web/web@a"), false);
  await until(async () => (await holderOf(b)) === undefined);
  assert.equal(b.lookUp("web.service.consul"), "NXDOMAIN");
  await b.advance(72 * 3600_000);
  assert.deepEqual(await b.http.ok("GET catalog/services"), { consul: [] });
});

for (const repairsFail of [false, true]) {
  test(`a successor ends a dead agent's sessions; repairs fail: ${repairsFail}`, async (t) => {
    const member = await testMember(t);
    const dead = await startAgent(t, member.endpoints);
    // They do not fit one transaction.
    const [holder] = await Promise.all(Array.from({ length: 200 }, () => dead.http.session()));
    const unchecked = await dead.http.session({ Checks: [] });
    await dead.http.ok(`PUT kv/k?acquire=${holder}`);
    await dead.crash();
    await member.expireLease((await member.client.kv.get("consul/state/agents/a"))!);
    const write = ConsulWriter.prototype.write;
    let writes = 0;
    // The first write registers the node, and the second goes on with its repairs.
    t.mock.method(
      ConsulWriter.prototype,
      "write",
      function (this: ConsulWriter, ...args: Parameters<typeof write>) {
        return ++writes === 2 && repairsFail
          ? Promise.reject(new Error("timed out"))
          : write.apply(this, args);
      },
    );
    const successor = await startAgent(t, member.endpoints);
    await successor.advance(0);
    const sessions: { ID: string }[] = await successor.http.ok("GET session/list");
    assert.deepEqual(
      sessions.map(({ ID }) => ID),
      [unchecked],
    );
    assert.equal(await holderOf(successor), undefined);
    await successor.http.session();
  });
}

test("a session outlasts a full cluster, and the agent that cannot renew it says so", async (t) => {
  const member = await testMember(t, { flags: { "quota-backend-bytes": 1_000_000 } });
  const a = await startAgent(t, member.endpoints);
  const b = await startAgent(t, member.endpoints, { node: "b", clock: a.clock });
  const session = await b.http.session({ TTL: "10s" });
  await assert.rejects(member.client.kv.put("large", "x".repeat(1_100_000)), { code: "NoSpace" });
  assert.equal((await b.http.send(`PUT session/renew/${session}`)).status, 500);
  assert.match(b.agent.problem()!, /disarm/);
  for (let left = 3; left > 0; left--) await a.advance(10_000);
  assert.equal((await b.http.ok("GET session/list")).length, 1);
  assert.match(a.agent.problem()!, /disarm/);
  // From now on, the janitor finds space again.
  t.mock.method(ConsulWriter.prototype, "probeRenewal", async () => {});
  await a.advance(19_999);
  assert.equal((await b.http.ok("GET session/list")).length, 1);
  await a.advance(1);
  assert.equal((await b.http.ok("GET session/list")).length, 0);
});
