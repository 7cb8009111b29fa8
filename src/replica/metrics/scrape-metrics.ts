import type { MetricsRegistry } from "../../base/metrics/registry.ts";

/** Registers the metrics of `/metrics` itself; returns what writes out all metrics, and counts. */
export function countedScrapes(metrics: MetricsRegistry): () => string {
  const scrapes = metrics
    .counters({
      name: "promhttp_metric_handler_requests_total",
      help: "Requests for /metrics that were answered before this one, by status.",
      labels: ["code"],
    })
    .with("200");
  const inFlight = metrics.gauge({
    name: "promhttp_metric_handler_requests_in_flight",
    help: "Answers to /metrics that are being made; they are made one at a time.",
  });
  return () => {
    inFlight.set(1);
    const text = metrics.expose();
    inFlight.set(0);
    scrapes.add(1);
    return text;
  };
}
