import { NotOwnerError } from "../errors.ts";
import { compare, ops } from "../ops.ts";
import type { Condition } from "../ops.ts";
import type { Bytes } from "../types.ts";
import type { ClientView } from "../view.ts";
import { closeOwnSession, type Session } from "./session.ts";
import { WatchCompactedError } from "../watch.ts";
import { resumingWatch } from "./resuming-watch.ts";
import { retry } from "./retry.ts";

/** An owner's key and its create revision. */
export interface OwnerKey {
  readonly key: string;
  readonly revision: number;
}

/** The head of a wait queue. The session owns the lock or leadership while this key exists. */
export class Ownership {
  readonly client: ClientView;
  readonly session: Session;
  readonly key: string;
  readonly revision: number;
  readonly #onRelease: () => void;
  #released: Promise<void> | null = null;
  #ownsSession = false;

  /** `onRelease` is called once, after the ownership is released. */
  constructor(
    client: ClientView,
    session: Session,
    { key, revision }: OwnerKey,
    onRelease = nothing,
  ) {
    this.client = client;
    this.session = session;
    this.key = key;
    this.revision = revision;
    this.#onRelease = onRelease;
  }

  /** Makes `release` close the session, which must hold nothing else. */
  adoptSession(): this {
    this.#ownsSession = true;
    return this;
  }

  /** A transaction condition that holds while the key exists. */
  isHeld(): Condition {
    return compare.createRevision(this.key, "=", this.revision);
  }

  /** A current revision at which the key still exists. Otherwise rejects with NotOwnerError. */
  async confirm(signal: AbortSignal): Promise<number> {
    const { kv, platform } = this.client;
    const { header, kvs } = await retry(platform, signal, (attempt) =>
      kv.range(this.key, { keysOnly: true, signal: attempt }),
    );
    if (kvs[0]?.createRevision === this.revision) return header.revision;
    throw new NotOwnerError(`${this.key} no longer exists`);
  }

  /** Rejects with NotOwnerError when the key is deleted, or with EtcdError if `signal` aborts. */
  async watch(signal: AbortSignal): Promise<never> {
    for (;;) await untilDeleted(this.client, this.key, (await this.confirm(signal)) + 1, signal);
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
    this.#released ??= this.#release();
    return this.#released;
  }

  async #release(): Promise<void> {
    if (this.#ownsSession) return closeOwnSession(this.session);
    const { signal } = this.session;
    const { kv, platform } = this.client;
    const removal = { compare: [this.isHeld()], success: [ops.delete(this.key)] };
    try {
      await retry(platform, signal, (attempt) => kv.runTxn(removal, { signal: attempt }));
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      this.#onRelease();
    }
  }
}

/** Waits for a deletion of `key`. Also returns after a compaction, so the caller reads again. */
export async function untilDeleted(
  client: ClientView,
  key: Bytes,
  startRevision: number,
  signal: AbortSignal,
): Promise<void> {
  const options = { startRevision, without: ["put"], signal } as const;
  try {
    for await (const { events } of resumingWatch(client, key, options)) {
      if (events.length > 0) return;
    }
  } catch (error) {
    if (!(error instanceof WatchCompactedError)) throw error;
  }
}

function nothing(): void {
  // A resumed leadership holds no local mutex.
}
