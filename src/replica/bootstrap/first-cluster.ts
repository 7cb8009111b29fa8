import type { Platform } from "../../platform/platform.ts";
import { walExists } from "../../storage/wal/wal.ts";
import type { MemberConfig } from "../config.ts";
import { StartError } from "../start-error.ts";
import { firstClusterError } from "./own-urls.ts";
import {
  type Asking,
  asWritten,
  needsResolving,
  type Resolved,
  resolveUrls,
} from "./resolved-urls.ts";
import { srvCluster } from "./srv-cluster.ts";

/**
 * Completes the configuration of a member without a log with the members of its first cluster,
 * which DNS may have to name. A member that has a log asks nobody: its members are in there.
 * @throws StartError by rejection.
 */
export function firstCluster(
  platform: Asking & Pick<Platform, "disk">,
  config: MemberConfig,
): Promise<MemberConfig> {
  const hasLog = walExists({ disk: platform.disk, dir: config.walDir });
  return hasLog ? Promise.resolve(config) : fetchCluster(platform, config);
}

/**
 * Completes the configuration with the members that DNS names, if it is so configured. Also checks
 * what only DNS can tell: whether the URLs of this member lead to where the cluster expects it.
 * @throws StartError by rejection.
 */
export async function fetchCluster(platform: Asking, config: MemberConfig): Promise<MemberConfig> {
  const isAsked = config.discoverySrv !== "";
  const initialCluster = isAsked ? await srvCluster(platform, config) : config.initialCluster;
  const known = { ...config, initialCluster };
  // The URLs of a member that joins were given when it was added.
  if (config.initialClusterState === "existing") return known;
  const advertised = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const own = initialCluster.find(({ name }) => name === config.name)?.peerUrls ?? [];
  const isDoubtful = needsResolving(advertised, own);
  // Everything that needs no DNS was checked when the flags were read.
  if (!isAsked && !isDoubtful) return known;
  const cluster = { name: config.name, advertised, cluster: initialCluster };
  const resolved = await new Promise<Resolved | Error>((resolve) => {
    if (isDoubtful) resolveUrls(platform, [...advertised, ...own], resolve);
    else resolve(asWritten);
  });
  const error = firstClusterError(cluster, resolved);
  if (error === null) return known;
  throw new StartError(
    error,
    "The peer URLs of this member have to lead to the same addresses in --initial-cluster (or " +
      "DNS) and in --initial-advertise-peer-urls.",
  );
}
