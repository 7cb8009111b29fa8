// Requests to the replicas of shards, on this member or another one.

import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { isValidRequest } from "../protocol/peer-checks.ts";

/** Ids begin at a random multiple of this, so that no answer to an earlier process is accepted. */
const ID_SPACING = 2 ** 20;

/** Receives an answer; for a freeze, up to three. */
export type OnAnswer = (answer: pb.Answer) => void;

export interface LinkOptions {
  readonly memberId: bigint;
  readonly clock: Clock;
  readonly random: Random;
  /** Answers are no longer expected after this time. */
  readonly patienceMs: number;
  readonly send: (to: bigint, message: Uint8Array) => void;
  /** A freeze holds, and its requester has given up or was an earlier process. */
  readonly onOrphanedFreeze: (shard: number, slot: number) => void;
  readonly serve: (request: pb.Request, onAnswer: OnAnswer) => void;
}

/** Matches answers to requests. Either may be lost, so the caller needs a timer. */
export class Link {
  readonly #options: LinkOptions;
  /** By id, oldest first. */
  readonly #waiting = new Map<number, { readonly onAnswer: OnAnswer; readonly untilMs: number }>();
  #lastId: number;

  constructor(options: LinkOptions) {
    this.#options = options;
    this.#lastId = options.random.uint32() * ID_SPACING;
  }

  ask(member: bigint, request: pb.Request, onAnswer: OnAnswer): void {
    const { memberId, clock, patienceMs, serve } = this.#options;
    if (member === memberId) return serve(request, onAnswer);
    this.#lastId += 1;
    this.#waiting.set(this.#lastId, { onAnswer, untilMs: clock.monotonicMs() + patienceMs });
    this.#send(member, { id: this.#lastId, shard: 0, body: { case: "request", value: request } });
  }

  /** Takes a message of another member's link. A malformed one is dropped. */
  receive(from: bigint, bytes: Uint8Array): void {
    const { id, shard, body } = decoded(bytes);
    if (body?.case === "request") {
      const about = { id, shard: body.value.shard };
      const answer: OnAnswer = (value) =>
        this.#send(from, { ...about, body: { case: "answer", value } });
      if (isValidRequest(body.value)) this.#options.serve(body.value, answer);
    } else if (body?.case === "answer") {
      const waiting = this.#waiting.get(id);
      if (isLast(body.value)) this.#waiting.delete(id);
      if (waiting !== undefined) waiting.onAnswer(body.value);
      // Left to time out, such freezes would make the queue so long that the next is orphaned too.
      else if (body.value.status === pb.AnswerStatus.FROZEN) {
        this.#options.onOrphanedFreeze(shard, body.value.slot);
      }
    }
  }

  /** Forgets requests that were never answered. */
  expire(nowMs: number): void {
    for (const [id, { untilMs }] of this.#waiting) {
      if (untilMs > nowMs) return;
      this.#waiting.delete(id);
    }
  }

  #send(to: bigint, message: pb.Message): void {
    this.#options.send(to, pb.encodeMessageToBytes(message));
  }
}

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
