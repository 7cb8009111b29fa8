import type { Counter, Gauge, Histogram, Metrics } from "../../platform/metrics.ts";

/** etcd's bucket bounds, in seconds. */
const ROUND_TRIP_BUCKETS = Array.from({ length: 16 }, (_, power) => 0.0001 * 2 ** power);
const SNAPSHOT_BUCKETS = Array.from({ length: 10 }, (_, power) => 0.1 * 2 ** power);

/** The metrics for one direction between two members. */
export interface Traffic {
  readonly bytes: Counter;
  readonly failures: Counter;
  /** A Raft snapshot transfer begins. Exactly one `snapshotEnded` must follow. */
  snapshotBegan(): void;
  readonly snapshotSaved?: SnapshotSaved;
  snapshotEnded(hasArrived: boolean, durationMs: number): void;
}

/** The series of one peer, cached so that a message needs no lookup by label. */
export interface PeerSeries {
  readonly sent: Traffic;
  readonly received: Traffic;
  readonly active: Gauge;
  readonly disconnects: Counter;
  readonly roundTrips: Histogram;
}

/** Returns the series of member `remote`. Series are never removed, so pass known members only. */
export type PeerMetrics = (local: bigint, remote: bigint) => PeerSeries;

/** Registers the metrics of the connections between members, under etcd's names. */
export function registerPeerMetrics(metrics: Metrics): PeerMetrics {
  const sent = registerTraffic(metrics, "send", "sent", "To");
  const received = registerTraffic(metrics, "receive", "received", "From");
  const snapshotSaved = registerSavedSnapshots(metrics);
  const active = metrics.gauges({
    name: "etcd_network_active_peers",
    help: "1 while the other member can be reached, else 0.",
    labels: ["Local", "Remote"],
  });
  const disconnects = metrics.counters({
    name: "etcd_network_disconnected_peers_total",
    help: "How often contact with the other member was lost.",
    labels: ["Local", "Remote"],
  });
  const roundTrips = metrics.histograms({
    name: "etcd_network_peer_round_trip_time_seconds",
    help: "Time from a probe to its answer.",
    labels: ["To"],
    buckets: ROUND_TRIP_BUCKETS,
  });
  const known = new Map<bigint, PeerSeries>();
  return (local, remote) => {
    const own = local.toString(16);
    const id = remote.toString(16);
    const series = known.get(remote) ?? {
      sent: sent(id),
      received: { ...received(id), snapshotSaved },
      active: active.with(own, id),
      disconnects: disconnects.with(own, id),
      roundTrips: roundTrips.with(id),
    };
    known.set(remote, series);
    return series;
  };
}

function registerTraffic(
  metrics: Metrics,
  verb: "send" | "receive",
  done: "sent" | "received",
  label: "To" | "From",
): (id: string) => Traffic {
  const peer = `etcd_network_peer_${done}`;
  const snapshot = `etcd_network_snapshot_${verb}`;
  const labels = [label];
  const counters = (name: string, help: string) => metrics.counters({ name, help, labels });
  const bytes = counters(`${peer}_bytes_total`, `Bytes of messages and Raft snapshots ${done}.`);
  const failures = counters(`${peer}_failures_total`, `Messages that could not be ${done}.`);
  const arrived = counters(`${snapshot}_success`, `Raft snapshots ${done} to their end.`);
  const lost = counters(`${snapshot}_failures`, "Raft snapshots that broke off or were refused.");
  const inFlight = metrics.gauges({
    name: `${snapshot}_inflights_total`,
    help: `Raft snapshots that are being ${done} now.`,
    labels,
  });
  const durations = metrics.histograms({
    name: `${snapshot}_total_duration_seconds`,
    help: `Time that it took to ${verb} a Raft snapshot.`,
    labels,
    buckets: SNAPSHOT_BUCKETS,
  });
  return (id) => {
    let snapshots = 0;
    return {
      bytes: bytes.with(id),
      failures: failures.with(id),
      snapshotBegan: () => {
        snapshots += 1;
        inFlight.with(id).set(snapshots);
      },
      snapshotEnded: (hasArrived, durationMs) => {
        snapshots -= 1;
        inFlight.with(id).set(snapshots);
        (hasArrived ? arrived : lost).with(id).add(1);
        if (hasArrived) durations.with(id).observe(durationMs / 1000);
        else failures.with(id).add(1);
      },
    };
  };
}

/** Records how long it took to save a received Raft snapshot: in total, and for the last sync. */
type SnapshotSaved = (wholeMs: number, syncMs: number) => void;

/** Registers the histograms for saving received Raft snapshots. */
function registerSavedSnapshots(metrics: Metrics): SnapshotSaved {
  const whole = metrics.histogram({
    name: "etcd_snap_db_save_total_duration_seconds",
    help: "Seconds from the first byte of each received Raft snapshot until it was durable.",
    buckets: Array.from({ length: 10 }, (_, power) => 0.1 * 2 ** power),
  });
  const sync = metrics.histogram({
    name: "etcd_snap_db_fsync_duration_seconds",
    help: "Seconds that the last sync of each received Raft snapshot took.",
    buckets: Array.from({ length: 14 }, (_, power) => 0.001 * 2 ** power),
  });
  return (wholeMs, syncMs) => {
    whole.observe(wholeMs / 1000);
    sync.observe(syncMs / 1000);
  };
}
