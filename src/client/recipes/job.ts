import type { Ownership } from "../concurrency/ownership.ts";
import { ATTEMPT_MS, retry } from "../concurrency/retry.ts";
import { closeOwnSession, type Session } from "../concurrency/session.ts";
import { EtcdError, NotOwnerError } from "../errors.ts";
import { compare, type Condition, type Op, ops } from "../ops.ts";
import { within } from "../transport/within.ts";
import { keysOf } from "./create.ts";
import type { Delivery } from "./delivery.ts";
import type { ItemKeys } from "./queue-keys.ts";
import { frozenCopy, type Immutable } from "./values.ts";

/** The value of a claim whose item has been acknowledged. */
const DONE = "done";

/** An item that this consumer has taken. Acknowledge it when it is done, or release it. */
export class Job<T> implements AsyncDisposable {
  readonly #claim: Ownership;
  readonly #session: Session;
  readonly #keys: ItemKeys;
  readonly #delivery: Delivery;
  #acknowledged: Promise<void> | null = null;
  /** Separate from `#acknowledged`, so that `release` does not handle the caller's rejection. */
  #removal: Promise<void> | null = null;
  #returned: Promise<void> | null = null;

  constructor(claim: Ownership, delivery: Delivery) {
    this.#claim = claim.watch();
    this.#session = claim.session;
    this.#keys = delivery.keys;
    this.#delivery = delivery;
  }

  /** The id that `push` returned. It is the same on every delivery. */
  get id(): string {
    return this.#keys.id;
  }

  /** The pushed value, deeply frozen. */
  get value(): Immutable<T> {
    return frozenCopy(this.#delivery.item.json<Immutable<T>>());
  }

  /** How often any consumer has taken the item, including this time. */
  get attempts(): number {
    return this.#delivery.attempts;
  }

  /** Aborts when the job's claim or lease is gone. Another consumer may then take the item. */
  get signal(): AbortSignal {
    return this.#claim.signal;
  }

  /** A condition for `txn().if(…)` that holds while this consumer has the item. */
  isOwner(): Condition {
    return compare.lease(this.#keys.claim, "=", this.#session);
  }

  /**
   * Removes the item, and applies `operations` in the same transaction, so that they happen exactly
   * once. Idempotent. Rejects with NotOwnerError if the item was lost, and with EtcdError if the
   * lease ended before the outcome was known.
   */
  ack(...operations: readonly Op[]): Promise<void> {
    this.#acknowledged ??= this.#ackAndRelease(operations);
    return this.#acknowledged;
  }

  /**
   * The acknowledgement as an operation, for `txn.add` in `transact` or for `kv.txn().then`. It
   * adds the condition that this consumer still has the item, so the transaction succeeds at most
   * once. Afterwards, release the job or continue the loop, which ends its lease.
   */
  ackOp(): Op {
    const { item, attempts, freeId, idKey } = this.#keys;
    const conditions = [this.isOwner(), compare.version(item, ">", 0)];
    // The claim stays. Deleting it would abort `signal`, perhaps before the transaction's response.
    const success = [ops.delete(item), ops.delete(attempts), ...freeId];
    const { request } = ops.txn({ compare: conditions, success });
    return { request, needs: { prefix: this.#session.client.prefix, conditions, idKey } };
  }

  async #ackAndRelease(operations: readonly Op[]): Promise<void> {
    try {
      this.#removal = this.#ack(operations);
      await this.#removal;
    } finally {
      // If this fails, the lease expires.
      await closeOwnSession(this.#session).catch(() => {});
    }
  }

  async #ack(operations: readonly Op[]): Promise<void> {
    const { client, signal } = this.#session;
    const lost = new NotOwnerError(
      `${this.#delivery.item.keyText()} is no longer held by this consumer`,
    );
    if (signal.aborted) throw lost;
    // The claim stays until the lease is revoked. By its value, a repeated attempt knows whether
    // the missing item is its own work, or was deleted by someone else.
    const { item, claim, attempts, freeId } = this.#keys;
    const markDone = ops.put(claim, DONE, { lease: this.#session });
    const once = ops.txn({
      compare: [compare.version(item, ">", 0)],
      success: [ops.delete(item), markDone, ...freeId, ...operations],
    });
    const parts = {
      compare: [this.isOwner()],
      success: [once, ops.get(claim), ops.delete(attempts)],
    };
    let doubt: EtcdError | undefined;
    const { succeeded, responses } = await retry(client.platform, signal, (attempt) =>
      client.kv.runTxn(parts, { signal: attempt }).catch((error: unknown) => {
        if (error instanceof EtcdError && error.mayHaveApplied) doubt = error;
        throw error;
      }),
    );
    if (keysOf(responses[1])[0]?.text() === DONE) return;
    // Without the claim, nothing shows whether an earlier attempt was applied.
    throw succeeded ? lost : (doubt ?? lost);
  }

  /**
   * Ends the attempt as a failure, unless the item was acknowledged. The item returns to the queue:
   * at once the first time, and then after a backoff. After `maxAttempts` it becomes a dead letter.
   * It waits for a pending `ack`. Idempotent.
   */
  release(): Promise<void> {
    const delivery = this.#delivery;
    // If this fails, the next consumer sets the item aside.
    return this.#return(async (signal) => {
      if (delivery.isSetAsideOnFailure) await delivery.setAside(signal);
    });
  }

  /**
   * Like `release`, but the item returns at once and the attempt does not count. If the cluster
   * cannot be reached, it counts as it does after a crash.
   */
  handBack(): Promise<void> {
    return this.#return((signal) => this.#delivery.undo(signal));
  }

  async #return(write: (signal: AbortSignal) => Promise<void>): Promise<void> {
    await this.#removal?.catch(() => {});
    if (this.#acknowledged === null) {
      const { client, signal } = this.#session;
      const limits = { platform: client.platform, parent: signal, timeoutMs: ATTEMPT_MS };
      this.#returned ??= within(limits, write).catch(() => {});
      await this.#returned;
    }
    await closeOwnSession(this.#session);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
