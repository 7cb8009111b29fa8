import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { MetricsRegistry } from "../../../src/base/metrics/registry.ts";
import { sendRequest } from "../../../src/consensus/transport/http-client.ts";
import { identityFields } from "../../../src/consensus/transport/identity.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { startMember } from "../../../src/member/member.ts";
import type { Platform } from "../../../src/platform/platform.ts";
import {
  encodeMemberAddRequestToBytes,
  encodeMemberPromoteRequestToBytes,
  encodeMemberRemoveRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

function started() {
  const world = new ClusterWorld(5, 3, { config: { snapshotCatchupEntries: 2 } });
  const context = new Map<string, { platform: Platform; config: MemberConfig }>();
  world.tuning = {
    beforeRun: (_replica, { platform, config }, run) => {
      context.set(config.name, { platform, config });
      run();
    },
  };
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  world.clock.runFor(6000);
  const other = world.machines.find((machine) => machine !== leader)!;
  return { world, leader, other, context };
}

/** The value of the first series `etcd_<name>` that has `label`; NaN when there is none. */
function read(from: Machine | MetricsRegistry, name: string, label = ""): number {
  const text = from instanceof MetricsRegistry ? from.expose() : from.member!.metricsText();
  const isIt = (line: string): boolean => line.startsWith(`etcd_${name}`) && line.includes(label);
  return Number(text.split("\n").find(isIt)?.split(" ").at(-1));
}

const idOf = ({ member }: Machine): string => member!.replica.start.memberId.toString(16);

function leaveBehind(world: ClusterWorld, late: Machine): void {
  world.kill(late, "kill");
  for (let i = 0; i < 30; i += 1) assert.ok(world.put(world.leader!, "k", "x".repeat(5000)).ok);
  world.clock.runFor(1000);
}

test("both ends count the bytes, and a dead peer shows", () => {
  const { world, leader, other } = started();
  const id = idOf(other);
  world.put(leader, "k", "x".repeat(100_000));
  world.clock.runFor(50);
  const sent = read(leader, "network_peer_sent_bytes_total", id);
  assert.ok(sent > 100_000);
  assert.ok(Math.abs(read(other, "network_peer_received_bytes_total", idOf(leader)) - sent) < 100);
  assert.ok(read(leader, "network_peer_round_trip_time_seconds_count", id) > 0);
  const contact = (): number[] =>
    ["active_peers", "disconnected_peers_total"].map((name) => read(leader, `network_${name}`, id));
  const [active, lost] = contact();
  assert.equal(active, 1);
  const failures = read(leader, "network_peer_sent_failures_total", id);
  world.kill(other, "kill");
  world.clock.runFor(10_000);
  assert.deepEqual(contact(), [0, lost! + 1]);
  assert.ok(read(leader, "network_peer_sent_failures_total", id) > failures);
});

test("bad posts count for members, and make no label for strangers", () => {
  const { world, leader, other } = started();
  const { start } = other.member!.replica;
  const from = { clock: world.clock, network: world.network.host("x") };
  for (const memberId of [start.memberId, 0xbadn]) {
    const fields = identityFields({
      ...start,
      memberId,
      serverVersion: "3.7.1",
      peerUrls: [peerUrl("x")],
    });
    const post = { url: peerUrl(leader.name), fields, body: Uint8Array.of(255), timeoutMs: 500 };
    for (const path of ["/raft", "/raft/snapshot"])
      sendRequest(from, { ...post, method: "POST", path }, () => {});
  }
  world.clock.runFor(1000);
  assert.equal(read(leader, "network_peer_received_failures_total", idOf(other)), 2);
  assert.equal(read(leader, "network_snapshot_receive_failures", idOf(other)), 1);
  assert.doesNotMatch(leader.member!.metricsText(), /"bad"/u);
});

test("a leader that stands still: late heartbeats, slow and lost read indexes", () => {
  const { world, leader, other } = started();
  const counts = (): number[] => [
    read(leader, "server_heartbeat_send_failures_total"),
    read(other, "server_slow_read_indexes_total"),
    read(other, "server_read_indexes_failed_total"),
  ];
  world.get(other, "k");
  assert.deepEqual(counts(), [0, 0, 0]);
  world.stall(leader);
  world.clock.startTimer(700, () => world.resume(leader));
  world.get(other, "k");
  world.clock.runFor(500);
  assert.deepEqual(counts(), [2, 1, 0]);
  world.stall(leader);
  world.get(other, "k");
  assert.equal(counts()[2], 1);
});

test("promotions count at the leader, whoever was asked", () => {
  const { world, leader, other } = started();
  const add = encodeMemberAddRequestToBytes({ peerURLs: [peerUrl("m3")], isLearner: true });
  assert.ok(world.call(leader, "Cluster/MemberAdd", add).ok);
  const { id } = leader.member!.replica.membership.list().find(({ isLearner }) => isLearner)!;
  const request = encodeMemberPromoteRequestToBytes({ id });
  assert.ok(!world.call(other, "Cluster/MemberPromote", request).ok);
  world.join(world.newMachine());
  world.clock.runFor(6000);
  assert.ok(world.call(other, "Cluster/MemberPromote", request).ok);
  assert.equal(read(leader, "server_learner_promote_failures", "in sync with leader"), 1);
  assert.equal(read(leader, "server_learner_promote_successes"), 1);
  assert.equal(read(other, "server_learner_promote_successes"), 0);
});

test("metrics show a Raft snapshot while it is sent, received and installed", () => {
  const { world, leader, other } = started();
  const id = idOf(other);
  leaveBehind(world, other);
  const sent = read(leader, "network_snapshot_send_success", id) || 0;
  world.start([other]);
  const shows = (name: string): boolean =>
    world.clock.runUntil(() => read(other, name) === 1, 2000);
  assert.ok(shows("network_snapshot_receive_inflights_total"));
  assert.equal(read(leader, "network_snapshot_send_inflights_total", id), 1);
  assert.equal(read(other, "server_snapshot_apply_in_progress_total"), 0);
  assert.ok(shows("server_snapshot_apply_in_progress_total"));
  world.clock.runFor(1000);
  assert.equal(read(leader, "network_snapshot_send_inflights_total", id), 0);
  assert.equal(read(leader, "network_snapshot_send_success", id), sent + 1);
});

test("a received state is still counted when the member has opened itself anew", async () => {
  const { world, other, context } = started();
  leaveBehind(world, other);
  const { platform, config } = context.get(other.name)!;
  const metrics = new MetricsRegistry();
  const anew = { clock: world.clock, disk: other.disk, network: world.network.host(other.name) };
  const starting = startMember(
    { ...config, listenClientUrls: [] },
    { ...platform, ...anew, metrics },
  );
  for (let step = 0; step < 300; step += 1) {
    world.clock.runFor(10);
    await setImmediate();
  }
  assert.equal((await starting).status().revision, 31);
  assert.equal(read(metrics, "network_snapshot_receive_success"), 1);
  assert.equal(read(metrics, "network_snapshot_receive_total_duration_seconds_count"), 1);
  assert.equal(read(metrics, "network_snapshot_receive_inflights_total"), 0);
  assert.equal(read(metrics, "snap_db_save_total_duration_seconds_count"), 1);
  assert.equal(read(metrics, "snap_db_fsync_duration_seconds_count"), 1);
});

test("a leader that is removed shows as a change of the leader, and as a former member", () => {
  const { world, leader, other } = started();
  const remote = `Remote="${idOf(leader)}"`;
  const seen = (): number[] => [
    read(other, "server_leader_changes_seen_total"),
    read(other, "network_known_peers", remote),
  ];
  assert.deepEqual(seen(), [1, 1]);
  const request = encodeMemberRemoveRequestToBytes({ id: leader.member!.replica.start.memberId });
  assert.ok(world.call(other, "Cluster/MemberRemove", request).ok);
  assert.deepEqual(seen(), [2, 0]);
});

test("no metric reads the database after an install has closed it", (t) => {
  const { world, other } = started();
  leaveBehind(world, other);
  world.start([other]);
  const { backend } = other.member!.replica.storage;
  // The page cache hides most such reads; one that reaches the closed file ends the process.
  const close = t.mock.method(backend, "close");
  const get = backend.get.bind(backend);
  backend.get = (...args) => {
    assert.equal(close.mock.callCount(), 0, "read after close");
    return get(...args);
  };
  world.clock.runFor(3000);
  assert.equal(close.mock.callCount(), 1);
  assert.equal(other.member!.replica.store.currentRevision, 31);
});
