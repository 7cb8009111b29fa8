// Members that `--force-new-cluster` has left behind dial the forced member, hear that they were
// removed, and stop. A rival is a cluster with the same id that does not stop in this way:
//
//   it never dials the forced member    because it was forced too, or had removed that member
//   it is not told that it was removed  because its majority joined after the forced log ends,
//                                       or because it was restored from a snapshot
//
// A restored member tells nobody of a removal, so every former quorum that dials it is a rival.
// The forced member looks for both kinds, and gives way to one that has a quorum (ADR 0108).
// A restored one may lack writes that only the forced member has, so it is told to stop as well.
// A forced etcd ignores a cluster whose id a restore has changed, so that cluster looks for it.
// After a restore with another list of members, only the member's id shows its former quorum.

import {
  type Identity,
  identityFields,
  VOTERS_FIELD,
  votersText,
} from "../../consensus/transport/identity.ts";
import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import { PeerAnswer } from "../../consensus/transport/removal.ts";
import type { PeerMember } from "../../consensus/transport/transport.ts";
import type { Disk } from "../../platform/disk.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { FormerCluster } from "../bootstrap/forced-cluster.ts";
import { readCluster, readMemberList, type ReportedCluster } from "../bootstrap/member-list.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";
import { Marks } from "../repair/marks.ts";
import { quorumOf } from "../repair/member-hashes.ts";
import { Routine, type Steps } from "../repair/routine.ts";
import { confirmQuorum, quorumAnswerMs } from "./live-quorum.ts";

/** The pause between two questions to one peer, and the time that it has for an answer. */
const ASK_MS = 1000;
/** Unknown callers that are examined at a time. Any one member of a rival is enough. */
const CALLERS_MAX = 16;
/** A rival dials once in this many ASK_MS at least, even if each of its requests is slow. */
const REDIAL_ROUNDS = 8;
/** The attempts to reach a restored rival. Both sides serve meanwhile, so they are few. */
const PRESENTATIONS_MAX = 3;
/** The former members that are remembered over several forced starts. The oldest are dropped. */
const FORMER_MEMBERS_MAX = 64;
/** The limit for an answer. It holds the list of some thousand members. */
const ANSWER_BYTES_MAX = 1024 * 1024;

/** Records the members before a force or after a restore, this one included. @throws DiskError. */
export function noteFormerMembers(
  disk: Disk,
  dataDir: string,
  { memberId, members }: FormerCluster,
): void {
  const ownUrlsIn = (list: readonly ClusterMember[]): string | undefined =>
    list.find(({ id }) => id === memberId)?.peerUrls.join();
  const stored = readFormerMembers(disk, dataDir) ?? [];
  // Those of an earlier force stay, unless this member has moved since, as a copy does.
  const earlier = ownUrlsIn(stored) === ownUrlsIn(members) ? stored : [];
  const gone = earlier.filter(({ id }) => !members.some((each) => each.id === id));
  const kept = [...gone, ...members].slice(-FORMER_MEMBERS_MAX);
  new Marks(disk, dataDir).set("former-members", `[${kept.map(encodeMember).join(",")}]`);
}

/** Null if `noteFormerMembers` was never called. @throws DiskError. */
function readFormerMembers(disk: Disk, dataDir: string): readonly ClusterMember[] | null {
  const marks = new Marks(disk, dataDir);
  return marks.has("former-members") ? readMemberList(marks.read("former-members")) : null;
}

export interface RivalsOptions {
  readonly platform: ProcessPlatform;
  readonly dataDir: string;
  readonly electionTimeoutMs: number;
  readonly identity: () => Identity;
  /** See `ForkGuard.historyFields`. */
  readonly historyFields: () => readonly HeadField[];
  /** Whether this member's cluster has begun with a forced start or a restore. */
  readonly hasBegunAnew: () => boolean;
  /** Whether a forced start has removed member `id`. */
  readonly hasLeftBehind: (id: bigint) => boolean;
  readonly isMember: (id: bigint) => boolean;
  /** Whether `id` is or was a member of this cluster. */
  readonly knows: (id: bigint) => boolean;
  /** Whether this cluster lists this member at this peer URL. Its flag may be missing or stale. */
  readonly isOwnUrl: (url: string) => boolean;
  /** Whether this member is connected to a member of its cluster at this peer URL. */
  readonly isConnectedTo: (url: string) => boolean;
  /** A linearizable read at this member. `done` gets whether it has succeeded. */
  readonly read: (done: (isConfirmed: boolean) => void) => void;
  /** Member `id` belongs to a rival. This is called again for as long as it does. */
  readonly onRival: (id: bigint) => void;
}

/** Looks for rivals of a member that was forced or restored. Others do nothing. */
export class Rivals {
  readonly #options: RivalsOptions;
  readonly #routines = new Set<Routine>();
  /** The callers that are being examined, and how often each has dialled meanwhile. */
  readonly #callers = new Map<bigint, number>();
  /** Null unless this member was forced or restored, and runs. A lone restore has no list. */
  #former: readonly ClusterMember[] | null = null;

  constructor(options: RivalsOptions) {
    this.#options = options;
  }

  /** Begins to ask the members that were left behind, or restored too. @throws DiskError. */
  start(): void {
    const { platform, dataDir, identity, hasBegunAnew } = this.#options;
    this.#former = readFormerMembers(platform.disk, dataDir) ?? (hasBegunAnew() ? [] : null);
    for (const peer of this.#former ?? []) {
      if (peer.id !== identity().memberId) this.#run((routine) => this.#watch(routine, peer));
    }
  }

  /** Examines peer `id`, which dials this member. `isProven`: it is no member of this cluster. */
  examineCaller(id: bigint, peerUrls: readonly string[], isProven: boolean): void {
    const dials = this.#callers.get(id);
    if (dials !== undefined) return void this.#callers.set(id, dials + 1);
    if (this.#former === null || this.#callers.size >= CALLERS_MAX) return;
    this.#callers.set(id, 0);
    this.#run(
      (routine) => this.#examine(routine, { id, peerUrls }, isProven),
      () => this.#callers.delete(id),
    );
  }

  /** Ends all requests. */
  stop(): void {
    this.#former = null;
    for (const routine of this.#routines) routine.stop();
  }

  #run(steps: (routine: Routine) => Steps<void>, done = (): void => {}): void {
    const routine = new Routine(this.#options.platform);
    this.#routines.add(routine);
    routine.run(steps(routine), (error) => {
      this.#routines.delete(routine);
      done();
      if (error !== null) throw error;
    });
  }

  *#watch(routine: Routine, peer: ClusterMember): Steps<void> {
    for (;;) {
      const isSuspect =
        this.#options.hasLeftBehind(peer.id) || (yield* this.#hasOtherClusterId(routine, peer));
      if (isSuspect && (yield* this.#servesWithoutUs(routine, peer)))
        this.#options.onRival(peer.id);
      yield* routine.sleep(ASK_MS);
    }
  }

  /** Whether a restore separates `peer` from this member. It then may not report a removal. */
  *#hasOtherClusterId(routine: Routine, { peerUrls }: PeerMember): Steps<boolean> {
    if (peerUrls.some(this.#options.isConnectedTo)) return false;
    const theirs = yield* this.#relatedClusterAt(routine, peerUrls);
    return theirs !== null && theirs.clusterId !== this.#options.identity().clusterId;
  }

  /** Whether `peer` has a quorum, and has removed this member. */
  *#servesWithoutUs(routine: Routine, { id, peerUrls }: PeerMember): Steps<boolean> {
    if (peerUrls.some(this.#options.isConnectedTo)) return false;
    const theirs = yield* this.#relatedClusterAt(routine, peerUrls);
    if (theirs === null) return false;
    // A peer reports a removal only under its own cluster id, and not to a later history.
    const own = this.#options.identity();
    const { clusterId } = theirs;
    const identity = clusterId === own.clusterId ? own : { ...own, clusterId, history: "" };
    const isUs = (member: ClusterMember): boolean => member.id === identity.memberId;
    if (theirs.members.some(isUs) || this.#isCopy(theirs.members, { id, peerUrls })) return false;
    // This member may be the copy, at another address than the original.
    const formerUrls = this.#former!.find(isUs)?.peerUrls ?? [];
    if (!(yield* this.#relatedClusterAt(routine, formerUrls))?.members.some(isUs)) return false;
    if (!(yield* this.#hasQuorum(routine, peerUrls, clusterId))) return false;
    // The list alone proves nothing: the peer may have been wiped, and never have known us.
    const path = `/raft/stream/message/${identity.memberId.toString(16)}`;
    const fields: HeadField[] = [...identityFields(identity), ["X-Raft-To", id.toString(16)]];
    const answer = yield* get(routine, peerUrls, path, fields);
    if (answer === null) return false;
    const verdict = new PeerAnswer(answer.status, answer.fields).addBody(answer.body);
    return verdict.saysRemoved(identity.clusterId);
  }

  /** Whether the cluster of the members `theirs`, at the address of `peer`, began as a copy. */
  #isCopy(theirs: readonly ClusterMember[], { id, peerUrls }: PeerMember): boolean {
    const { knows, isMember } = this.#options;
    // Only a copy of this cluster has a member that joined after the force. A removed member proves
    // nothing, because the force may have applied a removal that the others never committed.
    const isFormer = (member: ClusterMember) => this.#former!.some((each) => each.id === member.id);
    if (theirs.some((member) => isMember(member.id) && !isFormer(member))) return true;
    if (theirs.some((member) => member.id === id)) return false;
    // The peer's successor may have its address, but no other member that this one knows.
    const holder = theirs.find((member) => member.peerUrls.some((url) => peerUrls.includes(url)));
    return holder === undefined || knows(holder.id);
  }

  *#examine(routine: Routine, peer: PeerMember, isProven: boolean): Steps<void> {
    const { read, knows, onRival } = this.#options;
    // After a linearizable read of its own, this member knows every member that can dial it.
    const isStranger =
      isProven || ((yield* routine.request<boolean>((_, done) => read(done))) && !knows(peer.id));
    const isRival =
      isStranger &&
      ((yield* this.#outlastsOurAnswer(routine, peer)) ||
        // A caller that was forced too asks about this member, which has never known it.
        ((yield* this.#servesWithoutUs(routine, peer)) &&
          (yield* this.#dialsAgain(routine, peer))));
    if (isRival && this.#options.hasLeftBehind(peer.id)) yield* this.#presentHistory(routine, peer);
    if (isRival) onRival(peer.id);
    yield* routine.sleep(ASK_MS);
  }

  /**
   * Shows a restored cluster this member's history, with the voters from before the force. That
   * cluster then raises the same alarm as for any member that returns with another history.
   */
  *#presentHistory(routine: Routine, { peerUrls }: PeerMember): Steps<void> {
    const own = this.#options.historyFields().filter(([name]) => name !== VOTERS_FIELD);
    const fields: HeadField[] = [...own, [VOTERS_FIELD, votersText(this.#former!)]];
    for (let attempt = 0; attempt < PRESENTATIONS_MAX; attempt += 1) {
      if ((yield* get(routine, peerUrls, "/members", fields)) !== null) return;
    }
  }

  /** A rival goes on asking. A new member of a copy dials only while it replays the old log. */
  *#dialsAgain(routine: Routine, { id }: PeerMember): Steps<boolean> {
    const dials = this.#callers.get(id);
    for (let round = 0; round < REDIAL_ROUNDS && this.#callers.get(id) === dials; round += 1) {
      yield* routine.sleep(ASK_MS);
    }
    return this.#callers.get(id) !== dials;
  }

  /** Whether the caller counts this member in, and has a quorum of members that nothing stops. */
  *#outlastsOurAnswer(routine: Routine, { id, peerUrls }: PeerMember): Steps<boolean> {
    const { knows, identity } = this.#options;
    const cluster = yield* clusterAt(routine, peerUrls);
    if (cluster === null) return false;
    const { clusterId, members: theirs } = cluster;
    const isRelated = this.#isRelated(clusterId);
    // An unrelated cluster may have been given this member's URL by mistake, so only the id counts.
    const us = isRelated
      ? this.#ownPlaceIn(theirs, { id, peerUrls })
      : theirs.find((member) => member.id === identity().memberId);
    if (us === undefined) return false;
    const others = theirs.filter((member) => member !== us);
    // The caller's URL may lead to another member by now, even to one of this cluster.
    if (!theirs.some((member) => member.id === id)) return false;
    // Known members hear that they were removed, and their quorum may end with them. But a known
    // caller is examined only if its whole cluster was restored, and then none of them hears it.
    const hearsRemovals = isRelated && !knows(id);
    const staying = others.filter((each) => !each.isLearner && !(hearsRemovals && knows(each.id)));
    if (staying.length < quorumOf(theirs)) return false;
    return yield* this.#hasQuorum(routine, peerUrls, clusterId);
  }

  /** This member in the list of `peer`. A cluster that has replaced it has only its address. */
  #ownPlaceIn(theirs: readonly ClusterMember[], peer: PeerMember): ClusterMember | undefined {
    const { identity, isOwnUrl } = this.#options;
    const listed = theirs.find(({ id }) => id === identity().memberId);
    if (listed !== undefined || this.#isCopy(theirs, peer)) return listed;
    return theirs.find(({ peerUrls }) => peerUrls.some(isOwnUrl));
  }

  /** The cluster of the peer at `urls`; null if it is silent, or has an unrelated cluster id. */
  *#relatedClusterAt(routine: Routine, urls: readonly string[]): Steps<ReportedCluster | null> {
    const cluster = yield* clusterAt(routine, urls);
    return cluster !== null && this.#isRelated(cluster.clusterId) ? cluster : null;
  }

  #isRelated(clusterId: bigint): boolean {
    return isRelatedCluster(clusterId.toString(16), this.#options.identity().clusterId);
  }

  *#hasQuorum(routine: Routine, urls: readonly string[], clusterId: bigint): Steps<boolean> {
    const query = { clusterId, timeoutMs: quorumAnswerMs(this.#options.electionTimeoutMs) };
    return yield* routine.request((scoped, done) => confirmQuorum(scoped, urls, query, done));
  }
}

/** The cluster of the peer at `urls`; null if it is silent, or its answer is malformed. */
function* clusterAt(routine: Routine, urls: readonly string[]): Steps<ReportedCluster | null> {
  const answer = yield* get(routine, urls, "/members", []);
  return answer === null ? null : readCluster(answer);
}

function* get(
  routine: Routine,
  urls: readonly string[],
  path: string,
  fields: readonly HeadField[],
): Steps<PeerResponse | null> {
  const limits = { timeoutMs: ASK_MS, responseBytesMax: ANSWER_BYTES_MAX };
  const request = { urls, method: "GET", path, fields, ...limits } as const;
  return yield* routine.request((scoped, done) => tryUrls(scoped, request, (got) => got, done));
}
