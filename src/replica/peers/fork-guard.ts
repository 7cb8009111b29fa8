// Who stops when two members have different histories (ADR 0035). They never exchange data.
//
//   the peer is                        and                                  then
//   a member                           one of us has voted in its history   our side raises CORRUPT
//   a member                           none of us has                       we go on without it
//   unknown, but it knows this member  this member is the only voter        this member stops
//   unknown                            there are other voters               we go on without it
//   removed, or left behind by a force                                      it is told, and stops
//   a namesake of a removed member     its cluster was restored             it may be a rival
//   of a rival (rivals.ts)             this member is the only voter        this member stops
//   of a rival                         there are other voters               our side raises CORRUPT
//
// etcd serves reads under CORRUPT. A side that may lack acknowledged writes must not, so it raises
// the alarm for the cluster's id too. That reaches all its members, and outlasts their restarts.

import type { Group } from "../../consensus/group/group.ts";
import { TermHistory, UNKNOWN } from "../../consensus/group/term-history.ts";
import { HISTORY_FIELD, VOTERS_FIELD, votersText } from "../../consensus/transport/identity.ts";
import { beforeCreating, isStalled } from "../../platform/disk.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Platform } from "../../platform/platform.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { EntryType } from "../../raft/types.ts";
import { NO_REFUSALS, type Refusal } from "../../rpc/refusal.ts";
import { type Alarms, AlarmType } from "../../state/membership/alarms.ts";
import type { Membership } from "../../state/membership/membership.ts";
import { readPeerUrls } from "../../state/membership/peer-urls.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { MemberConfig } from "../config.ts";
import { quorumOf } from "../repair/member-hashes.ts";
import { forkRemedy } from "../start-error.ts";
import { saveHistory } from "../storage/history-file.ts";
import type { StartState } from "../storage/open-log.ts";
import { readFormerTerm } from "./lone-member.ts";

/** More unknown peers than this are not remembered: they outnumber any majority already. */
const STRANGERS_MAX = 16;
/**
 * The least time between two reconnections for one peer. etcd presents no history, so it is
 * admitted again, and its next message shows the same fork.
 */
const RECONNECT_MS = 5000;
/** A deposed leader steps down within two election timeouts. Twice that proves its quorum. */
const PROOF_ELECTION_TIMEOUTS = 4;

export interface ForkGuardOptions {
  readonly platform: Pick<Platform, "clock" | "disk" | "logger">;
  readonly config: MemberConfig;
  readonly start: Pick<StartState, "memberId" | "clusterId" | "joining" | "forceRemoved"> & {
    readonly wal: Pick<StartState["wal"], "whenDurable">;
  };
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly history: TermHistory;
  /** The revision of the store. The origin of a history is such a revision. */
  readonly revision: () => number;
  readonly group: () => Pick<
    Group,
    | "leader"
    | "leaderChanges"
    | "isLeader"
    | "term"
    | "appliedTerm"
    | "lastIndex"
    | "commitIndex"
    | "unapplied"
  >;
}

/** What the guard does about a peer with another history. */
export interface ForkActions {
  /** Closes all streams, so that the peers present their histories again. */
  readonly reconnect: () => void;
  /** Raises CORRUPT for a peer or the cluster, until an operator has chosen between the sides. */
  readonly raiseAlarm: (id: bigint) => void;
  /** Ends this member, and keeps it from starting again on this data. */
  readonly stop: (peer: bigint) => void;
  /** The same, for a peer of a rival. */
  readonly giveWay: (peer: bigint) => void;
  /** See `Rivals.examineCaller`. */
  readonly examineCaller: (peer: bigint, peerUrls: readonly string[], isProven: boolean) => void;
}

/**
 * Decides for every channel between members whether a peer's log has forked from this member's.
 * Raft would append its entries to this member's data, or replace the data by its snapshot.
 */
export class ForkGuard {
  readonly #options: ForkGuardOptions;
  readonly #actions: ForkActions;
  /** The members that were refused at their last request. */
  readonly #forked = new Set<bigint>();
  /** The same for peers that this member has never known. */
  readonly #strangers = new Set<bigint>();
  /** The history at each member's last request, and the own version that it was found to fit. */
  readonly #presented = new Map<bigint, { readonly theirs: TermHistory; version: number }>();
  /** The members whose history cannot be compared, and for how many ticks that has lasted. */
  readonly #held = new Map<bigint, { ticks: number; ticksAsLeader: number }>();
  #alarmMs = Number.NEGATIVE_INFINITY;
  /** When a peer last showed a possible loss; null after an election timeout without that. */
  #lossMs: number | null = null;
  #former: { readonly term: number | null } | null = null;
  #savedVersion = -1;
  #isSaving = false;
  #isClosed = false;
  /** The peers whose messages have shown a fork since the last tick. */
  readonly #suspects = new Set<bigint>();
  readonly #reconnects = new LogThrottle(RECONNECT_MS);

  constructor(options: ForkGuardOptions, actions: ForkActions) {
    this.#options = options;
    this.#actions = actions;
  }

  /** True if this member finds no leader because so many peers have another history. */
  get isOutnumbered(): boolean {
    const refused = this.#forked.size + this.#strangers.size;
    if (refused === 0) return false;
    const { membership, group } = this.#options;
    const members = membership.list();
    const quorum = quorumOf(members);
    // On the directory of an earlier cluster, this member knows its peers by other ids.
    const isAstray = this.#strangers.size > 0 && quorum > 1 && group().leaderChanges === 0;
    const rest = members.filter(({ id, isLearner }) => !isLearner && !this.#forked.has(id));
    return rest.length < quorum || (isAstray && refused >= quorum);
  }

  /** True if a linearizable read could miss acknowledged writes. Cheap enough for every call. */
  get mayLackWrites(): boolean {
    return this.#lossMs !== null || this.#hasAlarm();
  }

  /** True if `--force-new-cluster` has removed member `id`, also before that is applied. */
  hasLeftBehind(id: bigint): boolean {
    const { start, membership } = this.#options;
    return start.forceRemoved?.has(id) === true || membership.forceRemovedSinceStart.has(id);
  }

  /** True if member `id` was removed or left behind. */
  hasRemoved(id: bigint): boolean {
    return this.#options.membership.isRemoved(id) || this.hasLeftBehind(id);
  }

  /** For `Dispatcher.refusals`. */
  refusals(): readonly Refusal[] {
    const { isOutnumbered } = this;
    if (!isOutnumbered && !this.mayLackWrites) return NO_REFUSALS;
    const remedy = forkRemedy(this.#options.config);
    if (!isOutnumbered) {
      const cause =
        "a member with another history may have acknowledged writes that this one lacks";
      return [{ name: "MAY_LACK_WRITES", message: `${cause}. ${remedy}`, refusesReads: true }];
    }
    const message = `this member's data has another history than that of its peers. ${remedy}`;
    return [{ name: "OTHER_HISTORY", message, refusesReads: true, explainsNoLeader: true }];
  }

  /** The header fields by which a peer's guard can judge a request of this member. */
  historyFields(): HeadField[] {
    const { start, history } = this.#options;
    return [
      ["X-Server-From", start.memberId.toString(16)],
      ["X-Etcd-Cluster-ID", start.clusterId.toString(16)],
      [HISTORY_FIELD, String(history)],
      [VOTERS_FIELD, this.votersText()],
    ];
  }

  /** The value of VOTERS_FIELD. It needs no removed members: this member never dials them. */
  votersText(): string {
    return votersText(this.#options.membership.list());
  }

  /** Like `admits`, but also decides who stops. `voters` are those that the peer has presented. */
  hear(id: bigint, text: string, voters: readonly bigint[] | null): boolean {
    if (this.admits(id, text)) return true;
    const { membership } = this.#options;
    const theirs = TermHistory.parse(text);
    if (membership.get(id) !== undefined) {
      if (this.#forked.has(id) && this.#mayHaveLost(id, theirs, voters)) this.#raiseAlarm(id);
    } else if (theirs.lastElectedIndex > 0) this.dialledBy(id, theirs);
    return false;
  }

  /** Peer `id` counts this member as part of its cluster, and shows no history that fits. */
  dialledBy(id: bigint, theirs = new TermHistory()): void {
    if (this.knows(id) || !this.#decidesAlone()) return;
    // After a forced start or a restore, only a peer that has joined since then counts.
    const term = this.#formerTerm();
    if (term === null || this.#options.history.sharesTermAfter(term, theirs))
      this.#actions.stop(id);
  }

  /**
   * True if peer `id` has the id of a removed member, but belongs to a cluster that began later.
   * A restore uses the ids again, and no removal on a disk from before it applies to that cluster.
   * If a restore has changed one of the cluster ids, the peer counts as later unless this side is
   * known to be.
   */
  isNamesake(id: bigint, text: string, hasOtherClusterId = false): boolean {
    if (!this.hasRemoved(id)) return false;
    const ours = this.#options.history.initialRevision;
    const theirs = TermHistory.parse(text).initialRevision;
    if (hasOtherClusterId) return theirs >= ours;
    return ours !== UNKNOWN && theirs > ours;
  }

  /** Call when peer `id` dials, with its header field `X-PeerURLs`, after judging its history. */
  noteCaller(id: bigint, peerUrls: string, isNamesake: boolean): void {
    const urls = !this.knows(id) || isNamesake ? readPeerUrls(peerUrls.split(",")) : null;
    if (urls === null) return;
    // Without one of these proofs, the caller may be a member whose addition is not applied yet.
    const isProven = isNamesake || this.#strangers.has(id) || this.#decidesAlone();
    this.#actions.examineCaller(id, urls, isProven);
  }

  /** Peer `id` belongs to a rival. The stop of one voter of several would not stop this side. */
  meetRival(id: bigint): void {
    if (this.#decidesAlone()) this.#actions.giveWay(id);
    else this.#raiseAlarm(id);
  }

  /** Read at the first use, because the start writes the file after this guard is built. */
  #formerTerm(): number | null {
    const { platform, config } = this.#options;
    this.#former ??= { term: readFormerTerm(platform.disk, config) };
    return this.#former.term;
  }

  /** Whether to serve a request of peer `id`, which has presented the history `text`. */
  admits(id: bigint, text: string): boolean {
    const { platform, config, history, membership, group } = this.#options;
    const theirs = TermHistory.parse(text);
    const isMember = membership.get(id) !== undefined;
    if (isMember) this.#presented.set(id, { theirs, version: -1 });
    const isAhead = theirs.lastElectedIndex > group().lastIndex;
    if (isMember && isAhead && theirs.initialRevision === UNKNOWN && history.initialRevision !== UNKNOWN)
      this.#held.set(id, this.#held.get(id) ?? { ticks: 0, ticksAsLeader: 0 });
    else this.#held.delete(id);
    // The only voter has every committed entry, unless it has lost data. This shows a fork before
    // its first commit, and also where a history has gaps. So does a leader that keeps its quorum.
    const hasLost = isAhead && (this.#decidesAlone() || this.#isHeldForGood(id));
    if (!hasLost && !history.hasForkedFrom(theirs)) {
      this.#forked.delete(id);
      this.#strangers.delete(id);
      return !this.#isHeld(id);
    }
    const refused = isMember ? this.#forked : this.#strangers;
    if (refused.has(id) || membership.isRemoved(id)) return false;
    if (!isMember && refused.size === STRANGERS_MAX) return false;
    refused.add(id);
    const fields = { "remote-peer-id": id.toString(16), remedy: forkRemedy(config) };
    platform.logger.log("error", "refusing a member whose data has another history", fields);
    return false;
  }

  /**
   * The record of a cluster that etcd has begun does not reach back to the short log of a wiped or
   * restored majority. A leader that is behind such a peer is either deposed, or has another
   * history. It ignores that peer until it knows which. The alarm then binds the whole cluster.
   * Other members first leave their side the time to elect a leader.
   */
  #isHeld(id: bigint): boolean {
    const held = this.#held.get(id);
    if (held === undefined) return false;
    const { isLeader, lastIndex, leader } = this.#options.group();
    const { theirs } = this.#presented.get(id)!;
    if (theirs.lastElectedIndex <= lastIndex) return false;
    if (isLeader || this.#hasAlarmFor(id)) return true;
    return leader !== id && theirs.firstIndex > lastIndex && !this.#isProof(held.ticks);
  }

  #isHeldForGood(id: bigint): boolean {
    if (!this.#isHeld(id)) return false;
    return this.#hasAlarmFor(id) || this.#isProof(this.#held.get(id)!.ticksAsLeader);
  }

  #isProof(ticks: number): boolean {
    const { electionTimeoutMs, heartbeatIntervalMs } = this.#options.config;
    return ticks * heartbeatIntervalMs >= PROOF_ELECTION_TIMEOUTS * electionTimeoutMs;
  }

  /** True after `#raiseAlarm`. A differing hash raises only the alarm of the member. */
  #hasAlarmFor(id: bigint): boolean {
    return this.#hasAlarm() && this.#hasAlarm(id);
  }

  /**
   * Whether an open stream may still carry data to or from peer `id`. It turns false with the
   * commit by which this member forks, before the peer can know. Cheap enough for every frame.
   */
  stillAdmits(id: bigint): boolean {
    const { history } = this.#options;
    const presented = this.#presented.get(id);
    if (presented === undefined || presented.version === history.version) return true;
    if (history.hasForkedFrom(presented.theirs)) return false;
    presented.version = history.version;
    return true;
  }

  /** Whether Raft may see `message`. A log can also fork while its streams are open. */
  accepts(message: Message): boolean {
    if (this.#strangers.size > 0 && this.#strangers.has(message.from)) return false;
    if (this.#held.size > 0 && this.#isHeld(message.from)) return false;
    // etcd presents no history. But the only voter knows every member, so it follows no other. A
    // learner that rejoins proposes under its new id.
    const isUnknown = message.type !== MessageType.prop && !this.knows(message.from);
    if (isUnknown && !this.#mayNeedUnknownPeer()) return false;
    const isForked = this.#forked.size > 0 && this.#forked.has(message.from);
    if (!isForked && !this.#showsFork(message)) return true;
    this.#suspects.add(message.from);
    return false;
  }

  /** Call once a tick. */
  tick(): void {
    for (const id of this.#suspects) this.#reconnect(id);
    this.#suspects.clear();
    // Ticks, unlike the clock, stand still while this process is frozen.
    for (const [id, held] of this.#held) {
      held.ticks += 1;
      const isBehind = this.#options.group().isLeader && this.#isHeld(id);
      held.ticksAsLeader = isBehind ? held.ticksAsLeader + 1 : 0;
    }
    const { platform, config, start, history, membership } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (nowMs - (this.#lossMs ?? nowMs) >= config.electionTimeoutMs) this.#lossMs = null;
    const { version } = history;
    if (this.#isSaving || version === this.#savedVersion || isStalled(platform.disk)) return;
    // A single member needs its history only to tell later members from former ones.
    if (membership.list().length < 2 && this.#formerTerm() === null) return;
    this.#isSaving = true;
    const text = String(history);
    start.wal.whenDurable(history.lastElectedIndex, (error) => {
      if (error === null) this.#save(text, version);
    });
  }

  #reconnect(suspect: bigint): void {
    const { platform, config } = this.#options;
    const id = suspect.toString(16);
    if (!this.#reconnects.isDue(platform.clock.monotonicMs(), "", id)) return;
    const fields = { "remote-peer-id": id, remedy: forkRemedy(config) };
    platform.logger.log("error", "ignoring a member whose messages show another history", fields);
    this.#actions.reconnect();
  }

  #save(text: string, version: number): void {
    const { platform, config } = this.#options;
    const place = { disk: platform.disk, dataDir: config.dataDir };
    beforeCreating(platform.disk, `${config.dataDir}/member/tmp`, () => {
      // The history of a Raft snapshot may have been saved meanwhile.
      if (this.#isClosed) return;
      saveHistory(place, text, "own", (isSaved) => {
        this.#isSaving = false;
        if (isSaved) this.#savedVersion = version;
      });
    });
  }

  /** Saves nothing more. */
  close(): void {
    this.#isClosed = true;
  }

  /** Without a fork, the current leader has every committed entry (Raft paper, section 5.4). */
  #showsFork({ type, term, index, entries, reject }: Message): boolean {
    const group = this.#options.group();
    if (type === MessageType.appResp) {
      return !reject && group.isLeader && term === group.term && index > group.lastIndex;
    }
    if (type !== MessageType.app || term < group.term || index >= group.commitIndex) return false;
    return entries.some((entry) => this.#options.history.rulesOut(entry));
  }

  /** Whether an unknown sender can be a new member that this member must hear to catch up. */
  #mayNeedUnknownPeer(): boolean {
    const { membership, group, start } = this.#options;
    if (this.#decidesAlone()) return false;
    // A forced start has yet to apply its removals.
    if (membership.list().some(({ id }) => this.hasLeftBehind(id))) return false;
    // Before its own addition is applied, a member that rejoins never forgets a silent leader.
    if (membership.get(start.memberId) === undefined) return true;
    // The former cluster may have unknown members too, and a known leader is enough to catch up.
    return this.#formerTerm() === null || !this.knows(group().leader);
  }

  /** True if no entry can be committed without this member, now or after those in its log. */
  #decidesAlone(): boolean {
    const { membership, start, group } = this.#options;
    // A member that has just joined passes through the cluster's early memberships.
    if (start.joining !== null || !membership.isOnlyVoter(start.memberId)) return false;
    return group()
      .unapplied()
      .every(({ type }) => type === EntryType.normal);
  }

  /**
   * Whether this side may have acknowledged writes that only peer `id` still has. A removed member
   * counts for this side, because its successor has copied this side's data.
   */
  #mayHaveLost(id: bigint, theirs: TermHistory, voters: readonly bigint[] | null): boolean {
    if (voters?.some((voter) => voter !== id && this.knows(voter)) === false) return false;
    if (theirs.lastElectedIndex > 0) return true;
    // The peer was restored, and nobody has voted since. Its revision may be bumped, so a higher
    // one shows a loss only if this side has begun without the peer. A follower may be too far
    // behind to know.
    if (this.#options.membership.get(id)!.clientUrls.length > 0) return false;
    const { isLeader, term, appliedTerm } = this.#options.group();
    return isLeader && appliedTerm === term && theirs.initialRevision > this.#options.revision();
  }

  /** Whether `id` is or was a member of this cluster. */
  knows(id: bigint): boolean {
    const { membership } = this.#options;
    return membership.get(id) !== undefined || membership.isRemoved(id);
  }

  #hasAlarm(id = this.#options.start.clusterId): boolean {
    const { alarms } = this.#options;
    if (!alarms.active(AlarmType.corrupt)) return false;
    return alarms.list(AlarmType.corrupt).some(({ memberId }) => memberId === id);
  }

  #raiseAlarm(id: bigint): void {
    const { platform, config, start, group } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    this.#lossMs = nowMs;
    if (group().leader === 0n || nowMs - this.#alarmMs < config.electionTimeoutMs) return;
    if (this.#hasAlarm()) return;
    this.#alarmMs = nowMs;
    this.#actions.raiseAlarm(start.clusterId);
    this.#actions.raiseAlarm(id);
  }
}
