import type {
  ByteString,
  KeyRange,
  KeyRevision,
  Store,
  TxnOutcome,
} from "../remote-store/store.ts";

/** Some 200,000 keys. Where other clients change more, a preview says little about the result. */
const KEYS_BYTES_MAX = 32 * 2 ** 20;
/** The memory of a set's entry, without the key's bytes. */
const ENTRY_BYTES = 100;
/** A watch reconnects for ever. This is enough for a change of member and an election. */
const OWN_EVENT_TIMEOUT_MS = 20_000;

/**
 * The keys that other clients change during an undo, from a watch. A transaction's comparisons miss
 * two kinds: keys that the undo does not write, and keys that were created and deleted again.
 */
export class ConcurrentWrites {
  readonly keys = new Set<ByteString>();
  #bytes = 0;
  #seenRevision = 0;
  /** The events that arrived during our own transaction, whose revision was not known yet. */
  #held: KeyRevision[] | null = null;
  #failure: Error | null = null;
  #wake = (): void => {};

  /** Watches the revisions after `revision`, until `signal` aborts. */
  constructor(store: Store, keys: KeyRange, revision: number, signal: AbortSignal) {
    store
      .watch(keys, revision + 1, signal, (events) => this.#receive(events))
      .then(
        () => this.#fail(new Error("the watch for concurrent changes has ended")),
        (error: Error) => this.#fail(error),
      );
  }

  /** Records that another client has changed `key`. */
  add(key: ByteString): void {
    if (this.keys.has(key) || this.#bytes > KEYS_BYTES_MAX) return;
    this.keys.add(key);
    this.#bytes += key.length + ENTRY_BYTES;
  }

  /** @throws Error if `keys` may be incomplete. */
  check(): void {
    if (this.#failure !== null) throw this.#failure;
    if (this.#bytes <= KEYS_BYTES_MAX) return;
    throw new Error("other clients have changed too many of these keys since the preview");
  }

  /**
   * Runs a transaction of the undo itself, and waits until the watch has reported it. If `commit`
   * rejects, the events that may be its own, which are those of `ownKeys`, are dropped.
   */
  async except(
    ownKeys: readonly ByteString[],
    commit: () => Promise<TxnOutcome>,
  ): Promise<TxnOutcome> {
    const held: KeyRevision[] = (this.#held = []);
    let isOwn = ({ key }: KeyRevision): boolean => ownKeys.includes(key);
    try {
      const outcome = await commit();
      const revision = outcome.succeeded ? outcome.revision : 0;
      isOwn = ({ modRevision }) => modRevision === revision;
      await this.#reach(revision);
      return outcome;
    } finally {
      this.#held = null;
      for (const event of held) if (!isOwn(event)) this.add(event.key);
    }
  }

  async #reach(revision: number): Promise<void> {
    const giveUp = () => this.#fail(new Error("the watch for concurrent changes does not respond"));
    const timer = setTimeout(giveUp, OWN_EVENT_TIMEOUT_MS);
    while (this.#seenRevision < revision && this.#failure === null) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    clearTimeout(timer);
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#wake();
  }

  #receive(events: readonly KeyRevision[]): void {
    if (this.#failure !== null) return;
    for (const { key, modRevision } of events) {
      if (this.#held === null) this.add(key);
      else this.#held.push({ key, modRevision });
      this.#seenRevision = modRevision;
    }
    this.#wake();
  }
}

/** What `applyUndo` needs to know about the writes of other clients. */
export type ChangedKeys = Pick<ConcurrentWrites, "keys" | "add" | "check" | "except">;

/** For an undo that promises nothing about the keys that it does not write. It needs no watch. */
export function unwatchedKeys(): ChangedKeys {
  const keys = new Set<ByteString>();
  return {
    keys,
    add: (key) => void keys.add(key),
    check: () => {},
    except: (_, commit) => commit(),
  };
}
