import { byteText } from "../../base/text.ts";
import { EtcdError, NotOwnerError } from "../errors.ts";
import { jsonText, oneOf, toBytes, valueBytes, wrongType } from "../arguments.ts";
import { parseJson, parseNumber, toText } from "../key-value.ts";
import { compare, ops } from "../ops.ts";
import type { Condition, Op } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Bytes, KeyValue, OpResult, PutOptions, ResponseHeader, Value } from "../types.ts";
import type { ClientView } from "../view.ts";
import { orAborted, waitingFor, within } from "../transport/within.ts";
import { checkOptions, limitOptionsOf } from "../transport/options.ts";
import { pause } from "../transport/pause.ts";
import { Turn } from "./turn.ts";

/** The longest backoff after the second conflict, in ms. It doubles with each further one. */
const BACKOFF_MS = 8;
/** A greater backoff would let newer transactions overtake an unlucky one for too long. */
const BACKOFF_MS_MAX = 256;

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
  /** Conditions such as `leadership.isLeader()`, which must hold at the commit. */
  readonly if?: readonly Condition[];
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
  /** Buffers operations from `queue.pushOp` and `job.ackOp` until the commit. */
  add(...operations: readonly Op[]): void;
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
 * Conflicting calls of one client take turns, and a call that conflicts again backs off.
 *
 * Rejects with NotOwnerError if a condition of `options.if` fails, or an acknowledged job was lost.
 * Rejects with EtcdError; after `Unavailable`, the transaction may or may not have committed.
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
    ...limitOptionsOf(options, { isolation: "other", keys: "other", if: "other" }),
    call: "transact",
  };
  const { isolation = "serializable-snapshot", keys = [], if: required = [] } = options;
  const explain = waitingFor("the transaction to commit", client);
  return within({ ...limits, platform: client.platform, explain }, async (signal) => {
    // A misspelled level would otherwise act as a weaker one.
    oneOf(ISOLATIONS, isolation, "isolation");
    if (!Array.isArray(required)) throw wrongType("if", "an array of conditions", required);
    const turn = new Turn(client);
    let prefetch = keys;
    try {
      for (let conflicts = 0; ;) {
        const before = prefetch.length === 0 ? null : await fetchAll(client, prefetch, signal);
        const attempt = new Attempt(client, { isolation, signal, before });
        try {
          const value = await orAborted(body(attempt), signal);
          attempt.hasReturned = true;
          // A newcomer lines up behind the calls that its commit would force to run again.
          const taken =
            conflicts === 0 ? attempt.updated.find((id) => turn.isTaken(id)) : undefined;
          const outcome =
            taken === undefined ? await attempt.commit(required) : { conflict: taken };
          if ("header" in outcome) return { value, header: outcome.header };
          await turn.take(outcome.conflict, signal);
        } catch (error) {
          // Start over if the snapshot revision was compacted.
          if (!attempt.isCompacted) throw error;
          prefetch = [];
          continue;
        }
        conflicts += 1;
        if (conflicts > 1) await backOff(client, conflicts, signal);
        prefetch = attempt.readKeys;
      }
    } finally {
      turn.end();
    }
  });
}

function backOff({ platform }: ClientView, conflicts: number, signal: AbortSignal): Promise<void> {
  const longestMs = Math.min(BACKOFF_MS * 2 ** (conflicts - 2), BACKOFF_MS_MAX);
  return pause(platform, platform.random() * longestMs, signal);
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

/** The header of a commit, or the id of a key that another transaction has changed. */
type Outcome = { readonly header: ResponseHeader } | { readonly conflict: string };

/** One run of the body. */
class Attempt implements Transaction {
  /** True once the body has returned. A later write would be lost, so it throws. */
  hasReturned = false;
  /** True if a read failed because the snapshot revision was compacted. */
  isCompacted = false;
  readonly #client: ClientView;
  readonly #isolation: Isolation;
  readonly #signal: AbortSignal;
  readonly #before: Snapshot | null;
  readonly #reads = new Map<string, Read>();
  readonly #writes = new Map<string, Write>();
  readonly #added: Op[] = [];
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
    this.#requireOpen();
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
    this.#requireOpen();
    this.#writes.set(idOf(key), { key, value: null, op: ops.delete(key) });
  }

  add(...operations: readonly Op[]): void {
    this.#requireOpen();
    for (const op of operations) {
      // Other operations would escape the conflict check, and the body would not read their writes.
      if (op?.needs === undefined) throw wrongType("an operation", "from pushOp or ackOp", op);
      this.#added.push(op);
    }
  }

  #requireOpen(): void {
    if (!this.hasReturned) return;
    throw new TypeError("the function of transact has already returned; await each step in it");
  }

  get readKeys(): readonly Bytes[] {
    return [...this.#reads.values()].map(({ key }) => key);
  }

  /** The ids of the keys that are written, and must not have changed since they were read. */
  get updated(): readonly string[] {
    if (this.#isolation === "read-committed") return [];
    return [...this.#writes.keys()].filter((id) => this.#reads.has(id));
  }

  /** Sends the commit once. Rejects with NotOwnerError if a condition of the caller fails. */
  async commit(required: readonly Condition[]): Promise<Outcome> {
    const fences = [...required, ...this.#added.flatMap(({ needs }) => needs!.conditions)];
    // After a failure, this tells a failed condition from a conflict.
    const recheck = fences.length === 0 ? [] : [ops.txn({ compare: fences })];
    const parts = {
      compare: [...required, ...(await this.#conditions())],
      success: [...[...this.#writes.values()].map(({ op }) => op), ...this.#added],
      failure: [...this.readKeys.map((key) => ops.get(key, { keysOnly: true })), ...recheck],
    };
    const answer = await this.#client.kv.runTxn(parts, { signal: this.#signal });
    const { header, succeeded, responses } = answer;
    if (succeeded) return { header };
    if (responses.some((each) => each.kind === "txn" && !each.result.succeeded)) {
      throw new NotOwnerError(
        "a condition of the transaction, such as isLeader() or isOwner(), does not hold; " +
          "nothing was written",
      );
    }
    const now = snapshot([...this.#reads.keys()], header, responses);
    for (const [id, { kv }] of this.#reads) {
      if ((await kv)?.modRevision !== now.kvs.get(id)?.modRevision) return { conflict: id };
    }
    // A key that was only written has changed.
    return { conflict: [...this.#writes.keys()].find((id) => !this.#reads.has(id)) ?? "" };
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
