// Repairs a member that has lost its log, term or vote. Under its old id, the member has voted and
// acknowledged entries that it no longer remembers. So that id is removed from the cluster, and the
// member joins as a learner with a new id. If the cluster takes no further learner, a voter joins
// as a voter. The quorum is then as large as before the repair, and the others have formed it.

import { comparableUrl } from "../../base/address.ts";
import { assert } from "../../base/assert.ts";
import { type PeerResponse, sendRequest } from "../../consensus/transport/http-client.ts";
import { identityFields } from "../../consensus/transport/identity.ts";
import { encodeMessage } from "../../consensus/transport/message-codec.ts";
import { PeerAnswer } from "../../consensus/transport/removal.ts";
import { type ConfChange, ConfChangeType } from "../../raft/conf-change.ts";
import { encodeConfChange } from "../../raft/conf-change-codec.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";
import { type ClusterMember, encodeMemberContext } from "../../state/membership/membership.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import { createWal, DAMAGED_DIRECTORY, encodeMetadata } from "../../storage/wal/wal.ts";
import { saveJoining } from "../../replica/bootstrap/joining.ts";
import { readMemberList } from "../../replica/bootstrap/member-list.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { majorityRecovery } from "../../replica/start-error.ts";
import { setAside, setDatabaseAside } from "../../replica/repair/damage.ts";
import {
  type ClusterView,
  type Contacts,
  findMajority,
  NoMemberRefusal,
  type RepairContext,
  RepairRefused,
  viewCluster,
} from "./find-majority.ts";
import { CALLERS_WAIT_MS, listenForMembers } from "../bootstrap/callers.ts";
import { NO_SUCCESSOR } from "../../replica/repair/outsiders.ts";
import { Marks } from "../../storage/marks.ts";
import { snapFileMembers } from "./replace-database.ts";
import { replacementId, replacesVoter } from "../../replica/repair/replacement-id.ts";
import type { Steps } from "../../replica/repair/routine.ts";
import { requestHash } from "../../replica/repair/member-hashes.ts";

/** An election or another change can swallow a few proposals. These take about three seconds. */
const QUIET_REMOVALS = 7;
const NOT_DIALLED =
  "no member reaches this process at its peer URLs. Check --listen-peer-urls and the network";

/**
 * The plan to replace this member's id, as stored in the mark `rejoining`. Every step of the plan
 * is safe to repeat.
 */
interface Plan {
  readonly clusterId: bigint;
  readonly oldId: bigint;
  readonly newId: bigint;
  /** The membership after the replacement. */
  readonly members: readonly ClusterMember[];
}

/**
 * Replaces this member in the membership, and leaves the files of a member that has just joined.
 * Once it has begun, it waits for the cluster without a time limit.
 * @throws RepairRefused, DiskError.
 */
export function* rejoin(context: RepairContext): Steps<void> {
  const { platform, config } = context;
  const marks = new Marks(platform.disk, config.dataDir);
  const isResumed = marks.has("rejoining");
  const plan = isResumed ? readPlan(marks) : yield* makePlan(context, marks);
  platform.logger.log("warn", "replacing this member by one with a new id", {
    "old-member-id": plan.oldId.toString(16),
    "new-member-id": plan.newId.toString(16),
  });
  const members = yield* replaceMember(context, plan, !isResumed);
  assert(!members.some(({ id }) => id === plan.oldId), "repair: the old id is still a member");
  // The files are set aside next. `replaceMember` returns no other list, whatever the peers send.
  const isListed = members.some(({ id }) => id === plan.newId);
  assert(isListed, "repair: the files are reset before the new id is a member");
  // A member that has published its URLs has run under the new id, so its files are in use.
  const hasRun = members.some(({ id, clientUrls }) => id === plan.newId && clientUrls.length > 0);
  if (!hasRun) yield* resetFiles(context, plan, members);
  marks.clear("needs-repair");
  marks.clear("rejoining");
}

function* makePlan(context: RepairContext, marks: Marks): Steps<Plan> {
  const { platform, config, routine } = context;
  const peerUrls = config.initialAdvertisePeerUrls.map(({ text }) => text).sort();
  const isOwn = (member: ClusterMember): boolean => urlsKey(member.peerUrls) === urlsKey(peerUrls);
  const cluster = yield* findMajority(context, contactsOf(context, isOwn), isOwn);
  const { own, members, reporter } = cluster;
  const { clusterId } = reporter;
  const oldId = own.id;
  // Only the operator can say that these files may make way for another member.
  if (!context.isRequested && (context.past.memberId ?? oldId) !== oldId) {
    throw new NoMemberRefusal("the cluster lists another member id at this member's peer URLs");
  }
  const isForVoter = !own.isLearner || (replacesVoter(oldId) && own.isDemoted !== true);
  if (!isForVoter && !hasLearnerCapacity(context, cluster, oldId)) {
    const limit = cluster.allowsOneLearner
      ? "the one learner that its version allows"
      : "--max-learners learners";
    throw new RepairRefused(`the cluster has ${limit} already; remove a learner to make room`);
  }
  const query = { clusterId, revision: -1, timeoutMs: config.electionTimeoutMs };
  const rival = yield* routine.request((scoped, done) => {
    requestHash(scoped, peerUrls, query, done);
  });
  if (rival !== null) throw new RepairRefused("another process serves this member's peer URLs");
  if (!(yield* isDialled(context, oldId, CALLERS_WAIT_MS))) throw new RepairRefused(NOT_DIALLED);
  const newId = replacementId(platform.random, isForVoter);
  // A demoted member stays demoted under its new id.
  const learner = { ...own, id: newId, name: "", peerUrls, clientUrls: [], isLearner: true };
  const after = [...members.filter((member) => member !== own), learner];
  const ids = [clusterId, oldId, newId].map((id) => id.toString(16)).join(" ");
  marks.set("rejoining", `${ids}\n[${after.map(encodeMember).join(",")}]\n`);
  return { clusterId, oldId, newId, members: after };
}

/**
 * Whether a member dials this process to reach member `id`. Flags can claim any peer URL, but only
 * this shows that the URL in the membership leads here.
 */
function* isDialled(context: RepairContext, id: bigint, patienceMs: number): Steps<boolean> {
  const { routine, peerPort } = context;
  return (yield* listenForMembers(routine, peerPort, patienceMs, { memberId: id })).length > 0;
}

function readPlan(marks: Marks): Plan {
  const [head = "", list = ""] = marks.read("rejoining").split("\n");
  const ids = /^[0-9a-f]{1,16}( [0-9a-f]{1,16}){2}$/u.test(head) ? head.split(" ") : [];
  const [clusterId = 0n, oldId = 0n, newId = 0n] = ids.map((id) => BigInt(`0x${id}`));
  const members = readMemberList(list) ?? [];
  if (members.some(({ id }) => id === newId)) return { clusterId, oldId, newId, members };
  throw new RepairRefused(`${marks.pathOf("rejoining")} is damaged`);
}

function urlsKey(urls: readonly string[]): string {
  return urls.map(comparableUrl).sort().join();
}

/**
 * The other members according to the database. If the database is lost too, they are taken from the
 * `.snap` files and `--initial-cluster`.
 */
function contactsOf(
  { platform: { disk }, config, past }: RepairContext,
  isOwn: (member: ClusterMember) => boolean,
): Contacts {
  const stored = past.members;
  const known = stored.length > 0 ? stored : snapFileMembers(disk, config.dataDir);
  // A single member may have got another address. It must not wait for its old one.
  const isAlone = known.length === 1 && known[0]!.name === config.name;
  const others = isAlone ? [] : known.filter((member) => !isOwn(member));
  const named = config.initialCluster.filter(({ name }) => name !== config.name);
  const urls = [...others, ...(stored.length > 0 ? [] : named)].flatMap((m) => m.peerUrls);
  const ids = stored.length > 0 ? new Set(others.map(({ id }) => id)) : null;
  return { clusterId: null, urls: [...new Set(urls)], ids };
}

function hasLearnerCapacity(
  { config }: RepairContext,
  { members, allowsOneLearner }: ClusterView,
  oldId: bigint,
): boolean {
  const learners = members.filter(({ id, isLearner }) => isLearner && id !== oldId);
  if (allowsOneLearner && learners.length > 0) return false;
  return learners.length < config.maxLearners;
}

/**
 * Proposes to remove the old id and then to add the new id, until the cluster lists the new id.
 * `wasDialled` is the result of an earlier `isDialled` in this process.
 */
function* replaceMember(
  context: RepairContext,
  plan: Plan,
  wasDialled: boolean,
): Steps<readonly ClusterMember[]> {
  const { config, routine } = context;
  const { clusterId, oldId, newId } = plan;
  const learner = plan.members.find(({ id }) => id === newId)!;
  const { peerUrls } = learner;
  const urls = plan.members.filter(({ id }) => id !== newId).flatMap((member) => member.peerUrls);
  const type = ConfChangeType.addLearnerNode;
  const addition = { type, nodeId: newId, context: encodeMemberContext(learner) };
  const voter = encodeMemberContext({ ...learner, isLearner: false });
  const additionAsVoter = { type: ConfChangeType.addNode, nodeId: newId, context: voter };
  // The removal names the learner, so that the cluster can tell it from an operator's.
  const removal = { type: ConfChangeType.removeNode, nodeId: oldId, context: addition.context };
  let isOwnUrl = wasDialled;
  let removals = 0;
  for (let attempt = 1; ; attempt += 1) {
    const view = yield* viewCluster(context, { clusterId, urls, ids: null });
    let obstacle = "";
    if (typeof view === "string") {
      obstacle =
        `${view}. Start the other members. If a majority has lost its data, ` +
        majorityRecovery(config);
    } else {
      const holder = view.members.find((member) => urlsKey(member.peerUrls) === urlsKey(peerUrls));
      if (holder?.id === newId) return view.members;
      if (holder !== undefined && holder.id !== oldId) {
        abandon(context, new RepairRefused("another member id has taken this member's peer URLs"));
      }
      isOwnUrl ||= holder !== undefined && (yield* isDialled(context, oldId, 0));
      const hasCapacity = hasLearnerCapacity(context, view, oldId);
      if (holder !== undefined && !isOwnUrl) obstacle = NOT_DIALLED;
      else if (hasCapacity || replacesVoter(newId)) {
        removals = holder === undefined ? 0 : removals + 1;
        if (removals > QUIET_REMOVALS) obstacle = removalObstacle(config);
        const joining = hasCapacity ? addition : additionAsVoter;
        yield* propose(context, plan, view, holder === undefined ? joining : removal);
      } else obstacle = "too many learners. Promote or remove one";
    }
    context.onWait("waiting to rejoin the cluster", obstacle);
    yield* routine.sleep(Math.min(attempt * config.heartbeatIntervalMs, config.electionTimeoutMs));
  }
}

/** Only `MembershipRules.canLose` refuses the removal for good. */
function removalObstacle(config: MemberConfig): string {
  const refusal = "the cluster does not remove this member's old id";
  if (config.clusterLayout === "") {
    return `${refusal}. Remove it with skeinctl member remove, and add this member again`;
  }
  return (
    `${refusal}, because some keys have no majority without its old data. If you still have ` +
    `its old data directory, start it on that. Otherwise ${majorityRecovery(config)}`
  );
}

/** Forwards `change` as a follower would. The members refuse a duplicate when they apply it. */
function* propose(
  context: RepairContext,
  { clusterId, newId }: Plan,
  { reporter, reporterUrl: url }: ClusterView,
  change: Omit<ConfChange, "id">,
): Steps<void> {
  const { platform, config, routine } = context;
  const message = new Message(MessageType.prop, reporter.id);
  message.from = newId;
  // No call waits for this request id. It must not be 0, which marks forced changes.
  const id = BigInt(platform.random.uint32()) + 1n;
  message.entries = [{ ...encodeConfChange({ ...change, id }), term: 0, index: 0 }];
  const identity = { memberId: newId, clusterId, serverVersion: EMULATED_VERSION, peerUrls: [] };
  const post = { url, method: "POST", path: "/raft", body: encodeMessage(message) } as const;
  const timeoutMs = proposalTimeoutMs(config.electionTimeoutMs);
  const answer = yield* routine.request<PeerResponse | null>((scoped, done) => {
    sendRequest(scoped, { ...post, fields: identityFields(identity), timeoutMs }, done);
  });
  if (answer === null) return;
  if (new PeerAnswer(answer.status, answer.fields).addBody(answer.body).saysRemoved(clusterId)) {
    abandon(context, new NoMemberRefusal("its new member id has been removed"));
  }
  if (answer.status === 409 && new TextDecoder().decode(answer.body).startsWith(NO_SUCCESSOR)) {
    abandon(context, new NoMemberRefusal(NO_SUCCESSOR));
  }
}

/** Forgets a plan that can never succeed, so that the next start decides anew. */
function abandon({ platform, config }: RepairContext, refusal: RepairRefused): never {
  new Marks(platform.disk, config.dataDir).clear("rejoining");
  throw refusal;
}

/** Sets all data files aside, and creates the empty log of the new id. */
function* resetFiles(
  { platform, config, routine }: RepairContext,
  { clusterId, newId }: Plan,
  members: readonly ClusterMember[],
): Steps<void> {
  const { disk, clock } = platform;
  const { dataDir, walDir: dir } = config;
  const marks = new Marks(disk, dataDir);
  const names = disk.existsSync(dir) ? disk.listSync(dir) : [];
  const logFiles = names
    .filter((name) => name !== DAMAGED_DIRECTORY && name !== "lost+found")
    .map((name) => `${dir}/${name}`);
  const snapFiles = disk.listSync(`${dataDir}/member/snap`).map((name) => `snap/${name}`);
  setDatabaseAside(disk, dataDir, [...snapFiles, "history"]);
  // The WAL directory may be a mount point, so its files stay inside it.
  setAside(disk, dir, logFiles);
  marks.clear("copied");
  saveJoining(disk, dataDir, { memberId: newId, clusterId, members });
  const options = { disk, clock, dir, onDurable: () => {}, onFailure: () => {} };
  const wal = createWal(options, encodeMetadata({ nodeId: newId, clusterId }));
  const error = yield* routine.wait((done) => wal.close(done));
  if (error !== null) throw error;
}
