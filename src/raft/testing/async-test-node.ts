import { type Message, MessageType } from "../message.ts";
import { type ConfState, EntryType, type HardState } from "../types.ts";
import { TestNode, type TestNodeOptions } from "./test-node.ts";

/** One member in asynchronous mode. The test decides when each write becomes durable, in order. */
export class AsyncTestNode extends TestNode {
  /** Writes that are not durable yet, oldest first. */
  readonly #writes: Message[] = [];
  /** Batches of committed entries that wait for the disk, oldest first. */
  readonly #applies: Message[] = [];
  /** Messages that can be sent. */
  #outgoing: Message[] = [];
  readonly #confState: ConfState;

  constructor(options: TestNodeOptions) {
    super({ ...options, config: { ...options.config, asyncStorageWrites: true } });
    this.#confState = this.storage.confState;
  }

  /** Member 1 as the leader of term 1, elected by `voters`. Its log is durable and committed. */
  static leader(voters: readonly bigint[]): AsyncTestNode {
    const testNode = new AsyncTestNode({ id: 1n, voters });
    testNode.node.campaign();
    testNode.syncAll();
    for (const id of voters.slice(1)) testNode.receive(MessageType.voteResp, id);
    testNode.syncAll();
    for (const id of voters.slice(1)) testNode.receive(MessageType.appResp, id, { index: 1 });
    testNode.syncAll();
    testNode.send();
    return testNode;
  }

  /** Term, vote and commit of the oldest write that is not durable yet. */
  get pendingHardState(): HardState | null {
    const write = this.#writes[0];
    if (write === undefined) return null;
    return { term: write.term, vote: write.vote, commit: write.commit };
  }

  /** Handles all Readys, and applies what it may; returns the messages that can be sent. */
  send(): readonly Message[] {
    while (this.node.hasReady()) {
      const { messages, readStates } = this.node.ready();
      this.reads.push(...readStates);
      for (const message of messages) this.#take(message);
    }
    const outgoing = this.#outgoing;
    this.#outgoing = [];
    return outgoing;
  }

  /** Makes the oldest write durable, and delivers its responses. */
  syncOne(): void {
    this.#collect();
    const write = this.#writes.shift();
    if (write === undefined) return;
    const { term, vote, commit, entries, snapshot } = write;
    const hardState = term === 0 && commit === 0 ? null : { term, vote, commit };
    this.persistWrite(hardState, entries, snapshot);
    this.#deliver(write.responses);
    this.#applyReady();
  }

  /** Makes all writes durable, also those that follow from them. */
  syncAll(): void {
    this.#collect();
    while (this.#writes.length > 0) this.syncOne();
  }

  /** Writes that are not durable yet, oldest first. */
  get writes(): readonly Message[] {
    return this.#writes;
  }

  /** Batches of committed entries that wait for the disk, oldest first. */
  get applies(): readonly Message[] {
    return this.#applies;
  }

  /** Loses everything that is not durable. The application starts with an empty state. */
  crash(): void {
    this.#writes.length = 0;
    this.#applies.length = 0;
    this.#outgoing = [];
    this.applied.length = 0;
    this.storage.confState = this.#confState;
    this.restart();
  }

  #collect(): void {
    // In two steps, as `send` replaces the list `#outgoing`.
    const sent = this.send();
    this.#outgoing.push(...sent);
  }

  #take(message: Message): void {
    if (message.type === MessageType.storageAppend) this.#writes.push(message);
    else if (message.type === MessageType.storageApply) this.#apply(message);
    else this.#outgoing.push(message);
  }

  #apply(batch: Message): void {
    this.#applies.push(batch);
    this.#applyReady();
  }

  /** With `applyUnstableEntries`, a change of membership waits for the disk, as in the server. */
  #applyReady(): void {
    for (let batch = this.#applies[0]; batch !== undefined; batch = this.#applies[0]) {
      const change = batch.entries.findLast(({ type }) => type !== EntryType.normal);
      if (change !== undefined && change.index > this.node.core.log.stableIndex) return;
      this.#applies.shift();
      this.applyEntries(batch.entries);
      this.#deliver(batch.responses);
    }
  }

  #deliver(responses: readonly Message[]): void {
    for (const response of responses) {
      if (response.to === this.id) this.node.step(response);
      else this.#outgoing.push(response);
    }
  }
}
