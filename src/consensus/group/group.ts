import { assert } from "../../base/assert.ts";
import type { ConfChangeV2 } from "../../raft/conf-change.ts";
import type { EncodedConfChange } from "../../raft/conf-change-codec.ts";
import { isLocalMessage, type Message, MessageType } from "../../raft/message.ts";
import type { Ready } from "../../raft/output/ready.ts";
import { isTransfer } from "../../raft/core/election.ts";
import { becomeFollower } from "../../raft/core/roles.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { toConfState } from "../../raft/tracker/config.ts";
import {
  type ConfState,
  type Entry,
  type HardState,
  NO_DATA,
  NONE,
  type Snapshot,
  type SoftState,
  StateType,
} from "../../raft/types.ts";
import type { StreamChange } from "../transport/peer.ts";
import { ApplyQueue } from "./apply-queue.ts";
import { Availability } from "./availability.ts";
import { CatchUps } from "./catch-ups.ts";
import { behindAll, DurableLog, needsDurability } from "./durable-log.ts";
import { EarlyElection, type LeaderLoss } from "./early-election.ts";
import { FollowUps } from "./follow-ups.ts";
import { LeaderChanges } from "./leader-changes.ts";
import { tickLearner } from "./learner-tick.ts";
import { appendWindow, newNode } from "./new-node.ts";
import type { GroupOptions } from "./options.ts";
import { DiskLag } from "./disk-lag.ts";
import { Proposals, type Refusal } from "./proposals.ts";
import { ReadRounds, type RoundFigures } from "./read-rounds.ts";
import { RecentLog } from "./recent-log.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";

/** Memory of an entry besides its data. */
const ENTRY_BYTES = 128;

/**
 * The Ready loop of one Raft group: persists, sends and applies entries, and confirms reads. All
 * proposals and reads of one event-loop iteration share one Ready, and so one write and one sync.
 * Followers replicate the entries while that sync runs.
 */
export class Group {
  readonly id: bigint;
  readonly recent: RecentLog;
  readonly availability: Availability;
  readonly #options: GroupOptions;
  readonly #node: RawNode;
  readonly #proposals: Proposals;
  readonly #proposalMemory: MemoryAccount;
  readonly #reads: ReadRounds;
  readonly #applying: ApplyQueue;
  readonly #catchUps: CatchUps;
  readonly #election: EarlyElection;
  /** The latest term whose leader has shown that it supports fail-over. */
  #failoverTerm = 0;
  readonly #leaders: LeaderChanges;
  #wasLeader = false;
  /** The last index at the latest membership change. Other members may have committed up to it. */
  #sharedUpTo = 0;
  readonly #disk: DurableLog;
  /** How long the log waits for the disk, as of the last tick. */
  readonly diskLag = new DiskLag();
  readonly #followUps = new FollowUps();
  #scheduled = false;
  #started = false;
  #stopped = false;

  constructor(options: GroupOptions) {
    const { id, start, random, memory, scheduler } = options;
    this.id = id;
    this.#options = options;
    this.recent = new RecentLog(start, {
      entries: (low, high, maxBytes) => this.#catchUps.entries(low, high, maxBytes),
      // Only a placeholder: the transport substitutes a current snapshot when it sends the message.
      snapshot: () => this.#snapshot(),
    });
    this.#catchUps = this.#newCatchUps(options);
    this.#leaders = new LeaderChanges(options);
    this.#reads = new ReadRounds(random.uint32());
    this.#node = newNode(options, this.recent);
    this.availability = new Availability(this.#node);
    const { clock, stateMachine, log, appliesUnsynced = () => false } = options;
    this.#disk = new DurableLog({
      log,
      start,
      recent: this.recent,
      node: this.#node,
      appliesUnsynced,
      pendingBytesMax: memory.capBytes("wal"),
    });
    this.#applying = new ApplyQueue({
      scheduler,
      clock,
      stateMachine,
      mayApply: (entry) => this.#disk.mayApply(entry),
      onApplied: (entry) => {
        this.#disk.applied(entry);
        options.history?.add(entry);
        this.#proposals.applied(entry);
      },
      applied: start.applied,
      onMore: () => this.#run(),
    });
    this.#proposalMemory = memory.account("proposals");
    const leaderSupportsFailover = (): boolean => this.#failoverTerm === this.term;
    this.#election = new EarlyElection({
      clock,
      node: this.#node,
      tickMs: options.tickMs,
      leaderSupportsFailover,
      awaitsDisk: () => this.#disk.oldest !== undefined,
      onCampaign: () => this.#schedule(),
    });
    this.#proposals = new Proposals({
      random,
      owner: options.owner,
      leaderSupportsFailover,
      send: options.send,
      memory,
      clock,
      node: this.#node,
      timeoutMs: options.proposalTimeoutMs,
      tickMs: options.tickMs,
      applied: () => this.#applying,
      mustHold: () => this.availability.holdsProposals(appliesUnsynced),
      canReach: options.canReach,
      queuedBytes: options.queuedBytes,
    });
  }

  #newCatchUps({ log, logger, clock, scheduler, memory }: GroupOptions): CatchUps {
    return new CatchUps({
      log,
      logger,
      clock,
      scheduler,
      memory,
      recent: this.recent,
      writes: () => this,
      onFetched: (peer) => {
        this.#node.fetched(peer);
        // Runs inline, so that the throttle charges the time for sending to the transfer.
        this.#run();
      },
    });
  }

  /** Term of the last applied entry: what response headers show. */
  get appliedTerm(): number {
    return this.#applying.term;
  }

  get appliedIndex(): number {
    return this.#applying.index;
  }

  get commitIndex(): number {
    return this.#node.core.log.committed;
  }

  /** The last entry that this member's own disk is known to have. Apply may be ahead of it. */
  get durableIndex(): number {
    return this.#node.core.log.stableIndex;
  }

  get lastIndex(): number {
    return this.#node.core.log.lastIndex();
  }

  get term(): number {
    return this.#node.core.term;
  }

  /** 0n while unknown. */
  get leader(): bigint {
    return this.#node.core.lead;
  }

  /** This member leads, as far as it knows. */
  get isLeader(): boolean {
    return this.#node.core.state === StateType.leader;
  }

  /** How often this member has learnt of a new leader. */
  get leaderChanges(): number {
    return this.#leaders.count;
  }

  /** Figures of `ReadRounds`, and the count of slow applies, for metrics and the log. */
  get troubles(): RoundFigures & { readonly slowApplies: number } {
    const { slowRounds, lastSlow, lostRounds, ledMs } = this.#reads;
    return { slowRounds, lastSlow, lostRounds, ledMs, slowApplies: this.#applying.slowApplies };
  }

  /** How often this member has begun an early election, by reason. */
  get earlyElections(): Readonly<Record<LeaderLoss, number>> {
    return this.#election.counts;
  }

  /** See `Proposals.repeated`. */
  get repeatedProposals(): number {
    return this.#proposals.repeated;
  }

  /** The entries of the log that are not wholly applied, committed or not. */
  unapplied(): readonly Entry[] {
    const { log } = this.#node.core;
    return log.slice(this.appliedIndex + 1, this.lastIndex + 1, Number.POSITIVE_INFINITY) ?? [];
  }

  /** Earlier proposals and reads wait for this call, so that they cannot begin an election. */
  start(): void {
    this.#started = true;
    this.#armTick();
    this.#schedule();
  }

  /** Nothing is proposed, applied or called back any more. */
  stop(): void {
    this.#stopped = true;
    this.#applying.stop();
    this.#election.stop();
    this.#catchUps.clear();
  }

  /** Call after `stop` if the member keeps running, so that it no longer reports a leader. */
  resign(): void {
    becomeFollower(this.#node.core, this.term, 0n);
  }

  /**
   * Proposes `data`, which must not change afterwards. Returns null if it was accepted. Without a
   * leader, the proposal is queued.
   */
  propose(data: Uint8Array, hasPriority = false): Refusal | null {
    const refusal = this.#proposals.add(data, hasPriority);
    if (refusal !== null) return refusal;
    this.#schedule();
    return null;
  }

  /** Removes the matching proposals of this member that are still queued, and returns their ids. */
  withdraw(matches: (id: number) => boolean): number[] {
    return this.#proposals.withdraw(matches);
  }

  /** Like `propose`, but never forwards: returns false unless this member is the leader. */
  proposeAsLeader(data: Uint8Array): boolean {
    const isTaken = !this.#stopped && this.#proposals.addAsLeader(data);
    if (isTaken) this.#schedule();
    return isTaken;
  }

  /**
   * Proposes a change of membership. If the leader does not allow it now, it becomes an empty
   * entry.
   */
  proposeConfChange(change: EncodedConfChange): void {
    this.#proposals.addConfChange(change);
    this.#schedule();
  }

  /** To be called for each configuration entry that is applied; see `RawNode.applyConfChange`. */
  applyConfChange(change: ConfChangeV2): ConfState {
    this.#sharedUpTo = this.lastIndex;
    return this.#node.applyConfChange(change);
  }

  /** Calls back once entry `index` is applied and the Raft core knows it. */
  afterCore(index: number, run: () => void): void {
    this.#followUps.add(index, run);
    this.#schedule();
  }

  /**
   * The match index of member `id`. Undefined if there is no such member; null if this member is
   * not the leader.
   */
  matchOf(id: bigint): number | null | undefined {
    return this.isLeader ? this.#node.core.tracker.progress(id)?.match : null;
  }

  /** If this member is the leader, transfers leadership to `to` once that member is up to date. */
  transferLeadership(to: bigint): void {
    if (this.#stopped) return;
    this.#node.transferLeader(to);
    this.#schedule();
  }

  /** See `RawNode.hurryTransfer`. */
  hurryTransfer(to: bigint): void {
    if (this.#stopped) return;
    this.#node.hurryTransfer(to);
    this.#schedule();
  }

  /**
   * Whether to install `snapshot`, sent by the leader of `term`: it must be beyond our commit index
   * and list this member. If our log already has the snapshot's last entry, the log is kept
   * instead, because later entries may have been committed with our acknowledgement.
   */
  wantsSnapshot({ metadata }: Snapshot, term: number): boolean {
    const { core } = this.#node;
    const { index, confState } = metadata;
    if (term < core.term || index <= core.log.committed) return false;
    if (core.log.matchesTerm(index, metadata.term)) return false;
    const members = [...confState.voters, ...confState.learners, ...confState.votersOutgoing];
    return members.includes(this.id);
  }

  /** The hard state to save with a snapshot at `commit` that a leader of `term` sent. */
  hardStateAt(term: number, commit: number): HardState {
    const { core } = this.#node;
    return { term, vote: term === core.term ? core.vote : NONE, commit };
  }

  /** Reports whether the Raft snapshot for member `id` was delivered. */
  reportSnapshot(id: bigint, isDelivered: boolean): void {
    if (this.#stopped) return;
    this.#catchUps.ended(id, isDelivered);
    this.#node.reportSnapshot(id, isDelivered);
    this.#schedule();
  }

  /** Call when a snapshot of the applied state is sent to member `id` at its own request. */
  sendsSnapshot(id: bigint): void {
    if (!this.isLeader) return;
    this.#node.reportSnapshotStarted(id, this.appliedIndex);
    this.#catchUps.began(id, this.appliedIndex);
  }

  /** Lets at least `ticks` of the election timeout count as passed, unless a leader is known. */
  advanceElection(ticks: number): void {
    this.#node.advanceElection(ticks);
  }

  /** A message to member `id` was lost. */
  reportUnreachable(id: bigint): void {
    if (!this.#stopped) this.#node.reportUnreachable(id);
  }

  /** Reports a change of the streams to or from member `id`. */
  reportStreams(id: bigint, change: StreamChange): void {
    if (this.#stopped) return;
    if (change === "refused") this.#election.refused(id);
    else if (change !== "attached") this.#election.returned(id, change === "restarted");
    // Raft itself repeats no proposal or read request that was lost with the previous stream.
    if (id === this.leader && change === "attached") this.#proposals.resend();
    if (id === this.leader && change !== "refused") this.#reads.retry();
    this.#schedule();
  }

  /**
   * Handles a message from another member. `supportsFailover` says whether the sender has announced
   * that capability on the connection that carried the message.
   */
  receive(message: Message, supportsFailover = false): void {
    if (this.#stopped) return;
    const { type, term, entries } = message;
    assert(!isLocalMessage(type), "group: the transport has passed on a local message");
    if (type === MessageType.timeoutNow) this.#proposals.handedOver(term + 1);
    if (type === MessageType.vote && isTransfer(message)) this.#proposals.handedOver(term);
    if (type === MessageType.app && entries.length > 0 && this.#isFarBehind()) return;
    // A leader that repeats entries begins with the first one that this disk has not acknowledged.
    if (this.commitIndex > this.durableIndex) this.#node.dropCommittedPrefix(message);
    this.#catchUps.heard(message.from, this.#node.core.log.applied);
    if (type === MessageType.prop) this.#proposals.addForwarded(message);
    else if (this.#election.admits(message)) this.#node.step(message);
    this.availability.heard(message);
    const isFromLeader = type === MessageType.app || type === MessageType.heartbeat;
    if (supportsFailover && isFromLeader && term === this.term) this.#failoverTerm = term;
    this.#schedule();
  }

  /**
   * True while committed but unapplied entries take too much memory, for example when the
   * database's disk is stuck and the WAL's is not. Appends are then dropped, and the leader
   * retransmits them. Uncommitted entries alone never block appends, which may be needed to commit
   * them.
   */
  #isFarBehind(): boolean {
    const waiting = this.commitIndex - this.#applying.index;
    const heldBytes = this.recent.payloadBytes + waiting * ENTRY_BYTES;
    return waiting > 0 && heldBytes > this.#proposalMemory.capBytes;
  }

  /**
   * True when the applied state can answer a linearizable read at once: this member is the only
   * voter and leads, and has applied everything that anybody may have acknowledged. Around a change
   * of membership another member may be ahead; then a read index is needed.
   */
  readNow(): boolean {
    const { core } = this.#node;
    const toldUpTo = core.tracker.peers.length > 1 ? this.commitIndex : 0;
    return (
      core.state === StateType.leader &&
      core.tracker.decidesAlone(core.id) &&
      this.#applying.term === core.term &&
      this.#applying.index >= Math.max(core.pendingConfIndex, this.#sharedUpTo, toldUpTo)
    );
  }

  /**
   * Joins the next read-index round and returns its number. `onReadable` is later called with that
   * number or a higher one.
   */
  readIndex(): number {
    this.#schedule();
    return this.#reads.request();
  }

  /**
   * The latest time at which a quorum confirmed this member's leadership, monotonic ms; −Infinity
   * if it is not the leader. Each read-index round renews it.
   */
  ledMs(): number {
    return this.isLeader ? this.#reads.ledMs : Number.NEGATIVE_INFINITY;
  }

  /** To be called when the log reports durability. */
  durable(): void {
    if (this.#stopped) return;
    this.#disk.synced();
    this.#run();
  }

  #armTick(): void {
    const { clock, tickMs } = this.#options;
    clock.startTimer(tickMs, () => {
      if (this.#stopped) return;
      // Deferred, so that received messages are handled first. Ticks missed in a stall are not made
      // up for: a busy process must not depose a healthy leader.
      clock.defer(() => this.#tick());
    });
  }

  #tick(): void {
    if (this.#stopped) return;
    this.#election.tick();
    this.#proposals.tick();
    this.diskLag.tick(this.#node, this.#disk.oldest);
    this.#judgeAvailability();
    tickLearner(this.#node);
    this.#options.onTick();
    this.#run();
    this.#armTick();
  }

  #judgeAvailability(): void {
    const { memory, canReach, hungDiskRoom } = this.#options;
    const window = appendWindow(memory, this.#failoverTerm === this.term);
    const logRoom = this.#disk.usedRoom(window, this.#proposals.forwardedBytes);
    const stateRoom = hungDiskRoom?.() ?? null;
    this.availability.tick({
      applied: this.#applying,
      reachesLeader: canReach(this.leader),
      walWaitTicks: this.diskLag.waitTicks,
      isDiskHung: stateRoom !== null,
      usedRoom: Math.max(logRoom, stateRoom ?? 0),
    });
  }

  #schedule(): void {
    if (this.#scheduled || !this.#started || this.#stopped) return;
    this.#scheduled = true;
    this.#options.clock.defer(this.#runScheduled);
  }

  readonly #runScheduled = (): void => {
    this.#scheduled = false;
    this.#run();
  };

  #run(): void {
    if (this.#stopped) return;
    try {
      this.#proposals.run();
      this.#work();
      const appliedBefore = this.appliedIndex;
      this.#applying.run();
      this.#proposals.afterApply();
      // Applied entries make room in the log.
      if (this.#proposals.isWaiting && this.appliedIndex > appliedBefore) this.#schedule();
      this.#afterApply();
      if (this.#stopped) return;
      this.#work();
    } catch (error) {
      this.stop();
      this.#options.onFatal(error instanceof Error ? error : new Error(String(error)));
    }
  }

  /** Handles Readys until the Raft core has none. */
  #work(): void {
    do {
      this.#disk.release((responses) => this.#deliver(responses));
      // The last apply may have ended a round while other reads wait for the next one.
      this.#requestReads();
      for (let next = this.#next(); next !== null; next = this.#next()) this.#handle(next);
    } while (this.#disk.isDue);
  }

  /** The next Ready; null when there is none, or while the log is full. */
  #next(): Ready | null {
    if (!this.#node.hasReady() || this.#options.log.isFull()) return null;
    this.#disk.noteChange();
    return this.#disk.isNotingChange ? null : this.#node.ready();
  }

  #requestReads(): void {
    const { core } = this.#node;
    const isEarly = this.isLeader && !core.hasCommittedInTerm;
    if (isEarly || core.lead === NONE) return;
    const { clock } = this.#options;
    const context = this.#reads.begin(clock.monotonicMs());
    if (context === null) return;
    this.#node.readIndex(context);
    // Run again after `gapMs`, to begin a round for the reads that have arrived meanwhile.
    const { gapMs } = this.#reads;
    if (gapMs !== null) clock.startTimer(gapMs, () => this.#schedule());
  }

  #handle(ready: Ready): void {
    if (ready.softState !== null) this.#changeRole(ready.softState);
    for (const { context, index } of ready.readStates) {
      this.#reads.confirm(context, index, this.#options.clock.monotonicMs());
    }
    const { messages } = ready;
    let count = messages.length;
    // Messages to the storage are the last ones; those before them may be sent at once.
    if (count > 0 && messages[count - 1]!.type === MessageType.storageApply) {
      count -= 1;
      this.#applying.add(messages[count]!);
    }
    if (count > 0 && messages[count - 1]!.type === MessageType.storageAppend) {
      count -= 1;
      // Checks the messages and not the role: the member may have moved to a later term since.
      const isCampaign = messages.some(({ type }) => type === MessageType.vote);
      const { responses } = messages[count]!;
      this.#disk.persist(ready, isCampaign ? behindAll(responses, messages, count) : responses);
      if (isCampaign) return;
    }
    if (count === 0) return;
    for (let at = 0; at < count; at += 1) {
      assert(!needsDurability(messages[at]!), "group: a promise leaves before it is durable");
      const { to, snapshot } = messages[at]!;
      if (snapshot !== null) this.#catchUps.began(to, snapshot.metadata.index);
    }
    this.#options.send(messages.slice(0, count));
  }

  #snapshot(): Snapshot {
    const { index, term } = this.#applying;
    const confState = toConfState(this.#node.core.tracker.config);
    return { data: NO_DATA, metadata: { index, term, confState } };
  }

  #changeRole({ lead, state }: SoftState): void {
    if (lead !== this.#leaders.lead) this.#reads.leaderChanged(this.#leaders.lead !== NONE);
    this.#leaders.note(lead, this.term);
    const isLeader = state === StateType.leader;
    if (isLeader === this.#wasLeader) return;
    this.#wasLeader = isLeader;
    if (!isLeader) this.#catchUps.clear();
    this.#options.onRole(isLeader);
  }

  #deliver(responses: readonly Message[]): void {
    const others: Message[] = [];
    for (const response of responses) {
      this.#disk.checkCounted(response);
      if (response.to === this.id) this.#node.step(response);
      else if (!this.#disk.repeatedAcks.drops(response, this.commitIndex)) others.push(response);
    }
    if (others.length > 0) this.#options.send(others);
  }

  #afterApply(): void {
    const applying = this.#applying;
    assert(applying.index <= this.commitIndex, "group: an uncommitted entry was applied");
    // The WAL holds back a commit of the database only for the entries that it has been given.
    assert(applying.index <= this.recent.lastIndex(), "group: an applied entry is not in the WAL");
    for (const response of applying.takeResponses()) this.#node.step(response);
    this.#reads.applied(applying.index, this.#options.onReadable);
    this.#followUps.runUpTo(this.#node.core.log.applied);
    const { core } = this.#node;
    const isAlone = core.tracker.isSingleton;
    const kept = core.tracker.peers.length > 1 ? this.#options.keptEntriesMax : 0;
    this.#catchUps.trim(core, kept, this.#options.stateMachine.replayBarrier);
    this.#proposalMemory.set(this.#proposals.heldBytes);
    // The only voter need not wait for an election timeout: nobody else can lead.
    const isIdle = core.lead === NONE && core.state === StateType.follower;
    if (isAlone && isIdle && core.isPromotable && core.log.applied === core.log.committed) {
      this.#node.campaign();
    }
  }
}
