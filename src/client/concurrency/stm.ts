import { byteText } from "../../base/text.ts";
import { EtcdError } from "../errors.ts";
import { jsonText, oneOf, toBytes, valueBytes } from "../arguments.ts";
import { parseJson, parseNumber, toText } from "../key-value.ts";
import { compare, ops } from "../ops.ts";
import type { Condition, Op } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Bytes, KeyValue, OpResult, PutOptions, ResponseHeader, Value } from "../types.ts";
import type { ClientView } from "../view.ts";
import { orAborted, waitingFor, within } from "../transport/within.ts";
import { checkOptions, limitOptionsOf } from "../transport/options.ts";

/**
 * Isolation levels, as in etcd's Go client:
 * - `serializable-snapshot`: reads see one revision; read and written keys must be unchanged.
 * - `serializable`: reads see one revision; read keys must be unchanged at commit.
 * - `repeatable-reads`: each key is read at its latest revision, and must be unchanged at commit.
 * - `read-committed`: the commit checks nothing.
 */
export type Isolation =
  | "serializable-snapshot"
  | "serializable"
  | "repeatable-reads"
  | "read-committed";

const ISOLATIONS: Readonly<Record<Isolation, true>> = {
  "serializable-snapshot": true,
  serializable: true,
  "repeatable-reads": true,
  "read-committed": true,
};

/** How to run a transaction. */
export interface TransactOptions extends CallOptions {
  /** `serializable-snapshot` when absent. */
  readonly isolation?: Isolation;
  /** Keys to prefetch in a single call. */
  readonly keys?: readonly Bytes[];
}

/** The transaction as its body uses it. */
export interface Transaction {
  /** The value, or null. Sees what the transaction itself has written. Rejects with EtcdError. */
  get(key: Bytes): Promise<Uint8Array | null>;
  /** Like `get`, as text. */
  getText(key: Bytes): Promise<string | null>;
  /** Like `get`, as JSON. `T` is not checked. Rejects with SyntaxError if it is not JSON. */
  getJson<T = unknown>(key: Bytes): Promise<T | null>;
  /** Like `get`, as a number. Rejects with SyntaxError if it is not a decimal number. */
  getNumber(key: Bytes): Promise<number | null>;
  /**
   * The revision at which the key was changed last; 0 when it does not exist. Ignores what this
   * transaction has written.
   */
  revision(key: Bytes): Promise<number>;
  /** Buffers a put until the commit. */
  put(key: Bytes, value: Value, options?: Pick<PutOptions, "lease">): void;
  /** Like `put`, as JSON. */
  putJson(key: Bytes, value: unknown, options?: Pick<PutOptions, "lease">): void;
  /** Buffers a deletion until the commit. */
  delete(key: Bytes): void;
}

/** The body's return value and the header of the commit. */
export interface Transacted<T> {
  readonly value: T;
  readonly header: ResponseHeader;
}

/** Keys at one revision; null for a key that does not exist. */
interface Snapshot {
  readonly revision: number;
  readonly kvs: ReadonlyMap<string, KeyValue | null>;
}

/**
 * Software transactional memory: runs `body` and commits its writes atomically. On a conflict
 * `body` runs again, so it must have no side effects. If `body` throws, nothing is written.
 *
 * Rejects with EtcdError. After `Unavailable`, the transaction may or may not have committed.
 * @example
 * ```ts
 * await transact(client, async (txn) => {
 *   txn.put("visits", ((await txn.getNumber("visits")) ?? 0) + 1);
 * });
 * ```
 */
export function transact<T>(
  client: ClientView,
  body: (txn: Transaction) => Promise<T>,
  options: TransactOptions = {},
): Promise<Transacted<T>> {
  const limits = {
    ...limitOptionsOf(options, { isolation: "other", keys: "other" }),
    call: "transact",
  };
  const { isolation = "serializable-snapshot", keys = [] } = options;
  const explain = waitingFor("the transaction to commit", client);
  return within({ ...limits, platform: client.platform, explain }, async (signal) => {
    // A misspelled level would otherwise act as a weaker one.
    oneOf(ISOLATIONS, isolation, "isolation");
    let before = keys.length === 0 ? null : await fetchAll(client, keys, signal);
    for (;;) {
      const attempt = new Attempt(client, { isolation, signal, before });
      try {
        const value = await orAborted(body(attempt), signal);
        const { header, changed } = await attempt.commit();
        if (changed === null) return { value, header };
        before = changed;
      } catch (error) {
        // Start over if the snapshot revision was compacted.
        if (!attempt.isCompacted) throw error;
        before = null;
      }
    }
  });
}

async function fetchAll(
  { kv }: ClientView,
  keys: readonly Bytes[],
  signal: AbortSignal,
): Promise<Snapshot> {
  const success = keys.map((key) => ops.get(key));
  const { header, responses } = await kv.runTxn({ success }, { signal });
  return snapshot(keys.map(idOf), header, responses);
}

function snapshot(
  ids: readonly string[],
  { revision }: ResponseHeader,
  answers: readonly OpResult[],
): Snapshot {
  const kvs = answers.map((answer) => (answer.kind === "range" ? answer.result.kvs[0] : undefined));
  return { revision, kvs: new Map(ids.map((id, at) => [id, kvs[at] ?? null])) };
}

function idOf(key: Bytes): string {
  return byteText(toBytes(key));
}

/**
 * Marks the promise as handled. When several reads fail, the body sees only the first failure; the
 * others must not end the process as unhandled rejections.
 */
function markHandled<T>(read: Promise<T>): Promise<T> {
  read.catch(() => {});
  return read;
}

/** A number is no mistake: `map` passes an index in the place of the options. */
function refuseOptions(options: unknown): void {
  if (options === undefined || typeof options === "number") return;
  throw new TypeError("transact reads single keys, without options; use kv.txn() and ops.get");
}

interface Read {
  readonly key: Bytes;
  readonly kv: Promise<KeyValue | null>;
}

interface Write {
  readonly key: Bytes;
  readonly value: Uint8Array | null;
  readonly op: Op;
}

/** One run of the body. */
class Attempt implements Transaction {
  /** True if a read failed because the snapshot revision was compacted. */
  isCompacted = false;
  readonly #client: ClientView;
  readonly #isolation: Isolation;
  readonly #signal: AbortSignal;
  readonly #before: Snapshot | null;
  readonly #reads = new Map<string, Read>();
  readonly #writes = new Map<string, Write>();
  /** The revision of all reads, once the first is answered; null before. */
  #revision: Promise<number> | null;

  constructor(
    client: ClientView,
    how: {
      readonly isolation: Isolation;
      readonly signal: AbortSignal;
      readonly before: Snapshot | null;
    },
  ) {
    this.#client = client;
    this.#isolation = how.isolation;
    this.#signal = how.signal;
    this.#before = how.before;
    this.#revision = how.before === null ? null : Promise.resolve(how.before.revision);
  }

  get(key: Bytes, options?: unknown): Promise<Uint8Array | null> {
    refuseOptions(options);
    const written = this.#writes.get(idOf(key));
    if (written !== undefined) return Promise.resolve(written.value);
    return markHandled(this.#read(key).then((kv) => kv?.value ?? null));
  }

  getText(key: Bytes, options?: unknown): Promise<string | null> {
    refuseOptions(options);
    return this.#getAs(key, toText);
  }

  getJson<T = unknown>(key: Bytes, options?: unknown): Promise<T | null> {
    refuseOptions(options);
    return this.#getAs(key, parseJson) as Promise<T | null>;
  }

  getNumber(key: Bytes, options?: unknown): Promise<number | null> {
    refuseOptions(options);
    return this.#getAs(key, parseNumber);
  }

  #getAs<T>(key: Bytes, parse: (value: Uint8Array, key: Uint8Array) => T): Promise<T | null> {
    return markHandled(
      this.get(key).then((value) => (value === null ? null : parse(value, toBytes(key)))),
    );
  }

  revision(key: Bytes, options?: unknown): Promise<number> {
    refuseOptions(options);
    return markHandled(this.#read(key).then((kv) => kv?.modRevision ?? 0));
  }

  put(key: Bytes, value: Value, options: Pick<PutOptions, "lease"> = {}): void {
    this.#writes.set(idOf(key), {
      key,
      value: valueBytes(value),
      op: ops.put(key, value, checkOptions(options, { lease: "other" })),
    });
  }

  putJson(key: Bytes, value: unknown, options: Pick<PutOptions, "lease"> = {}): void {
    this.put(key, jsonText(value), options);
  }

  delete(key: Bytes, options?: unknown): void {
    if (typeof options === "object") {
      throw new TypeError("transact deletes single keys; for a range, use kv.txn() and ops.delete");
    }
    this.#writes.set(idOf(key), { key, value: null, op: ops.delete(key) });
  }

  /** Tries to commit. `changed` is null on success; on a conflict it has the current read set. */
  async commit(): Promise<{ readonly header: ResponseHeader; readonly changed: Snapshot | null }> {
    const reads = [...this.#reads.values()];
    const parts = {
      compare: await this.#conditions(),
      success: [...this.#writes.values()].map(({ op }) => op),
      failure: reads.map(({ key }) => ops.get(key)),
    };
    const answer = await this.#client.kv.runTxn(parts, { signal: this.#signal });
    const { header, succeeded, responses } = answer;
    const ids = [...this.#reads.keys()];
    return { header, changed: succeeded ? null : snapshot(ids, header, responses) };
  }

  async #conditions(): Promise<readonly Condition[]> {
    if (this.#isolation === "read-committed") return [];
    const conditions: Condition[] = [];
    for (const { key, kv } of this.#reads.values()) {
      conditions.push(compare.modRevision(key, "=", (await kv)?.modRevision ?? 0));
    }
    if (this.#isolation !== "serializable-snapshot" || this.#revision === null) return conditions;
    const after = (await this.#revision) + 1;
    for (const [id, { key }] of this.#writes) {
      if (!this.#reads.has(id)) conditions.push(compare.modRevision(key, "<", after));
    }
    return conditions;
  }

  #read(key: Bytes): Promise<KeyValue | null> {
    const id = idOf(key);
    const known = this.#reads.get(id);
    if (known !== undefined) return known.kv;
    const before = this.#before?.kvs.get(id);
    const kv = before === undefined ? this.#fetch(key) : Promise.resolve(before);
    kv.catch((error: unknown) => {
      if (error instanceof EtcdError && error.code === "Compacted") this.isCompacted = true;
    });
    this.#reads.set(id, { key, kv });
    return kv;
  }

  async #fetch(key: Bytes): Promise<KeyValue | null> {
    const { kv } = this.#client;
    const signal = this.#signal;
    if (!this.#isolation.startsWith("serializable")) return kv.get(key, { signal });
    if (this.#revision !== null) return kv.get(key, { signal, revision: await this.#revision });
    // The first read fixes the revision of all others.
    const first = kv.range(key, { signal });
    this.#revision = first.then(({ header }) => header.revision);
    this.#revision.catch(() => {});
    return (await first).kvs[0] ?? null;
  }
}
