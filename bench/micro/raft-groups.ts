import { Queue } from "../../src/base/queue.ts";
import { Prng } from "../../src/base/prng.ts";
import {
  decodeConfChange,
  EntryType,
  MemoryStorage,
  type Message,
  RawNode,
} from "../../src/raft/index.ts";

const MEMBERS = [1n, 2n, 3n];
/**
 * Number of applied entries that a compaction leaves in the log. It happens when twice as many have
 * gathered.
 */
const KEPT_ENTRIES = 2_000;

/** One member of the group, with its log in memory. */
interface TestNode {
  readonly node: RawNode;
  readonly storage: MemoryStorage;
  applied: number;
}

/**
 * A Raft group of three members in one process, led by the first. Messages are handed over in
 * memory: what one member sends, the others receive in the same round. The oracle
 * `test/compat/oracles/raft/raft-bench` does the same with etcd's Go library.
 */
export class BenchGroup {
  readonly testNodes: readonly TestNode[];
  /** Number of messages sent between members so far. */
  messages = 0;
  readonly #inbox = new Queue<Message>();

  constructor(seed: number) {
    const prng = new Prng(seed);
    this.testNodes = MEMBERS.map((id) => {
      const storage = new MemoryStorage();
      const node = new RawNode({
        id,
        electionTicks: 10,
        heartbeatTicks: 1,
        storage,
        random: (bound) => prng.below(bound),
        bytesPerMessageMax: 1024 * 1024,
        inflightMessagesMax: 512,
        checkQuorum: true,
        preVote: true,
      });
      node.bootstrap(MEMBERS.map((member) => ({ id: member, context: new Uint8Array(0) })));
      return { node, storage, applied: 0 };
    });
    this.settle();
    this.leader.campaign();
    this.settle();
  }

  get leader(): RawNode {
    return this.testNodes[0]!.node;
  }

  /** Lets the members work and exchange messages until none has anything left to do. */
  settle(): void {
    let isBusy = true;
    while (isBusy) {
      isBusy = false;
      for (const testNode of this.testNodes) {
        if (!testNode.node.hasReady()) continue;
        isBusy = true;
        this.#work(testNode);
      }
      this.messages += this.#inbox.size;
      for (let left = this.#inbox.size; left > 0; left -= 1) {
        const message = this.#inbox.shift()!;
        this.testNodes[Number(message.to) - 1]!.node.step(message);
      }
    }
  }

  #work(testNode: TestNode): void {
    const { node, storage } = testNode;
    const ready = node.ready();
    if (ready.hardState !== null) storage.setHardState(ready.hardState);
    storage.append(ready.entries);
    for (const entry of ready.committedEntries) {
      if (entry.type !== EntryType.normal) node.applyConfChange(decodeConfChange(entry));
      testNode.applied = entry.index;
    }
    for (const message of ready.messages) this.#inbox.push(message);
    node.advance();
    const first = storage.firstIndex();
    if (testNode.applied - first > 2 * KEPT_ENTRIES)
      storage.compact(testNode.applied - KEPT_ENTRIES);
  }
}
