// The first start after a restore asks whether the cluster that the snapshot came from still runs.

import type { PeerPort } from "../../edge/peer/peer-port.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Joining } from "../../replica/bootstrap/joining.ts";
import type { ReportedCluster } from "../../replica/bootstrap/member-list.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { confirmQuorum, quorumAnswerMs } from "../../replica/peers/live-quorum.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import { OLDER_DATA_REMEDY, StartError } from "../../replica/start-error.ts";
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
import { askAll, remembersFirstMember } from "./first-start.ts";

type PeerPlatform = Pick<Platform, "clock" | "network">;
type Done = (error: StartError | null) => void;

interface RestoredContext {
  readonly config: MemberConfig;
  readonly routine: Routine;
  readonly peerPort: Pick<PeerPort, "attach" | "detach">;
}

/** The refusal if the old cluster still runs, or null. @throws StartError for wrong flags. */
export function* findOldCluster(
  { config, routine, peerPort }: RestoredContext,
  restored: Joining,
): Steps<StartError | null> {
  const isAlone = restored.members.length === 1;
  if (isAlone) refuseLoneRestore(restored.members[0]!, config);
  const source = yield* routine.request<RestoreSource | null>(({ disk }, done) => {
    done(readRestoreSource(disk, config.dataDir));
  });
  if (!isAlone) {
    return yield* routine.request((scoped, done) =>
      checkRestoredStart(scoped, restored, done, source),
    );
  }
  // A restore without the member's flags stores the default URL, so the flags count too.
  const advertised = config.initialAdvertisePeerUrls.map(({ text }) => text);
  const ownUrls = [...restored.members[0]!.peerUrls, ...advertised];
  const callers = yield* listenForMembers(routine, peerPort, 0, {
    memberId: restored.memberId,
    clusterId: restored.clusterId,
    isSource: (dial) => isDialOfSource(source, ownUrls, dial),
  });
  return yield* routine.request((scoped, done) =>
    checkRestoredAlone(scoped, restored, callers, done),
  );
}

/** For the first start after a restore. `done` gets null unless the old cluster still runs. */
export function checkRestoredStart(
  platform: PeerPlatform,
  restored: Joining,
  done: Done,
  source: RestoreSource | null = null,
): void {
  const others = restored.members.filter(({ id }) => id !== restored.memberId);
  const ownUrls = restored.members.find(({ id }) => id === restored.memberId)?.peerUrls ?? [];
  const remembers = (cluster: ReportedCluster): boolean =>
    remembersFirstMember(cluster, restored) ||
    (source !== null && remembersPredecessor(cluster, source, ownUrls));
  askAll(platform, others, remembers, (isKnown) => done(isKnown ? oldClusterRuns(restored) : null));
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
 * The same for a member that was restored as a cluster of one, and so has nobody to ask. The old
 * cluster still runs if `callers`, which dial this member, are a majority of it. Fewer are
 * what a disaster has left. etcd does not name its voters, so one such caller is asked whether it
 * has a quorum.
 */
export function checkRestoredAlone(
  platform: PeerPlatform,
  restored: Omit<Joining, "members">,
  callers: readonly CallingMember[],
  done: Done,
): void {
  // A cluster id depends on all first members, so the old cluster may have another one.
  const former = callers.filter(({ clusterId: id }) => /^[0-9a-f]{1,16}$/u.test(id));
  const hasMajority = ({ voters }: CallingMember): boolean =>
    voters !== null && former.filter(({ id }) => voters.includes(id)).length > voters.length / 2;
  if (former.some(hasMajority)) return done(oldClusterRuns(restored));
  const etcd = former.find(({ voters }) => voters === null);
  if (etcd === undefined) return done(null);
  const query = { clusterId: BigInt(`0x${etcd.clusterId}`), timeoutMs: quorumAnswerMs(0) };
  confirmQuorum(platform, etcd.peerUrls, query, (isConfirmed) =>
    done(isConfirmed ? oldClusterRuns(restored) : null),
  );
}

/**
 * A restore without `--initial-cluster` gives a cluster of one. If it was repeated on each host,
 * each would serve alone. With its own URL, the member may be the first of a cluster that regrows.
 * @throws StartError.
 */
export function refuseLoneRestore(member: ClusterMember, config: MemberConfig): void {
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

function oldClusterRuns(restored: Pick<Joining, "memberId">): StartError {
  const message =
    `member ${restored.memberId.toString(16)} was restored from a snapshot, ` +
    "but other members still run the cluster that it belonged to";
  return new StartError(message, OLDER_DATA_REMEDY);
}
