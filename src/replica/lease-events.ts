import type { LeaseEvents } from "../state/apply/lease-entries.ts";
import type { Membership } from "../state/membership/membership.ts";
import type { Metrics } from "../platform/metrics.ts";
import type { Service } from "../service/service.ts";
import { compareVersions, parseVersion } from "../storage/schema/version.ts";
import type { MemberConfig } from "./config.ts";
import { leaseTtls } from "./metrics/lease-metrics.ts";

/** From this version of a cluster on checkpoints of leases are stored (etcd). */
const CHECKPOINTS_STORED_FROM = { major: 3, minor: 6 };

/** What the events of leases need of a member. */
export interface LeaseEventsParts {
  readonly metrics: Metrics;
  readonly config: MemberConfig;
  readonly membership: Membership;
  readonly service: Service;
}

/** What follows from applied entries about leases, beside their results. */
export function leaseEvents({
  metrics,
  config,
  membership,
  service,
}: LeaseEventsParts): LeaseEvents {
  const ttls = leaseTtls(metrics);
  return {
    onLeaseGranted: (ttlSeconds) => ttls.observe(ttlSeconds),
    onLeaseRevoked: (id) => service.leases.keepAlives.leaseRevoked(id),
    storesCheckpoints: () => {
      const { clusterVersion } = membership;
      const version = clusterVersion === null ? null : parseVersion(clusterVersion);
      if (config.featureGates.LeaseCheckpointPersist || version === null) return true;
      return compareVersions(version, CHECKPOINTS_STORED_FROM) >= 0;
    },
  };
}
