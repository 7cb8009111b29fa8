// Who may rejoin: only a member that the cluster lists, at its peer URL.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { TlsConfig } from "../../../src/platform/tls.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { httpUrl } from "../../../src/replica/config.ts";
import type { StartError } from "../../../src/replica/start-error.ts";
import { makeDurableDirectory } from "../../../src/replica/storage/directories.ts";
import { encodeMember } from "../../../src/storage/schema/members.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { DATABASE } from "./files.ts";
import type { RepairHost } from "./host.ts";

const PATIENCE_MS = 40_000;

/** A cluster of `size` members, and one further machine that has never been a member. */
function founded(size: number, clientTls: TlsConfig = {}) {
  const config = { strictReconfigCheck: false, clientTls };
  const world = new ClusterWorld(1, size + 1, { config });
  const cluster = new RepairCluster(world);
  const accidents = new Accidents(cluster);
  const hosts = cluster.machines.slice(0, size) as [RepairHost, RepairHost, RepairHost];
  for (const { machine } of hosts) machine.cluster = hosts.map(({ name }) => name);
  for (const host of hosts) host.start();
  accidents.requireWrites(hosts);
  const members = () => replicaOf(hosts[0])!.membership.list();
  const until = (isDone: () => boolean): void => {
    cluster.run(PATIENCE_MS, isDone);
    assert.ok(isDone(), String(isDone));
  };
  /** Starts `host`, which must stop, get no data, and change no member. */
  const refusalOf = (host: RepairHost): string => {
    const before = members();
    host.exit = null;
    host.start();
    until(() => host.exit !== null);
    host.crash("kill");
    assert.deepEqual(members(), before);
    assert.ok(!host.disk.existsSync(DATABASE));
    return `${host.exit!.message}. ${(host.exit! as StartError).remedy}`;
  };
  const stranger = cluster.machines[size]!;
  accidents.operator.rejoin(stranger);
  return { cluster, accidents, hosts, stranger, members, until, refusalOf };
}

function remove({ world }: RepairCluster, via: RepairHost, id: bigint): void {
  const request = pb.encodeMemberRemoveRequestToBytes({ id });
  assert.ok(world.call(via.machine, "Cluster/MemberRemove", request).ok);
}

for (const size of [1, 3]) {
  test(`a stranger with --rejoin gets neither a vote nor data from a cluster of ${size}`, () => {
    const { accidents, hosts, stranger, refusalOf } = founded(size);
    assert.match(refusalOf(stranger), /does not list this member.*member add/u);
    accidents.requireWrites(hosts);
  });
}

test("a single member that guards its peer port can grow, and its learner can rejoin", () => {
  const { cluster, accidents, hosts, stranger, members, until } = founded(1, {
    clientCertAuth: true,
  });
  const request = { peerURLs: [peerUrl(stranger.name)], isLearner: true };
  const added = pb.encodeMemberAddRequestToBytes(request);
  assert.ok(cluster.world.call(hosts[0].machine, "Cluster/MemberAdd", added).ok);
  stranger.machine.cluster = [hosts[0].name, stranger.name];
  stranger.flags = { initialClusterState: "existing" };
  stranger.start();
  until(() => stranger.isServing);
  const oldId = replicaOf(stranger)!.start.memberId;
  accidents.operator.rejoin(stranger);
  stranger.start();
  until(() => stranger.isServing && !members().some(({ id }) => id === oldId));
});

test("a stranger cannot take a member's name, or its URL, also while that member is down", () => {
  const { hosts, stranger, refusalOf } = founded(3);
  const { name } = hosts[2];
  const initialCluster = hosts.map((host) => {
    return { name: host.name, peerUrls: [peerUrl(host === hosts[2] ? stranger.name : host.name)] };
  });
  stranger.flags = { rejoin: true, name, initialCluster };
  assert.match(refusalOf(stranger), /other peer URLs/u);
  stranger.flags = { rejoin: true, name, initialAdvertisePeerUrls: [httpUrl(name, 2380)] };
  assert.match(refusalOf(stranger), /another process/u);
  hosts[2].crash("kill");
  assert.match(refusalOf(stranger), /no member reaches this process/u);
});

test("a removed member does not return, and no plan brings it or a stranger in", () => {
  const { cluster, accidents, hosts, stranger, members, refusalOf } = founded(3);
  const removed = hosts[2];
  accidents.operator.rejoin(removed);
  remove(cluster, hosts[0], removed.id);
  assert.match(refusalOf(removed), /does not list this member/u);
  for (const host of [removed, stranger]) {
    const ids = [replicaOf(hosts[0])!.start.clusterId, removed.id, 0xbadn];
    const peerUrls = [peerUrl(host.name)];
    const learner = { id: 0xbadn, name: "", peerUrls, clientUrls: [], isLearner: true };
    const list = [...members(), learner].map(encodeMember).join();
    for (const dir of ["data", "data/member"]) makeDurableDirectory(host.disk, dir);
    host.marks.set("rejoining", `${ids.map((id) => id.toString(16)).join(" ")}\n[${list}]\n`);
    assert.match(refusalOf(host), /no record.*member add/u);
  }
});

for (const isPlanLost of [false, true]) {
  const outcome = isPlanLost ? "needs member add if its plan is lost" : "outlasts all restarts";
  test(`a rejoin that is cut off after the removal ${outcome}`, () => {
    const { cluster, accidents, hosts, members, until, refusalOf } = founded(3);
    const [first, second, host] = hosts;
    accidents.operator.rejoin(host);
    host.start();
    until(() => members().length === 2);
    host.crash("power");
    // The removal reaches the databases, so that the restarts do not replay it.
    cluster.run(3000);
    for (const other of [first, second]) other.crash("kill");
    for (const other of [first, second]) other.start();
    accidents.requireWrites([first, second]);
    assert.equal(members().length, 2);
    if (isPlanLost) {
      accidents.operator.rejoin(host);
      assert.match(refusalOf(host), /does not list this member.*member add/u);
      assert.ok(accidents.operator.add(host));
      host.flags = { initialClusterState: "existing" };
    }
    host.start();
    until(() => host.isServing && replicaOf(host)!.membership.confState().voters.includes(host.id));
    accidents.requireKeys(host);
  });
}
