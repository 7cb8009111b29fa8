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
 * The state of one member of a group, with the few functions that concern nothing else: sending,
 * and starting a term or role. The rules of Raft are functions in the files beside this one. Only
 * the core changes the state.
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
   * While this index is not applied no configuration change is allowed. It is at least the index of
   * the last change in the log.
   */
  pendingConfIndex = 0;
  /** Payload of the leader's entries that were not applied yet, bytes. */
  uncommittedBytes = 0;

  /** Messages that can be sent at once. */
  readonly messages: Gathered<Message> = new Gathered();
  /** Messages that can be sent when all entries so far, also those being written, are durable. */
  readonly messagesAfterAppend: Gathered<Message> = new Gathered();
  readonly readStates: Gathered<ReadState> = new Gathered();
  /**
   * Read requests that wait for the first commit of this term. Before it a leader does not know
   * everything that is committed (paper, 8).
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
   * Sends `message` with the next Ready. Answers that promise durability are held back until it is
   * reached, also those that this member sends to itself.
   */
  send(message: Message): void {
    const { type } = message;
    if (message.from === NONE) message.from = this.id;
    if (isOfElection(type)) {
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

  /**
   * True when an entry of this term is committed. Only then a leader knows everything that is
   * committed.
   */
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

function isOfElection(type: MessageType): boolean {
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
