import { assert } from "../../../base/assert.ts";
import type { RaftSwitches } from "../../../consensus/raft-variants.ts";
import { ConfChangeTransition, ConfChangeType } from "../../conf-change.ts";
import { encodeConfChangeV2 } from "../../conf-change-codec.ts";
import { Message, MessageType } from "../../message.ts";
import { NO_DATA, NONE, StateType } from "../../types.ts";
import type { Raft } from "../../core/raft.ts";
import { step } from "../../core/step.ts";
import { AsyncTestNode } from "../async-test-node.ts";
import { PacingCheck } from "../pacing-check.ts";
import { durableEntriesOf, entriesOf, entryText, memberText, messageText } from "./fingerprint.ts";
import { VOTERS } from "./found.ts";
import { Interner } from "./interner.ts";

/** What can happen to a member, besides messages. */
export const Input = {
  campaign: 0,
  /** A leader's pauses between repetitions end, and it sends heartbeats. */
  beat: 1,
  propose: 2,
  change: 3,
  sync: 4,
  crash: 5,
  /** A leader is told that its messages to all peers are lost. */
  loss: 6,
  /** A leader finds that it has not heard from a quorum. */
  stepDown: 7,
  /** A leader takes the Ready that begins a round for its waiting read requests. */
  round: 8,
  /** The input `read` + n is a read that begins when the world has committed index n. */
  read: 9,
} as const;
/** The input MESSAGE + n delivers message number n. No world commits 16 entries. */
export const MESSAGE = Input.read + 16;

/** What a world can show of the server's options. A world names those that it must show. */
export type Happening =
  | "pre-vote"
  | "applied ahead of the disk"
  | "crash ahead of the disk"
  | "change held for the disk"
  | "shared read round"
  | "read at a learner"
  | "read under a new leader"
  | "pipelined probe"
  | "repetition"
  | "held repetition";

/** What the checks have to know about a member in some state. */
export interface MemberView {
  readonly member: number;
  readonly term: number;
  /** The term that it has after a crash. */
  readonly durableTerm: number;
  readonly isLeader: boolean;
  readonly isCandidate: boolean;
  readonly commit: number;
  /**
   * For each member, the index that a leader knows to be durable there; Infinity if this one does
   * not lead.
   */
  readonly matched: readonly number[];
  /** Number of writes that are not durable yet. */
  readonly writes: number;
  readonly log: readonly string[];
  readonly logTerms: readonly number[];
  readonly durable: readonly string[];
  /** The same number for all states with the same `log`, `durable`, and term that they lead. */
  readonly look: number;
  readonly isJoint: boolean;
  /** The entries that it has applied since its start. */
  readonly applied: readonly string[];
  /** True if it has read requests for which no round has begun. */
  readonly needsRound: boolean;
}

/** The state to which an input leads, and what the member sends. */
export interface Outcome {
  readonly state: number;
  /** Numbers of the messages. */
  readonly sent: readonly number[];
  readonly shown: readonly Happening[];
}

interface MemberState extends MemberView {
  /** The inputs that lead to this state. */
  readonly path: readonly number[];
  /** Memoized outcomes, by input. */
  readonly outcomes: Outcome[];
}

/** A message, with the numbers (from 0 on) of the members at its ends. */
interface Letter {
  readonly content: Message;
  readonly sender: number;
  readonly receiver: number;
}

/**
 * Members as transition tables: a numbered state and an input lead to a new state and messages. The
 * real core computes each transition once, by replaying all inputs. Millions of world states
 * therefore need only thousands of runs of the core.
 */
export class Members {
  readonly messages = new Interner<Letter>();
  readonly #states = new Interner<MemberState>();
  readonly #looks = new Interner<null>();
  readonly #ids: readonly bigint[];
  readonly #switches: Partial<RaftSwitches>;
  /** What the transition that is being computed has shown. */
  #shown: Happening[] = [];
  readonly #pacing = new PacingCheck(() => this.#shown.push("repetition"));

  /** The members beyond `VOTERS` are learners. */
  constructor(count: number, switches: Partial<RaftSwitches>) {
    this.#ids = Array.from({ length: count }, (_, at) => BigInt(at + 1));
    this.#switches = switches;
  }

  /** The state of member `member` (from 0 on) at the start. */
  start(member: number): number {
    return this.#intern(this.#testNode(member), member, []);
  }

  get stateCount(): number {
    return this.#states.size;
  }

  view(state: number): MemberView {
    return this.#states.value(state);
  }

  /** What `input` does to a member in `state`. @throws everything that the core throws. */
  after(state: number, input: number): Outcome {
    const from = this.#states.value(state);
    return (from.outcomes[input] ??= this.#compute(from, input));
  }

  #compute({ member, path }: MemberState, input: number): Outcome {
    const testNode = this.#testNode(member);
    for (const earlier of path) this.#play(testNode, earlier);
    this.#shown = [];
    testNode.reads.length = 0;
    const messages = this.#play(testNode, input);
    for (const message of messages) {
      checkVote(testNode, message);
      checkAcknowledgement(testNode, message);
    }
    checkReads(testNode);
    const shown = [...this.#shown, ...happeningsOf(testNode)];
    const sent = messages.map((content) => {
      const sender = Number(content.from) - 1;
      const receiver = Number(content.to) - 1;
      return this.messages.intern(messageText(content), { content, sender, receiver });
    });
    return { state: this.#intern(testNode, member, [...path, input]), sent, shown };
  }

  #testNode(member: number): AsyncTestNode {
    const testNode = new AsyncTestNode({
      id: this.#ids[member]!,
      voters: this.#ids.slice(0, VOTERS),
      learners: this.#ids.slice(VOTERS),
      // One entry per message, so that more can happen between them.
      config: { ...this.#switches, bytesPerMessageMax: 0 },
    });
    this.#observe(testNode);
    return testNode;
  }

  #observe({ node }: AsyncTestNode): void {
    if (node.core.settings.pacesRepetitions) this.#pacing.observe(node);
  }

  /** A leader's Ready waits after a read request, so that the next input can share it. */
  #play(testNode: AsyncTestNode, input: number): readonly Message[] {
    const { reads } = testNode.node.core;
    const message = input < MESSAGE ? null : this.messages.value(input - MESSAGE).content;
    const isRead = message === null ? input >= Input.read : message.type === MessageType.readIndex;
    if (isRead && reads.needsRound) this.#shown.push("shared read round");
    if (message !== null) deliver(testNode, message);
    else if (isRead) testNode.node.readIndex(Uint8Array.of(input - Input.read));
    else this.#playEvent(testNode, input);
    if (isRead && reads.needsRound) return [];
    const sent = testNode.send();
    assert(!testNode.node.core.reads.needsRound, "reads: a request has got no round");
    return sent;
  }

  #playEvent(testNode: AsyncTestNode, input: number): void {
    const { node } = testNode;
    const { core } = node;
    if (input === Input.campaign) {
      node.campaign();
    } else if (input === Input.beat) {
      for (const { pacer } of core.tracker.peers) {
        for (let at = 0; at < core.settings.electionTicks; at += 1) pacer?.tick();
      }
      this.#pacing.ticked();
      stepLocal(core, MessageType.beat);
    } else if (input === Input.propose) {
      node.propose(new Uint8Array([1]));
    } else if (input === Input.change) {
      node.proposeConfChange(encodeConfChangeV2(REMOVE_LAST));
    } else if (input === Input.sync) {
      testNode.syncOne();
    } else if (input === Input.crash) {
      if (isAheadOfDisk(testNode)) this.#shown.push("crash ahead of the disk");
      testNode.crash();
      this.#observe(testNode);
    } else if (input === Input.loss) {
      for (const id of this.#ids) if (id !== node.id) node.reportUnreachable(id);
    } else if (input === Input.stepDown) {
      // The first check forgets which peers were active.
      stepLocal(core, MessageType.checkQuorum);
      if (core.state === StateType.leader) stepLocal(core, MessageType.checkQuorum);
    }
  }

  #intern(testNode: AsyncTestNode, member: number, path: readonly number[]): number {
    const { core } = testNode.node;
    const log = entriesOf(testNode);
    const texts = log.map(entryText);
    const durable = durableEntriesOf(testNode).map(entryText);
    const ledTerm = core.state === StateType.leader ? core.term : 0;
    const { needsRound } = core.reads;
    return this.#states.intern(`${member}|${memberText(testNode, this.#pacing)}`, {
      needsRound,
      applied: testNode.applied.map(entryText),
      member,
      path,
      outcomes: [],
      look: this.#looks.intern(JSON.stringify([ledTerm, texts, durable]), null),
      term: core.term,
      durableTerm: testNode.storage.initialState().hardState.term,
      isLeader: core.state === StateType.leader,
      isCandidate: core.state === StateType.candidate,
      commit: core.log.committed,
      matched: this.#ids.map((id) => matchedOf(core, id)),
      writes: testNode.writes.length,
      log: texts,
      logTerms: log.map(({ term }) => term),
      durable,
      isJoint: core.tracker.config.voters.isJoint,
    });
  }
}

function stepLocal(core: Raft, type: MessageType): void {
  const message = new Message(type, NONE);
  message.from = core.id;
  step(core, message);
}

/**
 * With `checkQuorum`, a follower ignores candidates until its leader has been silent for an
 * election timeout. That time always passes first here: an ignored message is as good as lost.
 */
function deliver({ node }: AsyncTestNode, message: Message): void {
  if (node.core.state !== StateType.leader) {
    for (let at = 0; at < node.core.settings.electionTicks; at += 1) node.tickWithoutCampaign();
  }
  node.step(message);
}

function isAheadOfDisk({ applied, storage }: AsyncTestNode): boolean {
  const last = applied.at(-1);
  return last !== undefined && storage.term(last.index) !== last.term;
}

function happeningsOf(testNode: AsyncTestNode): readonly Happening[] {
  const { state, tracker, isLearner, term } = testNode.node.core;
  const shown: Happening[] = [];
  if (state === StateType.preCandidate) shown.push("pre-vote");
  if (isAheadOfDisk(testNode)) shown.push("applied ahead of the disk");
  if (testNode.applies.length > 0) shown.push("change held for the disk");
  if (testNode.reads.length > 0 && isLearner) shown.push("read at a learner");
  if (testNode.reads.length > 0 && term > 1) shown.push("read under a new leader");
  for (const { previous, next, pacer } of tracker.peers) {
    if (previous > next) shown.push("pipelined probe");
    if (pacer?.holdsEntries(previous + 1)) shown.push("held repetition");
  }
  return shown;
}

/** Reads are linearizable: a read index includes all that was committed when the read began. */
function checkReads({ reads }: AsyncTestNode): void {
  for (const { index, context } of reads) {
    assert(index >= context[0]!, `reads: index ${index}, although ${context[0]} was committed`);
  }
}

/** A member acknowledges only entries that its disk has, even if it has applied them. */
function checkAcknowledgement(
  { storage }: AsyncTestNode,
  { type, reject, term, index }: Message,
): void {
  if (type !== MessageType.appResp || reject) return;
  const isKept = index <= storage.lastIndex() || storage.initialState().hardState.term > term;
  assert(isKept, `durability: the acknowledged entry ${index} is not on the disk`);
}

/** A vote is on the disk before it is sent, unless a later term is (paper, figure 2). */
function checkVote({ storage }: AsyncTestNode, { type, reject, term, to }: Message): void {
  if (type !== MessageType.voteResp || reject) return;
  const { hardState } = storage.initialState();
  const isKept = hardState.term > term || (hardState.term === term && hardState.vote === to);
  assert(isKept, `durability: the vote for ${to} in term ${term} is not on the disk`);
}

function matchedOf({ state, tracker }: Raft, id: bigint): number {
  if (state !== StateType.leader) return Number.POSITIVE_INFINITY;
  return tracker.progress(id)?.match ?? Number.POSITIVE_INFINITY;
}

/** Removes member 3, through a joint configuration that ends automatically. */
const REMOVE_LAST = {
  transition: ConfChangeTransition.jointImplicit,
  changes: [{ type: ConfChangeType.removeNode, nodeId: 3n }],
  context: NO_DATA,
};
