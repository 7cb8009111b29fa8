import { assert, panic } from "../../base/assert.ts";
import type { RaftLog } from "../log/raft-log.ts";
import { hex, type RaftLogger } from "../logger.ts";
import { Message, MessageType, messageTypeName } from "../message.ts";
import { Gathered } from "../output/gathered.ts";
import type { ReadState } from "../output/ready.ts";
import { ProgressTracker } from "../tracker/tracker.ts";
import { type HardState, NONE, StateType } from "../types.ts";
import { ReadOnly } from "../leader/read-only.ts";
import type { Settings } from "./settings.ts";

/**
 * The state of one Raft node, with helpers to send messages and reset a term. The algorithm itself
 * is the functions in core/ and leader/, and only they may change this state.
 */
export class Raft {
  readonly id: bigint;
  readonly settings: Settings;
  readonly log: RaftLog;
  readonly logger: RaftLogger;
  readonly reads: ReadOnly;
  tracker: ProgressTracker;

  term = 0;
  vote = NONE;
  lead = NONE;
  state: StateType = StateType.follower;
  isLearner = false;

  /** Ticks since the leader was last heard from. At a leader: since it last checked its quorum. */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /**
   * Election timeout in ticks, random in [electionTicks, 2 * electionTicks); a new one at each
   * reset.
   */
  randomizedElectionTicks = 0;

  /** The member to which leadership is being transferred. */
  transferee = NONE;
  /**
   * No configuration change may be proposed until this index is applied.
   * Invariant: on the leader, it is >= the index of the last configuration change in the log.
   */
  pendingConfIndex = 0;
  /** Payload of the leader's entries that were not applied yet, bytes. */
  uncommittedBytes = 0;

  /** Messages that can be sent at once. */
  readonly messages: Gathered<Message> = new Gathered();
  /** Messages held back until all entries and the hard state so far are durable. */
  readonly messagesAfterAppend: Gathered<Message> = new Gathered();
  readonly readStates: Gathered<ReadState> = new Gathered();
  /**
   * Reads that wait for the first commit of this term. Until then the leader's commit index may be
   * too low (paper, section 8).
   */
  parkedReads: Message[] = [];

  constructor(id: bigint, settings: Settings, log: RaftLog) {
    this.id = id;
    this.settings = settings;
    this.log = log;
    this.logger = settings.logger;
    this.reads = new ReadOnly();
    this.tracker = new ProgressTracker(settings.inflightLimits);
  }

  /** Restores the persisted state. @throws AssertionError when it does not agree with the log. */
  loadHardState({ term, vote, commit }: HardState): void {
    const { committed } = this.log;
    const last = this.log.lastIndex();
    assert(
      commit >= committed && commit <= last,
      `${hex(this.id)} state.commit ${commit} is out of range [${committed}, ${last}]`,
    );
    this.log.committed = commit;
    this.term = term;
    this.vote = vote;
  }

  /** Clears everything that belongs to a role or to another term. */
  reset(term: number): void {
    if (this.term !== term) {
      this.term = term;
      this.vote = NONE;
    }
    this.lead = NONE;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    const { electionTicks, random } = this.settings;
    this.randomizedElectionTicks = electionTicks + random(electionTicks);
    this.transferee = NONE;
    this.tracker.resetVotes();
    const last = this.log.lastIndex();
    for (const peer of this.tracker.peers) {
      peer.reset(last + 1);
      if (peer.id === this.id) peer.match = last;
    }
    this.pendingConfIndex = 0;
    this.uncommittedBytes = 0;
    this.reads.reset();
  }

  /**
   * Queues `message` for the next Ready. Append and vote responses are held back until the state
   * they acknowledge is durable, including those that this member sends to itself.
   */
  send(message: Message): void {
    const { type } = message;
    if (message.from === NONE) message.from = this.id;
    if (isVoteMessage(type)) {
      if (message.term === 0) panic(`term should be set when sending ${messageTypeName(type)}`);
    } else {
      if (message.term !== 0) panic(`term should not be set when sending ${messageTypeName(type)}`);
      // Forwarded messages have no term, so that the leader handles them as its own.
      if (type !== MessageType.prop && type !== MessageType.readIndex) message.term = this.term;
    }
    if (promisesDurability(type)) {
      this.messagesAfterAppend.push(message);
      return;
    }
    if (message.to === this.id) panic(`message to oneself: ${messageTypeName(type)}`);
    this.messages.push(message);
  }

  /** Forwards a client's message to the leader. */
  forwardToLeader(message: Message): void {
    const forwarded = new Message(message.type, this.lead);
    forwarded.from = message.from;
    forwarded.entries = message.entries;
    this.send(forwarded);
  }

  /**
   * True when this member may campaign: it is a voter, and has no snapshot that is not persisted
   * yet.
   */
  get isPromotable(): boolean {
    const own = this.tracker.progress(this.id);
    return own !== undefined && !own.isLearner && this.log.unstable.snapshot === null;
  }

  /** True once an entry of this term is committed, so that a leader's commit index is current. */
  get hasCommittedInTerm(): boolean {
    return this.log.term(this.log.committed) === this.term;
  }

  /** `[logterm: 1, index: 2, vote: 3]`, for log lines. */
  describeLog(): string {
    return (
      `[logterm: ${this.log.lastTerm()}, index: ${this.log.lastIndex()}, ` +
      `vote: ${hex(this.vote)}]`
    );
  }
}

function isVoteMessage(type: MessageType): boolean {
  return (
    type === MessageType.vote ||
    type === MessageType.voteResp ||
    type === MessageType.preVote ||
    type === MessageType.preVoteResp
  );
}

function promisesDurability(type: MessageType): boolean {
  return (
    type === MessageType.appResp ||
    type === MessageType.voteResp ||
    type === MessageType.preVoteResp
  );
}
