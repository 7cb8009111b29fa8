import { isBefore, type Obstacle, oldestPeerVersion, peerObstacle } from "../../base/old-etcd.ts";
import type { Platform } from "../../platform/platform.ts";
import { tryUrls } from "../../replica/bootstrap/try-urls.ts";
import { StartError } from "../../replica/start-error.ts";
import type { InitialMember, MemberConfig } from "../../replica/config.ts";
import type { StartState } from "../../replica/storage/open-log.ts";
import { UNDECIDED_VERSION } from "../../state/membership/emulated-version.ts";
import type { Membership } from "../../state/membership/membership.ts";

/** A peer that hangs delays the start by this much. The transport refuses it later if need be. */
const VERSION_MS = 1000;

/** The other members, unless the cluster version shows that none of them is too old. */
export function peersToCheck(
  replica: { membership: Membership; start: Pick<StartState, "memberId" | "joining"> },
  { servesV2, name, initialCluster }: Pick<MemberConfig, "servesV2" | "name" | "initialCluster">,
): readonly InitialMember[] {
  const { membership, start } = replica;
  const version = membership.clusterVersion ?? UNDECIDED_VERSION;
  if (!isBefore(version, oldestPeerVersion(servesV2 === true))) return [];
  // The members of a new cluster start together, and would only wait for each other.
  if (version === UNDECIDED_VERSION && start.joining === null && !servesV2) return [];
  const members = start.joining?.members ?? membership.list();
  if (members.length === 0) return initialCluster.filter((each) => each.name !== name);
  return members.filter(({ id }) => id !== start.memberId);
}

/**
 * Asks `peers` for their versions, so that a start beside an etcd that is too old ends with a
 * remedy. `done` gets that error or null. There must be at least one peer.
 */
export function checkPeerReleases(
  platform: Pick<Platform, "clock" | "network">,
  peers: readonly InitialMember[],
  servesV2: boolean,
  done: (error: StartError | null) => void,
): void {
  const found: (Obstacle | null)[] = [];
  for (const { name, peerUrls: urls } of peers) {
    const request = { urls, method: "GET", path: "/version", timeoutMs: VERSION_MS } as const;
    tryUrls(platform, request, serverVersionOf, (version) => {
      found.push(version === null ? null : peerObstacle(name || urls[0], version, servesV2));
      if (found.length < peers.length) return;
      const obstacle = found.find((each) => each !== null);
      done(obstacle === undefined ? null : new StartError(obstacle.message, obstacle.remedy));
    });
  }
}

function serverVersionOf({ body }: { readonly body: Uint8Array }): string | null {
  return /"etcdserver":"(\d+\.\d+\.\d+)/u.exec(new TextDecoder().decode(body))?.[1] ?? null;
}
