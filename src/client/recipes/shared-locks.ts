/**
 * Locks with several holders. Each waiter writes a key with a lease of its own. Whether it may
 * proceed depends only on older keys. Those can only disappear, so a stale view is safe.
 */
import { nonEmpty, positive } from "../arguments.ts";
import { holding, Lock } from "../concurrency/mutex.ts";
import { NotOwnerError } from "../errors.ts";
import { Ownership } from "../concurrency/ownership.ts";
import { retry } from "../concurrency/retry.ts";
import { type TtlOptions, withOwnSession } from "../concurrency/session.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { follow, keysUnder } from "./follow.ts";
import { checkLimitOptions, checkOptions, TTL_OPTIONS } from "../transport/options.ts";

const HEX = 16;
const READERS = "read/";
/** By these marks, the web console tells the keys from those of a mutex or an election. */
const PERMIT = "permit-";
const READER = `${READERS}rw-`;
const WRITER = "write/rw-";

/** One attempt to take a lock. */
interface LockRequest {
  readonly name: string;
  /** The part of the key between `NAME/` and the lease id. */
  readonly kind: string;
  readonly value: string;
  readonly waits: boolean;
  readonly options: TtlOptions & CallOptions;
  /** Whether the lock is granted, given the keys that are older than the waiter's. */
  isGranted(older: readonly KeyValue[]): boolean;
}

/** Resolves with null only for a request that does not wait. */
function acquire(client: ClientView, request: LockRequest): Promise<Lock | null> {
  const prefix = `${request.name}/`;
  const call = request.kind === PERMIT ? "Semaphore" : "ReadWriteLock";
  const subject = { call, key: request.name, what: "the lock", requeues: request.waits };
  return withOwnSession(client, subject, request.options, async (session, signal) => {
    const ownName = request.kind + session.id.toString(HEX);
    const key = prefix + ownName;
    // A repeated put keeps the create revision, and so the position.
    const { header } = await retry(client.platform, signal, (attempt) =>
      client.kv.put(key, request.value, { lease: session, signal: attempt }),
    );
    for await (const { state } of follow(client, keysUnder(client, prefix), signal)) {
      const revision = state.get(ownName)?.createRevision;
      if (revision === undefined) throw new NotOwnerError(`${key} was deleted from the wait queue`);
      if (request.isGranted([...state.values()].filter((kv) => kv.createRevision < revision))) {
        const held = { key, revision, ...(request.kind === WRITER && { queue: prefix }) };
        const ownership = new Ownership(client, session, held).ifAlive();
        return new Lock({ header, ownership: ownership.adoptSession() });
      }
      if (!request.waits) break;
    }
    return null;
  });
}

/**
 * Lets at most `permits` holders proceed at a time, first come, first served. Methods reject like
 * those of `Mutex`, and with RangeError if another holder uses a different number of permits.
 */
export class Semaphore {
  readonly #client: ClientView;
  readonly #name: string;
  readonly #permits: number;
  readonly #options: TtlOptions;

  /** All keys under `NAME/` belong to the semaphore. */
  constructor(client: ClientView, name: string, permits: number, options: TtlOptions = {}) {
    this.#client = client;
    this.#name = nonEmpty(name, "name");
    this.#permits = positive(permits, "permits");
    this.#options = checkOptions(options, TTL_OPTIONS);
  }

  /** Waits for a permit; there is no default timeout. */
  async acquire(options: CallOptions = {}): Promise<Lock> {
    return (await this.#acquire(true, options))!;
  }

  /** A permit if one is free, else null. */
  tryAcquire(options: CallOptions = {}): Promise<Lock | null> {
    return this.#acquire(false, options);
  }

  /** Runs `work` with a permit, and returns the permit even if `work` throws. */
  async run<T>(work: (permit: Lock) => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    return holding(await this.acquire(options), work);
  }

  async #acquire(waits: boolean, call: CallOptions): Promise<Lock | null> {
    const name = this.#name;
    const value = String(this.#permits);
    const isGranted = (older: readonly KeyValue[]): boolean => {
      const other = older.find((kv) => kv.text() !== value);
      if (other === undefined) return older.length < this.#permits;
      throw new RangeError(
        `permits is ${value}, but the semaphore "${name}" is in use with "${other.text()}"`,
      );
    };
    const options = { ...this.#options, ...checkLimitOptions(call, TTL_OPTIONS) };
    return acquire(this.#client, { name, kind: PERMIT, value, waits, options, isGranted });
  }
}

/**
 * Many readers or one writer, first come, first served: a reader waits for earlier writers, so
 * writers do not starve. It is not reentrant. Methods reject like those of `Mutex`.
 */
export class ReadWriteLock {
  readonly #client: ClientView;
  readonly #name: string;
  readonly #options: TtlOptions;

  /** All keys under `NAME/` belong to the lock. */
  constructor(client: ClientView, name: string, options: TtlOptions = {}) {
    this.#client = client;
    this.#name = nonEmpty(name, "name");
    this.#options = checkOptions(options, TTL_OPTIONS);
  }

  /** Waits for a shared lock; there is no default timeout. */
  async readLock(options: CallOptions = {}): Promise<Lock> {
    return (await this.#acquire(READER, true, options))!;
  }

  /** Waits for the exclusive lock; there is no default timeout. */
  async writeLock(options: CallOptions = {}): Promise<Lock> {
    return (await this.#acquire(WRITER, true, options))!;
  }

  /** A shared lock if no writer holds the lock or waits for it, else null. */
  tryReadLock(options: CallOptions = {}): Promise<Lock | null> {
    return this.#acquire(READER, false, options);
  }

  /** The exclusive lock if it is free, else null. */
  tryWriteLock(options: CallOptions = {}): Promise<Lock | null> {
    return this.#acquire(WRITER, false, options);
  }

  async #acquire(kind: string, waits: boolean, call: CallOptions): Promise<Lock | null> {
    const name = this.#name;
    const isReader = (kv: KeyValue): boolean => kv.keyText().startsWith(`${name}/${READERS}`);
    const isGranted = (older: readonly KeyValue[]): boolean =>
      kind === READER ? older.every(isReader) : older.length === 0;
    const options = { ...this.#options, ...checkLimitOptions(call, TTL_OPTIONS) };
    return acquire(this.#client, { name, kind, value: "", waits, options, isGranted });
  }
}
