// The first start after a restore asks whether the cluster that the snapshot came from still runs.

import type { PeerPort } from "../../edge/peer/peer-port.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Joining } from "../../replica/bootstrap/joining.ts";
import type { ReportedCluster } from "../../replica/bootstrap/member-list.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { Steps } from "../../replica/repair/routine.ts";
import { StartError } from "../../replica/start-error.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import {
  isDialOfSource,
  isSourceMember,
  readRestoreSource,
  replacesSource,
  type RestoreSource,
  sharesUrl,
} from "../../storage/restore/restore-source.ts";
import { DEFAULT_URL } from "../moved-urls.ts";
import { type CallingMember, listenForMembers } from "./callers.ts";
import { remembersFirstMember } from "./first-start.ts";
import type { Hearing } from "./start-guard.ts";
import { findQuorum, hearPeers, type InquiryContext, type PeerUrls } from "./witnesses.ts";

interface RestoredContext extends InquiryContext {
  readonly platform: Pick<Platform, "disk">;
  readonly config: MemberConfig;
  readonly peerPort: Pick<PeerPort, "attach" | "detach">;
}

/** The peers object if the old cluster still runs. Wrong flags throw a StartError. */
export function restoredHearing(context: RestoredContext, restored: Joining): Hearing {
  const { platform, config, routine, peerPort } = context;
  const { memberId, clusterId, members } = restored;
  const source = readRestoreSource(platform.disk, config.dataDir);
  const isAlone = members.length === 1;
  const stored = members.find(({ id }) => id === memberId)?.peerUrls ?? [];
  // A restore without the member's flags stores the default URL, so the flags count too.
  const advertised = isAlone ? config.initialAdvertisePeerUrls.map(({ text }) => text) : [];
  const ownUrls = [...stored, ...advertised];
  const objects = (cluster: ReportedCluster): boolean =>
    remembersFirstMember(cluster, restored) ||
    (source !== null && remembersPredecessor(cluster, source, ownUrls));
  const peers = members.filter(({ id }) => id !== memberId).map(({ peerUrls }) => peerUrls);
  return function* (earlier) {
    if (isAlone) {
      refuseLoneRestore(members[0]!, config);
      const callers = yield* listenForMembers(routine, peerPort, 0, {
        memberId,
        clusterId,
        isSource: (dial) => isDialOfSource(source, ownUrls, dial),
      });
      const witnesses = yield* findCallingQuorum(context, callers);
      if (witnesses.length > 0) return { kind: "objection", memberId, witnesses };
    }
    return yield* hearPeers(context, { memberId, clusterId, peers, objects }, earlier);
  };
}

/** Like `remembersFirstMember`, for the member of `source` that had the address `ownUrls`. */
function remembersPredecessor(
  { members }: ReportedCluster,
  source: RestoreSource,
  ownUrls: readonly string[],
): boolean {
  if (!replacesSource(source, ownUrls)) return false;
  const listed = members.find(({ peerUrls }) => sharesUrl(peerUrls, ownUrls));
  const hasRun = ({ clientUrls }: ClusterMember): boolean => clientUrls.length > 0;
  if (listed !== undefined) return hasRun(listed);
  return members.some((member) => hasRun(member) && isSourceMember(source, member));
}

/**
 * A member that was restored as a cluster of one has nobody to ask. The old cluster still runs if
 * `callers`, which dial this member, are a majority of it. Fewer are what a disaster has left. etcd
 * does not name its voters, so one such caller is asked whether it has a quorum. Returns the
 * callers if the old cluster runs, and otherwise none.
 */
export function* findCallingQuorum(
  context: InquiryContext,
  callers: readonly CallingMember[],
): Steps<readonly PeerUrls[]> {
  // A cluster id depends on all first members, so the old cluster may have another one.
  const former = callers.filter(({ clusterId: id }) => /^[0-9a-f]{1,16}$/u.test(id));
  const witnesses = former.map(({ peerUrls }) => peerUrls);
  const hasMajority = ({ voters }: CallingMember): boolean =>
    voters !== null && former.filter(({ id }) => voters.includes(id)).length > voters.length / 2;
  if (former.some(hasMajority)) return witnesses;
  const etcd = former.find(({ voters }) => voters === null);
  if (etcd === undefined) return [];
  const live = yield* findQuorum(context, [etcd.peerUrls], BigInt(`0x${etcd.clusterId}`));
  return live === null ? [] : witnesses;
}

/**
 * A restore without `--initial-cluster` gives a cluster of one. If it was repeated on each host,
 * each would serve alone. With its own URL, the member may be the first of a cluster that regrows.
 * @throws StartError.
 */
function refuseLoneRestore(member: ClusterMember, config: MemberConfig): void {
  if (config.initialCluster.length < 2) return;
  const advertised = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const listed = config.initialCluster.find(({ name }) => name === config.name)?.peerUrls ?? [];
  const given = advertised.join() === DEFAULT_URL ? listed : advertised;
  if (sharesUrl(given, member.peerUrls)) return;
  throw new StartError(
    `this directory was restored as a cluster of one member at ${member.peerUrls.join()}, but ` +
      "the flags name several members, and another peer URL for this one",
    "Restore each member again, with its --name, --initial-advertise-peer-urls and " +
      "--initial-cluster. To run this member alone, name only it in --initial-cluster.",
  );
}
