import type { Histogram, Metrics } from "../../platform/metrics.ts";
import type { Replica } from "../replica.ts";

/** Bounds of the times to live, seconds: doubling, as etcd's. */
const TTL_BUCKETS = Array.from({ length: 24 }, (_, at) => 2 ** at);

/** The histogram of the times to live that are granted. */
export function leaseTtls(metrics: Metrics): Histogram {
  return metrics.histogram({
    name: "etcd_debugging_lease_ttl_total",
    help: "Seconds that each lease was granted for.",
    buckets: TTL_BUCKETS,
  });
}

/** Registers the metrics of leases, under etcd's names. */
export function registerLeaseMetrics(metrics: Metrics, { lessor, service }: Replica): void {
  const counter = (name: string, help: string, read: () => number): void =>
    metrics.sampled({ name, help, type: "counter" }, read);
  const { expiry } = service.leases;
  counter("etcd_debugging_lease_granted_total", "Leases that were granted.", () => lessor.granted);
  counter("etcd_debugging_lease_revoked_total", "Leases that were revoked.", () => lessor.revoked);
  counter(
    "etcd_debugging_lease_renewed_total",
    "Keep-alives that this member served while it led.",
    () => lessor.renewed,
  );
  counter(
    "etcd_debugging_server_lease_expired_total",
    "Leases whose time ran out.",
    () => expiry.expired,
  );
}
