import { compare, ops } from "../ops.ts";
import type { Condition } from "../ops.ts";
import type { Bytes } from "../types.ts";
import type { ClientView } from "../view.ts";
import type { Session } from "./session.ts";
import { retry } from "./retry.ts";

/** The ownership is gone: its session ended, or somebody removed its key. */
export class NotOwnerError extends Error {
  override readonly name = "NotOwnerError";
}

/** A key and when it was created. */
export interface PlaceKey {
  readonly key: string;
  readonly revision: number;
}

/** The first place of a line: a key that makes its session the owner as long as it is there. */
export class Place {
  readonly client: ClientView;
  readonly session: Session;
  readonly key: string;
  readonly revision: number;
  readonly #onLeft: () => void;
  #left: Promise<void> | null = null;

  /** `onLeft` is called once, when the place was given up. */
  constructor(client: ClientView, session: Session, { key, revision }: PlaceKey, onLeft = nothing) {
    this.client = client;
    this.session = session;
    this.key = key;
    this.revision = revision;
    this.#onLeft = onLeft;
  }

  /** True as long as the key is there. */
  isHeld(): Condition {
    return compare.createRevision(this.key, "=", this.revision);
  }

  /** Changes the value of the key. Rejects with NotOwnerError when it is not there any more. */
  async put(value: Bytes, signal: AbortSignal): Promise<void> {
    const { kv, platform } = this.client;
    const put = ops.put(this.key, value, { lease: this.session.id });
    const isPut = await retry(platform, signal, async (attempt) => {
      for (;;) {
        const there = await kv.get(this.key, { keysOnly: true, signal: attempt });
        if (there?.createRevision !== this.revision) return false;
        // If this write arrives late, it does not replace a newer value.
        const isSame = compare.modRevision(this.key, "=", there.modRevision);
        const parts = { compare: [isSame], success: [put] };
        if ((await kv.runTxn(parts, { signal: attempt })).succeeded) return true;
      }
    });
    if (!isPut) throw new NotOwnerError(`${this.key} is not there any more`);
  }

  /**
   * Gives the place up: tries until that is done or the session is over, which has the same effect.
   */
  leave(): Promise<void> {
    this.#left ??= this.#leave();
    return this.#left;
  }

  async #leave(): Promise<void> {
    const { signal } = this.session;
    const { kv, platform } = this.client;
    const removal = { compare: [this.isHeld()], success: [ops.delete(this.key)] };
    try {
      await retry(platform, signal, (attempt) => kv.runTxn(removal, { signal: attempt }));
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      this.#onLeft();
    }
  }
}

function nothing(): void {
  // Nobody waits for the place.
}
