import assert from "node:assert/strict";
import { test } from "node:test";
import { parseMetrics } from "../base/metrics/scrape.ts";
import { latency } from "./testing/facts.ts";
import { memberIdOf, vitalsOf } from "./vitals.ts";

const scrape = (slow: number, more = "") =>
  parseMetrics(`etcd_server_id{server_id="a"} 1
etcd_server_has_leader 1
etcd_server_leader_changes_seen_total 9
etcd_server_quota_backend_bytes 2e+09
etcd_debugging_mvcc_db_compaction_last 7
process_start_time_seconds 5
grpc_server_started_total{grpc_method="HashKV"} 4
grpc_server_started_total{grpc_method="Range"} 9
grpc_server_handled_total{grpc_code="OK",grpc_method="HashKV"} 2
grpc_server_handled_total{grpc_code="OutOfRange",grpc_method="HashKV"} 1
etcd_disk_wal_fsync_duration_seconds_bucket{le="1"} 100
etcd_disk_wal_fsync_duration_seconds_bucket{le="2"} ${100 + slow}
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} ${100 + slow}
etcd_disk_wal_fsync_duration_seconds_count ${100 + slow}
etcd_network_peer_round_trip_time_seconds_count{To="b"} 3
etcd_network_active_peers{Local="a",Remote="b"} 1
etcd_network_active_peers{Local="a",Remote="c"} 1
etcd_network_active_peers{Local="a",Remote="d"} 0
etcd_network_peer_received_bytes_total{From="b"} ${slow}
etcd_network_peer_received_bytes_total{From="c"} 50
${more}`);

test("recent durations are those between the two scrapes", () => {
  assert.deepEqual(vitalsOf(scrape(0), scrape(100)), {
    isSkein: false,
    skeinVersion: "",
    hasLeader: true,
    leaderChanges: 8,
    quotaBytes: 2e9,
    compactedAtMs: 7000,
    startedAtMs: 5000,
    runningHashes: 1,
    diskWaitMs: 0,
    advisedIoThreads: 0,
    clusterId: "",
    doubtedCopy: "",
    unsafePeers: [],
    hasKeyReloadFailed: false,
    refusedPrefixes: [],
    walSync: latency([100, 1500, 1990], [200, 1000, 1980]),
    commit: latency(),
    peers: { b: latency([], [3]), c: latency() },
  });
  const { walSync, isSkein, hasLeader } = vitalsOf(
    null,
    scrape(1, "skein_x 1\netcd_server_has_leader 0"),
  );
  assert.equal(walSync.recent.count, 0);
  assert.equal(isSkein, true);
  assert.equal(hasLeader, false);
  assert.equal(memberIdOf(scrape(0)), "a");
});

test("a leader counts only the peers that have answered between the scrapes", () => {
  const after = scrape(1, "etcd_server_is_leader 1");
  assert.deepEqual(Object.keys(vitalsOf(scrape(0), after).peers), ["b"]);
  assert.deepEqual(Object.keys(vitalsOf(null, after).peers), ["b", "c"]);
});

test("a running disk operation counts only if both scrapes find one", () => {
  const at = (seconds: number) => scrape(0, `skein_disk_oldest_operation_age_seconds ${seconds}`);
  assert.equal(vitalsOf(at(2), at(0.5)).diskWaitMs, 2000);
  assert.equal(vitalsOf(at(0), at(0.5)).diskWaitMs, 0);
});

test("one scrape shows the I/O threads that a member asks for", () => {
  assert.equal(vitalsOf(null, scrape(0, "skein_io_threads_advised 4")).advisedIoThreads, 4);
});

test("the copy of a database in doubt is named until the doubt is dismissed", () => {
  const series = String.raw`skein_database_in_doubt{copy="/数 据\\n\"/member/doubted"}`;
  const copy = String.raw`/数 据\n"/member/doubted`;
  assert.equal(vitalsOf(null, scrape(0, `${series} 1`)).doubtedCopy, copy);
  assert.equal(vitalsOf(null, scrape(0, `${series} 0`)).doubtedCopy, "");
});

test("the metrics of a Skein member name its cluster", () => {
  assert.equal(vitalsOf(null, scrape(0, 'skein_cluster_id{cluster_id="c1"} 1')).clusterId, "c1");
});
