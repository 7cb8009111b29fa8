// Looks for a competing quorum: another cluster that serves in place of this one, after this member
// was forced or restored (docs/design/split-brain.md). It only gathers evidence; `judgePeer`
// decides what follows.
//
// Members that `--force-new-cluster` has removed usually dial the forced member, hear that they
// were removed, and stop. A cluster competes if it does not stop in this way:
//
//   it never dials the forced member    because it was forced too, or had removed that member
//   it is not told that it was removed  because its majority joined after the forced log ends,
//                                       or because it was restored from a snapshot
//
// So the detector polls the former members, and examines the unknown peers that dial this member.
// A restored member tells nobody of a removal, so every former quorum that dials it competes.
// A forced etcd ignores a cluster whose id a restore has changed, so that cluster looks for it.
// A restore with another token or list of members gives an unrelated cluster id. The former quorum
// is then recognized by this member's id, or by the restore's record of its source.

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
import {
  isDialOfSource,
  readRestoreSource,
  type RestoreSource,
  type UnrelatedDial,
} from "../../storage/restore/restore-source.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { FormerCluster } from "../bootstrap/forced-cluster.ts";
import { readCluster, readMemberList, type ReportedCluster } from "../bootstrap/member-list.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";
import { Marks } from "../../storage/marks.ts";
import { quorumOf } from "../repair/member-hashes.ts";
import { Routine, type Steps } from "../repair/routine.ts";
import type { ForkGuard } from "./fork-guard.ts";
import { confirmQuorum, quorumAnswerMs } from "./live-quorum.ts";

/** The pause between two questions to one peer, and the time that it has for an answer. */
const ASK_MS = 1000;
/** Unknown callers that are examined at a time. One member of a competing quorum is enough. */
const CALLERS_MAX = 16;
/** A competing member dials at least once in this many ASK_MS, even if its requests are slow. */
const REDIAL_ROUNDS = 8;
/** The attempts to reach a restored cluster. Both sides serve meanwhile, so they are few. */
const PRESENTATIONS_MAX = 3;
/** The former members that are remembered over several forced starts. The oldest are dropped. */
const FORMER_MEMBERS_MAX = 64;
/** The limit for an answer. It holds the list of some thousand members. */
const ANSWER_BYTES_MAX = 1024 * 1024;

type Members = readonly ClusterMember[];

/** A peer that dials this member. If its cluster is unrelated, it may use another id for it. */
type Caller = PeerMember & { readonly dialledId?: bigint | null | undefined };

/** Records the members before a force or after a restore, this one included. @throws DiskError. */
export function noteFormerMembers(disk: Disk, dataDir: string, former: FormerCluster): void {
  const { memberId, members } = former;
  const ownUrlsIn = (list: Members) => list.find(({ id }) => id === memberId)?.peerUrls.join();
  const stored = readFormerMembers(disk, dataDir) ?? [];
  // Those of an earlier force stay, unless this member has moved since, as a copy does.
  const earlier = ownUrlsIn(stored) === ownUrlsIn(members) ? stored : [];
  const gone = earlier.filter(({ id }) => !members.some((each) => each.id === id));
  const kept = [...gone, ...members].slice(-FORMER_MEMBERS_MAX);
  new Marks(disk, dataDir).set("former-members", `[${kept.map(encodeMember).join(",")}]`);
}

/** Null if `noteFormerMembers` was never called. @throws DiskError. */
function readFormerMembers(disk: Disk, dataDir: string): Members | null {
  const marks = new Marks(disk, dataDir);
  return marks.has("former-members") ? readMemberList(marks.read("former-members")) : null;
}

/** What the examination of a caller has found. In each timeline, member a was forced. */
type CallerFinding =
  /**
   * The caller may be a member of this cluster.
   *
   *     1. a adds b and c. Later b leads, and adds a fourth member while a lags behind.
   *     2. That member dials a. a knows it after a linearizable read, and cannot tell without one.
   */
  | "maybe-member"
  /**
   * A competing quorum that counts this member in.
   *
   *     1. a is cut off. b and c are replaced by members with new ids, one after the other.
   *     2. a is forced. It has never known the new members, so it cannot tell them to stop.
   *     3. They dial a. They list a, and have a quorum without it.
   */
  | "quorum-lists-us"
  /**
   * A competing quorum that has removed this member.
   *
   *     1. c joins b after a's log ends. Then a and c are each forced.
   *     2. c polls its former member a, which has never known it.
   *     3. c has a quorum, answers that a was removed, and keeps polling.
   */
  | "quorum-removed-us"
  /**
   * No competing quorum. The caller has none, or it belongs to a copy of this cluster.
   *
   *     1. A copy of a's directory is forced at another address as b, and adds c.
   *     2. c dials a while it replays the old log, and never again.
   */
  | "harmless";

export interface SplitBrainDetectorOptions {
  readonly platform: ProcessPlatform;
  readonly config: { readonly dataDir: string; readonly electionTimeoutMs: number };
  readonly identity: () => Identity;
  readonly guard: Pick<ForkGuard, "formerTerm" | "historyFields" | "isForceRemoved" | "knows">;
  /** The member of this cluster with this id, if there is one. */
  readonly memberOf: (id: bigint) => ClusterMember | undefined;
  /** Whether this member is connected to a member of its cluster at this peer URL. */
  readonly isConnectedTo: (url: string) => boolean;
  /** A linearizable read at this member. `done` gets whether it has succeeded. */
  readonly read: (done: (isConfirmed: boolean) => void) => void;
  /** Member `id` belongs to a competing quorum. This is called again for as long as it does. */
  readonly onCompetingQuorum: (id: bigint) => void;
}

/** Does nothing unless this member was forced or restored. */
export class SplitBrainDetector {
  readonly #options: SplitBrainDetectorOptions;
  readonly #routines = new Set<Routine>();
  /** The callers that are being examined, and how often each has dialled meanwhile. */
  readonly #callers = new Map<bigint, number>();
  /** Null unless this member was forced or restored, and runs. A lone restore has no list. */
  #former: Members | null = null;
  #source: RestoreSource | null = null;

  constructor(options: SplitBrainDetectorOptions) {
    this.#options = options;
  }

  /** Begins to poll the members that were force-removed, or restored too. @throws DiskError. */
  start(): void {
    const { platform, config, identity, guard } = this.#options;
    const stored = readFormerMembers(platform.disk, config.dataDir);
    this.#former = stored ?? (guard.formerTerm === null ? null : []);
    this.#source = readRestoreSource(platform.disk, config.dataDir);
    for (const peer of this.#former ?? []) {
      if (peer.id !== identity().memberId) this.#run((routine) => this.#poll(routine, peer));
    }
  }

  /**
   * Examines peer `id`, which dials this member. `isOutsider`: it is provably no member here.
   * `unrelated` is given if no restore can have made the one cluster id from the other.
   */
  examineCaller(
    id: bigint,
    peerUrls: readonly string[],
    isOutsider: boolean,
    unrelated?: UnrelatedDial,
  ): void {
    if (unrelated !== undefined && !this.#mayBeFormerCluster({ id, peerUrls }, unrelated)) return;
    const dials = this.#callers.get(id);
    if (dials !== undefined) return void this.#callers.set(id, dials + 1);
    if (this.#former === null || this.#callers.size >= CALLERS_MAX) return;
    this.#callers.set(id, 0);
    const caller = { id, peerUrls, dialledId: unrelated?.dialledId };
    this.#run((routine) => this.#examine(routine, caller, isOutsider));
  }

  /** An unrelated cluster may have been given this member's URL by mistake. */
  #mayBeFormerCluster(peer: PeerMember, dial: UnrelatedDial): boolean {
    const { memberId, peerUrls: advertised } = this.#options.identity();
    if (dial.dialledId === memberId) return true;
    const stored = this.#options.memberOf(memberId)?.peerUrls ?? [];
    return isDialOfSource(this.#source, [...stored, ...advertised], { ...peer, ...dial });
  }

  /** Ends all requests. */
  stop(): void {
    this.#former = null;
    for (const routine of this.#routines) routine.stop();
  }

  #run(steps: (routine: Routine) => Steps<void>): void {
    const routine = new Routine(this.#options.platform);
    this.#routines.add(routine);
    routine.run(steps(routine), (error) => {
      this.#routines.delete(routine);
      if (error !== null) throw error;
    });
  }

  *#poll(routine: Routine, peer: ClusterMember): Steps<void> {
    const { guard, onCompetingQuorum } = this.#options;
    for (;;) {
      const isApart = guard.isForceRemoved(peer.id) || (yield* this.#probeRestore(routine, peer));
      if (isApart && (yield* this.#probeQuorumWithoutUs(routine, peer))) onCompetingQuorum(peer.id);
      yield* routine.sleep(ASK_MS);
    }
  }

  /** Whether a restore separates `peer` from this member. It then may not report a removal. */
  *#probeRestore(routine: Routine, { peerUrls }: PeerMember): Steps<boolean> {
    if (peerUrls.some(this.#options.isConnectedTo)) return false;
    const theirs = yield* this.#relatedClusterAt(routine, peerUrls);
    return theirs !== null && theirs.clusterId !== this.#options.identity().clusterId;
  }

  /** Whether `peer` has a quorum, and has removed this member. */
  *#probeQuorumWithoutUs(routine: Routine, { id, peerUrls }: PeerMember): Steps<boolean> {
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
    if (!(yield* this.#probeQuorum(routine, peerUrls, clusterId))) return false;
    // The list alone proves nothing: the peer may have been wiped, and never have known us.
    const path = `/raft/stream/message/${identity.memberId.toString(16)}`;
    const fields: HeadField[] = [...identityFields(identity), ["X-Raft-To", id.toString(16)]];
    const answer = yield* get(routine, peerUrls, path, fields);
    if (answer === null) return false;
    return new PeerAnswer(answer.status, answer.fields).addBody(answer.body).saysRemoved(clusterId);
  }

  /** Whether the cluster of the members `theirs`, at the address of `peer`, began as a copy. */
  #isCopy(theirs: Members, { id, peerUrls }: PeerMember): boolean {
    const { guard, memberOf } = this.#options;
    // Only a copy of this cluster has a member that joined after the force. A removed member proves
    // nothing, because the force may have applied a removal that the others never committed.
    const isFormer = (member: ClusterMember) => this.#former!.some((each) => each.id === member.id);
    if (theirs.some((member) => memberOf(member.id) !== undefined && !isFormer(member)))
      return true;
    if (theirs.some((member) => member.id === id)) return false;
    // The peer's successor may have its address, but no other member that this one knows.
    const holder = theirs.find((member) => member.peerUrls.some((url) => peerUrls.includes(url)));
    return holder === undefined || guard.knows(holder.id);
  }

  *#examine(routine: Routine, peer: Caller, isOutsider: boolean): Steps<void> {
    const finding = yield* this.#probeCaller(routine, peer, isOutsider);
    if (finding === "quorum-lists-us" || finding === "quorum-removed-us") {
      if (this.#options.guard.isForceRemoved(peer.id)) yield* this.#presentHistory(routine, peer);
      this.#options.onCompetingQuorum(peer.id);
    }
    yield* routine.sleep(ASK_MS);
    this.#callers.delete(peer.id);
  }

  *#probeCaller(routine: Routine, peer: Caller, isOutsider: boolean): Steps<CallerFinding> {
    if (!isOutsider) {
      // After a linearizable read of its own, this member knows every member that can dial it.
      const isCurrent = yield* routine.request<boolean>((_, done) => this.#options.read(done));
      if (!isCurrent || this.#options.guard.knows(peer.id)) return "maybe-member";
    }
    if (yield* this.#probeQuorumListingUs(routine, peer)) return "quorum-lists-us";
    if (!(yield* this.#probeQuorumWithoutUs(routine, peer))) return "harmless";
    return (yield* this.#awaitRedial(routine, peer)) ? "quorum-removed-us" : "harmless";
  }

  /**
   * Shows a restored cluster this member's history, with the voters from before the force. That
   * cluster then raises the same alarm as for any member that returns with another history. It may
   * lack writes that only the forced member has.
   */
  *#presentHistory(routine: Routine, { peerUrls }: PeerMember): Steps<void> {
    const own = this.#options.guard.historyFields().filter(([name]) => name !== VOTERS_FIELD);
    const fields: HeadField[] = [...own, [VOTERS_FIELD, votersText(this.#former!)]];
    for (let attempt = 0; attempt < PRESENTATIONS_MAX; attempt += 1) {
      if ((yield* get(routine, peerUrls, "/members", fields)) !== null) return;
    }
  }

  /** A competing member keeps dialling. A new member of a copy stops after it has replayed. */
  *#awaitRedial(routine: Routine, { id }: PeerMember): Steps<boolean> {
    const dials = this.#callers.get(id);
    for (let round = 0; round < REDIAL_ROUNDS && this.#callers.get(id) === dials; round += 1) {
      yield* routine.sleep(ASK_MS);
    }
    return this.#callers.get(id) !== dials;
  }

  /** Whether the caller counts this member in, and has a quorum of members that nothing stops. */
  *#probeQuorumListingUs(routine: Routine, caller: Caller): Steps<boolean> {
    const { id, peerUrls } = caller;
    const cluster = yield* clusterAt(routine, peerUrls);
    if (cluster === null) return false;
    const { clusterId, members: theirs } = cluster;
    const isRelated = this.#isRelated(clusterId);
    const us = this.#ownPlaceIn(theirs, caller, isRelated);
    if (us === undefined) return false;
    const voters = theirs.filter((member) => member !== us && !member.isLearner);
    // The caller's URL may lead to another member by now, even to one of this cluster.
    if (!theirs.some((member) => member.id === id)) return false;
    // Known members hear that they were removed, and their quorum may end with them. But a known
    // caller is examined only if its whole cluster was restored, and then none of them hears it.
    const hearsRemovals = isRelated && !this.#options.guard.knows(id);
    const staying = voters.filter((each) => !(hearsRemovals && this.#options.guard.knows(each.id)));
    if (staying.length < quorumOf(theirs)) return false;
    return yield* this.#probeQuorum(routine, peerUrls, clusterId);
  }

  /** This member in the list of `peer`. A cluster that has replaced it has only its address. */
  #ownPlaceIn(theirs: Members, peer: Caller, isRelated: boolean): ClusterMember | undefined {
    const { identity, memberOf } = this.#options;
    const { memberId } = identity();
    const listed = theirs.find(({ id }) => id === (peer.dialledId ?? memberId));
    if (listed !== undefined || !isRelated || this.#isCopy(theirs, peer)) return listed;
    // The flag with the peer URLs may be missing or stale, so the membership decides.
    const ownUrls = memberOf(memberId)?.peerUrls ?? [];
    return theirs.find(({ peerUrls }) => peerUrls.some((url) => ownUrls.includes(url)));
  }

  /** The cluster of the peer at `urls`; null if it is silent, or has an unrelated cluster id. */
  *#relatedClusterAt(routine: Routine, urls: readonly string[]): Steps<ReportedCluster | null> {
    const cluster = yield* clusterAt(routine, urls);
    return cluster !== null && this.#isRelated(cluster.clusterId) ? cluster : null;
  }

  #isRelated(clusterId: bigint): boolean {
    return isRelatedCluster(clusterId.toString(16), this.#options.identity().clusterId);
  }

  *#probeQuorum(routine: Routine, urls: readonly string[], clusterId: bigint): Steps<boolean> {
    const query = { clusterId, timeoutMs: quorumAnswerMs(this.#options.config.electionTimeoutMs) };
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
