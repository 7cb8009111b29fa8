import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { ResponseHeader } from "../types.ts";
import { Line } from "./wait-queue.ts";
import type { Entry } from "./wait-queue.ts";
import type { Place } from "./ownership.ts";
import type { Session } from "./session.ts";

/**
 * A lock. Sessions of all clients share it by its name, also those of etcd's Go client and `etcdctl
 * lock`. It goes to those who wait in the order in which they came.
 */
export class Mutex {
  readonly #line: Line;

  /** All keys below `NAME/` belong to the lock: when `a` is one, `a/b` must be none. */
  constructor(session: Session, name: string) {
    this.#line = new Line(session.client, session, name);
  }

  /**
   * Waits until this session has the lock, for ever unless a limit is given. Rejects with EtcdError
   * when a limit or the session's end comes first, and with NotOwnerError when somebody deleted the
   * session's key.
   */
  async lock(options: CallOptions = {}): Promise<Lock> {
    return new Lock(await this.#line.enter("", options));
  }

  /** The lock if it is free, else null. */
  async tryLock(options: CallOptions = {}): Promise<Lock | null> {
    const entry = await this.#line.tryEnter("", options);
    return entry === null ? null : new Lock(entry);
  }
}

/** A mutex that this session has locked, until it is unlocked or the session is over. */
export class Lock implements AsyncDisposable {
  /** The header of the answer that gave us the lock. */
  readonly header: ResponseHeader;
  readonly #place: Place;

  constructor({ place, header }: Entry) {
    this.#place = place;
    this.header = header;
  }

  /** The key in the cluster that makes this session the owner. */
  get key(): string {
    return this.#place.key;
  }

  /**
   * The fencing token: larger than that of every earlier owner. A store that remembers the largest
   * one it has seen can refuse owners of the past.
   */
  get revision(): number {
    return this.#place.revision;
  }

  /** Fires when the session is over and the lock with it. */
  get signal(): AbortSignal {
    return this.#place.session.signal;
  }

  /** For `txn().if(…)`: the transaction is made only if the lock is still ours. */
  isOwner(): Condition {
    return this.#place.isHeld();
  }

  /** Resolves when the lock is free for others. It may be called twice. */
  unlock(): Promise<void> {
    return this.#place.leave();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.unlock();
  }
}
