// A supervisor's restart is not consent, but newer evidence lifts a refusal without an operator.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { StartError } from "../../../src/replica/start-error.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster } from "./cluster.ts";
import type { RepairHost } from "./host.ts";
import { playRefusals, type Refusals } from "./supervisor.ts";

const SETTLE_MS = 8000;
const LONG_MS = 40_000;

function founded(isGrown = false, size = 3) {
  const world = new ClusterWorld(1, size);
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const accidents = new Accidents(cluster);
  accidents.found(isGrown);
  cluster.run(2000);
  const hosts = cluster.machines as [RepairHost, RepairHost, RepairHost];
  for (const host of hosts) host.mayStop = true;
  const refusalOf = (host: RepairHost): StartError => {
    host.crash("kill");
    host.exit = null;
    host.start();
    cluster.run(LONG_MS, () => host.exit !== null);
    assert.ok(host.exit !== null, `${host.name} is not refused`);
    return host.exit;
  };
  return { world, cluster, accidents, operator: accidents.operator, hosts, refusalOf };
}

for (const story of [
  { mistakes: ["wipe", "wipe"], silence: "dead", hasLeftoverFlag: false },
  { mistakes: ["wipe", "wipe"], silence: "partitioned", hasLeftoverFlag: true },
  { mistakes: ["wipe, new token", "wipe, new token"], silence: "dead", hasLeftoverFlag: false },
  { mistakes: ["restore", "restore"], silence: "frozen", hasLeftoverFlag: false },
  { mistakes: ["roll back"], silence: "dead", hasLeftoverFlag: false },
  { mistakes: ["force"], silence: "dead", hasLeftoverFlag: false },
] satisfies Refusals[]) {
  test(`silence lifts no refusal: ${JSON.stringify(story)}`, () => {
    playRefusals(founded().accidents, story);
  });
}

test("a leftover --force-new-cluster does not lift the stop of a wiped first member", () => {
  const { cluster, accidents, operator, hosts, refusalOf } = founded(true);
  const [first, ...others] = hosts;
  operator.mount(first);
  first.flags = { forceNewCluster: true };
  assert.match(refusalOf(first).message, /another history/u);
  accidents.requireWrites(others);
  for (const host of others) host.crash("kill");
  cluster.run(SETTLE_MS, () => first.isServing);
  assert.equal(first.isServing, false);
  assert.match(refusalOf(first).message, /another history/u);
});

test("the first refusal of a force is final", () => {
  const { hosts, refusalOf } = founded();
  const [host, ...others] = hosts;
  host.flags = { forceNewCluster: true };
  assert.match(refusalOf(host).message, /has a quorum/u);
  for (const other of others) other.crash("kill");
  assert.match(refusalOf(host).message, /had a quorum/u);
});

test("a peer that has lost its data too does not speak for a silent witness", () => {
  const { cluster, operator, hosts, refusalOf } = founded();
  const [a, b, c] = hosts;
  operator.mount(a);
  assert.match(refusalOf(a).message, /has already been bootstrapped/u);
  c.crash("power");
  operator.mount(b);
  b.start();
  const { message, remedy } = refusalOf(a);
  assert.match(message, new RegExp(`the peers at ${peerUrl(c.name)} .* do not answer`, "u"));
  a.disk.unlinkSync(/delete the file (\S+)$/u.exec(remedy)![1]!);
  cluster.run(SETTLE_MS, () => a.isServing);
  assert.ok(a.isServing);
});

for (const change of ["wipe", "wipe with state existing", "new token", "restore"] as const) {
  test(`a rolling ${change} ends with a whole cluster`, () => {
    const { cluster, accidents, operator, hosts } = founded(false, 5);
    const snapshot = operator.snapshot(hosts[0]);
    for (const host of hosts) {
      assert.ok(!hosts.slice(0, hosts.indexOf(host)).some(({ isServing }) => isServing));
      if (change === "restore") operator.restore(host, snapshot, "default");
      else operator.mount(host);
      if (change === "new token") host.flags = { initialClusterToken: "another" };
      if (change === "wipe with state existing") host.machine.state = "existing";
      host.start();
      cluster.run(SETTLE_MS / 2);
    }
    for (const host of hosts) host.machine.state = "new";
    accidents.requireWrites(hosts);
    assert.ok(
      !hosts.some(({ marks }) => marks.has("data-missing") || marks.has("restore-refused")),
    );
  });
}

for (const remedy of ["member add", "--rejoin"] as const) {
  test(`${remedy} lifts a refusal, although a witness is gone for good`, () => {
    const { world, cluster, accidents, operator, hosts, refusalOf } = founded(false, 5);
    const [wiped, gone, via] = hosts;
    operator.mount(wiped);
    refusalOf(wiped);
    wiped.crash("kill");
    gone.crash("power");
    const change = (method: string, request: Uint8Array): void => {
      cluster.run(SETTLE_MS);
      assert.ok(world.call(via.machine, `Cluster/${method}`, request).ok, method);
    };
    if (remedy === "member add") {
      change("MemberRemove", pb.encodeMemberRemoveRequestToBytes({ id: wiped.id }));
      const addition = { peerURLs: [peerUrl(wiped.name)], isLearner: true };
      change("MemberAdd", pb.encodeMemberAddRequestToBytes(addition));
      wiped.machine.state = "existing";
    } else wiped.flags = { rejoin: true };
    wiped.start();
    cluster.run(LONG_MS, () => wiped.isServing);
    assert.ok(wiped.isServing, String(wiped.exit));
    assert.equal(wiped.marks.has("data-missing"), false);
    accidents.requireKeys(via);
  });
}

test("a restored quorum lifts the refusal of a restored member, without its witness", () => {
  const { accidents, operator, hosts, refusalOf } = founded(false, 5);
  const [first, forgotten, ...others] = hosts;
  const snapshot = operator.snapshot(first);
  operator.restore(first, snapshot, "default");
  assert.match(refusalOf(first).message, /was restored from a snapshot/u);
  forgotten.crash("power");
  for (const host of others) operator.restore(host, snapshot, "default");
  for (const host of others) host.start();
  accidents.requireWrites([first]);
});
