import assert from "node:assert/strict";
import { test } from "node:test";
import { PREFIX, ZkWorld } from "../../../../test/sim/zookeeper/world.ts";
import { stub } from "../../../base/testing/stub.ts";
import { EtcdError, GrpcCode, withContext } from "../../../client/errors.ts";
import type { TxnResult } from "../../../client/types.ts";
import { HistoryError } from "../../common/follow/failure.ts";
import { Code } from "../protocol/codes.ts";
import type { Answer } from "../protocol/replies.ts";
import { ZkAppender } from "./appender.ts";
import { ZkAudit } from "./audit.ts";
import { advanceCheckpoint, CheckpointConflict } from "./checkpoint.ts";
import { ZkFollower } from "./follower.ts";
import { ZkLease } from "./lease.ts";
import { StoreLink } from "./link.ts";
import { load } from "./load.ts";
import { repair } from "./repair.ts";

type Fault = (send: () => Promise<TxnResult>) => Promise<TxnResult>;

const LOST = withContext(new EtcdError(GrpcCode.unavailable, "lost"), { mayHaveApplied: true });
const FULL = new EtcdError(GrpcCode.resourceExhausted, "etcdserver: mvcc: database space exceeded");
const OVER_QUOTA = new EtcdError(GrpcCode.resourceExhausted, "skein: prefix quota exceeded: /zk/");
const pass: Fault = (send) => send();
const before =
  (error: Error): Fault =>
  () =>
    Promise.reject(error);
const after =
  (error: Error): Fault =>
  (send) =>
    send().then(() => Promise.reject(error));
/** One member in virtual time. Each writer has a prefix of its own, unless it is given one. */
const world = new ZkWorld(1, 1);
const links: StoreLink[] = [];

function scenario(name: string, body: () => Promise<void>): void {
  test(name, () => world.run(body).finally(() => links.forEach((link) => link.end("done"))));
}

function linkTo(prefix: string): StoreLink {
  return links[links.push(new StoreLink(world.admin.namespace(prefix), world.clock)) - 1];
}

/** An appender and a follower. `faults` replace its next transactions. */
async function writer(prefix = `${PREFIX}${links.length}/`, id = "a") {
  const link = linkTo(prefix);
  const { kv } = link.store;
  const faults: Fault[] = [];
  const runTxn = kv.runTxn.bind(kv);
  kv.runTxn = (txn, options) => (faults.shift() ?? pass)(() => runTxn(txn, options));
  const loaded = await load(link, true);
  const { log } = loaded;
  const lease = await world.admin.lease.grant(600);
  const held = new ZkLease(link);
  held.id = lease.id;
  const catchUp = async (): Promise<void> => {
    await follower.confirm();
  };
  const appender = new ZkAppender(link, log, { id, lease: held, catchUp });
  const watch = { lagMs: 0 };
  const follower = new ZkFollower(link, loaded, async (batch) => {
    await world.sleep(watch.lagMs);
    const proposals = appender.take(batch);
    [...log.apply(batch)].forEach(({ answer }, at) => proposals[at]?.done(answer));
  });
  appender.run().catch(link.end);
  const open = (session: number, host = "") =>
    new Promise<Answer>((done) => {
      appender.propose(
        { entry: { type: "open", id: session, timeoutMs: 1, passwordHash: "" }, done },
        host,
      );
    });
  const checkpoint = async (...planned: Fault[]): Promise<void> => {
    const { stored } = await follower.confirm();
    faults.push(...planned);
    await advanceCheckpoint(link, log, stored);
  };
  const count = async (start: string) => (await kv.range(start, { prefix: true })).count;
  const reload = async () => (await load(linkTo(prefix), false)).log;
  await open(1);
  return {
    prefix,
    link,
    kv,
    log,
    lease,
    appender,
    follower,
    faults,
    watch,
    open,
    checkpoint,
    count,
    reload,
  };
}

scenario("a batch that a fail-over has lost after its reply ends the instance", async () => {
  const a = await writer();
  const beforeMs = world.clock.monotonicMs();
  a.faults.push(async () => stub<TxnResult>({ succeeded: true }));
  void a.open(2);
  await world.sleep(100);
  a.appender.checkApplied(beforeMs);
  const { startMs } = await a.follower.confirm();
  assert.throws(() => a.appender.checkApplied(startMs), HistoryError);
});

scenario("an idle instance notices that an alarm stops all writes, and its end", async () => {
  const a = await writer();
  const corrupt = new EtcdError(15, "etcdserver: corrupt cluster");
  a.faults.push(before(corrupt));
  await a.appender.probe();
  assert.equal(a.appender.refusal, corrupt);
  await a.appender.probe();
  assert.equal(a.appender.refusal, null);
});

scenario("a batch enters the log once, and fails only if it can never get there", async () => {
  const cases: [Fault[], number][] = [
    [[before(LOST)], Code.ok],
    [[after(LOST)], Code.ok],
    [[after(FULL)], Code.ok],
    [[before(LOST), before(FULL)], Code.ok],
    [[before(FULL)], Code.quotaExceeded],
  ];
  for (const [faults, code] of cases) {
    const a = await writer();
    a.watch.lagMs = 150;
    a.faults.push(...faults);
    assert.equal(await a.open(2), code);
    assert.deepEqual(a.appender.refusal, code ? FULL : null);
    assert.equal(await a.open(3), Code.ok);
    assert.equal(a.appender.refusal, null);
    assert.deepEqual([...(await a.reload()).machine.sessions.keys()], code ? [1, 3] : [1, 2, 3]);
  }
});

scenario("a batch above the prefix quota is refused at once, and is not sent again", async () => {
  const a = await writer();
  a.faults.push(before(OVER_QUOTA));
  assert.equal(await a.open(2), Code.quotaExceeded);
  assert.equal(a.appender.refusal, OVER_QUOTA);
  assert.deepEqual([...(await a.reload()).machine.sessions.keys()], [1]);
});

scenario("hosts take turns in a batch, and writes wait while the log is full", async () => {
  const a = await writer();
  let fullness = 1;
  Object.defineProperty(a.log, "fullness", { get: () => fullness });
  a.appender.propose({ entry: null, done: () => assert.fail("it was withdrawn") });
  const answers = [a.open(2, "x"), a.open(3, "x"), a.open(4, "y")];
  await world.sleep(100);
  assert.equal(await a.count("log/"), 1);
  fullness = 0.99;
  a.link.wake();
  await Promise.all(answers);
  assert.deepEqual([...a.log.machine.sessions.keys()], [1, 2, 4, 3]);
  assert.equal(await a.count("log/"), 2);
});

scenario("an instance cannot write into a shorter history", async () => {
  const a = await writer();
  await a.kv.delete("head");
  void a.open(2);
  await assert.rejects(a.link.sleep(1000), /was replaced/);
  assert.equal(await a.count("log/"), 1);
});

scenario("an instance writes on only with a new lease, and each batch once", async () => {
  for (const isLogged of [false, true]) {
    const a = await writer();
    a.watch.lagMs = 500;
    a.faults.push(async (send) => {
      if (isLogged) await send();
      await world.admin.lease.revoke(a.lease);
      throw LOST;
    });
    assert.equal(await a.open(2), Code.ok);
    assert.equal(await a.open(3), Code.ok);
    assert.equal((await a.reload()).position.batches, 3);
    const { holders } = await a.follower.confirm();
    assert.notEqual(holders[0].lease, a.lease.id);
  }
});

scenario("a confirmation waits for all batches, also those of a vanished instance", async () => {
  const z = await writer(undefined, "z");
  const b = await writer(z.prefix, "b");
  await writer(z.prefix, "c");
  await z.kv.put("instances/copied", "{}");
  z.watch.lagMs = 2000;
  await b.open(2);
  await world.admin.lease.revoke(b.lease);
  const askedMs = world.clock.monotonicMs();
  const { instances, zxidBound, startMs, rules } = await z.follower.confirm();
  assert.deepEqual(instances, ["z", "c"]);
  assert.equal(startMs, askedMs);
  assert.equal(rules, 1);
  assert.equal(zxidBound, z.log.machine.sessions.get(2)!.fence + 4096);
  z.watch.lagMs = 0;
  assert.equal(await z.open(3), Code.ok, "the watch was opened again at the right revision");
});

scenario("a confirmation fails in another history", async () => {
  for (const key of ["head", "checkpoint"]) {
    const a = await writer();
    await a.kv.delete(key);
    await assert.rejects(a.follower.confirm(), /restored/);
  }
  const a = await writer();
  await a.kv.put("head", "a batch that the watch has missed");
  await a.open(2);
  await assert.rejects(a.follower.confirm(), /restored/);
});

scenario(
  "after each step of a checkpoint the keys are complete, and a successor ends it",
  async () => {
    for (let steps = 0; steps < 7; steps++) {
      const a = await writer();
      await a.checkpoint();
      const { fence } = a.log.machine.sessions.get(1)!;
      a.appender.propose({ entry: { type: "expire", session: 1, fence }, done: () => {} });
      await Promise.all(Array.from({ length: 130 }, (_, at) => a.open(10 + at)));
      await assert.rejects(a.checkpoint(...Array<Fault>(steps).fill(pass), before(LOST)), /lost/);
      await a.open(2);
      for (let round = 0; round < 3; round++) {
        assert.equal((await a.reload()).machine.digest, a.log.machine.digest);
        if (round < 2) await a.checkpoint();
      }
      assert.deepEqual(
        await Promise.all(["log/", "delta/", "sessions/"].map(a.count)),
        [0, 0, 131],
      );
    }
  },
);

scenario("a janitor that was paused at any step changes nothing when it goes on", async () => {
  for (let steps = 0; steps < 6; steps++) {
    const a = await writer();
    const overtaken: Fault = async (send) => {
      await a.open(2);
      await a.checkpoint();
      return send();
    };
    await assert.rejects(
      a.checkpoint(...Array<Fault>(steps).fill(pass), overtaken),
      CheckpointConflict,
    );
    assert.equal((await a.reload()).machine.sessions.size, 2);
    assert.equal(await a.count("delta/"), 0);
  }
});

scenario("a prefix that another program has changed is refused until a repair", async () => {
  const cases = [
    ["tree/zookeeper/quota", null, /is missing/],
    ["tree/a", '{"acl":[]}', /digest/],
    ["tree/a/b/c", '{"acl":[]}', /node \/a is missing/],
    ["tree/a", '{"acl":[],"owner":9}', /session of the node/],
    ["tree/zookeeper", null, /node \/zookeeper is missing/],
    ["tree/a", "text", /not understood/],
    ["sessions/9", "{}", /another id/],
    ["log/a/000000000001", null, /does not have the batches/],
    ["head", null, /does not have the batches/],
    ["checkpoint", null, /no checkpoint/],
  ] as const;
  for (const [key, value, message] of cases) {
    const a = await writer();
    await (value === null ? a.kv.delete(key) : a.kv.put(key, value));
    await assert.rejects(load(linkTo(a.prefix), true), { name: "ZkDataError", message });
    const { revision } = (await a.kv.range("head")).header;
    await assert.rejects(
      repair(a.link, { revision: revision - 1, onDamage: undefined }),
      /stop all/,
    );
    await world.admin.lease.revoke(a.lease);
    await assert.rejects(repair(a.link, { revision, onDamage: undefined }), message);
    const findings: string[] = [];
    await repair(a.link, { revision: 0, onDamage: (finding) => findings.push(finding) });
    assert.match(findings[0], message);
    assert.ok((await a.reload()).machine.tree.size >= 4);
    await repair(a.link, { revision: revision - 1, onDamage: undefined });
    assert.equal((await a.reload()).machine.digest, a.log.machine.digest);
  }
});

scenario("an emptied prefix is not a new tree, and is served when its keys are back", async () => {
  const a = await writer();
  await a.open(2);
  await a.checkpoint();
  const { prevKvs } = await a.kv.delete("", { prefix: true, prevKv: true });
  await assert.rejects(a.reload(), /is empty now/);
  for (const kv of prevKvs) {
    // The copy claims to come from a cluster with higher revisions.
    await a.kv.put(kv.key, kv.text().replace(/"revision":\d+/, '"revision":1000000'));
  }
  const b = await writer(a.prefix, "b");
  await b.open(3);
  await b.checkpoint();
  const { sessions, zxid } = (await b.reload()).machine;
  assert.equal(sessions.size, 3);
  assert.equal(zxid > 4096e6, true);
});

scenario("a repair that is interrupted, or overtaken by an instance, changes nothing", async () => {
  const a = await writer();
  const options = { revision: a.log.position.revision, onDamage: undefined };
  await a.open(2);
  await assert.rejects(a.checkpoint(pass, pass, pass, pass, before(LOST)));
  await world.admin.lease.revoke(a.lease);
  const overtaken: Fault = (send) => writer(a.prefix, "b").then(send);
  for (const fault of [before(LOST), overtaken]) {
    a.faults.push(pass, fault);
    await assert.rejects(repair(a.link, options), /lost|stop all/);
    assert.equal((await a.reload()).machine.sessions.size, 2);
  }
});

scenario("the audit finds exactly the changed keys, and a checkpoint resets them", async () => {
  const a = await writer();
  await Promise.all(Array.from({ length: 300 }, (_, at) => a.open(0x100 + at)));
  await a.checkpoint();
  for (const key of ["tree/", "tree/new", "kafka/head", "tree//", "sessions/01"])
    await a.kv.put(key, "");
  for (const key of ["sessions/100", "tree/zookeeper"]) await a.kv.delete(key);
  const audit = new ZkAudit(a.link, a.log);
  const step = async () => audit.step((await a.follower.confirm()).stored.checkpoint);
  assert.deepEqual(await step(), []);
  // This key appears in the part that the pass has left behind.
  await a.open(0x10);
  await a.checkpoint();
  const { fence } = a.log.machine.sessions.get(0x220)!;
  a.appender.propose({ entry: { type: "expire", session: 0x220, fence }, done: () => {} });
  await a.open(2);
  assert.deepEqual(await step(), ["tree/", "tree/new", "sessions/100", "tree/zookeeper"]);
  await a.checkpoint();
  assert.equal((await a.reload()).machine.digest, a.log.machine.digest);
  assert.equal(await a.count("kafka/"), 1);
});

scenario("a batch that is too large for gRPC does not block those behind it", async () => {
  const a = await writer();
  a.faults.push(before(new EtcdError(GrpcCode.resourceExhausted, "message larger than max")));
  assert.equal(await a.open(2), Code.systemError);
  assert.equal(await a.open(3), Code.ok);
});
