import type { Message } from "../message.ts";
import type { JointConfig } from "../quorum/joint.ts";
import { NO_DATA } from "../types.ts";

/** A read request, with the commit index at the time when it arrived. */
export interface ReadRequest {
  readonly message: Message;
  readonly index: number;
}

const NO_REQUESTS: readonly ReadRequest[] = [];
/** Positions are encoded as eight bytes, little-endian. */
const POSITION_BYTES = 8;

/**
 * Reads that wait until a quorum has confirmed the leader. They are numbered in the order of
 * arrival; a heartbeat carries the number of the last one, and its response confirms all up to it.
 *
 * Invariant: a request is confirmed only by heartbeats that were made after its arrival.
 */
export class ReadOnly {
  #queue: ReadRequest[] = [];
  /** How many requests have left the queue. */
  #confirmed = 0;
  /** The position of the last request for which a round of heartbeats has begun. */
  #begun = 0;
  /** For each member, the last position that it has confirmed. */
  readonly #acks = new Map<bigint, number>();
  /** The context of the last heartbeat; it is used again as long as the position stays the same. */
  #context: Uint8Array = NO_DATA;

  /** Drops all requests and acknowledgements, which are valid for one term only. */
  reset(): void {
    this.#queue = [];
    this.#confirmed = 0;
    this.#acks.clear();
    this.#begun = 0;
  }

  add(message: Message, index: number): void {
    this.#queue.push({ message, index });
  }

  /** True if a request has arrived since the last round of heartbeats began. */
  get needsRound(): boolean {
    return this.#confirmed + this.#queue.length > this.#begun;
  }

  /** Begins a round for all requests in the queue, and returns the context of its heartbeats. */
  beginRound(): Uint8Array {
    this.#begun = this.#confirmed + this.#queue.length;
    return this.context();
  }

  /**
   * The context for a heartbeat that confirms all requests in the queue; empty when there are none.
   */
  context(): Uint8Array {
    if (this.#queue.length === 0) return NO_DATA;
    const position = this.#confirmed + this.#queue.length;
    if (positionOf(this.#context) !== position) this.#context = contextOf(position);
    return this.#context;
  }

  /** Call when `from` has answered a heartbeat with `context`. */
  acknowledge(from: bigint, context: Uint8Array): void {
    const position = positionOf(context);
    if (position > (this.#acks.get(from) ?? 0)) this.#acks.set(from, position);
  }

  /** Takes the requests from the queue that a quorum of `voters` has confirmed. */
  takeConfirmed(voters: JointConfig): readonly ReadRequest[] {
    const confirmed = voters.committedIndex(this.#acks);
    const count = Math.min(confirmed - this.#confirmed, this.#queue.length);
    if (count <= 0) return NO_REQUESTS;
    this.#confirmed += count;
    return this.#queue.splice(0, count);
  }
}

function contextOf(position: number): Uint8Array {
  const bytes = new Uint8Array(POSITION_BYTES);
  let rest = position;
  for (let at = 0; at < POSITION_BYTES; at += 1) {
    bytes[at] = rest % 256;
    rest = Math.floor(rest / 256);
  }
  return bytes;
}

/** The position in a context; 0 for contexts of another length, which were not made here. */
function positionOf(context: Uint8Array): number {
  if (context.length !== POSITION_BYTES) return 0;
  let position = 0;
  for (let at = POSITION_BYTES - 1; at >= 0; at -= 1) position = position * 256 + context[at]!;
  return position;
}
