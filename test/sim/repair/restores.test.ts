// A default restore starts a new history, and a force acts once.

import assert from "node:assert/strict";
import { mock, test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { restartConfig } from "../../../src/member/repair/restarts.ts";
import { httpUrl, memberConfig } from "../../../src/replica/config.ts";
import type { StartError } from "../../../src/replica/start-error.ts";
import { restore as restoreSnapshot } from "../../../src/storage/restore/restore.ts";
import { newDigest } from "../../../src/storage/restore/testing/rig.ts";
import { restoredRevision } from "../../../src/storage/restore/restored-revisions.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { DIRECTORIES } from "./files.ts";
import type { RepairHost } from "./host.ts";
import { writeFile } from "./operator.ts";

const SETTLE_MS = 8000;
const FORCE = { forceNewCluster: true };

const TOKENS = ["etcd-cluster", "restore-1"];

/** `token` is that of the restores. */
function founded(token?: string) {
  const world = new ClusterWorld(1, 3);
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const accidents = new Accidents(cluster);
  accidents.found(false);
  cluster.run(2000);
  const hosts = cluster.machines as [RepairHost, RepairHost, RepairHost];
  const snapshot = accidents.operator.snapshot(hosts[0]);
  for (const host of hosts) host.crash("kill");
  const restore = (host: RepairHost, from = snapshot): void =>
    accidents.operator.restore(host, from, "default", token);
  const refusalOf = (host: RepairHost, flags: RepairHost["flags"]): string => {
    start(host, flags);
    cluster.run(SETTLE_MS, () => host.exit !== null);
    return `${host.exit?.message}. ${(host.exit as StartError | null)?.remedy}`;
  };
  return { world, cluster, accidents, hosts, snapshot, restore, refusalOf };
}

function start(host: RepairHost, flags: RepairHost["flags"] = {}): void {
  host.crash("kill");
  host.exit = null;
  host.mayStop = true;
  host.flags = flags;
  host.start();
}

test("members that were restored from different snapshots of one revision do not mix", () => {
  const { world, cluster, accidents, hosts, restore } = founded();
  const [a, b, c] = hosts;
  for (const host of hosts) start(host);
  for (const host of hosts) accidents.awaitReady(host);
  const role = pb.encodeAuthRoleAddRequestToBytes({ name: "later" });
  assert.ok(world.call(a.machine, "Auth/RoleAdd", role).ok);
  cluster.run(2000);
  const later = accidents.operator.snapshot(a);
  restore(a, later);
  for (const host of [b, c]) restore(host);
  for (const host of hosts) start(host);
  accidents.requireWrites([b, c]);
  cluster.run(SETTLE_MS);
  assert.equal(a.isServing, false);
});

test("a member that is restored later, and so has a higher revision, stops no majority", () => {
  const { cluster, accidents, hosts } = founded();
  const [late, ...others] = hosts;
  const snapshot = accidents.operator.snapshot(late);
  const bumpMs = Date.UTC(2027, 0, 1);
  for (const host of others)
    accidents.operator.restore(host, snapshot, restoredRevision(0, bumpMs));
  for (const host of others) start(host);
  accidents.requireWrites(others);
  accidents.operator.restore(late, snapshot, restoredRevision(0, bumpMs + 60_000));
  start(late);
  cluster.run(SETTLE_MS);
  accidents.requireWrites(others);
  assert.equal(late.isServing, false);
});

test("a restored directory does not start with the old log", () => {
  const { accidents, hosts, restore, refusalOf } = founded();
  const [host] = hosts;
  host.disk.renameSync(DIRECTORIES.walDir, "wal");
  restore(host);
  assert.match(refusalOf(host, { walDir: "wal" }), /move data\/member\/wal into its place/u);
  host.disk.renameSync("wal", "wal.old");
  host.disk.renameSync(DIRECTORIES.walDir, "wal");
  start(host, { walDir: "wal" });
  restore(hosts[1]);
  start(hosts[1]);
  accidents.requireWrites([host]);
});

test("a member that was restored alone starts with a cluster's flags only at its own URL", () => {
  const { accidents, hosts, restore, refusalOf } = founded();
  const [host, other] = hosts;
  const { cluster } = host.machine;
  host.machine.cluster = [host.name];
  restore(host);
  host.machine.cluster = cluster;
  const asOther = { name: other.name, initialAdvertisePeerUrls: [httpUrl(other.name, 2380)] };
  assert.match(refusalOf(host, asOther), /was restored as a cluster of one member/u);
  start(host);
  accidents.requireWrites([host]);
});

test("the old members stop for good alongside a member that was restored, and then forced", () => {
  const { cluster, accidents, hosts, restore } = founded();
  const [forced, ...others] = hosts;
  restore(forced);
  start(forced, FORCE);
  accidents.requireWrites([forced]);
  for (const host of others) start(host);
  cluster.run(SETTLE_MS);
  for (const host of others) assert.match(String(host.exit), /permanently removed/u);
  accidents.requireWrites([forced]);
});

test("a forced member gives way to a restored cluster that has removed it", () => {
  const { world, cluster, accidents, hosts, restore } = founded();
  const [forced, ...others] = hosts;
  cluster.hub.partition([forced.name], [others[0].name, others[1].name]);
  start(forced, FORCE);
  accidents.requireWrites([forced]);
  for (const host of others) restore(host);
  for (const host of others) start(host);
  accidents.requireWrites(others);
  cluster.run(SETTLE_MS);
  const removal = pb.encodeMemberRemoveRequestToBytes({ id: forced.id });
  assert.ok(world.call(others[0].machine, "Cluster/MemberRemove", removal).ok);
  cluster.hub.heal();
  cluster.run(SETTLE_MS);
  assert.match(String(forced.exit), /another cluster with the same id/u);
});

/** Restores the first member as a cluster of one, which has an unrelated cluster id. */
function restoredAlone(rig = founded()) {
  const [host] = rig.hosts;
  host.machine.cluster = [host.name];
  rig.restore(host);
  start(host);
  rig.accidents.requireWrites([host]);
  return rig;
}

for (const token of TOKENS) {
  test(`a restored member does not start while the old cluster runs (token ${token})`, () => {
    const { accidents, hosts, restore, refusalOf } = founded(token);
    const [restored, ...others] = hosts;
    for (const host of others) start(host);
    accidents.requireWrites(others);
    for (const members of [restored.machine.cluster, [restored.name]]) {
      restored.machine.cluster = members;
      restore(restored);
      assert.match(refusalOf(restored, {}), /other members still run the cluster/u);
    }
    accidents.requireWrites(others);
  });

  test(`a member restored alone outlasts one old member, but not their quorum (${token})`, () => {
    const { cluster, accidents, hosts, refusalOf } = restoredAlone(founded(token));
    const [restored, ...others] = hosts;
    start(others[0]);
    cluster.run(SETTLE_MS);
    accidents.requireWrites([restored]);
    start(others[1]);
    cluster.run(SETTLE_MS);
    assert.match(String(restored.exit), /has a quorum too/u);
    accidents.requireWrites(others);
    for (const host of others) host.crash("kill");
    assert.match(refusalOf(restored, {}), /delete the file data\/member\/rival/u);
  });

  test(`a cluster regrown from a lone restore raises CORRUPT for the old quorum (${token})`, () => {
    const { world, cluster, accidents, hosts } = restoredAlone(founded(token));
    const [restored, ...others] = hosts;
    const fresh = world.newMachine([restored.name, "m3"]);
    addMember(world, restored, fresh.name);
    assert.equal(world.join(fresh), undefined);
    accidents.requireWrites([restored]);
    for (const host of others) start(host);
    cluster.run(SETTLE_MS);
    assert.equal(replicaOf(restored)!.forks.mayLackWrites, true);
    accidents.requireWrites(others);
  });
}

function addMember(world: ClusterWorld, via: RepairHost, name: string): void {
  const request = pb.encodeMemberAddRequestToBytes({ peerURLs: [peerUrl(name)], isLearner: false });
  assert.ok(world.call(via.machine, "Cluster/MemberAdd", request).ok);
}

test("a restored member gives way to its source, which knows its URL by a later id", () => {
  const rig = founded("restore-1");
  const { world, cluster, accidents, hosts } = rig;
  const [restored, ...others] = hosts;
  for (const host of hosts) start(host);
  cluster.run(SETTLE_MS);
  const removal = pb.encodeMemberRemoveRequestToBytes({ id: restored.id });
  assert.ok(world.call(others[0].machine, "Cluster/MemberRemove", removal).ok);
  cluster.run(SETTLE_MS);
  restoredAlone(rig);
  addMember(world, others[0], restored.name);
  cluster.run(SETTLE_MS);
  assert.match(String(restored.exit), /has a quorum too/u);
  accidents.requireWrites(others);
});

test("a copy at another peer URL never dials its source, and neither side stops", () => {
  const { world, cluster, accidents, hosts, snapshot } = founded();
  for (const host of hosts) start(host);
  cluster.run(SETTLE_MS);
  const copy = world.newMachine(["m3"]);
  const { name, disk } = copy;
  const member = { id: 7n, name, peerUrls: [peerUrl(name)], clientUrls: [], isLearner: false };
  writeFile(disk, "snapshot", snapshot);
  restoreSnapshot({
    ...DIRECTORIES,
    disk,
    clock: world.clock,
    newDigest,
    source: "snapshot",
    cluster: { clusterId: 0xc1n, memberId: member.id, members: [member] },
    skipDigest: true,
    bumpRevision: 1000,
    onProgress: () => {},
  });
  const connect = mock.method(cluster.hub, "connect");
  assert.equal(world.join(copy, "new"), undefined);
  // The source is given the copy's URL by mistake, and so dials it.
  addMember(world, hosts[0], name);
  cluster.run(SETTLE_MS);
  assert.ok(world.put(copy, "k", "v").ok);
  accidents.requireWrites(hosts);
  const dialling = connect.mock.calls.map((call) => call.arguments[0]);
  assert.ok(dialling.includes(hosts[0].name));
  assert.ok(!dialling.includes(name));
});

/** Forces the first member, and regrows to `size`. All keep the flag, as in one unit file. */
function regrown(size = 3) {
  const rig = founded();
  const { world, cluster, accidents, hosts } = rig;
  const [forced] = hosts;
  start(forced, FORCE);
  accidents.requireWrites([forced]);
  for (const [at, host] of hosts.slice(0, size).entries()) {
    if (host === forced) continue;
    accidents.operator.mount(host);
    cluster.run(SETTLE_MS);
    addMember(world, forced, host.name);
    host.machine.cluster = hosts.slice(0, at + 1).map(({ name }) => name);
    host.machine.state = "existing";
    start(host, FORCE);
    accidents.awaitReady(host);
  }
  return rig;
}

test("a forgotten flag loses no write when all members restart", () => {
  const { accidents, hosts, refusalOf } = regrown();
  hosts[0].crash("kill");
  accidents.requireWrites(hosts.slice(1));
  for (const host of hosts) host.crash("power");
  for (const host of hosts) assert.match(refusalOf(host, FORCE), /has already started with it/u);
  for (const host of hosts) start(host);
  accidents.requireWrites(hosts);
  accidents.requireKeys(hosts[0]);
});

test("a forgotten flag serves no stale data after the other of two voters was forced", () => {
  const { accidents, hosts, refusalOf } = regrown(2);
  const [fenced, survivor] = hosts;
  fenced.crash("power");
  accidents.operator.force(survivor);
  survivor.start();
  accidents.requireWrites([survivor]);
  survivor.crash("power");
  assert.match(refusalOf(fenced, FORCE), /has already started with it.*member\/forced$/u);
});

for (const remedy of ["a start without the flag", "deleting the file that the refusal names"]) {
  test(`a second force works after ${remedy}`, () => {
    const { accidents, hosts, refusalOf } = regrown();
    const [host] = hosts;
    if (remedy === "a start without the flag") {
      start(host);
      accidents.awaitReady(host);
    }
    for (const each of hosts) each.crash("kill");
    if (remedy !== "a start without the flag") {
      const [, file] = /delete the file (\S+)$/u.exec(refusalOf(host, FORCE))!;
      host.disk.unlinkSync(file!);
    }
    start(host, FORCE);
    accidents.requireWrites([host]);
  });
}

test("a restart for a repair does not count as a start without the flag", () => {
  const { accidents, hosts } = regrown();
  const [host] = hosts;
  const restart = restartConfig(memberConfig({ ...DIRECTORIES, ...FORCE }), []);
  start(host, { forceNewCluster: restart.forceNewCluster, isRestart: restart.isRestart === true });
  accidents.awaitReady(host);
  assert.ok(host.marks.has("forced"));
});
