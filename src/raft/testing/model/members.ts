import { assert } from "../../../base/assert.ts";
import { ConfChangeTransition, ConfChangeType } from "../../conf-change.ts";
import { encodeConfChangeV2 } from "../../conf-change-codec.ts";
import { Message, MessageType } from "../../message.ts";
import { NO_DATA, NONE, StateType } from "../../types.ts";
import type { Raft } from "../../core/raft.ts";
import { step } from "../../core/step.ts";
import { AsyncTestNode } from "../async-test-node.ts";
import { durableEntriesOf, entriesOf, entryText, memberText, messageText } from "./fingerprint.ts";
import { Interner } from "./interner.ts";

/** What can happen to a member, besides messages. */
export const Input = { campaign: 0, beat: 1, propose: 2, change: 3, sync: 4, crash: 5 } as const;
/** The input MESSAGE + n delivers message number n. */
export const MESSAGE = 6;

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
}

/** The state to which an input leads, and what the member sends. */
export interface Outcome {
  readonly state: number;
  /** Numbers of the messages. */
  readonly sent: readonly number[];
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
  readonly #voters: readonly bigint[];

  constructor(count: number) {
    this.#voters = Array.from({ length: count }, (_, at) => BigInt(at + 1));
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
    const messages = this.#play(testNode, input);
    for (const message of messages) checkVote(testNode, message);
    const sent = messages.map((content) => {
      const sender = Number(content.from) - 1;
      const receiver = Number(content.to) - 1;
      return this.messages.intern(messageText(content), { content, sender, receiver });
    });
    return { state: this.#intern(testNode, member, [...path, input]), sent };
  }

  #testNode(member: number): AsyncTestNode {
    // One entry per message, so that more can happen between them.
    const config = { bytesPerMessageMax: 0 };
    return new AsyncTestNode({ id: this.#voters[member]!, voters: this.#voters, config });
  }

  #play(testNode: AsyncTestNode, input: number): readonly Message[] {
    const { node } = testNode;
    if (input === Input.campaign) {
      node.campaign();
    } else if (input === Input.beat) {
      const beat = new Message(MessageType.beat, NONE);
      beat.from = testNode.id;
      step(node.core, beat);
    } else if (input === Input.propose) {
      node.propose(new Uint8Array([1]));
    } else if (input === Input.change) {
      node.proposeConfChange(encodeConfChangeV2(REMOVE_LAST));
    } else if (input === Input.sync) {
      testNode.syncOne();
    } else if (input === Input.crash) {
      testNode.crash();
    } else {
      node.step(this.messages.value(input - MESSAGE).content);
    }
    return testNode.send();
  }

  #intern(testNode: AsyncTestNode, member: number, path: readonly number[]): number {
    const { core } = testNode.node;
    const log = entriesOf(testNode);
    const texts = log.map(entryText);
    const durable = durableEntriesOf(testNode).map(entryText);
    const ledTerm = core.state === StateType.leader ? core.term : 0;
    return this.#states.intern(`${member}|${memberText(testNode)}`, {
      member,
      path,
      outcomes: [],
      look: this.#looks.intern(JSON.stringify([ledTerm, texts, durable]), null),
      term: core.term,
      durableTerm: testNode.storage.initialState().hardState.term,
      isLeader: core.state === StateType.leader,
      isCandidate: core.state === StateType.candidate,
      commit: core.log.committed,
      matched: this.#voters.map((id) => matchedOf(core, id)),
      writes: testNode.writes.length,
      log: texts,
      logTerms: log.map(({ term }) => term),
      durable,
      isJoint: core.tracker.config.voters.isJoint,
    });
  }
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
