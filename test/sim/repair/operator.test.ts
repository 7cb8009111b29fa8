import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeAlarmRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import type { StartError } from "../../../src/replica/start-error.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { deleteLog } from "./damage.ts";
import { DATABASE } from "./files.ts";
import type { RepairHost } from "./host.ts";
import { keysOf, OperatorChecks } from "./operator-checks.ts";
import { Operator } from "./operator.ts";

const STATES = ["new", "existing"] as const;
const SHORT_LOG = { snapshotCount: 5, snapshotCatchupEntries: 1 };

/** Three members with ten keys, under the checks of `repair-sim`. The first host leads. */
function started(config: Partial<MemberConfig> = {}) {
  const world = new ClusterWorld(7, 3, { config: { selfRepairIntervalMs: 1000, ...config } });
  world.tuning = { walSegmentBytes: 32 * 1024 };
  const cluster = new RepairCluster(world);
  const operator = new Operator(cluster);
  new OperatorChecks(cluster, operator);
  const until = (isDone: () => boolean): void => {
    cluster.run(30_000, isDone);
    assert.ok(isDone(), String(isDone));
  };
  const serve = (...hosts: readonly RepairHost[]): void => {
    for (const host of hosts) host.start();
    until(() => hosts.every(({ isServing }) => isServing));
  };
  const refusalOf = (host: RepairHost): string => {
    host.exit = null;
    host.start();
    until(() => host.exit !== null);
    return `${host.exit!.message}. ${(host.exit! as StartError).remedy}`;
  };
  const write = (prefix: string, count: number): string[] => {
    const keys = Array.from({ length: count }, (_, at) => `${prefix}${at}`);
    for (const key of keys) assert.ok(world.put(world.newLeader(), key, "").ok);
    cluster.run(500);
    return keys;
  };
  serve(...cluster.machines);
  const old = write("old", 10);
  const followers = cluster.machines.filter((host) => host !== cluster.leader());
  const hosts = [cluster.leader(), ...followers] as [RepairHost, RepairHost, RepairHost];
  return { world, cluster, operator, hosts, old, until, serve, refusalOf, write };
}

const keysAt = (host: RepairHost): string[] => keysOf(replicaOf(host)!);

for (const [event, newKeys, config] of [
  ["wiped", 30, {}],
  ["wiped", 2, {}],
  ["wiped", 30, SHORT_LOG],
  ["rolled back", 30, SHORT_LOG],
  ["restored", 30, {}],
] as const) {
  const log = config === SHORT_LOG ? "short" : "whole";
  // Member and cluster ids come from the flags, so equal ids do not prove a common history.
  test(`a ${event} majority with ${newKeys} new keys and a ${log} log raises the alarm`, () => {
    const { world, cluster, operator, hosts, old, until, serve, write } = started(config);
    const [a, b, c] = hosts;
    const snapshot = operator.snapshot(a);
    const copies = [b, c].map((host) => [host, operator.copy(host)] as const);
    const kept = [...old, ...write("late", 3)];
    a.crash("kill");
    for (const [host, copy] of copies) {
      if (event === "restored") operator.restore(host, snapshot);
      else operator.mount(host, event === "wiped" ? undefined : copy);
    }
    serve(b, c);
    const theirs = [...keysAt(b), ...write("new", newKeys)];
    serve(a);
    cluster.run(3000);
    assert.deepEqual(hosts.map(keysAt), [kept, theirs, theirs]);
    assert.equal(world.get(a.machine, "late0", true), "");
    assert.equal(a.machine.member!.dispatcher.refusals()[0]?.name, "OTHER_HISTORY");
    assert.match(JSON.stringify(world.put(b.machine, "refused", "")), /corrupt cluster/u);

    // The remedy, for an operator who chooses the majority.
    const alarmed = [a.id, replicaOf(b)!.start.clusterId];
    operator.rejoin(a);
    serve(a);
    until(() => cluster.isWhole());
    for (const memberID of alarmed) {
      const disarm = encodeAlarmRequestToBytes({ action: 2, memberID, alarm: 2 });
      assert.ok(world.call(b.machine, "Maintenance/Alarm", disarm).ok);
    }
    write("after", 1);
    assert.deepEqual(keysAt(a), [...theirs, "after0"]);
  });
}

for (const state of STATES) {
  test(`a rollout with a wrong --data-dir stops at its first member, with state ${state}`, () => {
    const { operator, hosts, old, serve, refusalOf, write } = started();
    const [first] = hosts;
    const { id } = first;
    const right = operator.mount(first);
    first.machine.state = state;
    for (const attempt of ["first", "second"]) {
      assert.match(refusalOf(first), /already been bootstrapped.*--data-dir.*--rejoin/u, attempt);
    }
    const newer = write("new", 3);
    operator.mount(first, right);
    serve(first);
    assert.equal(first.id, id);
    assert.deepEqual(keysAt(first), [...old, ...newer]);
  });
}

test("a wrong flag that parts the log from its database is no damage", () => {
  const { hosts, old, serve, refusalOf } = started({ ...SHORT_LOG, walDir: "disk/wal" });
  const [, host] = hosts;
  for (const flags of [{ walDir: "disk/other" }, { walDir: "data/member/wal" }, { dataDir: "x" }]) {
    host.crash("kill");
    host.flags = flags;
    assert.match(refusalOf(host), /check --data-dir, --wal-dir/u, JSON.stringify(flags));
  }
  host.flags = {};
  serve(host);
  assert.deepEqual(keysAt(host), old);
});

test("a restore member by member takes effect when the last old member has stopped", () => {
  const { operator, hosts, old, serve, refusalOf, write } = started();
  const snapshot = operator.snapshot(hosts[0]);
  write("unwanted", 3);
  for (const host of hosts.slice(0, 2)) {
    operator.restore(host, snapshot);
    assert.match(refusalOf(host), /was restored from a snapshot.*restore all members/u);
  }
  operator.restore(hosts[2], snapshot);
  serve(...hosts);
  assert.deepEqual(hosts.map(keysAt), [old, old, old]);
});

test("a follower on an older copy of its directory stops with a remedy", () => {
  const { operator, hosts, refusalOf, write } = started();
  const copy = operator.copy(hosts[1]);
  write("new", 3);
  operator.mount(hosts[1], copy);
  assert.match(refusalOf(hosts[1]), /its log ends before.*aside.*--rejoin/u);
});

for (const step of ["added", "published"] as const) {
  test(`a member that is wiped again when it was just ${step} becomes a voter`, () => {
    const { cluster, operator, hosts, old, until, serve, refusalOf } = started();
    const [leader, host] = hosts;
    const { membership } = replicaOf(leader)!;
    const own = () => membership.list().find(({ peerUrls }) => peerUrls[0] === peerUrl(host.name));
    operator.rejoin(host);
    host.start();
    until(() => own() === undefined);
    until(() => own()?.name === (step === "added" ? "" : host.name));
    assert.notEqual(own()?.isLearner, false);
    operator.mount(host);
    for (const state of STATES) {
      host.machine.state = state;
      assert.match(refusalOf(host), /--rejoin|member add/u);
    }
    operator.rejoin(host);
    serve(host);
    until(() => cluster.isWhole());
    assert.equal(membership.list().length, 3);
    assert.deepEqual(keysAt(host), old);
  });
}

test("--rejoin never founds a cluster, and does nothing to a member that has its data", () => {
  const { operator, hosts, serve, refusalOf } = started();
  const [a, b] = hosts;
  const { id } = a;
  a.crash("kill");
  a.flags = { rejoin: true };
  serve(a);
  assert.equal(a.id, id);
  for (const host of hosts) host.crash("kill");
  operator.rejoin(b);
  assert.match(refusalOf(b), /Nobody answered/u);
  assert.ok(!b.disk.existsSync(DATABASE));
});

test("a second repair keeps what the first has set aside", () => {
  const { cluster, operator, hosts, until, serve } = started();
  const [, host] = hosts;
  operator.volumeOf(host).mayRepair = true;
  for (const folder of ["damaged", "damaged/2"]) {
    host.crash("kill");
    deleteLog(host, false);
    serve(host);
    until(() => cluster.isWhole() && host.marks.has("history"));
    assert.ok(host.disk.existsSync(`data/member/${folder}/db`));
  }
});
