import { compareBytes } from "../../base/text.ts";
import { EtcdError, GrpcCode, NotOwnerError } from "../errors.ts";
import { prefixEnd, toBytes } from "../keys.ts";
import { sharedAbortController } from "../node-signal.ts";
import { compare, ops } from "../ops.ts";
import type { Condition } from "../ops.ts";
import { pause } from "../transport/pause.ts";
import type { Bytes, RangeOptions } from "../types.ts";
import type { ClientView } from "../view.ts";
import { closeOwnSession, type Session } from "./session.ts";
import { retry } from "./retry.ts";
import { type ReadPoint, readPoint, watchAfter } from "./watch-after.ts";

const MS_PER_S = 1000;
/** A holder begins to watch its key after this time, so that a brief lock costs no further call. */
const WATCH_DELAY_MS = 100;
/** The pause after a holder's read or watch has failed. Without a watch, it reads at this rate. */
const REFUSED_PAUSE_MS = 1000;
/** The pause after a rate limit or a lack of memory has refused the read or the watch. */
const LIMITED_PAUSE_MS = 5000;
/** A holder gives up after this many refused reads in a row. A proxy's reset can cause a few. */
const REFUSED_READS_MAX = 5;

/** Selects the oldest key under a prefix. That key's session is the owner. */
export const FIRST: RangeOptions = {
  prefix: true,
  sortTarget: "create",
  sortOrder: "ascend",
  limit: 1,
};

/** An owner's key and its create revision. */
export interface OwnerKey {
  readonly key: string;
  readonly revision: number;
}

/** What a holder has. */
interface HeldKey extends OwnerKey {
  /** The prefix under which the key must be the oldest. A restore can bring an older key back. */
  readonly queue?: string;
}

/** The key by which a session holds a lock, a leadership, a permit or a job. */
export class Ownership {
  readonly client: ClientView;
  readonly session: Session;
  readonly key: string;
  readonly revision: number;
  readonly #queue: string | undefined;
  readonly #over = sharedAbortController();
  readonly #onRelease: (isRefused: boolean) => void;
  #released: Promise<void> | null = null;
  #ownsSession = false;
  /** Ends the watch that has last become idle. */
  #stopIdleWatch: (() => void) | undefined;

  /** `onRelease` is called once, after the key was deleted, or the cluster has refused that. */
  constructor(
    client: ClientView,
    session: Session,
    { key, revision, queue }: HeldKey,
    onRelease: (isRefused: boolean) => void = nothing,
  ) {
    this.client = client;
    this.session = session;
    this.key = key;
    this.revision = revision;
    this.#queue = queue;
    this.#onRelease = onRelease;
  }

  /** Aborts when the ownership is released or lost. It needs `watch`. */
  get signal(): AbortSignal {
    const { signal } = this.session;
    if (signal.aborted) this.#over.abort(signal.reason);
    return this.#over.signal;
  }

  /**
   * A process that was suspended can read a grant from before its lease has ended.
   * @throws EtcdError if the session is over.
   */
  ifAlive(): this {
    this.session.signal.throwIfAborted();
    return this;
  }

  /** Begins to look for the loss of the key. Call it once, when a holder gets the ownership. */
  watch(): this {
    const { signal } = this.session;
    const end = (): void => this.#over.abort(signal.reason);
    signal.addEventListener("abort", end, { once: true });
    void this.#untilLost(this.signal)
      .catch((error: unknown) => this.#lose(error))
      .finally(() => signal.removeEventListener("abort", end));
    return this;
  }

  /** Makes `release` close the session, which must hold nothing else. */
  adoptSession(): this {
    this.#ownsSession = true;
    return this;
  }

  /** A transaction condition that holds while the key exists, and is the oldest of its queue. */
  isHeld(): Condition {
    const queue = this.#queue;
    if (queue === undefined) return this.#exists();
    const isNotOlder = compare.createRevision(queue, ">", this.revision - 1);
    return { ...this.#exists(), and: compare.withRange(isNotOlder, prefixEnd(queue)) };
  }

  #exists(): Condition {
    return compare.createRevision(this.key, "=", this.revision);
  }

  /** A current revision at which the key is still held. Otherwise rejects with NotOwnerError. */
  async confirm(signal: AbortSignal): Promise<number> {
    const { kv, platform } = this.client;
    const queue = this.#queue;
    // The check of a single key needs its lease, which etcd 3.7 omits from a keys-only read.
    const options = queue === undefined ? {} : { ...FIRST, keysOnly: true };
    const { header, kvs } = await retry(platform, signal, (attempt) =>
      kv.range(queue ?? this.key, { ...options, signal: attempt }),
    );
    const [found] = kvs;
    if (found?.createRevision !== this.revision) throw this.#lostError();
    // After a restore, another session's key can have the same revision.
    const isOwn =
      queue === undefined
        ? found.lease === this.session.id
        : compareBytes(found.key, toBytes(this.key)) === 0;
    if (!isOwn) throw this.#lostError();
    return header.revision;
  }

  /** Rejects with NotOwnerError when the key is lost, and with EtcdError if it cannot be read. */
  async #untilLost(signal: AbortSignal): Promise<void> {
    const { client } = this;
    await pause(client.platform, WATCH_DELAY_MS, signal);
    for (let refusals = 0; !signal.aborted;) {
      try {
        const read = readPoint(client, await this.confirm(signal));
        refusals = 0;
        await this.#watchUntilIdle(read, signal);
      } catch (error) {
        if (!(error instanceof EtcdError) || client.closed.aborted) throw error;
        // A limit says nothing about the key, and more reads would only use it up.
        const isLimited = error.grpcCode === GrpcCode.resourceExhausted;
        if (!isLimited && ++refusals > REFUSED_READS_MAX) throw error;
        await pause(client.platform, isLimited ? LIMITED_PAUSE_MS : REFUSED_PAUSE_MS, signal);
      }
    }
  }

  /**
   * Watches for the deletion of the key, and resolves when the key must be read again. An idle
   * watch goes on until the next one is created, because a rate limit can refuse that one for long.
   */
  #watchUntilIdle(read: ReadPoint, signal: AbortSignal): Promise<void> {
    const stopPrevious = this.#stopIdleWatch;
    const options = { without: ["put"], signal } as const;
    return new Promise((resolve, reject) => {
      const batches = watchAfter(this.client, this.key, read, options, (stop) => {
        this.#stopIdleWatch = stop;
        resolve();
      });
      const follow = async (): Promise<void> => {
        for await (const { events } of batches) {
          stopPrevious?.();
          if (events.length > 0) return this.#lose(this.#lostError());
        }
      };
      follow().then(resolve, reject);
    });
  }

  #lostError(): NotOwnerError {
    return new NotOwnerError(`${this.key} no longer exists, or is no longer the owner`);
  }

  /** Reports the loss, and releases the key. It may still exist, and would then block others. */
  #lose(reason: unknown): void {
    this.#over.abort(reason);
    const { lease, signal } = this.session;
    const release = (): void => void this.release().catch(() => {});
    // A shared session goes on, so its next caller must be able to take the lock.
    if (reason instanceof NotOwnerError && !this.#ownsSession) return release();
    // The owner of a shared session releases the lock itself, once its work has stopped.
    if (this.#released !== null || !this.#ownsSession) return;
    // The holder gets as long to stop its work as the expiry of its lease would give it.
    void pause(this.client.platform, lease.ttl * MS_PER_S, signal).then(() => {
      if (!signal.aborted) release();
    });
  }

  /** Changes the key's value. Rejects with NotOwnerError if the key no longer exists. */
  async put(value: Bytes, signal: AbortSignal): Promise<void> {
    const { kv, platform } = this.client;
    const put = ops.put(this.key, value, { lease: this.session.id });
    const isPut = await retry(platform, signal, async (attempt) => {
      for (;;) {
        const current = await kv.get(this.key, { keysOnly: true, signal: attempt });
        if (current?.createRevision !== this.revision) return false;
        // If this write arrives late, it does not replace a newer value.
        const isSame = compare.modRevision(this.key, "=", current.modRevision);
        const parts = { compare: [isSame], success: [put] };
        if ((await kv.runTxn(parts, { signal: attempt })).succeeded) return true;
      }
    });
    if (!isPut) throw new NotOwnerError(`${this.key} no longer exists`);
  }

  /** Deletes the key. Retries until that succeeds or the session ends, which also deletes it. */
  release(): Promise<void> {
    if (!this.signal.aborted)
      this.#over.abort(new EtcdError(GrpcCode.canceled, `${this.key} was released`));
    this.#released ??= this.#release();
    return this.#released;
  }

  async #release(): Promise<void> {
    if (this.#ownsSession) return closeOwnSession(this.session);
    const { signal } = this.session;
    const { kv, platform } = this.client;
    const removal = { compare: [this.#exists()], success: [ops.delete(this.key)] };
    let isRefused = false;
    try {
      await retry(platform, signal, (attempt) => kv.runTxn(removal, { signal: attempt }));
    } catch (error) {
      isRefused = !signal.aborted;
      if (isRefused) throw error;
    } finally {
      this.#onRelease(isRefused);
    }
  }
}

function nothing(): void {
  // A resumed leadership holds no local mutex.
}
