import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { test } from "node:test";
import {
  AlarmRequestAlarmAction,
  AlarmType,
  encodeAlarmRequestToBytes,
  encodeMemberAddRequestToBytes,
  encodeMemberRemoveRequestToBytes,
  encodeMemberUpdateRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { httpUrl } from "../../../src/replica/config.ts";
import { noteNewCluster } from "../../../src/replica/peers/lone-member.ts";
import { listMember } from "../../../src/storage/encryption/directory.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { contentOf, DIRECTORIES } from "./files.ts";
import { type Force, Forces } from "./forces.ts";
import type { RepairHost } from "./host.ts";
import { writeFile } from "./operator.ts";

const SETTLE_MS = 8000;
const REMOVED = /permanently removed from the cluster/u;
const RIVAL = /another cluster with the same id/u;

function founded(isGrown = false) {
  const config = { snapshotCount: 5, snapshotCatchupEntries: 1 };
  const world = new ClusterWorld(1, 3, { config });
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const accidents = new Accidents(cluster);
  accidents.found(isGrown);
  const hosts = cluster.machines as [RepairHost, RepairHost, RepairHost];
  return { cluster, accidents, hosts, forces: new Forces(accidents, hosts[0]) };
}

function start(host: RepairHost, flags: RepairHost["flags"]): void {
  host.crash("kill");
  host.mayStop = true;
  host.flags = flags;
  host.start();
}

for (const force of [
  { absence: "dead", meanwhile: [] },
  { absence: "frozen", meanwhile: ["restart with the flag"] },
  { absence: "partitioned", meanwhile: ["compact", "restart", "grow"] },
] satisfies Omit<Force, "unseen">[]) {
  test(`members that were ${force.absence} stop for good`, () => {
    const { forces, hosts } = founded();
    forces.play({ ...force, unseen: "nothing" });
    for (const host of hosts.slice(1)) assert.match(String(host.exit), REMOVED);
  });
}

for (const unseen of ["removed it", "replaced themselves"] as const) {
  test(`a forced member gives way to a quorum of members that have ${unseen}`, () => {
    const { forces, hosts } = founded();
    forces.play({ absence: "partitioned", unseen, meanwhile: ["restart"] });
    assert.match(String(hosts[0].exit), RIVAL);
  });

  test(`a forced cluster that has grown raises CORRUPT beside members that have ${unseen}`, () => {
    const { forces, hosts } = founded();
    forces.play({ absence: "partitioned", unseen, meanwhile: ["grow"] });
    assert.ok(replicaOf(hosts[0])!.forks.mayLackWrites);
  });

  test(`a forced member goes on beside a minority that has ${unseen}`, () => {
    const { cluster, accidents, forces, hosts } = founded();
    const [forced, returning, lost] = hosts;
    // From the force on, only one of the two others comes back.
    lost.onStart = () => {
      if (replicaOf(forced)?.membership.list().length !== 1) return;
      cluster.hub.partition([lost.name], [forced.name, returning.name]);
    };
    forces.play({ absence: "dead", unseen, meanwhile: [] });
    accidents.requireWrites([forced]);
  });
}

test("of two forced members one stops, although the flag stays", () => {
  const { forces, hosts } = founded();
  forces.play({ absence: "partitioned", unseen: "forced too", meanwhile: [] });
  assert.ok(hosts.slice(0, 2).some(({ exit }) => RIVAL.test(String(exit))));
});

test("the operator lifts the stop by deleting the file that its remedy names", () => {
  const { cluster, accidents, forces, hosts } = founded();
  const [forced, ...others] = hosts;
  forces.play({ absence: "dead", unseen: "nothing", meanwhile: [] });
  forced.crash("kill");
  start(others[0], { forceNewCluster: true });
  cluster.run(SETTLE_MS);
  assert.match(String(others[0].exit), REMOVED, "the flag does not lift it");
  for (const host of others) {
    const { remedy } = host.exit as Error & { remedy: string };
    assert.match(remedy, /Keep this data directory/u);
    host.disk.unlinkSync(/delete the file (.+)$/u.exec(remedy)![1]!);
    start(host, {});
  }
  accidents.requireWrites(others);
  accidents.requireKeys(others[0]);
});

for (const role of ["leader", "follower"]) {
  test(`the flag is refused at a ${role} while the others have a quorum`, () => {
    const { cluster, accidents, hosts } = founded();
    const host = hosts.find((each) => (each === cluster.leader()) === (role === "leader"))!;
    new Forces(accidents, host).byMistake();
  });
}

test("a refused force changes no file, and passes once its remedy is followed", () => {
  const { cluster, hosts } = founded();
  const [host] = hosts;
  host.crash("kill");
  host.marks.set("needs-repair", "database\nfor the test\n");
  const files = () =>
    listMember(host.disk, DIRECTORIES).files.map((path) => [
      path,
      hash("md5", contentOf(host.disk, path)),
    ]);
  const before = files();
  start(host, { forceNewCluster: true });
  cluster.run(SETTLE_MS, () => host.exit !== null);
  assert.match(String(host.exit), /--force-new-cluster is refused/u);
  assert.deepEqual(
    files().filter(([path]) => path !== host.marks.pathOf("force-refused")),
    before,
  );
  for (const other of hosts.slice(1)) other.crash("kill");
  host.marks.clear("force-refused");
  cluster.run(SETTLE_MS, () => host.isServing);
  assert.ok(host.isServing);
});

test("the flag is refused beside a quorum that is slow, but within its election timeout", () => {
  const { cluster, hosts } = founded();
  const [host, ...others] = hosts;
  const slow = { electionTimeoutMs: 5000 };
  for (const other of others) start(other, slow);
  host.crash("kill");
  cluster.hub.latencyMs = { min: 800, max: 800 };
  cluster.run(6 * SETTLE_MS);
  start(host, { ...slow, forceNewCluster: true });
  cluster.run(2 * SETTLE_MS, () => host.exit !== null);
  assert.match(String(host.exit), /--force-new-cluster is refused/u);
});

test("after repeated refusals, a force needs the deletion of a file that it names", () => {
  const { cluster, accidents, hosts } = founded();
  const [host, ...others] = hosts;
  start(host, { forceNewCluster: true });
  cluster.run(2 * SETTLE_MS);
  for (const other of others) other.crash("kill");
  cluster.run(SETTLE_MS);
  assert.equal(host.isServing, false);
  // Behind a port mapping, a start at which no request arrives looks like that of a copy.
  start(host, { forceNewCluster: true, listenPeerUrls: [httpUrl(host.name, 12_380)] });
  cluster.run(SETTLE_MS);
  assert.equal(host.isServing, false);
  start(host, { forceNewCluster: true });
  cluster.run(SETTLE_MS);
  const { remedy } = host.exit as Error & { remedy: string };
  host.disk.unlinkSync(/delete the file (\S+)$/u.exec(remedy)![1]!);
  accidents.requireWrites([host]);
});

test("the flag is refused while nobody reaches the member, if it reaches a quorum", () => {
  const { cluster, accidents, hosts } = founded();
  const [host, ...others] = hosts;
  // The flags fit the member's URL, but no request to that URL arrives.
  const elsewhere = httpUrl("nowhere", 2380);
  const update = encodeMemberUpdateRequestToBytes({ id: host.id, peerURLs: [elsewhere.text] });
  assert.ok(cluster.world.call(host.machine, "Cluster/MemberUpdate", update).ok);
  cluster.run(2000);
  start(host, { forceNewCluster: true, initialAdvertisePeerUrls: [elsewhere] });
  cluster.run(SETTLE_MS);
  assert.match(String(host.exit), /--force-new-cluster is refused/u);
  accidents.requireWrites(others);
});

test("the flag is refused on a copy from the time when the member was alone", () => {
  const { cluster, accidents, hosts } = founded(true);
  accidents.strike(hosts[0], "roll back", 0);
  start(hosts[0], { forceNewCluster: true });
  cluster.run(SETTLE_MS);
  assert.match(String(hosts[0].exit), /--force-new-cluster is refused/u);
});

test("the flag lets no empty member serve beside its cluster", () => {
  const { cluster, accidents, hosts } = founded(true);
  hosts[0].crash("kill");
  accidents.operator.mount(hosts[0]);
  start(hosts[0], { forceNewCluster: true });
  cluster.run(SETTLE_MS);
  assert.match(String(hosts[0].exit), /another history/u);
  accidents.requireWrites(hosts.slice(1));
});

test("the mark of an earlier restore spares no member that has lost its files", () => {
  const { cluster, accidents, hosts } = founded(true);
  hosts[0].crash("kill");
  accidents.operator.mount(hosts[0]);
  hosts[0].disk.mkdirSync(`${DIRECTORIES.dataDir}/member`);
  noteNewCluster(hosts[0].disk, DIRECTORIES, 1);
  hosts[2].crash("kill");
  start(hosts[0], {});
  cluster.run(SETTLE_MS);
  assert.match(String(hosts[0].exit), /another history/u);
});

test("a restore that etcd has started first still outlasts one former member", () => {
  const { cluster, accidents, hosts } = founded(true);
  const [restored, former] = hosts;
  const snapshot = accidents.operator.snapshot(restored);
  for (const host of hosts) host.crash("kill");
  accidents.operator.restore(restored, snapshot, 1000);
  start(restored, {});
  accidents.requireWrites([restored]);
  restored.crash("kill");
  restored.disk.unlinkSync(`${DIRECTORIES.dataDir}/member/new-cluster`);
  for (const host of [restored, former]) start(host, {});
  cluster.run(SETTLE_MS);
  accidents.requireWrites([restored]);
});

test("the flag is refused beside a member that was forced before", () => {
  const { cluster, accidents, hosts } = founded();
  for (const host of hosts) host.crash("kill");
  start(hosts[0], { forceNewCluster: true });
  accidents.requireWrites([hosts[0]]);
  start(hosts[1], { forceNewCluster: true });
  cluster.run(SETTLE_MS);
  assert.match(String(hosts[1].exit), /--force-new-cluster is refused/u);
  accidents.requireWrites([hosts[0]]);
});

test("silent peers, or one without a leader, delay a forced start by five seconds at most", () => {
  const { cluster, hosts } = founded();
  hosts[1].stall();
  // It may learn of its removal before the forced member serves.
  hosts[2].mayStop = true;
  const startMs = cluster.clock.monotonicMs();
  start(hosts[0], { forceNewCluster: true });
  cluster.run(2 * SETTLE_MS, () => hosts[0].isServing);
  assert.ok(hosts[0].isServing);
  assert.ok(cluster.clock.monotonicMs() - startMs < 5000);
});

test("a copy that is forced at another address starts, and neither side stops the other", () => {
  const { cluster, accidents, hosts } = founded();
  const [copy, ...others] = hosts;
  const elsewhere = [httpUrl(copy.name, 12_380)];
  start(copy, { forceNewCluster: true, listenPeerUrls: elsewhere });
  cluster.run(SETTLE_MS, () => copy.isServing);
  assert.ok(copy.isServing, String(copy.exit));
  accidents.requireWrites(others);
  const removal = encodeMemberRemoveRequestToBytes({ id: copy.id });
  cluster.run(SETTLE_MS);
  assert.ok(cluster.world.call(others[0].machine, "Cluster/MemberRemove", removal).ok);
  cluster.run(SETTLE_MS);
  accidents.requireWrites(others);
  accidents.requireWrites([copy]);
});

test("of two forced members one stops, although only one has ever known the other", () => {
  const { forces } = founded();
  const unseen = "replaced themselves, and forced one";
  forces.play({ absence: "partitioned", unseen, meanwhile: [] });
});

for (const past of ["was forced", "saw the others replaced"]) {
  test(`a restored majority outlasts the old disk of a member that ${past}`, () => {
    const { cluster, accidents, forces, hosts } = founded();
    const [old, ...others] = hosts;
    const snapshot = accidents.operator.snapshot(old);
    if (past === "was forced") forces.play({ absence: "dead", unseen: "nothing", meanwhile: [] });
    else for (const host of others) accidents.rejoin(host);
    cluster.run(2000);
    old.crash("kill");
    cluster.hub.heal();
    for (const host of others) accidents.operator.restore(host, snapshot, 1000);
    for (const host of others) start(host, {});
    accidents.requireWrites(others);
    start(old, {});
    cluster.run(SETTLE_MS);
    assert.ok(others.every(({ isServing }) => isServing));
    if (past === "was forced") assert.match(String(old.exit), RIVAL);
    assert.equal(replicaOf(others[0])!.forks.mayLackWrites, past === "was forced");
  });
}

/** A snapshot with an alarm. The restore clears it, and so changes the cluster id. */
function snapshotWithAlarm({ cluster, accidents, hosts }: ReturnType<typeof founded>): Uint8Array {
  const change = (action: number): void => {
    const request = encodeAlarmRequestToBytes({ action, memberID: 1n, alarm: AlarmType.NOSPACE });
    assert.ok(cluster.world.call(hosts[0].machine, "Maintenance/Alarm", request).ok);
    cluster.run(2000);
  };
  change(AlarmRequestAlarmAction.ACTIVATE);
  const snapshot = accidents.operator.snapshot(hosts[0]);
  change(AlarmRequestAlarmAction.DEACTIVATE);
  accidents.requireWrites(hosts);
  return snapshot;
}

for (const isForced of [false, true]) {
  test(`a restore that clears an alarm keeps its guard; forced: ${isForced}`, () => {
    const rig = founded();
    const { cluster, accidents, forces, hosts } = rig;
    const [old, ...others] = hosts;
    const snapshot = snapshotWithAlarm(rig);
    if (isForced) forces.play({ absence: "dead", unseen: "nothing", meanwhile: [] });
    for (const host of hosts) host.crash("kill");
    cluster.hub.heal();
    for (const host of others) accidents.operator.restore(host, snapshot);
    for (const host of others) start(host, {});
    accidents.requireWrites(others);
    start(old, {});
    cluster.run(SETTLE_MS);
    for (const host of others) assert.equal(replicaOf(host)!.forks.mayLackWrites, true);
    if (isForced) assert.match(String(old.exit), RIVAL);
  });
}

test("a restore that clears an alarm forms no cluster of one beside the old majority", () => {
  const rig = founded(true);
  const { cluster, accidents, hosts } = rig;
  const snapshot = snapshotWithAlarm(rig);
  hosts[0].crash("kill");
  accidents.operator.restore(hosts[0], snapshot);
  start(hosts[0], {});
  cluster.run(SETTLE_MS);
  assert.match(String(hosts[0].exit), /was restored from a snapshot/u);
  accidents.requireWrites(hosts.slice(1));
});

test("the former members stop although the forced member was restored first", () => {
  const { cluster, accidents, hosts } = founded();
  const [forced, ...others] = hosts;
  const snapshot = accidents.operator.snapshot(forced);
  for (const host of hosts) host.crash("kill");
  accidents.operator.restore(forced, snapshot, 1000);
  start(forced, { forceNewCluster: true });
  accidents.requireWrites([forced]);
  for (const host of others) start(host, {});
  cluster.run(SETTLE_MS);
  for (const host of others) assert.match(String(host.exit), REMOVED);
  accidents.requireWrites([forced]);
});

test("a copy that is forced at the address of another former member is no rival", () => {
  const { cluster, accidents, hosts } = founded();
  const [forced, source, spare] = hosts;
  for (const host of hosts) host.crash("kill");
  start(forced, { forceNewCluster: true });
  accidents.requireWrites([forced]);
  accidents.operator.mount(spare);
  const { dirs, files } = listMember(source.disk, DIRECTORIES);
  for (const dir of dirs) spare.disk.mkdirSync(dir);
  for (const file of files) writeFile(spare.disk, file, contentOf(source.disk, file));
  start(spare, { forceNewCluster: true });
  accidents.requireWrites([spare]);
  cluster.run(SETTLE_MS);
  accidents.requireWrites([forced]);
});

for (const writes of [0, 2]) {
  test(`a former member without its log takes no new member's id, after ${writes} rounds`, () => {
    const { cluster, accidents, hosts } = founded();
    const [forced, damaged] = hosts;
    forced.crash("kill");
    for (let round = 0; round < writes; round += 1) accidents.requireWrites(hosts.slice(1));
    cluster.run(2000 * writes);
    for (const host of hosts) host.crash("kill");
    start(forced, { forceNewCluster: true });
    accidents.requireWrites([forced]);
    const { world } = cluster;
    const add = (name: string): Uint8Array =>
      encodeMemberAddRequestToBytes({ peerURLs: [peerUrl(name)], isLearner: true });
    assert.ok(world.call(forced.machine, "Cluster/MemberAdd", add(damaged.name)).ok);
    const listed = replicaOf(forced)!.membership.list();
    damaged.disk.removeTreeSync(DIRECTORIES.walDir);
    start(damaged, {});
    cluster.run(3 * SETTLE_MS);
    assert.equal(damaged.isServing, false);
    assert.deepEqual(replicaOf(forced)!.membership.list(), listed);
    assert.deepEqual(replicaOf(forced)!.alarms.list(0), []);
  });
}
