import type { Counter, Gauge, Histogram, Metrics } from "../../platform/metrics.ts";
import { registerSavedStates, type StateSaved } from "./saved-snapshots.ts";

/** Seconds, doubling, as etcd's. */
const ROUND_TRIP_BUCKETS = Array.from({ length: 16 }, (_, power) => 0.0001 * 2 ** power);
const STATE_BUCKETS = Array.from({ length: 10 }, (_, power) => 0.1 * 2 ** power);

/** What is counted of one direction between two members. */
export interface Traffic {
  readonly bytes: Counter;
  readonly failures: Counter;
  /** A whole state is on its way; `stateEnded` has to follow, once. */
  stateBegan(): void;
  readonly stateSaved?: StateSaved;
  stateEnded(hasArrived: boolean, durationMs: number): void;
}

/** The series of one other member. They are kept, so that no message needs a look-up by label. */
export interface PeerSeries {
  readonly sent: Traffic;
  readonly received: Traffic;
  readonly active: Gauge;
  readonly disconnects: Counter;
  readonly roundTrips: Histogram;
}

/** Gives the series of member `remote`. They stay for ever, so callers must not choose the id. */
export type PeerMetrics = (local: bigint, remote: bigint) => PeerSeries;

/** Registers the metrics of the connections between members, under etcd's names. */
export function registerPeerMetrics(metrics: Metrics): PeerMetrics {
  const sent = registerTraffic(metrics, "send", "sent", "To");
  const received = registerTraffic(metrics, "receive", "received", "From");
  const stateSaved = registerSavedStates(metrics);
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
    const [own, id] = [local.toString(16), remote.toString(16)];
    const series = known.get(remote) ?? {
      sent: sent(id),
      received: { ...received(id), stateSaved },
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
  const [peer, state] = [`etcd_network_peer_${done}`, `etcd_network_snapshot_${verb}`];
  const labels = [label];
  const counters = (name: string, help: string) => metrics.counters({ name, help, labels });
  const bytes = counters(`${peer}_bytes_total`, `Bytes of messages and whole states ${done}.`);
  const failures = counters(`${peer}_failures_total`, `Messages that could not be ${done}.`);
  const arrived = counters(`${state}_success`, `Whole states ${done} to their end.`);
  const lost = counters(`${state}_failures`, "Whole states that broke off or were refused.");
  const inFlight = metrics.gauges({
    name: `${state}_inflights_total`,
    help: `Whole states that are being ${done} now.`,
    labels,
  });
  const durations = metrics.histograms({
    name: `${state}_total_duration_seconds`,
    help: `Time that it took to ${verb} a whole state.`,
    labels,
    buckets: STATE_BUCKETS,
  });
  return (id) => {
    let states = 0;
    return {
      bytes: bytes.with(id),
      failures: failures.with(id),
      stateBegan: () => {
        states += 1;
        inFlight.with(id).set(states);
      },
      stateEnded: (hasArrived, durationMs) => {
        states -= 1;
        inFlight.with(id).set(states);
        (hasArrived ? arrived : lost).with(id).add(1);
        if (hasArrived) durations.with(id).observe(durationMs / 1000);
        else failures.with(id).add(1);
      },
    };
  };
}
