// Decides when a leader hands over by itself: for its health, its reach, or `--leader-priority`.
// See docs/design/failover.md.

import { IdMap } from "../../base/id-map.ts";
import type { Availability } from "../../consensus/group/availability.ts";
import type { DiskLag } from "../../consensus/group/disk-lag.ts";
import type { Group } from "../../consensus/group/group.ts";
import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { LogFields } from "../../platform/logger.ts";
import type { Counter, Labelled } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import { isTransfer } from "../../raft/core/election.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import type { PeerPoll } from "../../service/cluster/peer-poll.ts";
import {
  readDelayMs,
  type TransfereeCheck,
  transfereeTarget,
} from "../../service/cluster/transferee-check.ts";
import {
  describeProblem,
  readProblems,
  type TransfereeProblem,
} from "../../service/cluster/transferee-problem.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import type { MemberConfig } from "../config.ts";
import { type Delay, DelayMeter } from "./delay-meter.ts";
import { type BetterLeader, Reach } from "./reach.ts";
import { TransferBackoff } from "./transfer-backoff.ts";

/** A transfer for priority needs this many passed checks in a row, one election timeout apart. */
export const CHECKS_NEEDED = 5;
/**
 * A member asks an etcd leader for the leadership only after it has run for this long. etcd does
 * not back off, and the member cannot know whether its last process failed as the leader.
 */
export const ETCD_LEADER_WAIT_MS = 30_000;
/** The reason why a member is not chosen is logged at most this often. */
const LOG_INTERVAL_MS = 60_000;
/**
 * A member is much slower than another if its delay is at least this many times as long. Equal
 * machines differ by less.
 */
const MUCH_SLOWER = 4;
/**
 * The time limit of a check, in election timeouts. The transferee's read may take one. A slow
 * leader may pause during each round trip of a new TLS connection.
 */
const CHECK_TIMEOUTS = { healthy: 2, slow: 5 };
/** Raft gives a transfer up after one election timeout, and the election needs some time too. */
const TRANSFER_TIMEOUTS = 2;
/**
 * A leader whose answers arrive late waits only so many ticks for the transferee to acknowledge its
 * log. That is time enough for the entries to arrive, and the acknowledgement may never come.
 */
const ACKNOWLEDGEMENT_TICKS = 3;

/** The log line for each reason of a transfer. The reason is also the label of the metric. */
const ANNOUNCEMENTS = {
  pauses: ["warn", "transferring leadership because this member keeps pausing"],
  "slow-disk": ["warn", "transferring leadership because this member's disk is slow"],
  "late-answers": [
    "warn",
    "transferring leadership because the voters' answers keep arriving late",
  ],
  "stuck-disk": ["warn", "transferring leadership because this member's disk is stuck"],
  reach: ["warn", "transferring leadership because the link to a voter is broken"],
  priority: ["info", "transferring leadership to a member of higher priority"],
  request: ["info", "transferring leadership on request"],
} as const;

type Reason = keyof typeof ANNOUNCEMENTS;

/** What one round of checks has found out about a voter. */
interface Finding {
  readonly voter: ClusterMember;
  /** Why the voter cannot lead now, or null. */
  problem: string | null;
  /** The voter's longest recent delay. Null if it has not reported one, as etcd never does. */
  delayMs: number | null;
}

/** The parts of a replica that `LeaderPolicy` reads and acts on. */
export interface LeaderPolicyOptions {
  readonly platform: Pick<Platform, "clock" | "logger" | "metrics">;
  readonly config: Pick<
    MemberConfig,
    "leaderPriority" | "electionTimeoutMs" | "heartbeatIntervalMs"
  >;
  readonly memberId: bigint;
  readonly membership: Pick<Membership, "list">;
  readonly transport: Pick<Transport, "leaderPriorityOf" | "activeSinceMs" | "isSendingSnapshot">;
  readonly group: () => Pick<
    Group,
    | "leader"
    | "term"
    | "isLeader"
    | "commitIndex"
    | "lastIndex"
    | "matchOf"
    | "transferLeadership"
    | "hurryTransfer"
  > & {
    readonly diskLag: Pick<DiskLag, "waitTicks" | "successors">;
    readonly availability: Pick<Availability, "silentTicks">;
  };
  readonly check: () => Pick<
    TransfereeCheck,
    "run" | "problems" | "unreached" | "isHeldBack" | "holdBack"
  >;
  readonly pollPeers: (poll: PeerPoll) => void;
}

/**
 * Transfers the leadership away from a leader that is stuck, is slow or has a broken link, and else
 * to a voter of higher priority. A Skein leader decides for all members. Under an etcd leader, a
 * member with a positive priority decides for itself.
 *
 * Invariant: the policy never delays an election or changes a vote, so any member leads if it must.
 */
export class LeaderPolicy {
  /** This member's own delays. */
  readonly delays: DelayMeter;
  readonly #options: LeaderPolicyOptions;
  readonly #backoff = new TransferBackoff();
  readonly #transfers: Labelled<Counter>;
  readonly #startedMs: number;
  /** For each member, the checks that it has passed in a row under the current leader. */
  #passed = new IdMap<number>();
  readonly #logThrottle = new LogThrottle(LOG_INTERVAL_MS);
  #term = 0;
  /** When the next round of checks begins; Infinity during a round. */
  #nextRoundMs = 0;
  /** The commit index at the previous round, which a transferee must have reached by now. */
  #earlierCommitIndex = 0;
  /** The transfer that has been requested and has not succeeded yet. */
  #transfer: { readonly to: bigint; readonly reason: Reason; readonly endMs: number } | null = null;
  /** Ticks since that transfer began. */
  #transferTicks = 0;
  /** The term and the time limit of this member's last transfer, if that was on request. */
  #request: { readonly term: number; readonly endMs: number } | null = null;
  /** The last term whose election was caused by a transfer. */
  #handedOverTerm = 0;
  /** Null unless this member leads. */
  #reach: Reach | null = null;

  constructor(options: LeaderPolicyOptions) {
    this.#options = options;
    this.delays = new DelayMeter(options.config);
    this.#startedMs = this.#nowMs;
    this.#transfers = options.platform.metrics.counters({
      name: "skein_server_leader_transfers_total",
      help: "Transfers of the leadership that this member has begun, by their reason.",
      labels: ["reason"],
    });
    for (const reason of Object.keys(ANNOUNCEMENTS)) this.#transfers.with(reason).add(0);
  }

  get #nowMs(): number {
    return this.#options.platform.clock.monotonicMs();
  }

  /** The priority of member `id`. etcd members, and members that have not connected, have 0. */
  priorityOf(id: bigint): number {
    const { config, memberId, transport } = this.#options;
    return id === memberId ? config.leaderPriority : (transport.leaderPriorityOf(id) ?? 0);
  }

  /** The last term whose election was caused by a transfer, as far as this member has seen. */
  get handedOverTerm(): number {
    return this.#handedOverTerm;
  }

  /** True during the pause that follows a failure of this member as the leader. */
  get isBackingOff(): boolean {
    return this.#backoff.remainingMs(this.#options.memberId, this.#nowMs) > 0;
  }

  /** Call for each message of another member, before the Raft core gets it. */
  heard(message: Message): void {
    const { type, from, term } = message;
    if (type === MessageType.heartbeatResp) this.#reach?.heard(from);
    // Raft names the transferee as the sender of this message.
    if (type === MessageType.transferLeader) this.requested(from);
    if (type === MessageType.timeoutNow) this.#handedOverTerm = term + 1;
    if (type === MessageType.vote && isTransfer(message)) this.#handedOverTerm = term;
  }

  /**
   * Call before a transfer that this policy has not decided, as for `move-leader` or a shutdown.
   * The leader then does not take the leadership back for a while.
   */
  requested(to: bigint): void {
    const { config, group, check, memberId } = this.#options;
    if (!group().isLeader || to === memberId) return;
    check().holdBack();
    const endMs = this.#nowMs + TRANSFER_TIMEOUTS * config.electionTimeoutMs;
    this.#request = { term: group().term, endMs };
    this.#announce(to, "request", {});
  }

  /**
   * Measures delays, and begins any check or leadership transfer that is due. Call it each tick.
   */
  tick(): void {
    const { leader, term, isLeader, diskLag, availability } = this.#options.group();
    const nowMs = this.#nowMs;
    // A follower does not count its leader's silence, or it would seem as slow as that leader.
    this.delays.tick(nowMs, diskLag.waitTicks, isLeader ? availability.silentTicks : 0);
    if (leader !== 0n) {
      this.#backoff.observe(leader, term, nowMs, (from) => this.#wasPlanned(from));
    }
    if (term !== this.#term) this.#passed = new IdMap();
    if (term !== this.#term || !isLeader) this.#reach = null;
    if (isLeader)
      this.#reach ??= new Reach(this.#options, (found) => this.#followReach(found, term));
    this.#term = term;
    if (leader === this.#transfer?.to) this.#transfer = null;
    const isStuck = diskLag.successors.length > 0;
    // `successors` is empty during a transfer, so `isStuck` means that Raft has aborted ours.
    if (this.#transfer !== null && (isStuck || nowMs >= this.#transfer.endMs)) this.#failTransfer();
    this.#transferTicks += 1;
    if (
      this.#transfer?.reason === "late-answers" &&
      this.#transferTicks === ACKNOWLEDGEMENT_TICKS
    ) {
      this.#options.group().hurryTransfer(this.#transfer.to);
    }
    if (isStuck) this.#leaveStuckDisk(diskLag.successors);
    else if (this.#transfer === null && nowMs >= this.#nextRoundMs) this.#beginRound(nowMs);
    this.#reach?.tick();
  }

  /**
   * Whether the leadership of member `from` has ended without a failure that this member must
   * remember. Only a leader knows why it has handed over, so it keeps that record itself.
   */
  #wasPlanned(from: bigint): boolean {
    const { leader, term } = this.#options.group();
    if (this.#outranks(leader, from)) return true;
    if (from === this.#options.memberId) return this.#request?.term === term - 1;
    return this.#handedOverTerm === term;
  }

  /** Hands over to the voter of highest priority among those that a search in `term` has found. */
  #followReach(found: readonly BetterLeader[], term: number): void {
    const group = this.#options.group();
    const nowMs = this.#nowMs;
    if (!group.isLeader || group.term !== term || this.#transfer !== null) return;
    if (this.#request?.term === term && nowMs < this.#request.endMs) return;
    const [best] = found
      .filter(({ id }) => this.#backoff.remainingMs(id, nowMs) === 0)
      .sort((a, b) => this.priorityOf(b.id) - this.priorityOf(a.id));
    if (best === undefined) return;
    this.#transferTo(best.id, "reach", { "unreached-member-id": best.gained.toString(16) });
  }

  #outranks(id: bigint, other: bigint): boolean {
    return this.priorityOf(id) > this.priorityOf(other);
  }

  #failTransfer(): void {
    const { to, reason } = this.#transfer!;
    const nowMs = this.#nowMs;
    this.#transfer = null;
    this.#backoff.recordFailure(to, nowMs);
    const purpose = reason === "priority" ? "by priority" : "to a healthier member";
    this.#options.platform.logger.log("warn", `failed to transfer leadership ${purpose}`, {
      "transferee-member-id": to.toString(16),
      "retry-in": seconds(this.#backoff.remainingMs(to, nowMs)),
    });
  }

  /**
   * Transfers the leadership to the voter in `successors` that has the longest log. Back-off and
   * priority only break ties. A leader with a stuck disk applies nothing and expires no lease, so
   * any voter is better, even an etcd member.
   */
  #leaveStuckDisk(successors: readonly bigint[]): void {
    const nowMs = this.#nowMs;
    const matchOf = (id: bigint): number => this.#options.group().matchOf(id) ?? 0;
    const [best] = successors.toSorted(
      (a, b) =>
        matchOf(b) - matchOf(a) ||
        this.#backoff.remainingMs(a, nowMs) - this.#backoff.remainingMs(b, nowMs) ||
        this.priorityOf(b) - this.priorityOf(a),
    );
    this.#transferTo(best!, "stuck-disk", {});
  }

  /** This member's lasting delay, if it leads and is slow. */
  get #slowness(): Delay | null {
    return this.#options.group().isLeader ? this.delays.lasting : null;
  }

  /**
   * The voters that this member would transfer the leadership to, highest priority first. For a
   * slow leader these are all others, and else those that outrank the leader.
   */
  #candidates(): readonly ClusterMember[] {
    const { membership, memberId, transport, group, check } = this.#options;
    const { leader, isLeader, term } = group();
    const hasEtcdLeader = transport.leaderPriorityOf(leader) === null;
    const mayAsk = hasEtcdLeader && this.#nowMs - this.#startedMs >= ETCD_LEADER_WAIT_MS;
    // A held-back leader chooses no voter, so that it does not redirect a requested transfer.
    const isHeldBack = this.#request?.term === term && check().isHeldBack;
    if (isLeader ? isHeldBack : !mayAsk) return [];
    const isSlow = this.#slowness !== null;
    return membership
      .list()
      .filter(({ id, isLearner }) => !isLearner && (isLeader ? id !== memberId : id === memberId))
      .filter(({ id }) => isSlow || this.#outranks(id, leader))
      .sort((a, b) => this.priorityOf(b.id) - this.priorityOf(a.id));
  }

  #beginRound(nowMs: number): void {
    const { config, group } = this.#options;
    const term = this.#term;
    const wasSlow = this.#slowness !== null;
    const findings = this.#candidates().map((voter): Finding => {
      return { voter, problem: this.#knownProblem(voter.id, nowMs), delayMs: null };
    });
    this.#nextRoundMs = Number.POSITIVE_INFINITY;
    const open = findings.filter(({ problem }) => problem === null);
    this.#ask(open, wasSlow, () => {
      if (group().term === term && this.#transfer === null) this.#endRound(findings, wasSlow);
      this.#nextRoundMs = nowMs + config.electionTimeoutMs;
      this.#earlierCommitIndex = group().commitIndex;
    });
  }

  /** Completes `findings` with what the voters say about themselves. */
  #ask(findings: readonly Finding[], isSlow: boolean, done: () => void): void {
    const { config, memberId, check, pollPeers } = this.#options;
    const own = findings.find(({ voter }) => voter.id === memberId);
    if (own !== undefined) {
      return check().run((problems) => {
        // etcd reports neither its delays nor the members that it reaches.
        own.problem = firstExcept(problems, check().unreached());
        own.problem ??= this.#delayProblem(this.delays.worstMs, 0);
        done();
      });
    }
    for (const finding of findings) finding.problem = "it does not answer";
    pollPeers({
      // A slow leader checks the voter's applied index, because it would itself delay a read.
      path: transfereeTarget(
        isSlow ? this.#earlierCommitIndex : null,
        this.#reach?.reached() ?? [],
      ),
      members: findings.map(({ voter }) => voter),
      ownId: memberId,
      timeoutMs: CHECK_TIMEOUTS[isSlow ? "slow" : "healthy"] * config.electionTimeoutMs,
      onResponse: (at, response) => {
        if (response === null) return;
        const finding = findings[at]!;
        finding.delayMs = readDelayMs(response.fields);
        finding.problem = this.#reportedProblem(response);
        finding.problem ??= this.#delayProblem(finding.delayMs, this.delays.worstMs ?? 0);
      },
      done,
    });
  }

  /** Why member `id` cannot lead, as far as this member knows without asking it; or null. */
  #knownProblem(id: bigint, nowMs: number): string | null {
    const pauseMs = this.#backoff.remainingMs(id, nowMs);
    if (pauseMs > 0) {
      return `its last leadership was short or never began; it is tried in ${seconds(pauseMs)}`;
    }
    return id === this.#options.memberId ? null : this.#replicationProblem(id);
  }

  #replicationProblem(id: bigint): string | null {
    const { transport, group } = this.#options;
    if (transport.activeSinceMs(id) === null) return "it is not connected";
    // The voter's acknowledgements may be what is late. Its own check still finds it behind.
    if (this.#slowness?.cause === "late-answers") return null;
    return (group().matchOf(id) ?? 0) < this.#earlierCommitIndex ? "its log is behind" : null;
  }

  /**
   * Why a voter cannot lead according to its own response, or null. A problem that the leader has
   * too, such as a third member that is down, does not count.
   */
  #reportedProblem({ status, body }: PeerResponse): string | null {
    // etcd lacks the route, so only Raft's progress speaks for an etcd member.
    if (status === 404) return null;
    if (status !== 200) return `it answers with status ${status}`;
    return firstExcept(readProblems(body), this.#options.check().problems());
  }

  /**
   * Why a voter is too slow to lead, or null. Health comes before priority: a voter must not lead
   * if it would have to give way again.
   */
  #delayProblem(delayMs: number | null, leaderDelayMs: number): string | null {
    if (delayMs === null || !this.#isMuchSlower(delayMs, leaderDelayMs)) return null;
    return `it is slow, with delays of up to ${Math.round(delayMs)} ms`;
  }

  /** Whether a member with `delayMs` is slow, and one with `otherMs` is healthy and much faster. */
  #isMuchSlower(delayMs: number, otherMs: number): boolean {
    const { slowMs } = this.delays;
    return otherMs < slowMs && delayMs >= Math.max(slowMs, MUCH_SLOWER * otherMs);
  }

  #endRound(findings: readonly Finding[], wasSlow: boolean): void {
    // The membership may have changed during the round, or an operator may have begun a transfer.
    const candidates = findings.length === 0 ? [] : this.#candidates();
    const current = findings.filter(({ voter }) => candidates.some(({ id }) => id === voter.id));
    const slowness = wasSlow ? this.#slowness : null;
    if (slowness !== null && current.length > 0) this.#giveWay(current, slowness);
    if (this.#transfer === null) this.#followPriority(current);
  }

  /** Hands over to a much faster voter. `findings` has all voters except this slow leader. */
  #giveWay(findings: readonly Finding[], { cause, ms }: Delay): void {
    const healthy = findings.filter(({ voter, delayMs }) => {
      return this.#replicationProblem(voter.id) === null && (delayMs ?? 0) < this.delays.slowMs;
    });
    // The healthy voters must form a quorum. Otherwise the cluster would stay slow under a new
    // leader, and the election might fail.
    const hasQuorum = 2 * healthy.length > findings.length + 1;
    const better = healthy.find(({ problem, delayMs }) => {
      return problem === null && delayMs !== null && this.#isMuchSlower(ms, delayMs);
    });
    const delay = `${Math.round(ms)}ms`;
    if (hasQuorum && better !== undefined) {
      const fields = { delay, "transferee-delay": `${better.delayMs}ms` };
      this.#transferTo(better.voter.id, cause, fields);
    } else if (this.#logThrottle.isDue(this.#nowMs, "slow leader")) {
      const voters = findings.map(describe).join("; ");
      const text = "this leader is slow, but a transfer would not help";
      this.#options.platform.logger.log("warn", text, { reason: cause, delay, voters });
    }
  }

  #followPriority(findings: readonly Finding[]): void {
    const { platform, group } = this.#options;
    const { leader } = group();
    const passed = new IdMap<number>();
    const preferred = findings.filter(({ voter }) => this.#outranks(voter.id, leader));
    for (const { voter, problem } of preferred) {
      if (problem === null) passed.set(voter.id, (this.#passed.get(voter.id) ?? 0) + 1);
      else if (this.#logThrottle.isDue(this.#nowMs, "priority", voter.id.toString(16))) {
        platform.logger.log("info", "a member of higher priority cannot lead now", {
          "member-id": voter.id.toString(16),
          priority: this.priorityOf(voter.id),
          reason: problem,
        });
      }
    }
    this.#passed = passed;
    const fit = preferred.find(({ voter }) => (passed.get(voter.id) ?? 0) >= CHECKS_NEEDED);
    if (fit === undefined) return;
    this.#transferTo(fit.voter.id, "priority", {
      "transferee-priority": this.priorityOf(fit.voter.id),
      "leader-priority": this.priorityOf(leader),
    });
  }

  #transferTo(to: bigint, reason: Reason, fields: LogFields): void {
    const { config, group } = this.#options;
    this.#announce(to, reason, fields);
    this.#passed = new IdMap();
    this.#request = null;
    this.#transferTicks = 0;
    this.#transfer = {
      to,
      reason,
      endMs: this.#nowMs + TRANSFER_TIMEOUTS * config.electionTimeoutMs,
    };
    group().transferLeadership(to);
  }

  #announce(to: bigint, reason: Reason, fields: LogFields): void {
    const [level, text] = ANNOUNCEMENTS[reason];
    const { logger } = this.#options.platform;
    logger.log(level, text, { "transferee-member-id": to.toString(16), reason, ...fields });
    this.#transfers.with(reason).add(1);
  }
}

function describe({ voter, problem, delayMs }: Finding): string {
  const delays = delayMs === null ? "its delays are unknown" : `its delays reach ${delayMs} ms`;
  return `${voter.id.toString(16)}: ${problem ?? delays}`;
}

/** Describes the first problem that is not tolerated; null if there is none. */
function firstExcept(
  problems: readonly TransfereeProblem[],
  tolerated: readonly TransfereeProblem[],
): string | null {
  const first = problems.find((problem) => !tolerated.includes(problem));
  return first === undefined ? null : describeProblem(first);
}

function seconds(ms: number): string {
  return `${Math.round(ms / 1000)}s`;
}
