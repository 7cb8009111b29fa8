import { IdMap } from "../../base/id-map.ts";
import type { Clock } from "../../platform/clock.ts";
import type { KeeperFailure, LeaseKeeper } from "./lease-keeper.ts";
import { FORWARDED_MAX } from "./remote-leases.ts";

/**
 * A renewal that has waited for this long in its stream's queue starts a batch. Each request in
 * flight needs a connection, so a stream that keeps up forwards one renewal at a time.
 */
const BEHIND_MS = 500;
/**
 * An answer that has waited for longer for its turn is requested again. etcd's Go client counts the
 * TTL from the arrival of the answer, so it would overrate an old one.
 */
const HELD_MS_MAX = 500;
/** Unanswered renewals of all batches. More would only time out in the keeper's queue. */
export const BATCHED_MAX = 2 * FORWARDED_MAX;

type Done = (result: number | KeeperFailure) => void;

/** A renewal that was forwarded in a batch. */
interface Forwarded {
  readonly sentMs: number;
  /** The leader's answer, 0 for an unknown lease; null until it has arrived at `answeredMs`. */
  ttl: number | null;
  answeredMs: number;
  /** Set when the stream waits for this renewal. */
  done: Done | null;
}

/** The renewals of a stream's latest batch, by the id of the lease. */
export type Batch = IdMap<Forwarded>;

/** A keep-alive stream whose request in progress has to go to the leader. */
export interface ForwardingStream {
  /** When that request arrived at this member, monotonic ms. */
  readonly requestedMs: number;
  batch: Batch | null;
}

export interface RenewalBatchesOptions<Stream> {
  readonly clock: Clock;
  readonly keeper: LeaseKeeper;
  /** The ids of the next queued requests that the stream's caller may renew. */
  readonly queuedIds: (stream: Stream) => Iterable<bigint>;
  readonly ownerOf: (stream: Stream) => string;
}

/**
 * Forwards renewals to the leader. If a stream falls behind, its queued renewals are forwarded
 * together, and each answer is kept until the stream asks for it.
 *
 * Invariant: a request gets only the answer to a renewal that was sent after the request arrived.
 */
export class RenewalBatches<Stream extends ForwardingStream> {
  readonly #options: RenewalBatchesOptions<Stream>;
  #unanswered = 0;

  constructor(options: RenewalBatchesOptions<Stream>) {
    this.#options = options;
  }

  /** Returns the TTL if a batch has it. Otherwise it returns null, and calls `done` later. */
  renew(stream: Stream, id: bigint, done: Done): number | null {
    const { clock, keeper, ownerOf } = this.#options;
    const nowMs = clock.monotonicMs();
    const known = stream.batch?.get(id);
    if (known !== undefined && known.sentMs >= stream.requestedMs) {
      if (known.ttl === null) known.done = done;
      if (known.ttl === null || nowMs - known.answeredMs <= HELD_MS_MAX) return known.ttl;
    }
    if (nowMs - stream.requestedMs >= BEHIND_MS) this.#sendBatch(stream, id, done);
    else keeper.renew(id, done, ownerOf(stream));
    return null;
  }

  #sendBatch(stream: Stream, firstId: bigint, done: Done): void {
    const { queuedIds, ownerOf } = this.#options;
    const owner = ownerOf(stream);
    const batch: Batch = new IdMap();
    stream.batch = batch;
    this.#send(batch, firstId, owner, done);
    for (const id of queuedIds(stream)) {
      if (batch.size >= FORWARDED_MAX || this.#unanswered >= BATCHED_MAX) return;
      if (!batch.has(id)) this.#send(batch, id, owner, null);
    }
  }

  #send(batch: Batch, id: bigint, owner: string, done: Done | null): void {
    const { clock, keeper } = this.#options;
    const forwarded: Forwarded = { sentMs: clock.monotonicMs(), ttl: null, answeredMs: 0, done };
    const take: Done = (result) => {
      this.#unanswered -= 1;
      forwarded.answeredMs = clock.monotonicMs();
      if (typeof result === "number") forwarded.ttl = result;
      else if (result === "not found") forwarded.ttl = 0;
      else batch.delete(id);
      forwarded.done?.(result);
    };
    batch.set(id, forwarded);
    this.#unanswered += 1;
    keeper.renew(id, take, owner);
  }
}
