import type { Metrics } from "../../platform/metrics.ts";
import type { Replica } from "../replica.ts";

/** Registers the metrics of watchers, under etcd's names. */
export function watchMetrics(metrics: Metrics, replica: Replica): void {
  const { watch } = replica.service;
  const register = (
    type: "gauge" | "counter",
    name: string,
    help: string,
    read: () => number,
  ): void => metrics.sampled({ name: `etcd_debugging_mvcc_${name}`, help, type }, read);
  register("gauge", "watch_stream_total", "Open calls of Watch.", () => watch.streams);
  register("gauge", "watcher_total", "Watchers on all streams.", () => watch.hub.watchers);
  register(
    "gauge",
    "slow_watcher_total",
    "Watchers that are behind the current revision.",
    () => watch.hub.slowWatchers,
  );
  register("counter", "events_total", "Events that went out to watchers.", () => watch.eventsSent);
  register(
    "gauge",
    "pending_events_total",
    "Events that wait to go out to watchers.",
    () => replica.store.currentRevision - watch.hub.position,
  );
}
