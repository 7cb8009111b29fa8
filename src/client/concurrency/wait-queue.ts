import { byteText, compareBytes } from "../../base/text.ts";
import { prefixEnd, toBytes } from "../keys.ts";
import { compare, ops } from "../ops.ts";
import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Bytes, KeyValue, OpResult, ResponseHeader } from "../types.ts";
import type { ClientView } from "../view.ts";
import { EtcdError, NotOwnerError } from "../errors.ts";
import { FIRST, Ownership } from "./ownership.ts";
import type { Session } from "./session.ts";
import { orAborted, waitingFor, within } from "../transport/within.ts";
import { retry } from "./retry.ts";
import { type ReadPoint, readPoint, watchAfter } from "./watch-after.ts";
import { checkLimitOptions } from "../transport/options.ts";

const HEX = 16;
const NONE = new Uint8Array(0);

/** The session's position after an attempt to write its key. */
interface QueuePosition {
  readonly header: ResponseHeader;
  /** The key's create revision; 0: it does not exist. */
  readonly revision: number;
  readonly isFirst: boolean;
  readonly value: Uint8Array;
}

/** An acquired ownership and the header of the response that confirmed it. */
export interface Acquired {
  readonly ownership: Ownership;
  readonly header: ResponseHeader;
}

/**
 * The wait queue of a lock or election. Each waiter writes the key `NAME/LEASE` (lease id in hex).
 * The layout is that of etcd's Go client, so both clients can share a queue.
 *
 * Invariant: the key with the lowest create revision is the owner.
 */
export class WaitQueue {
  readonly #client: ClientView;
  readonly #session: Session;
  readonly #prefix: string;
  readonly #key: string;
  /** The key including the namespace prefix; it names the session's local mutex. */
  readonly #mutexKey: string;
  /** What errors name. */
  readonly #subject: { readonly call: string; readonly key: string };

  constructor(client: ClientView, session: Session, name: string, call: "Mutex" | "Election") {
    this.#subject = { call, key: name };
    this.#client = client;
    this.#session = session;
    this.#prefix = `${name}/`;
    this.#key = this.#prefix + session.id.toString(HEX);
    this.#mutexKey = byteText(client.prefix) + byteText(toBytes(this.#key));
  }

  /** Resolves when the session is the owner. On failure, the session's key is deleted. */
  acquire(value: Bytes, options: CallOptions): Promise<Acquired> {
    return this.#within(options, async (signal) => {
      await this.#session.localMutexes.acquire(this.#mutexKey, signal);
      const writing = this.#write(value, [compare.createRevision(this.#key, "=", 0)]);
      return this.#orWithdraw(writing, async () => {
        const { header, revision, isFirst, value: old } = await orAborted(writing, signal);
        const first = isFirst ? header : await this.#untilFirst(revision, signal);
        const acquired = this.#acquired(revision, first);
        // A resumed session may already have a key in the queue, with another value.
        if (compareBytes(old, toBytes(value)) !== 0) await acquired.ownership.put(value, signal);
        return acquired;
      });
    });
  }

  /**
   * Acquires ownership if no other session is queued. Otherwise writes nothing and returns null.
   */
  tryAcquire(value: Bytes, options: CallOptions): Promise<Acquired | null> {
    return this.#within(options, async (signal) => {
      if (!this.#session.localMutexes.tryAcquire(this.#mutexKey)) return null;
      const isEmpty = compare.createRevision(this.#prefix, "=", 0);
      const writing = this.#write(value, [compare.withRange(isEmpty, prefixEnd(this.#prefix))]);
      return this.#orWithdraw(writing, async () => {
        const { header, revision, isFirst } = await orAborted(writing, signal);
        if (isFirst) return this.#acquired(revision, header);
        if (revision > 0) void this.#withdraw();
        else this.#session.localMutexes.release(this.#mutexKey);
        return null;
      });
    });
  }

  #within<T>(options: CallOptions, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { platform } = this.#client;
    const explain = waitingFor(`the owner of "${this.#prefix}"`, this.#client);
    const limits = { ...checkLimitOptions(options), ...this.#subject, platform, explain };
    return within({ ...limits, parent: this.#session.signal }, work);
  }

  #acquired(revision: number, header: ResponseHeader): Acquired {
    const onRelease = (isRefused: boolean): void => this.#leave(isRefused);
    const key = { key: this.#key, revision, queue: this.#prefix };
    const ownership = new Ownership(this.#client, this.#session, key, onRelease).ifAlive();
    return { header, ownership };
  }

  /**
   * Admits the session's next caller. If the deletion of the key was refused, it is tried later.
   */
  #leave(isRefused: boolean): void {
    const { sweeper, localMutexes } = this.#session;
    if (isRefused) sweeper.repeat(this.#mutexKey, () => this.#sweep());
    localMutexes.release(this.#mutexKey);
  }

  /**
   * Writes the key if the conditions hold, and reads the head of the queue. Idempotent. Only the
   * end of the session cancels it, so the caller always learns the outcome.
   */
  async #write(value: Bytes, onlyIf: readonly Condition[]): Promise<QueuePosition> {
    const { id, signal, sweeper } = this.#session;
    const { kv, platform } = this.#client;
    const reads = [ops.get(this.#key), ops.get(this.#prefix, { ...FIRST, keysOnly: true })];
    const put = ops.put(this.#key, value, { lease: id });
    const parts = { compare: onlyIf, success: [put, ...reads], failure: reads };
    const sweep = (): Promise<boolean> => this.#sweep();
    // An earlier attempt to delete the key may still arrive, so this caller needs a new key.
    if (sweeper.isRefused(this.#mutexKey)) await this.#remove();
    const wasUsed = sweeper.has(this.#mutexKey);
    sweeper.add(this.#mutexKey, sweep, false);
    const write = async () => {
      const answer = await retry(platform, signal, (attempt) =>
        kv.runTxn(parts, { signal: attempt }).catch((error: unknown) => {
          sweeper.add(this.#mutexKey, sweep, error instanceof EtcdError && error.mayHaveApplied);
          throw error;
        }),
      );
      const [own, first] = answer.responses.slice(-reads.length).map(keyOf);
      return { answer, own, first };
    };
    let written = await write();
    // A restore can bring back the key of an earlier caller, whose successor holds the lock now.
    if (wasUsed && !written.answer.succeeded && written.own !== undefined) {
      await this.#remove();
      written = await write();
    }
    const { answer, own, first } = written;
    const { createRevision: revision = 0, value: current = NONE } = own ?? {};
    const isFirst = revision === first?.createRevision;
    return { header: answer.header, revision, isFirst, value: current };
  }

  /** Watches only the preceding waiter, so that a release wakes one session and not all of them. */
  async #untilFirst(revision: number, signal: AbortSignal): Promise<ResponseHeader> {
    const { kv, platform } = this.#client;
    const older = { maxCreateRevision: revision - 1, keysOnly: true, limit: 1 };
    const order = { prefix: true, sortTarget: "create", sortOrder: "descend" } as const;
    // While the preceding waiter is known, a read of its key spares the member the whole queue.
    for (let known: Bytes | undefined; ;) {
      const success = [
        ops.get(this.#key, { keysOnly: true }),
        known === undefined ? ops.get(this.#prefix, { ...older, ...order }) : ops.get(known, older),
      ];
      const { header, responses } = await retry(platform, signal, (attempt) =>
        kv.runTxn({ success }, { signal: attempt }),
      );
      const [own, next] = responses.map(keyOf);
      if (own?.createRevision !== revision) {
        throw new NotOwnerError(`${this.#key} was deleted from the wait queue`);
      }
      if (next === undefined && known === undefined) return header;
      const read = readPoint(this.#client, header.revision);
      known = next?.key;
      if (known !== undefined && (await untilDeleted(this.#client, known, read, signal)))
        known = undefined;
    }
  }

  async #orWithdraw<T>(writing: Promise<unknown>, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      // The deletion must not overtake the write that it undoes.
      const withdraw = (): Promise<void> => this.#withdraw();
      void writing.then(withdraw, withdraw);
      throw error;
    }
  }

  /** Deletes the key if it has come back. Resolves with true if it did not exist; see `Sweeper`. */
  async #sweep(): Promise<boolean> {
    const { signal, localMutexes } = this.#session;
    const { kv, platform } = this.#client;
    // A key that a caller is using must stay, so a read would be wasted.
    if (localMutexes.isHeld(this.#mutexKey)) return false;
    // The read comes first, because `tryAcquire` fails while the local mutex is taken.
    const exists = await retry(platform, signal, (own) => kv.exists(this.#key, { signal: own }));
    if (exists && localMutexes.tryAcquire(this.#mutexKey)) await this.#withdraw();
    return !exists;
  }

  /**
   * Deletes the key, then releases the local mutex, because the next caller uses the same key.
   * Never rejects.
   */
  #withdraw(): Promise<void> {
    return this.#remove().then(
      () => this.#leave(false),
      () => this.#leave(true),
    );
  }

  #remove(): Promise<void> {
    const { signal } = this.#session;
    const { kv, platform } = this.#client;
    const remove = async (attempt: AbortSignal): Promise<void> => {
      const current = await kv.get(this.#key, { keysOnly: true, signal: attempt });
      if (current === null) return;
      // If this deletion arrives late, it must not delete a later caller's key.
      const isSame = compare.createRevision(this.#key, "=", current.createRevision);
      const removal = { compare: [isSame], success: [ops.delete(this.#key)] };
      await kv.runTxn(removal, { signal: attempt });
    };
    return retry(platform, signal, remove);
  }
}

/** Waits for a deletion of `key` after a read. Resolves with false if it must be read again. */
async function untilDeleted(
  client: ClientView,
  key: Bytes,
  read: ReadPoint,
  signal: AbortSignal,
): Promise<boolean> {
  const options = { without: ["put"], signal } as const;
  for await (const { events } of watchAfter(client, key, read, options)) {
    if (events.length > 0) return true;
  }
  return false;
}

function keyOf(answer: OpResult): KeyValue | undefined {
  return answer.kind === "range" ? answer.result.kvs[0] : undefined;
}
