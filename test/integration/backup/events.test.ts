/** Single events of operators. `npm run long -- backup --only events` combines them at random. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Changes } from "../../../src/client/admin/changes.ts";
import { GrpcCode } from "../../../src/client/errors.ts";
import { type Client, EtcdError, ops } from "../../../src/client/index.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { type Encoded, WatchEncoder } from "../../../src/programs/backup/watch/encoder.ts";
import { TargetError } from "../../../src/programs/backup/target.ts";
import { runHere } from "../../compat/ctl/in-process.ts";
import type { Step } from "../../compat/ctl/step.ts";
import { waitFor } from "../../until.ts";
import { stateOf } from "./checks.ts";
import { Operator } from "./operator.ts";
import { Rig } from "./rig.ts";
import type { Site } from "./site.ts";

test("a cluster is wiped and passes its old revision while the backup is stopped", async (t) => {
  const operator = await Operator.start(t, 1);
  await operator.act("wipe", "overdue");
});

test("a file is damaged, and a cluster is rolled back during a gap", async (t) => {
  const operator = await Operator.start(t, 1);
  await operator.act("damageFile", "running");
  await operator.act("rollBack", "gap");
});

// A seed replaces the database without a break in the log, so a backup must not continue across it.
test("a former primary is seeded again", async (t) => {
  const operator = await Operator.start(t, 1);
  await operator.act("seedAgain", "running");
});

test("dead and frozen endpoints are skipped; without any the backup is unhealthy", async (t) => {
  const { site } = await Operator.start(t, 1);
  const rig = new Rig(t);
  rig.probeTimeoutMs = 500;
  site.relays[0].route(null);
  site.relays[1].freeze();
  const { service } = await rig.start([...site.endpoints, site.link.endpoint]);
  await rig.put(site.client, "a");
  for (const endpoint of site.endpoints) assert.ok(rig.log.includes(endpoint));
  site.connect(site.relays[0]);
  site.link.freeze();
  await rig.put(site.client, "b");
  site.relays[0].freeze();
  await waitFor("bad health", async () => service.monitor.problem(Date.now()) !== null);
  service.monitor.logHealth();
  assert.match(rig.log, /the backup is not up to date/);
  assert.equal(rig.metric("healthy"), 0);
  await rig.stop();
});

test("a cut-off standby claims nothing, and its promotion skips revisions", async (t) => {
  const operator = await Operator.start(t, 1);
  const { site: primary } = operator;
  const standby = await operator.newSite(primary);
  const rig = new Rig(t);
  rig.probeTimeoutMs = 1000;
  const { service } = await rig.start([standby.endpoints[0]!]);
  const { revision } = (await rig.put(primary.client, "shared")).end;
  for (const { link } of [primary, standby]) link.route(null);
  await primary.client.kv.put("missing", "");
  const missingMs = Date.now();
  await waitFor("bad health", async () => service.monitor.problem(Date.now()) !== null);
  await rig.stop();
  assert.ok((await rig.backups()).at(-1)!.end.completeMs <= missingMs);

  await standby.client.federation.promote({ force: true });
  const promoted = await waitFor("read", () => stateOf(standby.client));
  await rig.start(standby.endpoints);
  await rig.reached(promoted.revision);
  await rig.stop();
  const refusal = await rig.failure("restore", `--to-revision=${revision + 4}`);
  assert.match(refusal, new RegExp(`never had revision .* use --to-revision ${revision}\n`));
  await rig.assertRestores(promoted);
  await rig.restored(["--bump-revision=5"], async (client) =>
    assert.deepEqual(await stateOf(client), { ...promoted, revision: promoted.revision + 5 }),
  );
});

test("a standby's entries with many requests are recorded with the right revisions", async (t) => {
  const operator = await Operator.start(t, 1);
  await operator.rig.stop();
  const { site: primary } = operator;
  const standby = await operator.newSite(primary);
  const rig = new Rig(t);
  await rig.start(standby.endpoints);
  primary.link.route(null);
  const puts = Array.from({ length: 100 }, (_, at) => ops.put(`k${at}`, ""));
  await Promise.all(
    Array.from({ length: 300 }, () =>
      primary.client.kv
        .txn()
        .then(...puts)
        .commit(),
    ),
  );
  primary.connect(primary.link);
  await rig.put(primary.client, "last");
  await rig.stop();
  assert.equal((await rig.utl("verify")).err, "");
});

test("a restore applies a standby's queue, and the other tools say that they do not", async (t) => {
  const operator = await Operator.start(t, 1);
  await operator.rig.stop();
  const { site: primary } = operator;
  const standby = await operator.newSite(primary);
  // While the synchronous standby is away, writes stay in the queue of every cluster.
  const absent = await operator.newSite(primary);
  await primary.client.federation.setSynchronous((await absent.client.federation.status()).name);
  const rig = new Rig(t);
  await rig.start(standby.endpoints);
  await absent.stop();
  primary.client.kv.put("queued", "1").catch(() => {});
  const metrics = async () => (await fetch(`http://${standby.endpoints[0]}/metrics`)).text();
  await waitFor("the queue", async () => /waiting_requests 1$/mu.test(await metrics()));
  const file = `${rig.dir}/snapshot`;
  const save = async ({ endpoints }: Site): Promise<void> => {
    const args = [`--endpoints=${endpoints[0]}`, "snapshot", "save", file];
    assert.equal((await runHere({ stdin: "" } as Step, args)).exitCode, 0);
  };
  await save(primary);
  assert.doesNotMatch((await rig.run("snapshot", "status", file)).err, /queued/u);
  await save(standby);
  for (const words of [["snapshot", "status"], ["hashkv"]])
    assert.match((await rig.run(...words, file)).err, /has queued writes \(1\)/u);

  const assertHasKey = async ({ kv }: Client) => assert.equal(await kv.getText("queued"), "1");
  for (const shards of [0, 2]) {
    const dataDir = `${rig.dir}/restored-${shards}`;
    const flags = [`--data-dir=${dataDir}`, `--shards=${shards}`];
    const { err } = await rig.run("snapshot", "restore", file, ...flags);
    assert.match(err, /Queued writes of the standby applied: 1/u);
    await using member = await startMember({ dataDir });
    await assertHasKey(member.client());
  }
  const { raftAppliedIndex } = await standby.client.maintenance.status();
  await rig.reached(1, ({ end }) => end.index >= raftAppliedIndex);
  await rig.stop();
  await rig.restored([], assertHasKey);
});

for (const when of ["at the start", "later"]) {
  test(`retention makes room on a target that is full ${when}`, async (t) => {
    const rig = new Rig(t);
    const { client, endpoints } = await testMember(t);
    await rig.start(endpoints, { snapshotIntervalMs: 50 });
    await waitFor("two backups", async () => (await rig.backups()).length > 1);
    await rig.stop();
    const oldest = (await rig.backups())[0]!.id;
    const repository = await rig.repository();
    const { target } = repository;
    const put = target.put.bind(target);
    let isLimited = when === "at the start";
    target.put = async (name, bytes) => {
      if (isLimited && (await target.folders()).includes(oldest)) throw new TargetError("ENOSPC");
      return put(name, bytes);
    };
    await rig.start(endpoints, { repository, retentionMs: 1 });
    isLimited = true;
    await rig.put(client, "a");
    await rig.stop();
    assert.equal((await rig.backups()).length, 1);
    await rig.assertRestores(await stateOf(client));
  });
}

test("without a change stream, a hash shows that the history is another one", async (t) => {
  const rig = new Rig(t);
  const refusal = new EtcdError(GrpcCode.unimplemented, "unknown service, as in etcd");
  t.mock.method(Changes.prototype, "snapshot", () => Promise.reject(refusal));
  for (const keys of [["old"], ["new", "newer"]]) {
    const { client, endpoints } = await testMember(t);
    let revision = 0;
    for (const key of keys) revision = (await client.kv.put(key, "")).header.revision;
    await rig.start(endpoints, { snapshotIntervalMs: 50 });
    const { id } = await rig.reached(revision);
    await rig.reached(revision, (newest) => newest.id !== id);
    await rig.stop();
  }
  const backups = await rig.backups();
  assert.equal(new Set(backups.map(({ clusterId }) => clusterId)).size, 1);
  assert.equal(new Set(backups.map(({ history }) => history)).size, 2);
});

test("a watch that has lost an event is replaced at the next hash", async (t) => {
  const rig = new Rig(t);
  const refusal = new EtcdError(GrpcCode.unimplemented, "unknown service, as in etcd");
  t.mock.method(Changes.prototype, "snapshot", () => Promise.reject(refusal));
  const { client, endpoints } = await testMember(t);
  await rig.start(endpoints, { hashIntervalMs: 50 });
  function lose(
    this: WatchEncoder,
    ...[message, ttls]: Parameters<WatchEncoder["encode"]>
  ): Encoded {
    encode.mock.restore();
    return this.encode({ ...message, events: message.events.slice(1) }, ttls);
  }
  const encode = t.mock.method(WatchEncoder.prototype, "encode", lose);
  await client.kv.runTxn({ success: [ops.put("lost", ""), ops.put("kept", "")] });
  const { id } = await rig.reached(2, ({ followsGap }) => followsGap);
  assert.match(rig.log, /differs from the backup at revision 2/);
  // A hash that differs cannot be told from a cluster that began empty, so the backup is named.
  await rig.restored(["--no-bump", "--backup", id], async (restored) =>
    assert.deepEqual(await stateOf(restored), await stateOf(client)),
  );
});
