import { comparableUrl } from "../../base/address.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Platform } from "../../platform/platform.ts";
import type { InitialMember, MemberConfig } from "../../replica/config.ts";
import {
  learnersError,
  MissingDataError,
  OtherLayoutError,
  StartError,
} from "../../replica/start-error.ts";
import { tryUrls } from "../../replica/bootstrap/try-urls.ts";
import { readCluster, type ReportedCluster } from "../../replica/bootstrap/member-list.ts";
import type { Steps } from "../../replica/repair/routine.ts";
import { firstJoinHearing, firstStartHearing } from "./first-start.ts";
import { type GuardContext, guardStart } from "./start-guard.ts";
import { requireEncryptionKey } from "./encryption-check.ts";
import { checkVersions } from "./cluster-version.ts";
import { type Joining, saveJoining } from "../../replica/bootstrap/joining.ts";
import { type DnsPlatform, needsResolving, type Resolved, resolveUrls } from "./resolved-urls.ts";

/** etcd's request timeout. */
const MEMBERS_MS = 10_000;
/** A longer wait for the member list is logged. */
const QUIET_MS = 3000;

interface JoinContext extends GuardContext {
  readonly platform: Platform;
}

/**
 * Prepares a start without a WAL, and checks that the member has not run before. With
 * `--initial-cluster-state existing` it fetches and saves the member's id. With `--rejoin` it
 * always returns an error, for the repair. @throws StartError, DiskError.
 */
export function* joinCluster(context: JoinContext): Steps<StartError | null> {
  const { platform, config, routine } = context;
  if (config.rejoin) yield* guardStart(context, { files: "blank" });
  else if (config.initialClusterState !== "existing") {
    const own = config.initialCluster.find(({ name }) => name === config.name);
    // Without its own name in the list, the member is refused when it creates its log.
    if (own !== undefined) {
      yield* guardStart(context, { files: "blank", hear: firstStartHearing(context, own) });
    }
    return null;
  }
  const reported = yield* fetchMembers(context);
  if (reported instanceof UnreachedError) return reported;
  requireEncryptionKey(config, reported);
  const { layout } = reported;
  const otherLayout = layout === config.clusterLayout ? null : new OtherLayoutError(layout);
  if (config.rejoin) return otherLayout ?? new MissingDataError(`${config.walDir} has no log`);
  const joining = yield* routine.request<Joining | StartError>((scoped, done) => {
    identify(scoped, { config, reported }, done);
  });
  if (joining instanceof StartError) throw joining;
  yield* guardStart(context, { files: "blank", hear: firstJoinHearing(context, joining) });
  if (otherLayout !== null) throw otherLayout;
  const refusal = yield* routine.request<StartError | null>((scoped, done) => {
    checkVersions(scoped, joining, done);
  });
  if (refusal !== null) throw refusal;
  saveJoining(platform.disk, config.dataDir, joining);
  return null;
}

/** The cluster of the first member of `--initial-cluster` that answers. */
function* fetchMembers({ config, routine }: JoinContext): Steps<ReportedCluster | UnreachedError> {
  const others = config.initialCluster.filter(({ name }) => name !== config.name);
  const urls = others.flatMap(({ peerUrls }) => peerUrls).sort();
  const request = { urls, method: "GET", path: "/members", timeoutMs: MEMBERS_MS } as const;
  const reported = yield* routine.request<ReportedCluster | null>((scoped, done) => {
    const { clock, logger } = scoped;
    clock.startTimer(QUIET_MS, () => {
      logger.log("warn", "waiting for a member of the existing cluster to answer", { urls });
    });
    const onFailure = (error: string, address: string): void =>
      logger.log("warn", "failed to get cluster response", { address, error });
    tryUrls(scoped, { ...request, onFailure }, readCluster, done);
  });
  return reported ?? new UnreachedError(urls);
}

/** No member that `--initial-cluster` names has answered. */
export class UnreachedError extends StartError {
  constructor(urls: readonly string[]) {
    super(
      "cannot fetch cluster info from peer urls: " +
        "could not retrieve cluster information from the given URLs",
      urls.length === 0
        ? "--initial-cluster has to name the members that are there, beside this one."
        : `Nobody answered at ${urls.join(", ")}: check --initial-cluster, and that they run.`,
    );
  }
}

/** The local configuration, and the membership that the cluster reports. */
interface BothSides {
  readonly config: MemberConfig;
  readonly reported: ReportedCluster;
}

/** Matches the cluster's members to those of --initial-cluster, resolving names if needed. */
function identify(
  platform: DnsPlatform,
  { config, reported }: BothSides,
  done: (joining: Joining | StartError) => void,
): void {
  const named = config.initialCluster.flatMap(({ peerUrls }) => peerUrls).sort();
  const known = reported.members.flatMap(({ peerUrls }) => peerUrls).sort();
  if (!needsResolving(named, known)) {
    done(match({ config, reported }, comparableUrl));
    return;
  }
  resolveUrls(platform, [...named, ...known], (resolved) => {
    done(match({ config, reported }, resolved));
  });
}

function match({ config, reported }: BothSides, resolved: Resolved | Error): Joining | StartError {
  const { initialCluster, name, maxLearners } = config;
  const { clusterId, members } = reported;
  const refuse = (why: string): StartError =>
    new StartError(
      `error validating peerURLs: ${why}`,
      "--initial-cluster has to name exactly the members of the cluster, this one included: " +
        "add it first (member add), and take what that prints. With a cluster folder, use member " +
        "provision instead, and start the folder that it writes.",
    );
  if (members.length !== initialCluster.length) return refuse("member count is unequal");
  const local = ({ peerUrls }: ClusterMember): InitialMember | undefined =>
    initialCluster.find((each) => addressesOf(each.peerUrls) === addressesOf(peerUrls));
  const resolve = resolved instanceof Error ? comparableUrl : resolved;
  const addressesOf = (urls: readonly string[]): string => urls.map(resolve).sort().join(",");
  const unknown = members.find((member) => local(member) === undefined);
  if (unknown !== undefined) {
    const { id, peerUrls } = unknown;
    const which = `${id.toString(16)}, [${peerUrls.join(" ")}]`;
    const why = resolved instanceof Error ? `, last resolver error (${resolved.message})` : "";
    return refuse(`PeerURLs: no match found for existing member (${which})${why}`);
  }
  const own = members.find((member) => local(member)!.name === name);
  if (own === undefined) return refuse(`the cluster has no member at the URLs of ${name}`);
  // A sharded cluster has many learners. A member without --shards does not know that yet.
  const limit = reported.layout === "" ? maxLearners : Infinity;
  return learnersError(members, limit) ?? { memberId: own.id, clusterId, members };
}
