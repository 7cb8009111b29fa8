import assert from "node:assert/strict";
import { inspect } from "node:util";
import { Election, Mutex, ops, transact } from "../../../src/client/index.ts";
import { scenario } from "./scenario.ts";

scenario("text, numbers and JSON come back as they were put", async ({ connect }) => {
  const client = connect();
  const { kv } = client.namespace("n/");
  await kv.put("a/text", "\uFEFFgrüße");
  await kv.put("a/empty", "");
  await kv.put("j/zero", 0);
  await kv.putJson("j/object", { list: [1] });
  assert.equal(await kv.getText("a/text"), "\uFEFFgrüße");
  assert.equal(await kv.getText("a/empty"), "");
  assert.equal(await kv.getNumber("j/zero"), 0);
  assert.deepEqual(await kv.getJson("j/object"), { list: [1] });
  const absent = [kv.getText("x"), kv.getJson("x"), kv.getNumber("x"), kv.exists("x")];
  assert.deepEqual(await Promise.all(absent), [null, null, null, false]);
  assert.equal(await kv.exists("a/empty"), true);
  assert.deepEqual(await kv.keys("a/"), ["a/empty", "a/text"]);
  assert.equal(await kv.count(""), 4);
  assert.deepEqual(await kv.getAllText("j/z"), { "j/zero": "0" });
  assert.deepEqual(await kv.getAllJson("j/"), { "j/object": { list: [1] }, "j/zero": 0 });
  await assert.rejects(kv.getNumber("a/empty"), /the value of "a\/empty" is not a number/);
  await assert.rejects(kv.getJson("a/text"), /the value of "a\/text" is not JSON/);
  const { value } = await transact(client, async (txn) => {
    txn.put("n/j/zero", (await txn.getNumber("n/j/zero"))! + 1.5);
    txn.putJson("copy", await txn.getJson("n/j/object"));
    return [await txn.getText("n/j/zero"), await txn.getText("copy"), await txn.getText("x")];
  });
  assert.deepEqual(value, ["1.5", '{"list":[1]}', null]);
});

scenario("every result, and every part of it, survives JSON.stringify", async ({ connect }) => {
  const client = connect();
  const { kv, auth, maintenance } = client;
  const lease = await client.lease.keep(60, { id: 2n ** 62n + 1n });
  await kv.put("k", Uint8Array.of(0xff, 0), { lease });
  const stored = await kv.get("k");
  assert.deepEqual(JSON.parse(JSON.stringify(stored)), {
    key: "k",
    value: { base64: "/wA=" },
    createRevision: 2,
    modRevision: 2,
    version: 1,
    lease: "4611686018427387905",
  });
  assert.match(inspect(stored), /key: Uint8Array 'k'/);
  const results = [
    await client.lease.timeToLive(lease, { keys: true }),
    await client.lease.list(),
    await client.lease.keepAliveOnce(lease),
    await client.lease.revoke(await client.lease.grant(5)),
    await kv.range("k"),
    (await kv.rangeStream("k").next()).value,
    await kv.put("k", "v", { prevKv: true }),
    await kv.runTxn({ success: [ops.txn({ success: [ops.get("k")] })] }),
    await kv.delete("k", { prevKv: true }),
    (await client.watch("k", { startRevision: 1, prevKv: true }).next()).value,
    await kv.compact(2),
    await client.cluster.memberList(),
    await maintenance.status(),
    await maintenance.hashKv(),
    await maintenance.alarmList(),
    await auth.roleAdd("r"),
    await auth.roleGrantPermission("r", { type: "read", key: "k", prefix: true }),
    await auth.roleGet("r"),
    await client.settings.get(),
    await client.settings.memberFeatures(),
    lease,
  ];
  const check = (part: unknown): void => {
    if (typeof part !== "object" || part === null || part instanceof Uint8Array) return;
    assert.doesNotMatch(JSON.stringify(part), /"0":/);
    for (const field of Object.values(part)) check(field);
  };
  check(results);
  await lease[Symbol.asyncDispose]();
  assert.deepEqual((await client.lease.list()).leases, []);
});

scenario(
  "a lock without a session excludes others and leaves no lease",
  async ({ connect, world }) => {
    const client = connect();
    const mutex = new Mutex(client, "m", { ttl: 5 });
    const other = new Mutex(connect(), "m");
    const leases = async (): Promise<number> => (await client.lease.list()).leases.length;
    const failing = mutex.run(async () => {
      assert.equal(await mutex.tryLock(), null);
      await assert.rejects(other.lock({ timeoutMs: 500 }), /500 ms waiting for the lock "m"/);
      assert.equal(await leases(), 1);
      throw new Error("the work failed");
    });
    await assert.rejects(failing, /the work failed/);
    assert.equal(await leases(), 0);
    const lock = await mutex.lock();
    world.isolate(1);
    assert.equal(await other.run(() => lock.signal.aborted), true);
  },
);

scenario("a campaign without a session ends with its lease", async ({ connect, world }) => {
  const client = connect();
  const first = await new Election(client, "e").campaign("a", { ttl: 5 });
  const election = new Election(connect(), "e");
  const second = election.campaign("b");
  await world.sleep(20_000);
  assert.equal((await election.leader())?.kv.text(), "a");
  world.isolate(1);
  const leadership = await second;
  assert.ok(first.signal.aborted);
  await leadership.resign();
  assert.equal(await election.leader(), null);
  assert.deepEqual((await connect().lease.list()).leases, []);
});
