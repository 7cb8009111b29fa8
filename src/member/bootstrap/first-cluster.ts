import { comparableUrl } from "../../base/address.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { StartError } from "../../replica/start-error.ts";
import { firstClusterError } from "./own-urls.ts";
import { type DnsPlatform, needsResolving, type Resolved, resolveUrls } from "./resolved-urls.ts";
import { srvCluster } from "./srv-cluster.ts";

/** Whether a member without a WAL needs `fetchCluster`, for discovery or for DNS. */
export function needsLookup(config: MemberConfig): boolean {
  if (config.discoverySrv !== "" || config.discoverCluster !== undefined) return true;
  const advertised = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const own = config.initialCluster.find(({ name }) => name === config.name)?.peerUrls ?? [];
  return config.initialClusterState === "new" && needsResolving(advertised, own);
}

/**
 * Fills in the initial cluster by discovery, if so configured. Also checks that the advertised
 * peer URLs resolve to this member's addresses in that cluster.
 * @throws StartError by rejection.
 */
export async function fetchCluster(
  platform: DnsPlatform,
  config: MemberConfig,
): Promise<MemberConfig> {
  const discovered =
    config.discoverySrv === ""
      ? await config.discoverCluster?.(platform.logger)
      : await srvCluster(platform, config);
  const usesDiscovery = discovered !== undefined;
  const initialCluster = discovered ?? config.initialCluster;
  const known = { ...config, initialCluster };
  // The URLs of a member that joins were given when it was added.
  if (config.initialClusterState === "existing") return known;
  const advertised = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const own = initialCluster.find(({ name }) => name === config.name)?.peerUrls ?? [];
  const needsDns = needsResolving(advertised, own);
  // Everything that needs no DNS was checked when the flags were read.
  if (!usesDiscovery && !needsDns) return known;
  const cluster = { name: config.name, advertised, cluster: initialCluster };
  const resolved = await new Promise<Resolved | Error>((resolve) => {
    if (needsDns) resolveUrls(platform, [...advertised, ...own], resolve);
    else resolve(comparableUrl);
  });
  const error = firstClusterError(cluster, resolved);
  if (error === null) return known;
  throw new StartError(
    error,
    "The peer URLs of this member have to lead to the same addresses in --initial-cluster (or " +
      "DNS) and in --initial-advertise-peer-urls.",
  );
}
