import type {
  Contents,
  KeyEvent,
  KeyRange,
  KeyRevision,
  Kv,
  Store,
  TxnOutcome,
  Write,
} from "../../remote-store/store.ts";
import { planUndo } from "../undo-plan.ts";
import type { Change, UndoOptions } from "../undo-types.ts";

/** Values by key. `value@7` has the lease 7, and null deletes the key. */
export type Values = Readonly<Record<string, string | null>>;

/** An error of the server, with its gRPC status. */
export function refusal(message: string, status: number): Error {
  return new Error(message, { cause: status });
}

function isIn({ start, end }: KeyRange, key: string): boolean {
  return key >= start && (end === "" || key < end);
}

/** A cluster in memory. Its watch reports after a transaction has returned. */
export class MemoryStore implements Store {
  /** The keys at each revision. */
  readonly states: ReadonlyMap<string, Kv>[] = [new Map()];
  readonly leases = new Set(["7", "8"]);
  /** The keys of each transaction that has written. */
  readonly commits: string[] = [];
  opsMax = 128;
  /** The largest value of a put. A transaction has room for one byte less. */
  valueBytesMax = Infinity;
  /** Runs before each transaction with writes. */
  beforeTxn: (writes: readonly Write[]) => void = () => {};
  /** Ends the watch, with an error if one is given. */
  endWatch: (error?: Error) => void = () => {};
  #report = (): void => {};

  /** Each of `changes` is one revision, from 1 on. */
  constructor(...changes: Values[]) {
    for (const values of changes) this.write(values);
  }

  get values(): Values {
    const kvs = [...this.states.at(-1)!.values()];
    return Object.fromEntries(kvs.map((kv) => [kv.key, textOf(kv)]));
  }

  /** Writes as another client. The watch lags until the next transaction or `syncWatch`. */
  write(values: Values): void {
    const next = new Map(this.states.at(-1));
    const modRevision = this.states.length;
    for (const [key, text] of Object.entries(values)) {
      const [value, lease = null] = text?.split("@") ?? [];
      const createRevision = next.get(key)?.createRevision ?? modRevision;
      if (value === undefined) next.delete(key);
      else next.set(key, { key, value, lease, createRevision, modRevision, version: 1 });
    }
    this.states.push(next);
  }

  /** Plans an undo to revision 1, by default of all keys. */
  plan(options: Partial<UndoOptions> = {}, preview: (change: Change) => void = () => {}) {
    const { keys = { start: "", end: "" }, signal = new AbortController().signal } = options;
    return planUndo(
      { store: this, keys, signal, past: () => this.scan(keys, 1), ...options },
      preview,
    );
  }

  async revision(key: string): Promise<number> {
    this.#checkKey(key);
    return this.states.length - 1;
  }

  async *scan(keys: KeyRange, revision: number): AsyncGenerator<Kv> {
    const state = this.states[revision]!;
    for (const key of [...state.keys()].sort()) if (isIn(keys, key)) yield state.get(key)!;
  }

  watch(
    keys: KeyRange,
    from: number,
    _: AbortSignal,
    onEvents: (events: KeyRevision[]) => void,
  ): Promise<void> {
    let modRevision = from;
    this.#report = () => {
      for (; modRevision < this.states.length; modRevision += 1) {
        onEvents(this.#eventsAt(keys, modRevision));
      }
    };
    return new Promise((resolve, reject) => {
      this.endWatch = (error) => (error === undefined ? resolve() : reject(error));
    });
  }

  async syncWatch(): Promise<void> {
    this.#report();
  }

  async history(
    keys: KeyRange,
    first: number,
    last: number,
    onEvent: (event: KeyEvent) => void,
  ): Promise<number> {
    for (let at = first; at <= last; at++)
      for (const each of this.#eventsAt(keys, at)) onEvent(each);
    return first;
  }

  async hasLease(id: string): Promise<boolean> {
    return this.leases.has(id);
  }

  async put(key: string, past: Contents): Promise<number> {
    this.#checkSize(past.value.length);
    return this.#commit([], [{ key, past }]).revision;
  }

  async probe(_: string, padding: string): Promise<void> {
    this.#checkSize(padding.length + 10);
  }

  async txn(expected: readonly KeyRevision[], writes: readonly Write[]): Promise<TxnOutcome> {
    for (const { past } of writes) this.#checkSize((past?.value.length ?? 0) + 1);
    return this.#commit(expected, writes);
  }

  #checkSize(bytes: number): void {
    if (bytes > this.valueBytesMax) throw refusal("etcdserver: request is too large", 3);
  }

  #commit(expected: readonly KeyRevision[], writes: readonly Write[]): TxnOutcome {
    for (const { key } of expected) this.#checkKey(key);
    if (expected.length > this.opsMax)
      throw refusal("etcdserver: too many operations in txn request", 3);
    if (writes.length > 0) this.beforeTxn(writes);
    const revisionOf = (key: string): number => this.states.at(-1)!.get(key)?.modRevision ?? 0;
    const succeeded = expected.every(({ key, modRevision }) => revisionOf(key) === modRevision);
    if (succeeded && writes.length > 0) {
      if (writes.some(({ past }) => past?.lease && !this.leases.has(past.lease)))
        throw refusal("etcdserver: requested lease not found", 5);
      this.write(
        Object.fromEntries(writes.map(({ key, past }) => [key, past ? textOf(past) : null])),
      );
      this.commits.push(writes.map(({ key }) => key).join(""));
      setImmediate(this.#report);
    }
    return {
      succeeded,
      revision: this.states.length - 1,
      found: writes.map(({ key }) => revisionOf(key)),
    };
  }

  statusOf(error: unknown): number | undefined {
    return (error as Error).cause as number | undefined;
  }

  #eventsAt(keys: KeyRange, modRevision: number): KeyEvent[] {
    const old = this.states[modRevision - 1]!;
    const now = this.states[modRevision]!;
    const all = [...new Set([...old.keys(), ...now.keys()])];
    const changed = all.filter((key) => isIn(keys, key) && old.get(key) !== now.get(key));
    return changed.map((key) => ({ key, modRevision, isDeletion: !now.has(key) }));
  }

  #checkKey(key: string): void {
    if (!(key.length > 0)) throw refusal("etcdserver: key is not provided", 3);
  }
}

function textOf({ value, lease }: Contents): string {
  return lease === null ? value : `${value}@${lease}`;
}
