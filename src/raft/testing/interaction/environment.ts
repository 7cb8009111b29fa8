import type { Message } from "../../message.ts";
import { isLocalThread } from "../../types.ts";
import type { MessageType } from "../../message.ts";
import { DataFileError } from "../data-file.ts";
import { Output } from "./output.ts";
import type { ScenarioNode } from "./scenario-node.ts";

/** Selects messages on the network. */
export interface Selection {
  readonly to: bigint;
  /** Null for all types. */
  readonly type: MessageType | null;
  /** True to drop them. Messages within a node are never dropped. */
  readonly isDropped: boolean;
}

/** The state of one file: nodes, messages in flight between them, and the output. */
export class Environment {
  readonly output = new Output();
  /** The node at position n has id n + 1. */
  readonly nodes: ScenarioNode[] = [];
  /** In the order in which they were sent. */
  messages: Message[] = [];

  /** The node with this id. @throws DataFileError when there is none. */
  node(id: bigint): ScenarioNode {
    const node = this.nodes[Number(id) - 1];
    if (node === undefined) throw new DataFileError(`there is no node ${id}`);
    return node;
  }

  /** True when `take` would return something. */
  hasMessages(selection: Selection): boolean {
    return this.messages.some((message) => isSelected(message, selection));
  }

  /** Takes the selected messages from the network; the others keep their order. */
  take(selection: Selection): readonly Message[] {
    const taken = this.messages.filter((message) => isSelected(message, selection));
    this.messages = this.messages.filter((message) => !isSelected(message, selection));
    return taken;
  }
}

function isSelected(message: Message, { to, type, isDropped }: Selection): boolean {
  if (message.to !== to || (isDropped && isWithinNode(message))) return false;
  return type === null || message.type === type;
}

/** True for messages between a node and its own storage threads, which cannot be lost. */
export function isWithinNode({ from, to }: Message): boolean {
  return from === to || isLocalThread(from) || isLocalThread(to);
}
