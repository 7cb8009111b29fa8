import { assert } from "../../base/assert.ts";
import type { RaftConfig } from "../config.ts";
import type { Message } from "../message.ts";
import { StateType } from "../types.ts";
import { TestNode, type TestNodeOptions } from "./test-node.ts";

/** Only a group that sends messages forever needs more rounds than this. */
const SETTLE_ROUNDS_MAX = 1_000;

/** A group of members in one process, whose network the test can cut. */
export class Lab {
  readonly testNodes: readonly TestNode[];
  /** Everything that was sent since the start, also lost messages. */
  readonly sent: Message[] = [];
  /** Returns true for messages that get lost. */
  isLost: (message: Message) => boolean = () => false;

  /**
   * Members 1 to `count`, all voters. `config` is for all members, `of` has further options of
   * each.
   */
  constructor(
    count: number,
    config: Partial<RaftConfig> = {},
    of: Partial<TestNodeOptions>[] = [],
  ) {
    const voters = Array.from({ length: count }, (_, at) => BigInt(at + 1));
    this.testNodes = voters.map((id, at) => new TestNode({ id, voters, config, ...of[at] }));
  }

  testNode(id: number): TestNode {
    return this.testNodes[id - 1]!;
  }

  /** Cuts off each of `ids` from all others, also from each other. */
  isolate(...ids: readonly number[]): void {
    const cut = new Set(ids.map(BigInt));
    this.isLost = ({ from, to }) => cut.has(from) || cut.has(to);
  }

  /** Lets members communicate only within the same part. */
  partition(...parts: readonly (readonly number[])[]): void {
    const partOf = (id: bigint): number => parts.findIndex((part) => part.includes(Number(id)));
    this.isLost = ({ from, to }) => partOf(from) !== partOf(to);
  }

  heal(): void {
    this.isLost = () => false;
  }

  /** Delivers messages until no member has anything more to do. */
  settle(): void {
    for (let round = 0; ; round += 1) {
      assert(round < SETTLE_ROUNDS_MAX, "lab: the group never comes to rest");
      const messages = this.testNodes.flatMap((testNode) => testNode.work());
      if (messages.length === 0) return;
      this.sent.push(...messages);
      for (const message of messages) {
        if (!this.isLost(message)) this.testNodes[Number(message.to) - 1]?.node.step(message);
      }
    }
  }

  /** Ticks all members, and delivers messages after each tick. */
  tick(count: number): void {
    for (let at = 0; at < count; at += 1) {
      for (const testNode of this.testNodes) testNode.node.tick();
      this.settle();
    }
  }

  /** Lets member `id` campaign, and delivers messages. */
  elect(id: number): TestNode {
    this.testNode(id).node.campaign();
    this.settle();
    return this.testNode(id);
  }

  /** The members that believe they lead. */
  get leaders(): readonly TestNode[] {
    return this.testNodes.filter(({ node }) => node.core.state === StateType.leader);
  }
}
