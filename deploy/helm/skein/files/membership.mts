/** How pods join the cluster and leave it. */
import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { ownIdentity } from "./identity.mts";
import type { Member, Role } from "./member.mts";
import { claimingAmong, commandIn, hostOf, isVoterPod, kubectl, log, otherPods } from "./pod.mts";
import { peerUrl, POD, pods, readReplicaPods, readyAmong, retry, runningAmong } from "./pod.mts";
import { healthyAmong, settings, skeinctl, statusOf } from "./pod.mts";
import { LEARNERS_MAX, surplusReplicas, surplusVoters } from "./read-replicas.mts";
import { votersWithoutRoom } from "./read-replicas.mts";
import type { Turn } from "./turn.mts";
import { DATA_DIR, UNPROMOTED_FILE } from "./volume.mts";

/** The operator's consent to replace this pod's member once. */
export const REJOIN_FILE = "tmp/rejoin";

/** How often a hook asks for the members before it gives up. An election ends sooner. */
const LIST_ATTEMPTS = 4;

function roleOf(pod: string, url: string): Role {
  if (isVoterPod(pod)) return "voter";
  return url === peerUrl(pod) ? "read replica" : "foreign";
}

/** The list is linearizable, so a member that it lacks has really been removed. */
async function members(via: string): Promise<Member[]> {
  const lines = (await skeinctl(via, "member", "list", "--consistency=l")).trim().split("\n");
  return lines.map((line) => {
    const [id, status, , url, , isLearner] = line.split(", ");
    const pod = new URL(url!).hostname.split(".")[0]!;
    return {
      id: id!.trim(),
      peerUrl: url!,
      pod,
      role: roleOf(pod, url!),
      isLearner: isLearner === "true",
      hasStarted: status === "started",
    };
  });
}

async function isSharded(via: string): Promise<boolean> {
  const status = await skeinctl(via, "shard", "status", "--write-out=json");
  return (JSON.parse(status) as { shardCount: number }).shardCount > 0;
}

async function ownMember(via: string): Promise<Member | undefined> {
  return (await members(via)).find(({ pod }) => pod === POD);
}

/** The pod of a voter that reaches a quorum. @throws Error if none of `candidates` does. */
async function readyVoter(candidates: string[]): Promise<string> {
  const [via] = await readyAmong(candidates);
  if (via === undefined) throw new Error(`no voter has a quorum; see the log of ${pods()[0]}`);
  return via;
}

/**
 * True if the first ready pod lacks this volume's member. In a voter's pod, false if none is
 * ready: after a full outage, all voters must start without a quorum.
 * @throws Error in that case in a read replica's pod, whose volume may be of a former cluster.
 */
export async function isMissingFromCluster(): Promise<boolean> {
  try {
    const listed = await ownMember(await readyVoter(otherPods()));
    return listed === undefined || listed.id !== ((await ownIdentity())?.memberId ?? listed.id);
  } catch (error) {
    if (isVoterPod(POD)) return false;
    throw error;
  }
}

/** A read replica has never voted, and the quorum has all its data, so it needs no consent. */
function requireConsent(former: Member | undefined): void {
  if (former?.hasStarted !== true || (former.role === "read replica" && former.isLearner)) return;
  if (existsSync(REJOIN_FILE) || settings().rejoin.includes(POD)) return;
  throw new Error(
    `member ${former.id} has run in this pod, but the volume is empty. Check that the right ` +
      `volume is mounted. If its data is lost, run: ${commandIn(POD, "rejoin")}`,
  );
}

/** The operator's certificates may be older than the read replicas, and lack their names. */
function requireOwnName(): void {
  for (const kind of settings().tls ? ["server", "peer"] : []) {
    const certificate = new X509Certificate(readFileSync(`tls/${kind}/tls.crt`));
    if (certificate.checkHost(hostOf(POD)) !== undefined) continue;
    throw new Error(`the ${kind} certificate needs the name ${hostOf(POD).replace(POD, "*")}`);
  }
}

/** Once true, it stays true, although this pod then removes its former member from the list. */
let hasSeenRoom = false;

async function requireRoom(known: readonly Member[]): Promise<void> {
  if (hasSeenRoom) return;
  const voters = await votersWithoutRoom(known, (pod) => statusOf(pod, "/metrics"));
  hasSeenRoom = voters.length === 0;
  if (hasSeenRoom) return;
  throw new Error(
    `${voters.join(", ")} must run with --max-learners=${LEARNERS_MAX} first. If an older chart ` +
      `has started the voters, use the image of this chart's version, and run: ` +
      `${kubectl()} rollout restart statefulset/${settings().name}. With data of etcd 3.5, ` +
      "raise the cluster version to 3.6, because 3.5 allows only one learner",
  );
}

/** Adds this pod as a learner, in place of its former member. Returns `--initial-cluster`. */
export async function join(via: string, turn: Turn): Promise<string> {
  const known = await members(via);
  turn.notice(known);
  const former = known.find(({ pod }) => pod === POD);
  requireConsent(former);
  // A full volume fails here, before the cluster is changed.
  writeFileSync(UNPROMOTED_FILE, "");
  if (!isVoterPod(POD)) {
    rmSync(UNPROMOTED_FILE);
    requireOwnName();
    await requireRoom(known);
  }
  if (former !== undefined) {
    await skeinctl(via, "member", "remove", former.id);
    log(`removed member ${former.id}, because its data is not on this volume`);
  }
  rmSync(REJOIN_FILE, { force: true });
  await turn.take({
    order: [...pods(), ...readReplicaPods()],
    claimingAmong,
    runningAmong,
    members: () => members(via),
    isSharded: () => isSharded(via),
  });
  await skeinctl(via, "member", "add", POD, "--learner", `--peer-urls=${peerUrl(POD)}`);
  log("joining as a learner");
  return (await members(via)).map((member) => `${member.pod}=${member.peerUrl}`).join(",");
}

/** Makes this pod's member a voter, if it has joined as a learner. */
export async function promote(): Promise<void> {
  const isNew = existsSync(UNPROMOTED_FILE);
  // A sharded cluster chooses its voters among the members that have been promoted once.
  if (!isNew && existsSync(`${DATA_DIR}/shards`)) return;
  let attempts = 0;
  await retry(async () => {
    const ready = await readyAmong(pods());
    if (!isNew && ready.includes(POD)) return;
    // With authentication, only the leader accepts a promotion by certificate. Try each in turn.
    const via = ready[attempts++ % ready.length];
    if (via === undefined) throw new Error("no pod has a quorum yet");
    const own = await ownMember(via);
    if (own?.isLearner !== true) return;
    await skeinctl(via, "member", "promote", own.id);
    log("promoted to a voter");
  });
  rmSync(UNPROMOTED_FILE, { force: true });
}

/**
 * An existing claim may have the member of a release with another name. With that peer URL, the
 * member would pass for a surplus one, and no other pod could reach it.
 */
export async function adoptOnlyMember(): Promise<void> {
  const [only, other] = await members(POD);
  if (other !== undefined || only!.peerUrl === peerUrl(POD)) return;
  await skeinctl(POD, "member", "update", only!.id, `--peer-urls=${peerUrl(POD)}`);
  log(`changed the member's peer URL from ${only!.peerUrl} to that of this pod`);
}

/** In a sharded cluster, moves all shards off these members. It waits only for `next`. */
async function drain(via: string, surplus: Member[], next: Member): Promise<void> {
  if (!(await isSharded(via))) return;
  // All at once, or shards would move to members that leave next.
  for (const { id } of surplus) await skeinctl(via, "shard", "drain", id, "--wait=false");
  // The server removes a dead member without a drain, if each shard keeps a majority.
  if ((await runningAmong([next.pod])).length === 0) return;
  log(`draining ${next.pod}`);
  await skeinctl(via, "shard", "drain", next.id);
}

/**
 * Removes the voters beyond the first `replicas`: one at a time, and only while all remaining
 * voters are ready.
 */
export async function shrink(replicas: number): Promise<void> {
  const kept = pods(replicas);
  const surplusAt = async (via: string) => surplusVoters(await members(via), kept);
  // An upgrade that deletes no pod may be the repair of a broken cluster, so it must not wait.
  if (replicas >= settings().replicas) {
    const ready = await readyAmong(kept);
    if (ready.length < replicas || (await surplusAt(ready[0]!).catch(() => [])).length === 0)
      return;
  }
  await retry(async () => {
    for (;;) {
      const ready = await readyAmong(kept);
      const [via] = ready;
      if (via === undefined) throw new Error("no pod has a quorum; repair the cluster first");
      const surplus = await surplusAt(via);
      if (surplus.length === 0) return;
      const unready = kept.filter((pod) => !ready.includes(pod));
      if (unready.length > 0) throw new Error(`${unready.join(", ")} must be ready first`);
      // A sick member goes first, or the remaining ones could lack a quorum.
      const healthy = await healthyAmong(surplus.map(({ pod }) => pod));
      const next = surplus.find(({ pod }) => !healthy.includes(pod)) ?? surplus[0]!;
      await drain(via, surplus, next);
      await skeinctl(via, "member", "remove", next.id);
      log(`removed ${next.pod}`);
    }
  });
}

async function removeReplicas(via: string, surplus: readonly Member[]): Promise<void> {
  for (const { id, pod } of surplus) {
    await skeinctl(via, "member", "remove", id);
    log(`removed the read replica ${pod}`);
  }
}

/**
 * Removes the read replicas that the settings no longer have. Before an upgrade, the settings are
 * the old ones. So a read replica leaves its Service before it leaves the cluster.
 */
export async function shrinkReadReplicas(): Promise<void> {
  let attempts = 0;
  let hasSurplus = false;
  await retry(async () => {
    try {
      const via = await readyVoter(pods());
      const surplus = surplusReplicas(await members(via), readReplicaPods());
      hasSurplus = surplus.length > 0;
      await removeReplicas(via, surplus);
    } catch (error) {
      // The upgrade may be the repair of a broken cluster, so it must not wait for a quorum.
      if (hasSurplus || ++attempts < LIST_ATTEMPTS) throw error;
      log(`did not look for surplus read replicas: ${(error as Error).message}`);
    }
  });
}

/** Names the voters that no hook has removed. They count for the quorum, but have no pod. */
export async function warnOfAbsentVoters(): Promise<void> {
  const surplus = surplusVoters(await members(POD), pods()).map(({ pod }) => pod);
  const running = await runningAmong(surplus);
  const absent = surplus.filter((pod) => !running.includes(pod));
  if (absent.length === 0) return;
  log(
    `${absent.join(", ")} are beyond \`replicas\` but still members, so the loss of one pod may ` +
      `stop the cluster. To remove them, run: ${commandIn(POD, `shrink ${settings().replicas}`)}`,
  );
}

/**
 * Removes the read replicas that no hook has removed, as after `helm uninstall` and an installation
 * with fewer. It spares those that run, because this pod's settings may be a minute old.
 */
export async function removeAbandonedReplicas(): Promise<void> {
  const surplus = surplusReplicas(await members(POD), readReplicaPods());
  const running = await runningAmong(surplus.map(({ pod }) => pod));
  const abandoned = surplus.filter(({ pod }) => !running.includes(pod));
  await removeReplicas(POD, abandoned);
}
