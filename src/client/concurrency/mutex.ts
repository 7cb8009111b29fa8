import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { ResponseHeader } from "../types.ts";
import { WaitQueue } from "./wait-queue.ts";
import type { Acquired } from "./wait-queue.ts";
import type { Ownership } from "./ownership.ts";
import type { Session } from "./session.ts";

/**
 * A distributed FIFO mutex, identified by its name. It is compatible with etcd's Go client and
 * `etcdctl lock`.
 */
export class Mutex {
  readonly #queue: WaitQueue;

  /** All keys under `NAME/` belong to the mutex, so do not use both `a` and `a/b` as names. */
  constructor(session: Session, name: string) {
    this.#queue = new WaitQueue(session.client, session, name);
  }

  /**
   * Waits until this session holds the lock; there is no default timeout. Rejects with EtcdError on
   * timeout, cancellation or the end of the session, and with NotOwnerError if the session's key
   * was deleted.
   */
  async lock(options: CallOptions = {}): Promise<Lock> {
    return new Lock(await this.#queue.acquire("", options));
  }

  /** The lock if it is free, else null. */
  async tryLock(options: CallOptions = {}): Promise<Lock | null> {
    const acquired = await this.#queue.tryAcquire("", options);
    return acquired === null ? null : new Lock(acquired);
  }
}

/** A mutex that this session has locked, until it is unlocked or the session is over. */
export class Lock implements AsyncDisposable {
  /** The header of the response that confirmed the ownership. */
  readonly header: ResponseHeader;
  readonly #ownership: Ownership;

  constructor({ ownership, header }: Acquired) {
    this.#ownership = ownership;
    this.header = header;
  }

  /** The key in the cluster that makes this session the owner. */
  get key(): string {
    return this.#ownership.key;
  }

  /**
   * The fencing token: larger than that of every earlier owner. An external store can reject stale
   * owners by remembering the largest token it has seen.
   */
  get revision(): number {
    return this.#ownership.revision;
  }

  /** Aborts when the session ends, which also releases the lock. */
  get signal(): AbortSignal {
    return this.#ownership.session.signal;
  }

  /** A condition for `txn().if(…)` that holds while this session owns the lock. */
  isOwner(): Condition {
    return this.#ownership.isHeld();
  }

  /** Releases the lock. Idempotent. */
  unlock(): Promise<void> {
    return this.#ownership.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.unlock();
  }
}
