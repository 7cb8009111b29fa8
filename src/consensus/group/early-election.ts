// Replaces a lost leader without waiting for Raft's random election timer
// (docs/design/failover.md#early-elections).
//
// The voters forget the leader, and ask for pre-votes in the order of their ids. Only the time of
// each pre-vote is decided here. Raft's rules decide the election, so false evidence costs at most
// one election, and only if a quorum shares it.
import type { Clock, TimerHandle } from "../../platform/clock.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import { hex } from "../../raft/logger.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { NONE, StateType } from "../../raft/types.ts";

/** The time between the turns of two voters, as a part of a tick: a few local round trips. */
const TURN_TICKS = 1 / 5;
/**
 * The pause after each of a voter's pre-votes, in ticks. A voter tries several times, because the
 * others may not have noticed the leader's loss yet. After the last pause, Raft's random election
 * timer takes over.
 */
const PAUSES_TICKS = [1 / 2, 1, 2, 2] as const;
/**
 * The ticks that a voter waits to let another candidate win. They cover a round trip and that
 * candidate's disk sync.
 */
const GIVE_WAY_TICKS = 3;

/** Why a follower gives up its leader: its port refuses connections, or it has sent nothing. */
export type LeaderLoss = "refused" | "silent";

const LOSS_TEXTS: Readonly<Record<LeaderLoss, string>> = {
  refused: "has closed its streams, and refuses new ones",
  silent: "has been silent for an election timeout",
};

export interface EarlyElectionOptions {
  readonly clock: Clock;
  readonly node: RawNode;
  readonly tickMs: number;
  /**
   * True if the leader of the current term is known to support fail-over. An etcd leader renews
   * leases for up to two election timeouts after it is cut off, so it must not be replaced early.
   */
  readonly leaderSupportsFailover: () => boolean;
  /** True while answers of this member wait for its disk, as those to pre-votes do. */
  readonly awaitsDisk: () => boolean;
  /** Called after a timer has begun a pre-vote, so that the owner sends Raft's new messages. */
  readonly onCampaign: () => void;
}

/** This member's state during one early election. */
interface Round {
  /** The term of the lost leader. */
  readonly term: number;
  /** How long this member waits for the voters that are before it in the order. */
  readonly turnTicks: number;
  /** The number of pre-votes that this member has begun. */
  tries: number;
  /** The rivals to which this member has given way. Each gets one chance. */
  readonly rivals: Set<bigint>;
  /** True from giving way to a rival until this member's next pre-vote. */
  isGivingWay: boolean;
}

/** Decides when a voter campaigns after it has lost a Skein leader. It also ticks the Raft core. */
export class EarlyElection {
  /** How often this member has given up a leader, by reason. */
  readonly counts: Record<LeaderLoss, number> = { refused: 0, silent: 0 };
  readonly #options: EarlyElectionOptions;
  #round: Round | null = null;
  #timer: TimerHandle | null = null;
  /** The leaders that count as lost because they refused a connection, until they reconnect. */
  readonly #suspects = new Set<bigint>();
  #falseAlarms = 0;
  /** Until this time, in monotonic ms, a refused connection starts no early election. */
  #trustedFromMs = Number.NEGATIVE_INFINITY;

  constructor(options: EarlyElectionOptions) {
    this.#options = options;
  }

  /** Ticks the Raft core, but keeps its random timer from disturbing the order of the voters. */
  tick(): void {
    const { node } = this.#options;
    const { core } = node;
    const mayBegin = this.#mayBegin();
    if (!mayBegin && this.#current() === null) return node.tick();
    node.tickWithoutCampaign();
    // Wait one tick beyond the election timeout. The voters tick at different moments, and only
    // then do all of them grant pre-votes.
    if (mayBegin && core.electionElapsed > core.settings.electionTicks) this.#begin("silent");
  }

  /**
   * Call when member `id` has closed its streams, and has refused a new one. If that member is the
   * leader, this may begin an early election.
   */
  refused(id: bigint): void {
    const { node, clock } = this.#options;
    if (id !== node.core.lead || !this.#mayBegin()) return;
    if (clock.monotonicMs() < this.#trustedFromMs) return;
    this.#suspects.add(id);
    this.#begin("refused");
  }

  /**
   * Call when member `id` serves a stream again. If it caused an early election and has not
   * restarted, a proxy or a firewall refused the connection. Refused connections are then ignored
   * for a while, because each needless election extends all leases.
   */
  returned(id: bigint, hasRestarted: boolean): void {
    if (!this.#suspects.delete(id) || hasRestarted) return;
    const { node, clock } = this.#options;
    const pauseMs = backoffMs("earlyElection", this.#falseAlarms);
    this.#falseAlarms += 1;
    this.#trustedFromMs = clock.monotonicMs() + pauseMs;
    node.core.logger.warning(
      `${hex(node.id)} ignores refused connections for ${pauseMs / 1000} s, because ${hex(id)} ` +
        "was running when its streams were refused; check the proxies and firewalls between them",
    );
  }

  /** Sees each message before the Raft core. Returns false if the core must not get it. */
  admits(message: Message): boolean {
    const round = this.#current();
    if (round === null) return true;
    if (message.type === MessageType.preVote) return this.#meetRival(round, message);
    // Drop granted pre-votes while giving way. If both candidates won theirs, the vote would split.
    return !(round.isGivingWay && message.type === MessageType.preVoteResp && !message.reject);
  }

  /** Ends this member's part in the current early election, if there is one. */
  stop(): void {
    if (this.#timer !== null) this.#options.clock.cancelTimer(this.#timer);
    this.#timer = null;
    this.#round = null;
  }

  #mayBegin(): boolean {
    const { node, leaderSupportsFailover } = this.#options;
    const { id, lead, settings, isPromotable } = node.core;
    const isFollower = lead !== NONE && lead !== id;
    return isFollower && isPromotable && settings.preVote && leaderSupportsFailover();
  }

  /** The running round. It ends when the leader is heard again, or when a new term begins. */
  #current(): Round | null {
    const { term, lead } = this.#options.node.core;
    if (this.#round !== null && (term !== this.#round.term || lead !== NONE)) this.stop();
    return this.#round;
  }

  #begin(reason: LeaderLoss): void {
    const { node } = this.#options;
    const { id, lead, term, tracker, logger } = node.core;
    logger.info(`${hex(id)} begins an early election: leader ${hex(lead)} ${LOSS_TEXTS[reason]}`);
    this.counts[reason] += 1;
    node.forgetLeader();
    const ahead = tracker.voterIds.filter((voter) => voter !== lead && voter < id);
    const turnTicks = ahead.length * TURN_TICKS;
    this.#round = { term, turnTicks, tries: 0, rivals: new Set(), isGivingWay: false };
    this.#campaignAfter(turnTicks);
  }

  /**
   * Handles the pre-vote request of another candidate, and delays this member's campaign if that
   * candidate should win. Returns false if this member has precedence. The request must then be
   * dropped, because the candidate might count a granted pre-vote much later.
   */
  #meetRival(round: Round, { from, term, index, logTerm }: Message): boolean {
    const { node } = this.#options;
    const { id, log, state } = node.core;
    if (term <= round.term || !log.isUpToDate(index, logTerm)) return true;
    const hasSameLog = index === log.lastIndex() && logTerm === log.lastTerm();
    if (state === StateType.preCandidate && !round.isGivingWay && hasSameLog && id < from) {
      // Ask again: the rival may have ignored an earlier request while it still had a leader.
      node.campaign();
      return false;
    }
    if (round.rivals.has(from)) return true;
    round.rivals.add(from);
    round.isGivingWay = true;
    this.#campaignAfter(GIVE_WAY_TICKS + round.turnTicks);
    return true;
  }

  #campaignAfter(ticks: number): void {
    const { clock, tickMs, awaitsDisk } = this.#options;
    if (this.#timer !== null) clock.cancelTimer(this.#timer);
    this.#timer = clock.startTimer(ticks * tickMs, () => {
      this.#timer = null;
      // Repeat the pause while answers wait for this disk: the other voters have not seen them yet.
      if (awaitsDisk() && ticks > 0 && this.#current() !== null) this.#campaignAfter(ticks);
      else this.#campaign();
    });
  }

  #campaign(): void {
    const round = this.#current();
    if (round === null) return;
    const pauseTicks = PAUSES_TICKS[round.tries];
    if (pauseTicks === undefined) return this.stop();
    round.tries += 1;
    round.isGivingWay = false;
    this.#options.node.campaign();
    this.#campaignAfter(pauseTicks);
    this.#options.onCampaign();
  }
}
