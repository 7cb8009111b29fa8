import type { Membership } from "../../state/membership/membership.ts";
import { sendRequest } from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  compareVersions,
  isLowerVersion,
  isPreviousMinor,
  OLDEST_VERSION,
  OWN_VERSION,
  parseVersion,
  type Version,
  versionText,
} from "../../storage/schema/version.ts";
import type { MemberConfig } from "../config.ts";

/** How often the leader polls the members' versions, as in etcd. */
const INTERVAL_MS = 4000;
const RESPONSE_TIMEOUT_MS = 3000;

export interface VersionMonitorOptions {
  readonly platform: Platform;
  readonly membership: Membership;
  readonly memberId: bigint;
  /** The version of etcd that this member speaks. */
  readonly ownVersion: string;
  readonly config: Pick<MemberConfig, "maxClusterVersion">;
  readonly isLeader: () => boolean;
  /** Proposes the version of the cluster. */
  readonly propose: (version: string) => void;
}

/**
 * The highest allowed cluster version: --max-cluster-version if set. Otherwise a new cluster gets
 * Skein's version, and an existing one keeps its own, so that a rollback to etcd stays possible.
 */
export function versionCeiling(
  { maxClusterVersion }: VersionMonitorOptions["config"],
  present: Version | null,
): Version {
  if (maxClusterVersion !== "") return parseVersion(`${maxClusterVersion}.0`)!;
  return present === null || compareVersions(present, OLDEST_VERSION) === 0 ? OWN_VERSION : present;
}

/**
 * On the leader, raises the cluster version to the lowest version of any member, up to
 * `versionCeiling`. While a downgrade is enabled, it lowers the version to the target instead.
 *
 * A downgrade is complete when all members run the target release. The leader is then an older
 * etcd, so Skein never has to complete one.
 */
export class VersionMonitor {
  readonly #options: VersionMonitorOptions;
  #polledMs = Number.NEGATIVE_INFINITY;
  #hasLoggedCeiling = false;

  constructor(options: VersionMonitorOptions) {
    this.#options = options;
  }

  /** Call once per tick. */
  tick(): void {
    const { platform, membership, isLeader } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (nowMs - this.#polledMs < INTERVAL_MS || !isLeader()) return;
    const members = membership.list();
    // A single member gives its cluster the first version as it starts.
    if (members.length < 2 && membership.clusterVersion === null) return;
    this.#polledMs = nowMs;
    if (this.#isFinal()) return;
    const known: (Version | null)[] = [];
    for (const { id, peerUrls } of members) {
      const found = (version: Version | null): void => {
        if (known.push(version) === members.length) this.#decide(known);
      };
      if (id === this.#options.memberId) found(parseVersion(this.#options.ownVersion));
      else this.#sendRequest(peerUrls, found);
    }
  }

  /** True if no answer could change the cluster's version, which never exceeds this member's. */
  #isFinal(): boolean {
    const { clusterVersion, downgradeTarget } = this.#options.membership;
    if (clusterVersion === null || downgradeTarget !== null) return false;
    return !isLowerVersion(clusterVersion, this.#options.ownVersion);
  }

  /** Requests a member's version, trying each of its URLs. */
  #sendRequest([url, ...rest]: readonly string[], found: (version: Version | null) => void): void {
    if (url === undefined) {
      found(null);
      return;
    }
    const request = {
      url,
      method: "GET",
      path: "/version",
      timeoutMs: RESPONSE_TIMEOUT_MS,
    } as const;
    sendRequest(this.#options.platform, request, (answer) => {
      const text = answer?.status === 200 ? new TextDecoder().decode(answer.body) : "";
      const version = parseVersion(/"etcdserver":"([^"]*)"/u.exec(text)?.[1] ?? "");
      if (version === null) this.#sendRequest(rest, found);
      else found(version);
    });
  }

  #decide(known: readonly (Version | null)[]): void {
    const { membership, config, isLeader, propose } = this.#options;
    if (!isLeader()) return;
    const versions = known.filter((version) => version !== null);
    const { clusterVersion } = membership;
    const present = clusterVersion === null ? null : parseVersion(clusterVersion)!;
    if (versions.length < known.length) {
      if (present === null) propose(versionText(OLDEST_VERSION));
      return;
    }
    const possible = lowestOf(versions);
    if (present !== null && membership.downgradeTarget !== null) {
      this.#lower(present, possible, parseVersion(membership.downgradeTarget)!);
      return;
    }
    const next = lowestOf([possible, versionCeiling(config, present)]);
    if (present === null || compareVersions(next, present) > 0) propose(versionText(next));
    else if (compareVersions(possible, present) > 0) this.#logCeiling(present, possible);
  }

  #lower(present: Version, lowestServer: Version, target: Version): void {
    const { platform, propose } = this.#options;
    if (compareVersions(present, target) === 0) return;
    if (isPreviousMinor(target, present) && isPreviousMinor(target, lowestServer)) {
      propose(versionText(target));
      return;
    }
    const from = isPreviousMinor(target, present) ? "minimal-server-version" : "cluster-version";
    platform.logger.log("error", `Cannot downgrade from ${from} to downgrade-target`, {
      "downgrade-target": versionText(target),
      "cluster-version": versionText(present),
      "minimal-server-version": versionText(lowestServer),
      remedy: "Cancel the downgrade. Members must run the release directly above the target.",
    });
  }

  #logCeiling(present: Version, { major, minor }: Version): void {
    if (this.#hasLoggedCeiling) return;
    this.#hasLoggedCeiling = true;
    this.#options.platform.logger.log("info", "the cluster keeps its version", {
      "cluster-version": versionText(present),
      remedy: `To raise it for good, give all members --max-cluster-version ${major}.${minor}.`,
    });
  }
}

function lowestOf(versions: readonly Version[]): Version {
  return versions.toSorted(compareVersions)[0]!;
}
