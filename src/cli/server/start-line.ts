import { availableParallelism } from "node:os";
import { durationText } from "../../base/units.ts";
import type { LogFields } from "../../platform/logger.ts";
import type { MemberConfig, MemberUrl } from "../../replica/config.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";
import { ownVersion } from "./versions.ts";

/** The effective settings, under the field names of etcd's "starting an etcd server". */
export function startFields(config: MemberConfig): LogFields {
  const texts = (urls: readonly MemberUrl[]): string[] => urls.map((url) => url.text);
  return {
    "skein-version": ownVersion(),
    "etcd-version": EMULATED_VERSION,
    "node-version": process.version,
    "max-cpu-available": availableParallelism(),
    name: config.name,
    "data-dir": config.dataDir,
    "wal-dir": config.walDir,
    "member-dir": `${config.dataDir}/member`,
    "force-new-cluster": config.forceNewCluster,
    "heartbeat-interval": durationText(config.heartbeatIntervalMs),
    "election-timeout": durationText(config.electionTimeoutMs),
    "initial-election-tick-advance": config.initialElectionTickAdvance,
    "snapshot-count": config.snapshotCount,
    "max-wals": config.maxWals,
    "max-snapshots": config.maxSnapshots,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
    "initial-advertise-peer-urls": texts(config.initialAdvertisePeerUrls),
    "listen-peer-urls": texts(config.listenPeerUrls),
    "advertise-client-urls": texts(config.advertiseClientUrls),
    "listen-client-urls": texts(config.listenClientUrls),
    "listen-metrics-urls": texts(config.listenMetricsUrls),
    cors: config.cors.length === 0 ? ["*"] : config.cors,
    "host-whitelist": config.hostWhitelist,
    "initial-cluster": config.initialCluster
      .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
      .join(","),
    "initial-cluster-state": config.initialClusterState,
    "initial-cluster-token": config.initialClusterToken,
    "quota-backend-bytes": config.quotaBackendBytes,
    "max-request-bytes": config.maxRequestBytes,
    "max-concurrent-streams": config.maxConcurrentStreams,
    "pre-vote": config.preVote,
    "feature-gates": Object.entries(config.featureGates)
      .map((gate) => gate.join("="))
      .join(","),
    "initial-corrupt-check": config.featureGates.InitialCorruptCheck,
    "corrupt-check-time-interval": durationText(config.corruptCheckTimeMs),
    "compact-check-time-interval": durationText(config.compactHashCheckTimeMs),
    "auto-compaction-mode": config.autoCompaction.mode === "revision" ? "revision" : "periodic",
    "auto-compaction-retention": retentionText(config),
    "max-learners": config.maxLearners,
    "max-cluster-version": config.maxClusterVersion,
    "v2-deprecation": "write-only",
  };
}

function retentionText({ autoCompaction }: MemberConfig): string {
  if (autoCompaction.mode === "revision") return String(autoCompaction.retentionRevisions);
  return durationText(autoCompaction.mode === "off" ? 0 : autoCompaction.retentionMs);
}
