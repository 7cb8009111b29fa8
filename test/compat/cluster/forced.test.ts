// The playbooks that use --force-new-cluster, with real processes, and with etcd on either side.

import assert from "node:assert/strict";
import { appendFileSync, cpSync, rmSync } from "node:fs";
import { test } from "node:test";
import type { Client } from "../../../src/client/index.ts";
import { diagnose } from "../../../src/doctor/diagnosis.ts";
import { Examiner } from "../../../src/doctor/node/examiner.ts";
import { ADVISED_BUMP } from "../../../src/storage/restore/restored-revisions.ts";
import { eventually, until } from "../../until.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { skeinutl } from "../utl/tools.ts";
import { type Maker, type Process, ProcessCluster } from "./processes.ts";
import { ask } from "./raft-snapshots.ts";

const OPTIONS = { skip: oraclePath("etcd", "3.7") === undefined, timeout: 600_000 };
const FORCE = "--force-new-cluster";
const CALL_MS = 5000;

type Three = [Process, Process, Process];

function call<T>(member: Process, what: (client: Client) => Promise<T>): Promise<T> {
  return eventually(() => ask(member, CALL_MS, what), { what: `an answer of ${member.name}` });
}

/** Runs `story` on a cluster whose members all have the key `before`. */
async function withCluster(
  makers: readonly Maker[],
  story: (cluster: ProcessCluster) => Promise<void>,
): Promise<void> {
  const flags = ["--strict-reconfig-check=false"];
  const cluster = await ProcessCluster.start(makers, { flags, newcomers: 1 });
  try {
    const members = cluster.members.slice(0, -1);
    await call(members[0]!, ({ kv }) => kv.put("before", "1"));
    // etcd's force drops what a member does not know to be committed. A later write tells it.
    for (const member of members) await call(member, ({ kv }) => kv.put("later", "1"));
    await story(cluster);
  } catch (error) {
    for (const { name, log } of cluster.members) console.error(`${name}:\n${log}`);
    throw error;
  } finally {
    await cluster.stop();
  }
}

async function requireData(member: Process): Promise<void> {
  assert.equal((await call(member, ({ kv }) => kv.range("before"))).count, 1);
}

/** Waits until `member` ends by itself, and has logged `line`. Returns its exit code. */
async function ends(member: Process, line: RegExp): Promise<number | null> {
  const child = member.child!;
  await until(() => child.exitCode !== null && line.test(member.log), { what: String(line) });
  member.log = "";
  return child.exitCode;
}

const REMOVED = /permanently removed from the cluster.*data-dir used by this member must be/su;

/** Wipes `member`, adds it to the cluster of `others` as a learner, and promotes it. */
async function addAgain(cluster: ProcessCluster, member: Process, others: Process[]) {
  await cluster.end(member, "SIGKILL");
  rmSync(`${member.dataDir}/member`, { recursive: true });
  const [leader] = others as [Process];
  await call(leader, ({ kv }) => kv.put("ready", "1"));
  const added = await ask(leader, 12 * CALL_MS, (client) =>
    client.cluster.memberAdd([member.peerUrl], { isLearner: true }),
  );
  cluster.join(member, others);
  await call(leader, async (client) => {
    const { members } = await client.cluster.memberList();
    if (members.some(({ isLearner }) => isLearner))
      await client.cluster.memberPromote(added.member!.id);
  });
  await requireData(member);
  await requireSameKeys(member, leader);
}

/** A member that had replayed the log instead of receiving a snapshot would lack the bump. */
async function requireSameKeys(member: Process, leader: Process): Promise<void> {
  const { revision } = (await call(leader, ({ kv }) => kv.put("compared", "1"))).header;
  const read = (each: Process) => call(each, async ({ kv }) => (await kv.range("compared")).kvs);
  assert.equal((await read(member))[0]!.modRevision, revision);
  const hashOf = (each: Process) =>
    call(each, async ({ maintenance }) => (await maintenance.hashKv({ revision })).hash);
  assert.equal(await hashOf(member), await hashOf(leader));
}

/** Saves a snapshot of `source`, and stops the three members. Returns the snapshot's path. */
async function saveAndStop(cluster: ProcessCluster, source: Process): Promise<string> {
  const file = `${source.dataDir}.db`;
  await call(source, async ({ maintenance }) => {
    rmSync(file, { force: true });
    for await (const { blob } of maintenance.snapshot()) appendFileSync(file, blob);
  });
  for (const member of cluster.members.slice(0, 3)) await cluster.end(member, "SIGTERM");
  return file;
}

/** Replaces the directory of `member` by a default restore of `file`. */
async function restore(member: Process, file: string): Promise<void> {
  const { id, dataDir, peerUrl, initialCluster } = member;
  rmSync(dataDir, { recursive: true });
  const { error } = await skeinutl()([
    ...["snapshot", "restore", file, `--data-dir=${dataDir}`, `--name=${id}`],
    ...[`--initial-cluster=${initialCluster}`, `--initial-advertise-peer-urls=${peerUrl}`],
  ]);
  assert.equal(error, "");
}

/** Neither `check` nor `recover` may take the jump of the revision for damage. */
async function requireSound({ dataDir }: Process): Promise<void> {
  const checked = await skeinutl()(["check", `${dataDir}/member/snap/db`]);
  assert.equal(checked.exitCode, 0, checked.stdout + checked.error);
  const output = `${dataDir}.recovered`;
  rmSync(output, { force: true });
  const recovered = await skeinutl()(["recover", `--data-dir=${dataDir}`, output]);
  assert.equal(recovered.exitCode, 0, recovered.stdout + recovered.error);
}

/** The log is complete, but a replay of it lacks the bump. */
async function requireDoubtWithoutDatabase({ dataDir }: Process): Promise<void> {
  const copy = `${dataDir}.copy`;
  cpSync(dataDir, copy, { recursive: true });
  rmSync(`${copy}/member/snap/db`);
  const { stdout } = await skeinutl()(["recover", `--data-dir=${copy}`, `${copy}.db`]);
  assert.match(stdout, /Verdict: +partial/u);
}

for (const [forced, left] of [
  ["skein", "skein"],
  ["skein", "etcd"],
  ["etcd", "skein"],
] as const) {
  test(`OpenShift's quorum restore on ${forced} stops the ${left} members`, OPTIONS, () =>
    withCluster([forced, left, left], async (cluster) => {
      const [a, b, c] = cluster.members as Three;
      await cluster.end(c, "SIGKILL");
      await cluster.end(a, "SIGTERM");
      cluster.launch(a, [FORCE]);
      await ends(b, REMOVED);
      await requireData(a);
      await cluster.end(a, "SIGTERM");
      cluster.launch(a);
      await requireData(a);
      cluster.launch(c);
      await ends(c, /permanently removed from the cluster/u);
      if (left === "skein") {
        // The two would be a majority, and no longer reach the forced member.
        await cluster.end(a, "SIGTERM");
        for (const member of [b, c]) cluster.launch(member);
        for (const member of [b, c]) assert.equal(await ends(member, /Keep this data dir/u), 0);
        cluster.launch(a);
      }
      await addAgain(cluster, b, [a]);
    }),
  );
}

for (const [maker, version] of [
  ["etcd-3.5", "3.5"],
  ["etcd", "3.7"],
] as const) {
  test(`${maker} takes over a forced directory, and its new member has the bump`, OPTIONS, () =>
    withCluster(["skein", maker], async (cluster) => {
      const [a, b] = cluster.members as Three;
      for (const member of [a, b]) await cluster.end(member, "SIGKILL");
      cluster.launch(a, [FORCE, `--max-cluster-version=${version}`]);
      const { revision } = (await call(a, ({ kv }) => kv.range("before"))).header;
      assert.ok(revision > ADVISED_BUMP);
      await cluster.end(a, "SIGKILL");
      await requireSound(a);
      await requireDoubtWithoutDatabase(a);
      a.maker = maker;
      cluster.launch(a);
      assert.equal((await call(a, ({ kv }) => kv.range("before"))).header.revision, revision);
      await addAgain(cluster, b, [a]);
      await cluster.end(a, "SIGKILL");
      await requireSound(a);
    }),
  );
}

test("two nodes fence each other in turn, and one node twice in a row", OPTIONS, () =>
  withCluster(["skein", "skein"], async (cluster) => {
    const [a, b] = cluster.members as Three;
    for (const [survivor, fenced] of [
      [a, b],
      [a, b],
      [b, a],
    ] as const) {
      await cluster.end(fenced, "SIGKILL");
      await cluster.end(survivor, "SIGTERM");
      // The agent's step before each force.
      rmSync(`${survivor.dataDir}/member/forced`, { force: true });
      cluster.launch(survivor, [FORCE]);
      await addAgain(cluster, fenced, [survivor]);
    }
  }),
);

test("k3s resets a cluster at another address, and starts again without the flag", OPTIONS, () =>
  withCluster(["skein", "skein", "skein"], async (cluster) => {
    const [a, b, c, spare] = cluster.members as [...Three, Process];
    for (const member of [a, b, c]) await cluster.end(member, "SIGTERM");
    cluster.launch(a, [FORCE, `--listen-peer-urls=${spare.peerUrl}`]);
    await requireData(a);
    await cluster.end(a, "SIGTERM");
    cluster.launch(a);
    await requireData(a);
    for (const member of [b, c]) cluster.launch(member);
    for (const member of [b, c]) await ends(member, REMOVED);
    await addAgain(cluster, b, [a]);
  }),
);

test("the flag is refused beside a quorum of etcd, but not on a copy elsewhere", OPTIONS, () =>
  withCluster(["skein", "etcd", "etcd"], async (cluster) => {
    const [a, b, , copy] = cluster.members as [...Three, Process];
    await cluster.end(a, "SIGTERM");
    await call(b, ({ kv }) => kv.put("without", "a"));
    cluster.launch(a, [FORCE]);
    assert.equal(await ends(a, /--force-new-cluster is refused.*stop the other members/su), 1);
    cpSync(a.dataDir, copy.dataDir, { recursive: true });
    // The first refusal is final, and its remedy for a copy names this file.
    rmSync(`${copy.dataDir}/member/force-refused`);
    cluster.launch(a);
    copy.initialCluster = `${copy.id}=${copy.peerUrl}`;
    cluster.launch(copy, [FORCE]);
    for (const member of [copy, a, b]) await requireData(member);
    for (const members of [
      [copy, b],
      [b, copy],
    ]) {
      const client = { endpoints: members.map(({ endpoint }) => endpoint) };
      using examiner = new Examiner({ client, timeoutMs: 12 * CALL_MS, metricsUrls: [] });
      const { findings } = diagnose(await examiner.examine(), "skipped");
      assert.deepEqual(
        findings.map(({ id }) => id),
        ["split-cluster"],
      );
    }
  }),
);

// etcd does not know that the cluster id of a default restore is related to its own.
test("a restored majority takes no writes alongside a forced etcd", OPTIONS, () =>
  withCluster(["etcd", "skein", "skein"], async (cluster) => {
    const [a, b, c] = cluster.members as Three;
    const file = await saveAndStop(cluster, b);
    for (const member of [b, c]) await restore(member, file);
    for (const member of [b, c]) cluster.launch(member);
    await call(b, ({ kv }) => kv.put("restored", "1"));
    for (const member of [b, c]) await cluster.end(member, "SIGTERM");
    cluster.launch(a, [FORCE]);
    await call(a, ({ kv }) => kv.put("forced", "1"));
    for (const member of [b, c]) cluster.launch(member);
    const put = () => ask(b, CALL_MS, ({ kv }) => kv.put("second", "writer"));
    await eventually(() => assert.rejects(put, /corrupt cluster/u));
  }),
);

test("old etcd members stop alongside a member that was restored, and then forced", OPTIONS, () =>
  withCluster(["skein", "etcd", "etcd"], async (cluster) => {
    const [a, b, c] = cluster.members as Three;
    await restore(a, await saveAndStop(cluster, a));
    cluster.launch(a, [FORCE]);
    await requireData(a);
    for (const member of [b, c]) cluster.launch(member);
    for (const member of [b, c]) await ends(member, REMOVED);
    await requireData(a);
  }),
);

test("a member that was restored alone gives way to its old quorum of etcd", OPTIONS, () =>
  withCluster(["skein", "etcd", "etcd"], async (cluster) => {
    const [a, b, c] = cluster.members as Three;
    a.initialCluster = `${a.id}=${a.peerUrl}`;
    await restore(a, await saveAndStop(cluster, a));
    cluster.launch(a);
    await requireData(a);
    for (const member of [b, c]) cluster.launch(member);
    assert.equal(await ends(a, /has a quorum too.*member.rival/su), 1);
    await requireData(b);
  }),
);
