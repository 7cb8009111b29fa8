// How a member without usable files finds its cluster, and a healthy majority in it.

import { ONE_LEARNER_FIELD } from "../../consensus/transport/identity.ts";
import { assert } from "../../base/assert.ts";
import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import type { PeerConnection } from "../../consensus/transport/snapshot-receiver.ts";
import { compareText, type Reporter } from "../../service/maintenance/hash-messages.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import { readMemberList } from "../../replica/bootstrap/member-list.ts";
import { tryUrls } from "../../replica/bootstrap/try-urls.ts";
import { hasMajorityWithout, isRepairPlanned } from "../../replica/repair/damage.ts";
import type { Steps } from "../../replica/repair/routine.ts";
import {
  collectHashes,
  completeHashes,
  hashTimeoutMs,
  healthyMajority,
  isDonor,
  isWhole,
  type MemberHash,
  quorumOf,
  requestHash,
} from "../../replica/repair/member-hashes.ts";
import { type PastContext, requireSameHistory } from "./own-past.ts";

/**
 * How many election timeouts to wait for a majority. It is enough for a cluster whose members all
 * start together.
 */
const PATIENCE_ELECTIONS = 20;

/** The platform, configuration and peer port that a repair needs. */
export interface RepairContext extends PastContext {
  /** True if `--rejoin` has asked for this repair, and false if damage has caused it. */
  readonly isRequested: boolean;
  /** Reports why the repair waits, for the log and the health signals. Empty if it goes on. */
  readonly onWait: (message: string, reason: string) => void;
  /** The peer port, which no replica uses during a repair. */
  readonly peerPort: {
    attach(handler: (exchange: Exchange, connection: PeerConnection) => ReturnType<Serve>): void;
    detach(): void;
  };
}

/** A repair is impossible now. The message says why. */
export class RepairRefused extends Error {}

/** A repair is refused because this process has no proof that it is a member. */
export class NoMemberRefusal extends RepairRefused {}

/** What this member's own files say about its cluster. */
export interface Contacts {
  /** Null if the log is lost. */
  readonly clusterId: bigint | null;
  /** Peer URLs of other members, possibly outdated. */
  readonly urls: readonly string[];
  /**
   * The ids of the members whose answers count, or null if all answers count. After
   * --force-new-cluster, the members that were left behind have the same cluster id, but lack this
   * member's newer writes.
   */
  readonly ids: ReadonlySet<bigint> | null;
}

/** The cluster, as one of its members reports it after a read index. */
export interface ClusterView {
  readonly reporter: Reporter;
  readonly reporterUrl: string;
  readonly revision: number;
  readonly members: readonly ClusterMember[];
  /** See `Membership.allowsOneLearner`. */
  readonly allowsOneLearner: boolean;
}

type Listing = Pick<ClusterView, "members" | "allowsOneLearner">;

/** A cluster in which a healthy majority agrees. */
export interface HealthyCluster extends ClusterView {
  /** This member's entry in the member list. */
  readonly own: ClusterMember;
  readonly majority: readonly MemberHash[];
}

/**
 * Asks all contacts about the cluster. Returns the first answer, or the reason why there is none.
 * Every step of a repair begins here, so none acts on a cluster with another history.
 * @throws RepairRefused, StartError.
 */
export function* viewCluster(
  context: RepairContext,
  { clusterId, urls, ids }: Contacts,
): Steps<ClusterView | string> {
  const { config, routine } = context;
  if (urls.length === 0) throw new RepairRefused("no other member is known");
  const timeoutMs = proposalTimeoutMs(config.electionTimeoutMs);
  let unable = 0;
  const first = yield* routine.request<Omit<ClusterView, keyof Listing> | null>(
    (platform, done) => {
      let pending = urls.length;
      for (const url of urls) {
        requestHash(platform, [url], { clusterId, revision: -1, timeoutMs }, (answer) => {
          const reporter = answer?.reporter ?? null;
          if (answer !== null && reporter === null) unable += 1;
          if (reporter !== null && ids?.has(reporter.id) !== false) {
            done({ reporter, reporterUrl: url, revision: answer!.revision });
          } else if ((pending -= 1) === 0) done(null);
        });
      }
    },
  );
  if (unable === urls.length) throw new RepairRefused("no other member supports self-repair");
  if (first === null) return "no other member has a leader";
  const listing = yield* routine.request<Listing | null>((platform, done) => {
    const request = { method: "GET", path: "/members", timeoutMs } as const;
    tryUrls(platform, { ...request, urls: [first.reporterUrl] }, readListing, done);
  });
  if (listing === null) return "no other member lists the cluster";
  yield* requireSameHistory(context, listing.members, first.reporter);
  return { ...first, ...listing };
}

function readListing({ fields, body }: PeerResponse): Listing | null {
  const members = readMemberList(new TextDecoder().decode(body));
  return members && { members, allowsOneLearner: fields.has(ONE_LEARNER_FIELD) };
}

/**
 * Waits until a healthy majority of the other members has one hash. `isOwn` recognizes this member.
 * @throws RepairRefused.
 */
export function* findMajority(
  context: RepairContext,
  contacts: Contacts,
  isOwn: (member: ClusterMember) => boolean,
): Steps<HealthyCluster> {
  const { platform, config, routine } = context;
  const endMs = platform.clock.monotonicMs() + PATIENCE_ELECTIONS * config.electionTimeoutMs;
  for (;;) {
    const isLast = platform.clock.monotonicMs() >= endMs;
    const view = yield* viewCluster(context, contacts);
    const found = typeof view === "string" ? view : yield* compare(context, view, isOwn);
    context.onWait("waiting for a healthy majority", typeof found === "string" ? found : "");
    if (typeof found !== "string") return checked(found);
    if (isLast) throw new RepairRefused(found);
    yield* routine.sleep(config.electionTimeoutMs / 2);
  }
}

/**
 * Every repair rests on this result. The answers of the peers decide only whether `compare` finds a
 * majority, and so cannot break these assertions.
 */
function checked(cluster: HealthyCluster): HealthyCluster {
  const { members, own, majority } = cluster;
  const voters = majority.filter(({ member }) => member !== own && !member.isLearner);
  assert(voters.length >= quorumOf(members), "repair: the healthy members are no majority");
  assert(new Set(majority.map(compareText)).size === 1, "repair: the majority has several hashes");
  return cluster;
}

function* compare(
  context: RepairContext,
  view: ClusterView,
  isOwn: (member: ClusterMember) => boolean,
): Steps<HealthyCluster | string> {
  const { platform, config, routine, isRequested } = context;
  const { members, reporter, revision } = view;
  const own = members.find(isOwn);
  if (own === undefined) {
    const hasName = members.some(({ name }) => name === config.name);
    throw new NoMemberRefusal(
      hasName
        ? "the cluster lists this member with other peer URLs"
        : "the cluster does not list this member",
    );
  }
  if (!hasMajorityWithout(members, own.id)) {
    throw new RepairRefused("the other members are too few for a majority");
  }
  const requestMs = proposalTimeoutMs(config.electionTimeoutMs);
  const timeoutMs = hashTimeoutMs(requestMs, reporter.databaseBytes);
  const isPlanned = isRepairPlanned(platform.disk, config.dataDir);
  const gaps = isPlanned ? "unreadable" : [];
  const query = { clusterId: reporter.clusterId, revision, gaps, timeoutMs } as const;
  const others = members.filter((member) => member !== own);
  // Unconfirmed copies of a database count towards the majority if this member has no data that
  // they could overrule. Without this member, the others may be too few ever to confirm a copy.
  const countsCopies = isRequested || isPlanned;
  // etcd refuses a revision that it has not applied yet.
  yield* routine.sleep(config.heartbeatIntervalMs);
  const majorityOf = (hashes: readonly MemberHash[]): readonly MemberHash[] | null => {
    const found = healthyMajority(members, hashes, { countsCopies });
    return found?.some(isDonor) === true ? found : null;
  };
  const answers = yield* routine.request<readonly MemberHash[]>((platform, done) => {
    collectHashes(platform, others, query, (hashes, isComplete) => {
      const found = majorityOf(hashes.filter(isWhole));
      if (found !== null || isComplete) done(found ?? hashes);
    });
  });
  // The history of the first reporter may have a gap where the two differ.
  for (const { reporter: other } of answers) {
    if (other !== null) yield* requireSameHistory(context, members, other);
  }
  const hashes = yield* completeHashes(routine, answers, query);
  const majority = majorityOf(hashes);
  return majority === null ? whyNoMajority(members, hashes) : { ...view, own, majority };
}

/**
 * Explains why there is no healthy majority. If an unconfirmed copy is the cause, it names a
 * remedy: the confirmation can need this member's hash, so waiting may never help.
 */
function whyNoMajority(members: readonly ClusterMember[], hashes: readonly MemberHash[]): string {
  const agreeing = healthyMajority(members, hashes, { countsCopies: true });
  const copy = agreeing?.find(({ reporter }) => reporter?.isCopy === true);
  if (copy === undefined) return "no healthy majority has one hash";
  return (
    `no healthy majority: the data of member ${copy.member.name} is a copy that no comparison ` +
    "has confirmed yet. To accept the data of the other members, move this member's data " +
    "directory aside, and start it with --rejoin"
  );
}
