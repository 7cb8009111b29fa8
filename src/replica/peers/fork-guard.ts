// Keeps members with different histories from exchanging data (docs/design/split-brain.md). This
// file gathers the evidence about each peer, and acts on the verdict of `judgePeer`. Only the
// methods named `record…`, `start`, `tick` and `close` change what the guard knows or does.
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
import type { UnrelatedDial } from "../../storage/restore/restore-source.ts";
import { isClockRevision } from "../../storage/restore/restored-revisions.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { MemberConfig } from "../config.ts";
import { quorumOf } from "../repair/member-hashes.ts";
import { forkRemedy } from "../start-error.ts";
import { saveHistory } from "../storage/history-file.ts";
import type { StartState } from "../storage/open-log.ts";
import { readFormerTerm } from "./lone-member.ts";
import { judgePeer, type Evidence, type Source, type Verdict } from "./peer-verdict.ts";

/** More unknown peers than this are not remembered: they outnumber any majority already. */
const UNKNOWN_PEERS_MAX = 16;
/**
 * The least time between two reconnections for one peer. etcd presents no history, so it is
 * accepted again, and its next message shows the same fork.
 */
const RECONNECT_MS = 5000;
/** A deposed leader steps down within two election timeouts. Twice that proves its quorum. */
const WAIT_ELECTION_TIMEOUTS = 4;

/** The voters that a peer has presented; null if it has not listed them. */
type Voters = readonly bigint[] | null;

export interface ForkGuardOptions {
  readonly platform: Pick<Platform, "clock" | "disk" | "logger">;
  readonly config: MemberConfig;
  readonly start: Pick<StartState, "memberId" | "clusterId" | "joining" | "forceRemoved"> & {
    readonly wal: Pick<StartState["wal"], "whenDurable">;
  };
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly history: TermHistory;
  /** The revision of the store. */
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
  readonly stopAsStale: (peer: bigint) => void;
  /** The same, for the verdict `superseded`. */
  readonly stopAsSuperseded: (peer: bigint) => void;
  /** See `SplitBrainDetector.examineCaller`. */
  readonly examineCaller: (
    peer: bigint,
    peerUrls: readonly string[],
    isOutsider: boolean,
    unrelated?: UnrelatedDial,
  ) => void;
}

/**
 * Decides for every channel between members whether a peer's log has forked from this member's.
 * Raft would append its entries to this member's data, or replace the data by its snapshot.
 */
export class ForkGuard {
  /** The last term before this member was forced or restored; null if it was neither. */
  formerTerm: number | null = null;
  readonly #options: ForkGuardOptions;
  readonly #actions: ForkActions;
  /** The members that were refused at their last request. */
  readonly #diverged = new Set<bigint>();
  /** The same for peers that this member has never known. */
  readonly #divergedUnknown = new Set<bigint>();
  /** The history at each member's last request, and the own version that it was found to fit. */
  readonly #presented = new Map<bigint, { readonly theirs: TermHistory; version: number }>();
  /** The members whose history cannot be compared, and for how many ticks that has lasted. */
  readonly #waits = new Map<bigint, { ticks: number; ticksAsLeader: number }>();
  #alarmMs = Number.NEGATIVE_INFINITY;
  /** When a peer last showed a possible loss; null after an election timeout without that. */
  #lossMs: number | null = null;
  #savedVersion = -1;
  #isSaving = false;
  #isClosed = false;
  /** The peers whose messages have shown a fork since the last tick. */
  readonly #reconnectsDue = new Set<bigint>();
  readonly #reconnects = new LogThrottle(RECONNECT_MS);

  constructor(options: ForkGuardOptions, actions: ForkActions) {
    this.#options = options;
    this.#actions = actions;
  }

  /** Call before serving any peer, once startup has written its marks. @throws DiskError. */
  start(): void {
    this.formerTerm = readFormerTerm(this.#options.platform.disk, this.#options.config);
  }

  /** True if this member finds no leader because so many peers have another history. */
  get isOutnumbered(): boolean {
    const refused = this.#diverged.size + this.#divergedUnknown.size;
    if (refused === 0) return false;
    const { membership, group } = this.#options;
    const members = membership.list();
    const quorum = quorumOf(members);
    const rest = members.filter(({ id, isLearner }) => !isLearner && !this.#diverged.has(id));
    // On the directory of an earlier cluster, this member knows its peers by other ids.
    const mayBeStale = this.#divergedUnknown.size > 0 && quorum > 1 && group().leaderChanges === 0;
    return rest.length < quorum || (mayBeStale && refused >= quorum);
  }

  /** True if a linearizable read could miss acknowledged writes. Cheap enough for every call. */
  get mayLackWrites(): boolean {
    return this.#lossMs !== null || this.#hasAlarm();
  }

  /** True if `--force-new-cluster` has removed member `id`, also before that is applied. */
  isForceRemoved(id: bigint): boolean {
    const { start, membership } = this.#options;
    return start.forceRemoved?.has(id) === true || membership.forceRemovedSinceStart.has(id);
  }

  /** True if member `id` was removed, also by `--force-new-cluster`. */
  hasRemoved(id: bigint): boolean {
    return this.#options.membership.isRemoved(id) || this.isForceRemoved(id);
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
    const { start, history, membership } = this.#options;
    return [
      ["X-Server-From", start.memberId.toString(16)],
      ["X-Etcd-Cluster-ID", start.clusterId.toString(16)],
      [HISTORY_FIELD, String(history)],
      [VOTERS_FIELD, votersText(membership.list())],
    ];
  }

  /** Judges a request that presents the history `text` and `voters`, and acts on the verdict. */
  recordHandshake(id: bigint, text: string, voters: Voters): Verdict {
    const verdict = this.recordHistory(id, text, voters);
    this.#enforce(id, verdict);
    return verdict;
  }

  /** Like `recordHandshake`, but neither stops this member nor raises an alarm. */
  recordHistory(id: bigint, text: string, voters: Voters = null): Verdict {
    const { history, membership, group } = this.#options;
    const theirs = TermHistory.parse(text);
    const isMember = membership.get(id) !== undefined;
    if (isMember) this.#presented.set(id, { theirs, version: -1 });
    const hasGap = theirs.initialRevision === UNKNOWN && history.initialRevision !== UNKNOWN;
    if (isMember && hasGap && theirs.lastElectedIndex > group().lastIndex)
      this.#waits.set(id, this.#waits.get(id) ?? { ticks: 0, ticksAsLeader: 0 });
    else this.#waits.delete(id);
    const verdict = judgePeer(this.#evidenceOn(id, "handshake", theirs, voters));
    if (verdict === "compatible" || verdict === "undecided") {
      this.#diverged.delete(id);
      this.#divergedUnknown.delete(id);
    } else this.#recordDiverged(id, isMember);
    return verdict;
  }

  #recordDiverged(id: bigint, isMember: boolean): void {
    const { platform, config, membership } = this.#options;
    const refused = isMember ? this.#diverged : this.#divergedUnknown;
    if (refused.has(id) || membership.isRemoved(id)) return;
    if (!isMember && refused.size === UNKNOWN_PEERS_MAX) return;
    refused.add(id);
    const fields = { "remote-peer-id": id.toString(16), remedy: forkRemedy(config) };
    platform.logger.log("error", "refusing a member whose data has another history", fields);
  }

  /** Judges peer `id` on evidence that comes without a history, and acts on the verdict. */
  recordContact(id: bigint, source: "etcd-dial" | "competing-quorum"): void {
    this.#enforce(id, judgePeer(this.#evidenceOn(id, source, new TermHistory(), null)));
  }

  #evidenceOn(id: bigint, source: Source, theirs: TermHistory, voters: Voters): Evidence {
    const { history, membership, group, revision } = this.#options;
    const { isLeader, term, appliedTerm, lastIndex } = group();
    const member = membership.get(id);
    const hasNeverRun = member?.clientUrls.length === 0;
    // A follower may be too far behind to compare revisions.
    const isCurrent = isLeader && appliedTerm === term;
    // If this cluster was restored too, a later bump from the clock is no sign of more data.
    const isOnlyLater = history.initialRevision > 1 && isClockRevision(theirs.initialRevision);
    const isHigher = theirs.initialRevision > revision() && !isOnlyLater;
    const { formerTerm } = this;
    return {
      source,
      relation: membership.isRemoved(id) ? "removed" : member ? "member" : "unknown",
      isSoleVoter: this.#isSoleVoter(),
      hasForked: history.hasForkedFrom(theirs),
      isAhead: theirs.lastElectedIndex > lastIndex,
      wait: this.#waitFor(id),
      hasHadLeader: theirs.lastElectedIndex > 0,
      // A removed member counts for this side, because its successor has copied this side's data.
      maySharePastVoters: voters?.some((voter) => voter !== id && this.knows(voter)) ?? true,
      isRestoredAhead: isCurrent && hasNeverRun && isHigher,
      mayPredateRecovery: formerTerm !== null && !history.sharesTermAfter(formerTerm, theirs),
    };
  }

  #enforce(id: bigint, verdict: Verdict): void {
    if (verdict === "stale-sole-voter") this.#actions.stopAsStale(id);
    if (verdict === "superseded") this.#actions.stopAsSuperseded(id);
    if (verdict === "possible-data-loss" || verdict === "split-brain") this.#raiseAlarm(id);
  }

  /**
   * True if peer `id` has the id of a removed member, but belongs to a cluster that began later.
   * A restore uses the ids again, and no removal on a disk from before it applies to that cluster.
   * If a restore has changed one of the cluster ids, the peer counts as later unless this side is
   * known to be.
   */
  reusesRemovedId(id: bigint, text: string, hasOtherClusterId = false): boolean {
    if (!this.hasRemoved(id)) return false;
    const ours = this.#options.history.initialRevision;
    const theirs = TermHistory.parse(text).initialRevision;
    if (hasOtherClusterId) return theirs >= ours;
    return ours !== UNKNOWN && theirs > ours;
  }

  /** Call when peer `id` dials, with its header field `X-PeerURLs`, after judging its history. */
  recordCaller(
    id: bigint,
    peerUrls: string,
    reusesRemovedId: boolean,
    unrelated?: UnrelatedDial,
  ): void {
    const urls = !this.knows(id) || reusesRemovedId ? readPeerUrls(peerUrls.split(",")) : null;
    if (urls === null) return;
    // Without one of these proofs, the caller may be a member whose addition is not applied yet.
    const isOutsider = reusesRemovedId || this.#divergedUnknown.has(id) || this.#isSoleVoter();
    this.#actions.examineCaller(id, urls, isOutsider, unrelated);
  }

  /**
   * The record of a cluster that etcd has begun does not reach back to the short log of a wiped or
   * restored majority. A leader that is behind such a peer is either deposed, or has another
   * history. It ignores that peer until it knows which. The alarm then binds the whole cluster.
   * Other members first leave their side the time to elect a leader.
   */
  #waitFor(id: bigint): Evidence["wait"] {
    const wait = this.#waits.get(id);
    if (wait === undefined) return "none";
    const { isLeader, lastIndex, leader } = this.#options.group();
    const { theirs } = this.#presented.get(id)!;
    if (theirs.lastElectedIndex <= lastIndex) return "none";
    // `#raiseAlarm` raises both alarms. A differing hash raises only that of the member.
    if (this.#hasAlarm() && this.#hasAlarm(id)) return "expired";
    const awaitsElection =
      leader !== id && theirs.firstIndex > lastIndex && !this.#exceedsWait(wait.ticks);
    if (!isLeader && !awaitsElection) return "none";
    return this.#exceedsWait(wait.ticksAsLeader) ? "expired" : "pending";
  }

  #exceedsWait(ticks: number): boolean {
    const { electionTimeoutMs, heartbeatIntervalMs } = this.#options.config;
    return ticks * heartbeatIntervalMs >= WAIT_ELECTION_TIMEOUTS * electionTimeoutMs;
  }

  /**
   * Whether an open stream may still carry data to or from peer `id`. It turns false with the
   * commit by which this member forks, before the peer can know. Cheap enough for every frame,
   * because a positive answer is cached until the own history has a new term or digest.
   */
  mayStream(id: bigint): boolean {
    const { history } = this.#options;
    const presented = this.#presented.get(id);
    if (presented === undefined || presented.version === history.version) return true;
    if (history.hasForkedFrom(presented.theirs)) return false;
    presented.version = history.version;
    return true;
  }

  /** Whether Raft may see `message`. A log can also fork while its streams are open. */
  mayDeliver(message: Message): boolean {
    return !this.#ignoresSender(message) && !this.#showsFork(message);
  }

  /** Call after `mayDeliver` has said no. A forked sender must present its history again. */
  recordDropped(message: Message): void {
    if (!this.#ignoresSender(message)) this.#reconnectsDue.add(message.from);
  }

  #ignoresSender({ type, from }: Message): boolean {
    if (this.#divergedUnknown.size > 0 && this.#divergedUnknown.has(from)) return true;
    if (this.#waits.size > 0 && this.#waitFor(from) !== "none") return true;
    // etcd presents no history. But a sole voter knows every member, so it follows no other. A
    // learner that rejoins proposes under its new id.
    return type !== MessageType.prop && !this.knows(from) && !this.#mayNeedUnknownPeer();
  }

  /** Call once a tick. */
  tick(): void {
    for (const id of this.#reconnectsDue) this.#reconnect(id);
    this.#reconnectsDue.clear();
    // Ticks, unlike the clock, stand still while this process is frozen.
    for (const [id, wait] of this.#waits) {
      wait.ticks += 1;
      const isBehind = this.#options.group().isLeader && this.#waitFor(id) !== "none";
      wait.ticksAsLeader = isBehind ? wait.ticksAsLeader + 1 : 0;
    }
    const { platform, config, start, history, membership } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (nowMs - (this.#lossMs ?? nowMs) >= config.electionTimeoutMs) this.#lossMs = null;
    const { version } = history;
    if (this.#isSaving || version === this.#savedVersion || isStalled(platform.disk)) return;
    // A single member needs its history only to tell later members from former ones.
    if (membership.list().length < 2 && this.formerTerm === null) return;
    this.#isSaving = true;
    const text = String(history);
    start.wal.whenDurable(history.lastElectedIndex, (error) => {
      if (error === null) this.#save(text, version);
    });
  }

  #reconnect(peer: bigint): void {
    const { platform, config } = this.#options;
    const id = peer.toString(16);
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
  #showsFork({ from, type, term, index, entries, reject }: Message): boolean {
    if (this.#diverged.size > 0 && this.#diverged.has(from)) return true;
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
    if (this.#isSoleVoter()) return false;
    // A forced start has yet to apply its removals.
    if (membership.list().some(({ id }) => this.isForceRemoved(id))) return false;
    // Before its own addition is applied, a member that rejoins never forgets a silent leader.
    if (membership.get(start.memberId) === undefined) return true;
    // The former cluster may have unknown members too, and a known leader is enough to catch up.
    return this.formerTerm === null || !this.knows(group().leader);
  }

  /** True if no entry can be committed without this member, now or after those in its log. */
  #isSoleVoter(): boolean {
    const { membership, start, group } = this.#options;
    // A member that has just joined passes through the cluster's early memberships.
    if (start.joining !== null || !membership.isOnlyVoter(start.memberId)) return false;
    return group()
      .unapplied()
      .every(({ type }) => type === EntryType.normal);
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
