// Requests to the replicas of groups, on this member or another one.

import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { answerOf } from "../protocol/group-reader.ts";
import { isValidRequest } from "../protocol/peer-checks.ts";

/** Ids begin at a random multiple of this, so that no answer to an earlier process is accepted. */
const ID_SPACING = 2 ** 20;

/**
 * A larger answer is pulled in fragments, so that Raft's messages never queue behind much of it.
 */
const FRAGMENT_BYTES = 1024 * 1024;
/** More than a Message adds to its answer. */
const ENVELOPE_BYTES = 32;

/** While transfers hold this part of their account, each client gets one large answer at a time. */
const TRANSFERS_FRACTION_MAX = 1 / 2;

interface Waiting {
  readonly onAnswer: OnAnswer;
  readonly untilMs: number;
  /** For a WriteBatch: the results that have not arrived. */
  results: number;
}

/** A large answer, and how much of it has been sent or received. */
interface Transfer {
  readonly bytes: Uint8Array;
  /** The member and client that have asked, if this member answers a read. Otherwise null. */
  readonly reader: string | null;
  doneBytes: number;
  readonly untilMs: number;
}

/** Receives an answer. A freeze, a WriteBatch and a long read can have several. */
export type OnAnswer = (answer: pb.Answer) => void;

export interface LinkOptions {
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly random: Random;
  /** Answers are no longer expected after this time. */
  readonly patienceMs: number;
  /** For large answers on their way. */
  readonly memory: MemoryAccount;
  readonly send: (to: bigint, message: Uint8Array) => void;
  /** A freeze holds, and its requester has given up or was an earlier process. */
  readonly onOrphanedFreeze: (group: number, slot: number) => void;
  readonly serve: (request: pb.Request, onAnswer: OnAnswer) => void;
}

/** Matches answers to requests. Either may be lost, so the caller needs a timer. */
export class Link {
  readonly #options: LinkOptions;
  /** By id, oldest first. */
  readonly #waiting = new Map<number, Waiting>();
  /** By the sending member and its number of the transfer. */
  readonly #transfers = new Map<string, Transfer>();
  #lastId: number;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#lastId = options.random.uint32() * ID_SPACING;
  }

  /** Without `onAnswer`, no answer is expected. */
  ask(member: bigint, request: pb.Request, onAnswer?: OnAnswer): void {
    const { memberId, serve } = this.#options;
    if (member === memberId) return serve(request, onAnswer ?? (() => {}));
    const id = ++this.#lastId;
    const results = request.kind?.case === "writes" ? request.kind.value.requests.length : 0;
    if (onAnswer) this.#waiting.set(id, { onAnswer, results, untilMs: this.#deadlineMs() });
    this.#send(member, { id, group: 0, body: { case: "request", value: request } });
  }

  /** Takes a message of another member's link. A malformed one is dropped. */
  receive(from: bigint, bytes: Uint8Array): void {
    const { id, group, body } = decoded(bytes);
    if (body?.case === "answer") this.#deliver(id, group, body.value);
    else if (body?.case === "fragment") this.#collect(from, id, body.value);
    else if (body?.case === "pull") this.#sendFragment(from, id, body.value);
    else if (body?.case === "request" && isValidRequest(body.value, from)) {
      const { group: about, kind } = body.value;
      const reader = kind?.case === "read" ? `${from} ${kind.value.client}` : null;
      this.#options.serve(body.value, (answer) => {
        // The coordinator repeats a refused read. The result of a write cannot be asked for again.
        const value = reader === null || this.#hasSpaceFor(answer, reader) ? answer : REFUSED;
        this.#answer(from, { id, group: about, body: { case: "answer", value } }, reader);
      });
    }
  }

  /** Forgets requests that were never answered, and transfers that were never completed. */
  expire(nowMs: number): void {
    for (const [name, { untilMs }] of this.#transfers)
      if (untilMs <= nowMs) this.#endTransfer(name);
    for (const [id, { untilMs }] of this.#waiting) {
      if (untilMs > nowMs) return;
      this.#waiting.delete(id);
    }
  }

  #deliver(id: number, group: number, answer: pb.Answer): void {
    const waiting = this.#waiting.get(id);
    if (waiting !== undefined) {
      waiting.results -= answer.results.length;
      const hasMore = answer.results.length > 0 ? waiting.results > 0 : !isLast(answer);
      if (!hasMore) this.#waiting.delete(id);
      waiting.onAnswer(answer);
    } else if (answer.status === pb.AnswerStatus.FROZEN) {
      // Left to time out, such freezes would make the queue so long that the next is orphaned too.
      this.#options.onOrphanedFreeze(group, answer.slot);
    }
  }

  #hasSpaceFor(answer: pb.Answer, reader: string): boolean {
    const { heldBytes, capBytes } = this.#options.memory;
    if (heldBytes < capBytes * TRANSFERS_FRACTION_MAX) return true;
    if (pb.sizeAnswer(answer) < FRAGMENT_BYTES - ENVELOPE_BYTES) return true;
    return [...this.#transfers.values()].every((transfer) => transfer.reader !== reader);
  }

  #answer(to: bigint, message: pb.Message, reader: string | null): void {
    const bytes = pb.encodeMessageToBytes(message);
    if (bytes.length <= FRAGMENT_BYTES) return this.#options.send(to, bytes);
    this.#beginTransfer(`${this.#options.memberId}/${++this.#lastId}`, bytes, reader);
    this.#sendFragment(to, message.id, this.#lastId);
  }

  #sendFragment(to: bigint, id: number, number: number): void {
    const name = `${this.#options.memberId}/${number}`;
    const transfer = this.#transfers.get(name);
    if (transfer === undefined) return;
    const { bytes, doneBytes: offset } = transfer;
    const data = bytes.subarray(offset, (transfer.doneBytes += FRAGMENT_BYTES));
    if (transfer.doneBytes >= bytes.length) this.#endTransfer(name);
    const value = { transfer: number, totalBytes: bytes.length, offset, data };
    this.#send(to, { id, group: 0, body: { case: "fragment", value } });
  }

  #collect(from: bigint, id: number, fragment: pb.Fragment): void {
    const { transfer: number, totalBytes, offset, data } = fragment;
    const name = `${from}/${number}`;
    if (offset === 0 && this.#waiting.has(id))
      this.#beginTransfer(name, new Uint8Array(totalBytes), null);
    const transfer = this.#transfers.get(name);
    if (transfer?.doneBytes !== offset || offset + data.length > transfer.bytes.length) return;
    transfer.bytes.set(data, offset);
    transfer.doneBytes += data.length;
    if (transfer.doneBytes === transfer.bytes.length) {
      this.#endTransfer(name);
      return this.receive(from, transfer.bytes);
    }
    this.#deliver(id, 0, answerOf({ status: pb.AnswerStatus.QUEUED }));
    this.#send(from, { id, group: 0, body: { case: "pull", value: number } });
  }

  #beginTransfer(name: string, bytes: Uint8Array, reader: string | null): void {
    this.#endTransfer(name);
    this.#options.memory.take(bytes.length);
    this.#transfers.set(name, { bytes, reader, doneBytes: 0, untilMs: this.#deadlineMs() });
  }

  #endTransfer(name: string): void {
    this.#options.memory.release(this.#transfers.get(name)?.bytes.length ?? 0);
    this.#transfers.delete(name);
  }

  #deadlineMs(): number {
    return this.#options.clock.monotonicMs() + this.#options.patienceMs;
  }

  #send(to: bigint, message: pb.Message): void {
    this.#options.send(to, pb.encodeMessageToBytes(message));
  }
}

const REFUSED = answerOf({ status: pb.AnswerStatus.REFUSED });

function isLast({ status }: pb.Answer): boolean {
  return status !== pb.AnswerStatus.QUEUED && status !== pb.AnswerStatus.FROZEN;
}

function decoded(bytes: Uint8Array): pb.Message {
  try {
    return pb.decodeMessage(bytes, 0, bytes.length);
  } catch (error) {
    if (error instanceof ProtoError) return pb.createMessage();
    throw error;
  }
}
