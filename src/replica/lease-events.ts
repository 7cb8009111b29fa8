import type { LeaseEvents } from "../state/apply/lease-entries.ts";
import type { Membership } from "../state/membership/membership.ts";
import type { Metrics } from "../platform/metrics.ts";
import type { Service } from "../service/service.ts";
import { compareVersions, parseVersion } from "../storage/schema/version.ts";
import type { MemberConfig } from "./config.ts";
import { exponentialBuckets } from "./metrics/disk-metrics.ts";

/** The first cluster version in which etcd persists lease checkpoints. */
const CHECKPOINTS_STORED_FROM = { major: 3, minor: 6 };

/** The parts of a replica that lease events use. */
export interface LeaseEventsParts {
  readonly metrics: Metrics;
  readonly config: MemberConfig;
  readonly membership: Membership;
  readonly service: () => Service;
}

/** The side effects of applied lease entries. */
export function leaseEvents({
  metrics,
  config,
  membership,
  service,
}: LeaseEventsParts): LeaseEvents {
  const ttls = metrics.histogram({
    name: "etcd_debugging_lease_ttl_total",
    help: "The TTL of each granted lease, in seconds.",
    buckets: exponentialBuckets(1, 2, 24),
  });
  return {
    onLeaseGranted: (ttlSeconds) => ttls.observe(ttlSeconds),
    onLeaseRevoked: (id) => service().leases.keepAlives.leaseRevoked(id),
    storesCheckpoints: () => {
      const { clusterVersion } = membership;
      const version = clusterVersion === null ? null : parseVersion(clusterVersion);
      if (config.featureGates.LeaseCheckpointPersist || version === null) return true;
      return compareVersions(version, CHECKPOINTS_STORED_FROM) >= 0;
    },
  };
}
