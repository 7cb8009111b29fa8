import { string } from "../arguments.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { ResponseHeader } from "../types.ts";
import type { ClientView } from "../view.ts";
import { WaitQueue } from "./wait-queue.ts";
import type { Acquired } from "./wait-queue.ts";
import type { Ownership } from "./ownership.ts";
import { Session, type TtlOptions, withOwnSession } from "./session.ts";
import { checkLimitOptions, checkOptions, TTL_OPTIONS } from "../transport/options.ts";

/**
 * A distributed FIFO mutex, identified by its name. It is compatible with etcd's Go client and
 * `etcdctl lock`.
 */
export class Mutex {
  readonly #owner: ClientView | Session;
  readonly #name: string;
  readonly #options: TtlOptions;

  /**
   * With a client, each lock has a lease of its own, of `options.ttl` seconds. With a session,
   * locks share its lease. All keys under `NAME/` belong to the mutex, so do not use both `a` and
   * `a/b` as names.
   */
  constructor(owner: ClientView | Session, name: string, options: TtlOptions = {}) {
    this.#owner = owner;
    this.#name = string(name, "name");
    this.#options = checkOptions(options, TTL_OPTIONS);
    if (owner instanceof Session && options.ttl !== undefined) {
      throw new RangeError("a lock of a session has the session's ttl; pass it to Session.open");
    }
  }

  /**
   * Waits until this session holds the lock; there is no default timeout. Rejects with EtcdError on
   * timeout, cancellation or the end of the session, and with NotOwnerError if the session's key
   * was deleted. A waiter with a lease of its own replaces a lost lease, and queues again.
   * @example
   * ```ts
   * const lock = await new Mutex(client, "locks/report").lock({ timeoutMs: 5000 });
   * await lock.unlock();
   * ```
   */
  async lock(options: CallOptions = {}): Promise<Lock> {
    return new Lock(
      await this.#acquire(true, options, (queue, limits) => queue.acquire("", limits)),
    );
  }

  /** The lock if it is free, else null. */
  async tryLock(options: CallOptions = {}): Promise<Lock | null> {
    const acquired = await this.#acquire(false, options, (queue, limits) =>
      queue.tryAcquire("", limits),
    );
    return acquired === null ? null : new Lock(acquired);
  }

  /**
   * Locks, runs `work`, and unlocks even if `work` throws. `options` limit only the wait.
   * @example
   * ```ts
   * await new Mutex(client, "locks/report").run(async (lock) => {
   *   await client.kv.txn().if(lock.isOwner()).then(ops.put("report", "done")).commit();
   * });
   * ```
   */
  async run<T>(work: (lock: Lock) => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    return holding(await this.lock(options), work);
  }

  #acquire<T extends Acquired | null>(
    waits: boolean,
    options: CallOptions,
    acquire: (queue: WaitQueue, options: CallOptions) => Promise<T>,
  ): Promise<T> {
    const owner = this.#owner;
    const name = this.#name;
    if (owner instanceof Session)
      return acquire(new WaitQueue(owner.client, owner, name, "Mutex"), options);
    const limits = { ...this.#options, ...checkLimitOptions(options, TTL_OPTIONS) };
    const subject = { call: "Mutex", key: name, what: "the lock", requeues: waits };
    return withOwnSession(owner, subject, limits, async (session, signal) => {
      const acquired = await acquire(new WaitQueue(owner, session, name, "Mutex"), { signal });
      acquired?.ownership.adoptSession();
      return acquired;
    });
  }
}

/** Runs `work`, then unlocks. */
export async function holding<T>(lock: Lock, work: (lock: Lock) => T | Promise<T>): Promise<T> {
  try {
    return await work(lock);
  } finally {
    // If the unlock fails, the lease expires, or the session deletes the key later. That failure
    // must not hide the outcome of `work`.
    await lock.unlock().catch(() => {});
  }
}

/** A lock or permit that is held until it is unlocked, its key is gone or its session is over. */
export class Lock implements AsyncDisposable {
  /**
   * For a `Mutex`, the header of the response that confirmed the ownership. For a `Semaphore` or
   * `ReadWriteLock`, the header of the put that joined the wait queue.
   */
  readonly header: ResponseHeader;
  readonly #ownership: Ownership;

  constructor({ ownership, header }: Acquired) {
    this.#ownership = ownership.watch();
    this.header = header;
  }

  /** The key in the cluster that makes this session the owner. */
  get key(): string {
    return this.#ownership.key;
  }

  /**
   * The fencing token, which is the create revision of `key`. For an exclusive lock, it is larger
   * than the token of every earlier owner. An external store can then reject stale owners by
   * remembering the largest token it has seen. That does not work for permits and read locks, which
   * have several owners at a time.
   */
  get revision(): number {
    return this.#ownership.revision;
  }

  /** The lease that holds the lock. */
  get lease(): KeptLease {
    return this.#ownership.session.lease;
  }

  /**
   * Aborts when the lock is released or its session ends, and soon after its key is gone. Work that
   * relies on the lock must then stop. The signal can come too late, so fence writes as well.
   */
  get signal(): AbortSignal {
    return this.#ownership.signal;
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
