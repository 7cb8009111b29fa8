import assert from "node:assert/strict";
import { type Message, MessageType } from "../../../src/raft/message.ts";
import type { ReadState } from "../../../src/raft/output/ready.ts";
import type { RawNode } from "../../../src/raft/raw-node.ts";
import {
  type Entry,
  type HardState,
  LOCAL_APPEND_THREAD,
  LOCAL_APPLY_THREAD,
  type Snapshot,
  StateType,
} from "../../../src/raft/types.ts";

/** State that must become durable together. */
export interface Writes {
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | null;
  readonly mustSync: boolean;
}

/** Functions that do the work in a Ready. They may call `done` at once. */
export interface ReadyHandlers {
  persist(writes: Writes, done: () => void): void;
  apply(entries: readonly Entry[], done: () => void): void;
  send(messages: readonly Message[]): void;
  read(reads: readonly ReadState[]): void;
}

/**
 * Processes the Readys of a core in either of its modes, by the rules in
 * docs/reference/raft-library.md.
 */
export class ReadyLoop {
  readonly #node: RawNode;
  readonly #handlers: ReadyHandlers;
  readonly #isAsync: boolean;
  #isBusy = false;

  constructor(node: RawNode, handlers: ReadyHandlers, isAsync: boolean) {
    this.#node = node;
    this.#handlers = handlers;
    this.#isAsync = isAsync;
  }

  /** To be called after each call of the node. */
  work(): void {
    while (!this.#isBusy && this.#node.hasReady()) {
      if (this.#isAsync) this.#handOut();
      else this.#workOff();
    }
    assert(this.#isBusy || !this.#node.core.reads.needsRound, "a read request has got no round");
  }

  #workOff(): void {
    const { core } = this.#node;
    const isLeader = core.state === StateType.leader;
    const ready = this.#node.ready();
    this.#isBusy = true;
    let isInline = true;
    this.#handlers.read(ready.readStates);
    // A leader sends its messages first, so that the followers' disks work at the same time as its
    // own.
    if (isLeader) this.#handlers.send(ready.messages);
    this.#handlers.persist(ready, () => {
      if (!isLeader) this.#handlers.send(ready.messages);
      this.#handlers.apply(ready.committedEntries, () => {
        this.#node.advance();
        this.#isBusy = false;
        if (!isInline) this.work();
      });
    });
    isInline = false;
  }

  #handOut(): void {
    const isCandidate = this.#node.core.state === StateType.candidate;
    const { readStates, messages } = this.#node.ready();
    this.#handlers.read(readStates);
    const others = messages.filter(
      ({ to }) => to !== LOCAL_APPEND_THREAD && to !== LOCAL_APPLY_THREAD,
    );
    // Requests for votes are sent only when the new term is on disk, so that an elected member
    // cannot forget it.
    const held = isCandidate ? others.filter(({ type }) => type === MessageType.vote) : [];
    this.#handlers.send(isCandidate ? others.filter((message) => !held.includes(message)) : others);
    for (const message of messages) {
      if (message.to === LOCAL_APPEND_THREAD) {
        const responses = isCandidate ? [...message.responses, ...held] : message.responses;
        this.#handlers.persist(writesOf(message), () => this.#deliver(responses));
      } else if (message.to === LOCAL_APPLY_THREAD) {
        this.#handlers.apply(message.entries, () => this.#deliver(message.responses));
      }
    }
  }

  #deliver(responses: readonly Message[]): void {
    const others: Message[] = [];
    for (const response of responses) {
      if (response.to === this.#node.id) this.#node.step(response);
      else others.push(response);
    }
    this.#handlers.send(others);
    this.work();
  }
}

function writesOf({ term, vote, commit, entries, snapshot, responses }: Message): Writes {
  const hardState = term === 0 && commit === 0 ? null : { term, vote, commit };
  return { hardState, entries, snapshot, mustSync: responses.length > 0 };
}
