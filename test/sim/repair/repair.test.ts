import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import { sendRequest } from "../../../src/consensus/transport/http-client.ts";
import { MEMBER_DEMOTION } from "../../../src/proto/features.ts";
import {
  decodeStatusResponse,
  encodeMemberAddRequestToBytes,
  encodeMemberPromoteRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeClusterVersionSetRequestToBytes } from "../../../src/proto/gen/membershippb.ts";
import { RequestField } from "../../../src/proto/log-request.ts";
import { encodeFeatureRequestToBytes } from "../../../src/proto/gen/skeinpb.ts";
import { DEFAULT_FEATURE_GATES, type MemberConfig } from "../../../src/replica/config.ts";
import { ClusterWorld, peerUrl } from "../cluster/world.ts";
import { probe } from "../probe.ts";
import { Tally } from "../seeds/tally.ts";
import { RepairCluster, replicaOf } from "./cluster.ts";
import { CANARY, deleteDatabase, deleteLog, diverge, flipValue, leaveAsEtcd } from "./damage.ts";
import { contentOf, DATABASE } from "./files.ts";
import type { RepairHost } from "./host.ts";
import { runPlan, TROUBLE_MS } from "./run.ts";

const SEED = Number(process.env["SEED"] ?? 1);
/** Longer than the first check, and than a repair waits for a majority. */
const LONG_MS = 40_000;
/** A few seconds of CPU. Seeds 1 and 2 run with encryption, and 3 and 4 without. */
const SAMPLE_SEEDS = 4;

const VICTIM = "damaged-here";

/** A cluster with the canary. Returns its leader first. */
function started(
  config: Partial<MemberConfig> = {},
  size = 3,
  tuning: ClusterWorld["tuning"] = {},
) {
  const small = { snapshotCount: 5, snapshotCatchupEntries: 1, selfRepairIntervalMs: 2000 };
  const world = new ClusterWorld(7, size, { config: { ...small, ...config } });
  world.tuning = tuning;
  const cluster = new RepairCluster(world);
  for (const host of cluster.machines) host.start();
  assert.ok(world.put(world.newLeader(), CANARY.key, CANARY.value).ok);
  cluster.canaryRevision = 2;
  world.clock.runFor(500);
  const leader = cluster.leader()!;
  const hosts = [leader, ...cluster.machines.filter((host) => host !== leader)];
  const wait = (isDone: () => boolean): boolean => {
    const isReached = world.clock.runUntil(isDone, LONG_MS);
    assert.deepEqual(cluster.problems, []);
    return isReached;
  };
  const count = (what: string): number => cluster.tally.counts.get(what) ?? 0;
  return { world, cluster, wait, count, hosts: hosts as [RepairHost, RepairHost, RepairHost] };
}

function restart(host: RepairHost, change: (host: RepairHost) => void): void {
  host.crash("kill");
  change(host);
  host.start();
}

function alarmsOf(host: RepairHost): readonly bigint[] {
  return (replicaOf(host)?.alarms.list(0) ?? []).map(({ memberId }) => memberId);
}

for (const [name, config, isRepaired] of [
  ["by default", {}, true],
  ["with etcd's periodic check", { corruptCheckTimeMs: 1000 }, false],
  ["with a gate", { featureGates: { ...DEFAULT_FEATURE_GATES, CompactHashCheck: true } }, false],
  ["with that check and --self-repair", { corruptCheckTimeMs: 1000, selfRepair: "on" }, true],
] as const) {
  test(`a wrong value ${isRepaired ? "is repaired" : "raises the alarm"} ${name}`, () => {
    const { cluster, wait, count, hosts } = started(config);
    const [leader, wrong] = hosts;
    restart(wrong, diverge);
    assert.ok(wait(() => replicaOf(wrong) !== null));
    assert.equal(cluster.canaryOf(wrong), "wrong");
    assert.ok(wait(() => count("database replaced") > 0 || alarmsOf(leader).length > 0));
    assert.deepEqual(alarmsOf(leader), isRepaired ? [] : [wrong.id]);
    assert.equal(cluster.canaryOf(wrong), isRepaired ? "right" : "wrong");
  });
}

test("a wrong value raises the alarm without proof of a common past", () => {
  const { world, cluster, wait, hosts } = started({ selfRepair: "on" });
  const [leader, wrong] = hosts;
  for (let i = 0; i < 20; i += 1) assert.ok(world.put(leader.machine, "k", `${i}`).ok);
  world.clock.runFor(500);
  restart(wrong, () => {
    diverge(wrong);
    wrong.marks.clear("history");
  });
  assert.ok(wait(() => alarmsOf(leader).length > 0));
  assert.equal(cluster.canaryOf(wrong), "wrong");
});

test("a wrong leader and its copy do not outvote the last good member", () => {
  const { world, cluster, wait, count, hosts } = started({ selfRepairIntervalMs: 10_000 });
  const [good, wrong, away] = hosts;
  away.crash("kill");
  restart(wrong, diverge);
  for (let i = 0; i < 20; i += 1) assert.ok(world.put(good.machine, "k", `${i}`).ok);
  replicaOf(good)!.group.transferLeadership(wrong.id);
  assert.ok(wait(() => cluster.leader() === wrong));
  away.start();
  assert.ok(wait(() => alarmsOf(good).length > 0));
  assert.deepEqual(alarmsOf(good), [0n]);
  assert.deepEqual(
    hosts.map((host) => cluster.canaryOf(host)),
    ["right", "wrong", "wrong"],
  );
  assert.equal(count("found while running"), 0);
});

test("without a majority nothing is changed; with one, the leader sends one snapshot", () => {
  const { world, cluster, wait, count, hosts } = started();
  const [leader, damaged, away] = hosts;
  for (let i = 0; i < 20; i += 1) assert.ok(world.put(leader.machine, "k", `${i}`).ok);
  world.clock.runFor(500);
  away.crash("kill");
  restart(damaged, deleteDatabase);
  const files = (): string[] => damaged.machine.disk.listSync("data/member/snap");
  const before = files();
  assert.ok(wait(() => count("repair refused") > 0));
  assert.deepEqual(files(), before);
  damaged.crash("kill");
  away.start();
  // The log of the new leader no longer reaches back to that of the damaged member.
  for (let i = 0; i < 20; i += 1) assert.ok(world.put(world.newLeader(), "k", `${i}`).ok);
  damaged.start();
  assert.ok(wait(() => cluster.isWhole()));
  assert.equal(world.replaced, 0);
  assert.equal(world.get(damaged.machine, "k"), "19");
});

test("a member that was removed by an operator does not add itself again", () => {
  const { cluster, wait, count, hosts } = started({ strictReconfigCheck: false }, 5);
  const [leader, lost] = hosts;
  lost.crash("kill");
  const { service, membership } = replicaOf(leader)!;
  service.cluster.changes.remove(lost.id, () => {});
  assert.ok(wait(() => membership.isRemoved(lost.id)));
  lost.marks.set("needs-repair", "log\nlost\n");
  restart(lost, () => deleteLog(lost, false));
  assert.ok(wait(() => count("repair refused") > 0));
  assert.equal(membership.list().length, cluster.machines.length - 1);
});

test("a demoted member that loses its disk stays a learner, despite --learner-auto-promote", () => {
  const config = { learnerAutoPromote: true, strictReconfigCheck: false };
  const { world, wait, count, hosts } = started(config);
  const [leader, lost] = hosts;
  const feature = encodeFeatureRequestToBytes({ name: MEMBER_DEMOTION });
  assert.ok(world.call(leader.machine, "skeinpb.Settings/FeatureEnable", feature).ok);
  const demotion = encodeMemberPromoteRequestToBytes({ id: lost.id });
  assert.ok(world.call(leader.machine, "skeinpb.Members/Demote", demotion).ok);
  restart(lost, () => deleteLog(lost, true));
  assert.ok(wait(() => count("rejoined") > 0));
  world.clock.runFor(5000);
  assert.deepEqual(replicaOf(leader)!.membership.confState().learners, [lost.id]);
  assert.equal(world.get(lost.machine, CANARY.key, true), CANARY.value);
});

/** Applies a put that is in no entry, as if the other members had refused that entry. */
function writeAlone(host: RepairHost, text: string): void {
  const { store } = replicaOf(host)!;
  store.begin();
  const key = { bytes: Buffer.from(text), start: 0, end: text.length };
  store.put(key, key, 0n);
  store.end();
}

function healthOf(world: ClusterWorld, host: RepairHost, query = ""): string {
  let answer = "";
  probe(host.machine.member!, `/health${query}`, (text) => void (answer = text));
  assert.ok(world.clock.runUntil(() => answer !== "", LONG_MS));
  return answer;
}

test("a member that is a revision ahead counts no agreement, and is not healthy", () => {
  const { world, hosts } = started();
  const [leader, ahead] = hosts;
  writeAlone(ahead, "own");
  replicaOf(ahead)!.selfCheck!.differed();
  world.clock.runFor(10_000);
  const metrics = ahead.machine.member!.metricsText();
  assert.match(metrics, /skein_hash_comparisons_total\{result="undecided"\}/u);
  assert.doesNotMatch(metrics, /skein_hash_comparisons_total\{result="agreed"\}/u);
  assert.match(healthOf(world, ahead), /^503.*OWN_WRITES/u);
  assert.match(healthOf(world, leader), /^200/u);
  assert.ok(ahead.marks.has("own-writes"), "later writes may hide that it is ahead");
  assert.ok(world.put(leader.machine, "k", "v").ok, "the majority goes on");
});

test("an outvoted member that is ahead raises the alarm, even with --self-repair", () => {
  const { world, wait, count, hosts } = started({ selfRepair: "on" });
  const [leader, ahead] = hosts;
  writeAlone(ahead, "own");
  // The others can hash this member's revision only if a write arrives during the comparison.
  const { hashes } = replicaOf(ahead)!.service;
  while (alarmsOf(leader).length === 0 && count("database replaced") === 0) {
    assert.ok(wait(() => hashes.inFlight > 0 || alarmsOf(leader).length > 0));
    world.put(leader.machine, "k", "v");
  }
  assert.deepEqual(alarmsOf(leader), [ahead.id]);
  assert.equal(world.get(ahead.machine, "own", true), "own");
});

for (const InitialCorruptCheck of [false, true]) {
  const when = InitialCorruptCheck ? "at its start" : "while it runs";
  test(`a member whose hash differs since etcd ran is not repaired ${when}`, () => {
    const featureGates = { ...DEFAULT_FEATURE_GATES, InitialCorruptCheck };
    const { world, count, hosts } = started({ selfRepair: "on", featureGates });
    const [leader, wrong] = hosts;
    restart(wrong, () => {
      diverge(wrong);
      leaveAsEtcd(wrong);
    });
    world.clock.runFor(LONG_MS);
    assert.equal(count("database replaced"), 0);
    if (InitialCorruptCheck) return assert.equal(replicaOf(wrong), null);
    assert.deepEqual(alarmsOf(leader), [wrong.id]);
    assert.match(healthOf(world, wrong, "?exclude=CORRUPT"), /^503.*OWN_WRITES/u);
  });
}

test("a database of etcd is repaired like any other once a comparison has confirmed it", () => {
  const { world, wait, count, hosts } = started();
  const [leader, migrated] = hosts;
  restart(migrated, leaveAsEtcd);
  assert.ok(wait(() => migrated.marks.has("own-writes")));
  assert.ok(world.put(leader.machine, "k", "v").ok);
  assert.ok(wait(() => !migrated.marks.has("own-writes")));
  restart(migrated, diverge);
  assert.ok(wait(() => count("database replaced") > 0));
});

for (const [name, maxLearners, ver] of [
  ["the default --max-learners", 1, null],
  ["cluster version 3.5", 2, "3.5.0"],
] as const) {
  test(`with ${name} and a learner, a voter without its log rejoins as a voter`, () => {
    const { world, hosts, wait, count } = started({ maxLearners, strictReconfigCheck: false });
    const [leader, lost] = hosts;
    const { service, membership } = replicaOf(leader)!;
    if (ver !== null) {
      const old = encodeClusterVersionSetRequestToBytes({ ver });
      service.proposer.proposeInternal(RequestField.clusterVersionSet, old, () => {});
    }
    const addition = encodeMemberAddRequestToBytes({ peerURLs: [peerUrl("new")], isLearner: true });
    assert.ok(world.call(leader.machine, "Cluster/MemberAdd", addition).ok);
    restart(lost, () => deleteLog(lost, true));
    assert.ok(wait(() => count("rejoined") > 0 && replicaOf(lost)?.isReady === true));
    assert.equal(membership.confState().voters.length, 3);
    assert.equal(membership.confState().learners.length, 1);
    leader.crash("kill");
    world.newLeader(leader.machine);
    assert.equal(world.get(lost.machine, CANARY.key), CANARY.value);
  });
}

for (const part of ["database", "log"]) {
  test(`a forced new cluster does not fetch its ${part} from the members left behind`, () => {
    const { world, wait, count, hosts } = started();
    const [, forced] = hosts;
    // The others must not hear of the force, or they would stop.
    const others = hosts.filter((host) => host !== forced).map(({ name }) => name);
    world.network.partition([forced.name], others);
    world.config = { ...world.config, forceNewCluster: true };
    restart(forced, () => {});
    world.config = { ...world.config, forceNewCluster: false };
    assert.ok(wait(() => replicaOf(forced) !== null));
    assert.ok(world.put(forced.machine, "newer", "write").ok);
    world.clock.runFor(500);
    restart(forced, () => forced.marks.set("needs-repair", `${part}\nfor the test\n`));
    world.network.heal();
    assert.ok(wait(() => count("repair refused") > 0));
    assert.equal(count("database replaced") + count("rejoined"), 0);
  });
}

test("a stranger gets no snapshot, and cannot have one sent to a connected member", () => {
  const { world, wait, hosts } = started();
  const [leader, follower] = hosts;
  const { clusterId } = replicaOf(leader)!.start;
  const platform = { clock: world.clock, network: world.network.host("stranger") };
  const statuses: unknown[] = [];
  for (const [from, cluster] of [
    [follower.id, 1n],
    [0xbadn, clusterId],
    [follower.id, clusterId],
  ] as const) {
    const fields = [
      ["X-Server-From", from.toString(16)],
      ["X-Etcd-Cluster-ID", cluster.toString(16)],
      ["X-PeerURLs", peerUrl("stranger")],
    ] as const;
    const request = { url: peerUrl(leader.name), path: "/skein/snapshot", timeoutMs: 1000, fields };
    const before = statuses.length;
    sendRequest(platform, { ...request, method: "POST" }, (got) => statuses.push(got?.status));
    assert.ok(wait(() => statuses.length > before));
  }
  assert.deepEqual(statuses, [412, 409, 409]);
});

test("an idle cluster stops comparing hashes", () => {
  const { world, hosts } = started();
  const comparisons = (): string[] =>
    hosts.map(({ machine }) => /^skein_hash_comp.*/mu.exec(machine.member!.metricsText())![0]);
  world.clock.runFor(5000);
  const before = comparisons();
  world.clock.runFor(10_000);
  assert.deepEqual(comparisons(), before);
  assert.ok(world.put(hosts[0].machine, "k", "v").ok);
  world.clock.runFor(5000);
  assert.notDeepEqual(comparisons(), before);
});

test(`a sample of repair-sim, with and without encryption (SEED=${SEED})`, FULL_TIER, () => {
  const tally = new Tally();
  for (let seed = SEED; seed < SEED + SAMPLE_SEEDS; seed += 1) {
    const { wrong, message, counts } = runPlan({ seed, without: [], troubleMsMax: TROUBLE_MS });
    assert.equal(wrong, null, `seed ${seed}: ${message}`);
    tally.add(counts);
  }
  assert.ok(tally.counts.has("database replaced"), String(tally));
});

test("a lone member is not healthy while its database file is deleted", () => {
  const { world, hosts } = started({}, 1);
  deleteDatabase(hosts[0]);
  world.clock.runFor(10_000);
  assert.match(healthOf(world, hosts[0]), /^503.*DIRECTORY_GONE.*was deleted.*snapshot save/u);
  assert.match(healthOf(world, hosts[0], "?serializable=true"), /^200/u, "no probe restarts it");
});

test("a damaged member goes on serving until its disk has room for the repair", (t) => {
  const { world, wait, count, hosts } = started();
  const [leader, damaged] = hosts;
  const room = t.mock.getter(replicaOf(damaged)!.storage, "snapshotRoomBytes", () => 1);
  deleteDatabase(damaged);
  world.clock.runFor(LONG_MS);
  assert.equal(count("database replaced"), 0);
  assert.ok(world.put(damaged.machine, "k", "v").ok);
  room.mock.restore();
  assert.ok(wait(() => count("database replaced") > 0));
  assert.ok(world.put(leader.machine, "k", "v").ok);
});

test("a member with a damaged log goes on serving while it could not rejoin", FULL_TIER, () => {
  const config = { snapshotCount: 1000, strictReconfigCheck: false };
  const { world, hosts } = started(config, 3, { walSegmentBytes: 32 * 1024 });
  const [leader, damaged] = hosts;
  // With a fourth voter that never starts, the others have no quorum without the damaged member.
  const addition = encodeMemberAddRequestToBytes({ peerURLs: [peerUrl("new")], isLearner: false });
  assert.ok(world.call(leader.machine, "Cluster/MemberAdd", addition).ok);
  for (let at = 0; at < 20; at += 1) world.put(leader.machine, "k", "x".repeat(5000));
  const { disk } = damaged.machine;
  disk.flip(`data/member/wal/${disk.listSync("data/member/wal")[0]}`, 10_000, 1);
  world.clock.runFor(LONG_MS);
  for (let round = 0; round < 4; round += 1) {
    assert.match(healthOf(world, damaged), /^503.*DAMAGED_FILE/u);
    world.clock.runFor(2200);
  }
  assert.ok(world.put(damaged.machine, "k", "v").ok);
});

test("a lone member reports a damaged page for as long as it has one, and goes on serving", () => {
  const { world, wait, hosts } = started({}, 1);
  const { machine } = hosts[0];
  const get = (target: string): string => {
    let answer = "";
    probe(machine.member!, target, (text) => (answer = text));
    assert.ok(wait(() => answer !== ""));
    return answer;
  };
  // Later writes do not copy the page of the first value, because other pages follow it.
  const value = "x".repeat(5000);
  assert.ok(world.put(machine, "first", `marker${value}`).ok);
  for (let at = 0; at < 10; at += 1) assert.ok(world.put(machine, `k${at}`, value).ok);
  world.clock.runFor(LONG_MS);
  const bytes = contentOf(machine.disk, DATABASE);
  const flip = (): void => {
    for (let at = bytes.indexOf("marker"); at >= 0; at = bytes.indexOf("marker", at + 1)) {
      machine.disk.flip(DATABASE, at, 1);
    }
    world.clock.runFor(LONG_MS);
  };

  flip();
  assert.match(get("/health"), /^503.*DAMAGED_PAGE/u);
  const status = world.call(machine, "Maintenance/Status", new Uint8Array(0));
  assert.ok(status.ok);
  const { errors } = decodeStatusResponse(status.message, 0, status.message.length);
  assert.match(errors.join(), /^DAMAGED_PAGE: /u);
  for (const target of [
    "/livez",
    "/readyz",
    "/health?serializable=true",
    "/health?exclude=DAMAGED_PAGE",
  ]) {
    assert.match(get(target), /^200/u, target);
  }
  assert.ok(world.put(machine, "k", "v").ok);

  flip();
  assert.match(get("/health"), /^200/u);
});

/** Gives the cluster a value that shares no page with the canary, or with later writes. */
function putVictim(world: ClusterWorld, bytes: number): void {
  for (const value of ["n", VICTIM, "n", "n", "n", "n"]) {
    assert.ok(world.put(world.newLeader(), "k", value.padStart(bytes, "v")).ok);
  }
  world.clock.runFor(1500);
}

/** Damages the value of `putVictim` in a running member, and lets a hash find it. */
function damageVictim(world: ClusterWorld, host: RepairHost): void {
  flipValue(host, VICTIM);
  assert.ok(!world.call(host.machine, "Maintenance/HashKV", new Uint8Array(0)).ok);
}

for (const isLeaderWrong of [true, false]) {
  const outcome = isLeaderWrong ? "keeps its data beside a wrong" : "is repaired by a right";
  test(`a member with a damaged leaf ${outcome} leader and its copy`, FULL_TIER, () => {
    const { world, cluster, wait, count, hosts } = started({ selfRepairIntervalMs: 300_000 });
    const [good, leader, away] = hosts;
    away.crash("kill");
    putVictim(world, 3990);
    for (let i = 0; i < 20; i += 1) assert.ok(world.put(good.machine, "k", `${i}`).ok);
    restart(leader, isLeaderWrong ? diverge : () => {});
    restart(good, () => {});
    assert.ok(wait(() => good.isServing && leader.isServing));
    damageVictim(world, good);
    away.start();
    assert.ok(wait(() => away.isServing));
    assert.equal(
      wait(() => count("database replaced") > 0),
      !isLeaderWrong,
    );
    assert.equal(cluster.canaryOf(away), isLeaderWrong ? "wrong" : "right");
    assert.equal(cluster.canaryOf(good), "right");
    assert.equal(good.setAside.has("data/member/damaged/db"), !isLeaderWrong);
  });
}

test("a member serves again if another one fails before its planned repair", FULL_TIER, () => {
  const { world, wait, count, hosts } = started({ selfRepairIntervalMs: 300_000 });
  const [, damaged, away] = hosts;
  putVictim(world, 70_000);
  damaged.onRepair = () => world.clock.defer(() => away.crash("kill"));
  damageVictim(world, damaged);
  assert.ok(wait(() => damaged.isRepairing));
  assert.ok(wait(() => damaged.isServing));
  assert.equal(count("repair refused"), 0, "the process has not exited");
  assert.ok(world.put(world.newLeader(), "k", "with two of three").ok);
  damaged.onRepair = () => {};
  away.start();
  assert.ok(wait(() => replicaOf(damaged)?.store.hasDamage === false));
});

test("a single member starts on a damaged value despite the initial check", FULL_TIER, () => {
  const featureGates = { ...DEFAULT_FEATURE_GATES, InitialCorruptCheck: true };
  const { world, wait, hosts } = started({ featureGates }, 1);
  putVictim(world, 70_000);
  restart(hosts[0], (host) => flipValue(host, VICTIM));
  assert.ok(wait(() => hosts[0].isServing));
});
