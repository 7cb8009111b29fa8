import type { Membership } from "../../state/membership/membership.ts";
import { ask } from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";
import {
  compareVersions,
  OLDEST_VERSION,
  OWN_VERSION,
  parseVersion,
  type Version,
  versionText,
} from "../../storage/schema/version.ts";
import type { MemberConfig } from "../config.ts";

/** How often the leader asks (etcd: 4 s), and how long members may take. */
const INTERVAL_MS = 4000;
const ANSWER_MS = 3000;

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
 * The highest version that a cluster may get: what the operator allows. Without a word of theirs a
 * new cluster (`present` is null, or stands for none) gets Skein's, and any other keeps its own, so
 * that the etcd which made it can take it back.
 */
export function versionCeiling(
  { maxClusterVersion }: VersionMonitorOptions["config"],
  present: Version | null,
): Version {
  if (maxClusterVersion !== "") return parseVersion(`${maxClusterVersion}.0`)!;
  return present === null || compareVersions(present, OLDEST_VERSION) === 0 ? OWN_VERSION : present;
}

/**
 * The leader decides which version a cluster speaks: the lowest of its members', and no more than
 * `versionCeiling`. It rises when all are known to be higher, and never falls.
 */
export class VersionMonitor {
  readonly #options: VersionMonitorOptions;
  #askedMs = Number.NEGATIVE_INFINITY;
  #hasToldOfCeiling = false;

  constructor(options: VersionMonitorOptions) {
    this.#options = options;
  }

  /** To be called now and then. */
  tick(): void {
    const { platform, membership, isLeader } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (nowMs - this.#askedMs < INTERVAL_MS || !isLeader()) return;
    const members = membership.list();
    // A single member gives its cluster the first version as it starts.
    if (members.length < 2 && membership.clusterVersion === null) return;
    this.#askedMs = nowMs;
    const known: (Version | null)[] = [];
    for (const { id, peerUrls } of members) {
      const found = (version: Version | null): void => {
        if (known.push(version) === members.length) this.#decide(known);
      };
      if (id === this.#options.memberId) found(parseVersion(this.#options.ownVersion));
      else this.#ask(peerUrls, found);
    }
  }

  /** Asks a member at one URL after the other. */
  #ask([url, ...rest]: readonly string[], found: (version: Version | null) => void): void {
    if (url === undefined) {
      found(null);
      return;
    }
    const question = { url, method: "GET", path: "/version", timeoutMs: ANSWER_MS } as const;
    ask(this.#options.platform, question, (answer) => {
      const text = answer?.status === 200 ? new TextDecoder().decode(answer.body) : "";
      const version = parseVersion(/"etcdserver":"([^"]*)"/u.exec(text)?.[1] ?? "");
      if (version === null) this.#ask(rest, found);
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
    const next = lowestOf([possible, versionCeiling(config, present)]);
    if (present === null || compareVersions(next, present) > 0) propose(versionText(next));
    else if (compareVersions(possible, present) > 0) this.#tellOfCeiling(present, possible);
  }

  #tellOfCeiling(present: Version, { major, minor }: Version): void {
    if (this.#hasToldOfCeiling) return;
    this.#hasToldOfCeiling = true;
    this.#options.platform.logger.log("info", "the cluster keeps its version", {
      "cluster-version": versionText(present),
      remedy: `To raise it for good, give all members --max-cluster-version ${major}.${minor}.`,
    });
  }
}

function lowestOf(versions: readonly Version[]): Version {
  return versions.toSorted(compareVersions)[0]!;
}
