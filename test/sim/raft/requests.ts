import { unreachable } from "../../../src/base/assert.ts";
import { copyBytes } from "../../../src/base/byte-writer.ts";
import type { ReadState } from "../../../src/raft/output/ready.ts";
import type { RawNode } from "../../../src/raft/raw-node.ts";
import { EntryType } from "../../../src/raft/types.ts";
import type { SimPlatform } from "../../../src/sim/cluster/machine.ts";
import { idOf, pack, packBytes, Reader } from "./codec.ts";
import {
  type Command,
  decodeCommand,
  encodeCommand,
  keyOf,
  type Outcome,
  type Registers,
} from "./registers.ts";

/** A request of a client or the operator. */
export type Request =
  | { readonly kind: "command"; readonly command: Command }
  | { readonly kind: "read"; readonly key: number }
  | { readonly kind: "change"; readonly type: EntryType; readonly data: Uint8Array }
  | { readonly kind: "transfer"; readonly to: number };

const KINDS = ["command", "read", "change", "transfer"] as const;

/** The answer to a command or a read. Null when it was refused and had no effect. */
export type Answer = Outcome | null;

type Reply = (bytes: Uint8Array) => void;

interface Waiting {
  readonly callId: number;
  readonly reply: Reply;
  readonly key: number;
  readonly sinceMs: number;
}

/** Time after which a request is forgotten, in ms. Clients have given up much earlier. */
const FORGOTTEN_AFTER_MS = 10_000;

export function encodeRequest(callId: number, request: Request): Uint8Array {
  const kind = KINDS.indexOf(request.kind);
  switch (request.kind) {
    case "command":
      return packBytes([callId, kind], encodeCommand(request.command));
    case "read":
      return pack([callId, kind, request.key]);
    case "transfer":
      return pack([callId, kind, request.to]);
    case "change":
      return packBytes([callId, kind, request.type], request.data);
    default:
      return unreachable(request);
  }
}

/** Joins requests so that they can be sent together. */
export function join(requests: readonly Uint8Array[]): Uint8Array {
  const all = new Uint8Array(requests.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const request of requests) {
    copyBytes(request, 0, request.length, all, at);
    at += request.length;
  }
  return all;
}

function encodeAnswer(callId: number, answer: Answer): Uint8Array {
  const flags = answer === null ? 0 : answer.isWritten ? 2 : 1;
  return pack([callId, flags, answer?.before ?? 0, answer?.revision ?? 0]);
}

export function decodeAnswer(bytes: Uint8Array): { callId: number; answer: Answer } {
  const from = new Reader(bytes);
  const callId = from.number();
  const flags = from.number();
  const before = from.number();
  const revision = from.number();
  return { callId, answer: flags === 0 ? null : { before, revision, isWritten: flags === 2 } };
}

/** The clients' requests at one member, until they are answered. */
export class Requests {
  readonly #node: RawNode;
  readonly #registers: Registers;
  readonly #outside: SimPlatform;
  /** Commands that were proposed, by `keyOf`. */
  readonly #commands = new Map<number, Waiting>();
  /** Reads that wait for a read index, by the number in their context. */
  readonly #reads = new Map<number, readonly Waiting[]>();
  /** Requests that arrived in this event-loop iteration. */
  #proposed: { readonly data: Uint8Array; readonly waiting: Waiting }[] = [];
  #asked: Waiting[] = [];
  /** Reads with a read index. They are answered when that index is applied. */
  #confirmed: { readonly index: number; readonly read: Waiting }[] = [];
  /**
   * Identifies the current process in the context of reads, so that answers for an earlier one are
   * ignored.
   */
  readonly #life: number;
  #nextRead = 1;

  constructor(node: RawNode, registers: Registers, outside: SimPlatform) {
    this.#node = node;
    this.#registers = registers;
    this.#outside = outside;
    this.#life = outside.random.uint32();
  }

  /** Takes one request, or several that were joined. */
  receive(bytes: Uint8Array, reply: Reply): void {
    const from = new Reader(bytes);
    while (!from.isAtEnd) this.#take(from, reply);
  }

  #take(from: Reader, reply: Reply): void {
    const callId = from.number();
    const sinceMs = this.#outside.clock.monotonicMs();
    switch (KINDS[from.number()]) {
      case "command":
        this.#proposed.push({
          data: from.bytes(),
          waiting: { callId, reply, key: 0, sinceMs },
        });
        return;
      case "read":
        this.#asked.push({ callId, reply, key: from.number(), sinceMs });
        return;
      case "change":
        this.#node.proposeConfChange({ type: from.number() as EntryType, data: from.bytes() });
        return;
      default:
        this.#node.transferLeader(idOf(from.number()));
    }
  }

  /**
   * Passes on the requests of this event-loop iteration: all commands in one proposal, and all
   * reads with one read index.
   */
  handOver(): void {
    const proposed = this.#proposed;
    const asked = this.#asked;
    if (proposed.length > 0) {
      this.#proposed = [];
      this.#propose(proposed);
    }
    if (asked.length === 0) return;
    this.#asked = [];
    const number = this.#nextRead;
    this.#nextRead += 1;
    this.#reads.set(number, asked);
    this.#node.readIndex(pack([this.#life, number]));
  }

  #propose(proposed: readonly { readonly data: Uint8Array; readonly waiting: Waiting }[]): void {
    const entries = proposed.map(({ data }) => ({
      type: EntryType.normal,
      term: 0,
      index: 0,
      data,
    }));
    const error = this.#node.proposeAll(entries);
    for (const { data, waiting } of proposed) {
      if (error !== null) waiting.reply(encodeAnswer(waiting.callId, null));
      else this.#commands.set(keyOf(decodeCommand(data)), waiting);
    }
  }

  /** To be called when the core has determined read indexes. */
  confirmed(states: readonly ReadState[]): void {
    if (states.length === 0) return;
    for (const { index, context } of states) {
      const from = new Reader(context);
      if (from.number() !== this.#life) continue;
      const number = from.number();
      for (const read of this.#reads.get(number) ?? []) this.#confirmed.push({ index, read });
      this.#reads.delete(number);
    }
    this.applied();
  }

  /** To be called after entries were applied: answers the reads that waited for them. */
  applied(): void {
    const { applied } = this.#registers;
    if (this.#confirmed.length === 0) return;
    const later = [];
    for (const each of this.#confirmed) {
      if (each.index > applied) later.push(each);
      else this.#answerRead(each.read);
    }
    this.#confirmed = later;
  }

  #answerRead({ callId, reply, key }: Waiting): void {
    const before = this.#registers.get(key);
    reply(encodeAnswer(callId, { before, isWritten: false, revision: this.#registers.applied }));
  }

  commandApplied(command: Command, outcome: Outcome): void {
    const key = keyOf(command);
    const waiting = this.#commands.get(key);
    if (waiting === undefined) return;
    this.#commands.delete(key);
    waiting.reply(encodeAnswer(waiting.callId, outcome));
  }

  /** Forgets requests that no client waits for any more. */
  forgetOld(): void {
    const beforeMs = this.#outside.clock.monotonicMs() - FORGOTTEN_AFTER_MS;
    if (this.#commands.size + this.#reads.size === 0) return;
    for (const [key, { sinceMs }] of this.#commands) {
      if (sinceMs >= beforeMs) break;
      this.#commands.delete(key);
    }
    for (const [number, [first]] of this.#reads) {
      if (first!.sinceMs >= beforeMs) break;
      this.#reads.delete(number);
    }
  }
}
