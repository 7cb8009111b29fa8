import { jsonText, nonEmpty } from "../arguments.ts";
import { EtcdError, NotOwnerError } from "../errors.ts";
import { Ownership } from "../concurrency/ownership.ts";
import { retry } from "../concurrency/retry.ts";
import {
  closeOwnSession,
  type Session,
  type TtlOptions,
  withOwnSession,
} from "../concurrency/session.ts";
import { readPoint } from "../concurrency/watch-after.ts";
import { prefixEnd } from "../keys.ts";
import { compare, type Condition, type Op, ops } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { keysOf } from "./create.ts";
import { changes } from "./follow.ts";
import {
  checkLimitOptions,
  checkCallOptions,
  checkOptions,
  TTL_OPTIONS,
} from "../transport/options.ts";

/** Digits of the largest revision, 2^53. */
const REVISION_DIGITS = 16;
/** Free items to read at once, so that a consumer that loses a race can try the next. */
const CANDIDATES = 16;
const RADIX = 36;
/** The value of a claim whose item has been acknowledged. */
const DONE = "done";

/** The keys of one item. */
interface ItemKeys {
  readonly id: string;
  readonly item: string;
  readonly claim: string;
}

/**
 * A FIFO work queue of JSON values, with at-least-once delivery. An item stays in `NAME/items/`
 * until it is acknowledged. A consumer hides it from others with a leased key in `NAME/claims/`,
 * so the item returns to its place if the consumer dies.
 * @example
 * ```ts
 * const queue = new Queue<string>(client, "mail");
 * await queue.push("ann@example.com");
 * const job = await queue.take();
 * await job.ack();
 * ```
 */
export class Queue<T = unknown> {
  readonly #client: ClientView;
  readonly #name: string;
  readonly #items: string;
  readonly #claims: string;
  readonly #options: TtlOptions;

  /** All keys under `NAME/` belong to the queue. */
  constructor(client: ClientView, name: string, options: TtlOptions = {}) {
    this.#client = client;
    this.#name = nonEmpty(name, "name");
    this.#items = `${name}/items/`;
    this.#claims = `${name}/claims/`;
    this.#options = checkOptions(options, TTL_OPTIONS);
  }

  /** Appends a value and returns its id. It comes after all values whose push has resolved. */
  async push(value: T, options: CallOptions = {}): Promise<string> {
    checkCallOptions(options);
    const text = jsonText(value);
    const { kv, platform } = this.#client;
    // The revision orders the items without a counter that producers would contend for.
    const { header } = await kv.range(this.#items, { ...options, countOnly: true });
    // Items that were copied from another cluster can be ahead of this cluster's revision.
    const ahead = await kv.range(this.#items + digitsOf(header.revision), {
      ...options,
      rangeEnd: `${this.#items}:`,
      keysOnly: true,
      sortOrder: "descend",
      limit: 1,
    });
    const last = ahead.kvs[0]?.keyText().slice(this.#items.length) ?? "";
    const position = /^\d{16}-/u.test(last) ? Number.parseInt(last, 10) + 1 : header.revision;
    const unique = Math.floor(platform.random() * Number.MAX_SAFE_INTEGER).toString(RADIX);
    const id = `${digitsOf(position)}-${unique}`;
    await kv.put(this.#items + id, text, options);
    return id;
  }

  /** The number of items that are not acknowledged, including those being worked on. */
  async size(options: CallOptions = {}): Promise<number> {
    return this.#client.kv.count(this.#items, checkCallOptions(options));
  }

  /** Waits for the oldest free item; there is no default timeout. Rejects with EtcdError. */
  async take(options: CallOptions = {}): Promise<Job<T>> {
    return (await this.#take(true, options))!;
  }

  /** The oldest free item, or null if there is none. */
  tryTake(options: CallOptions = {}): Promise<Job<T> | null> {
    return this.#take(false, options);
  }

  async #take(waits: boolean, options: CallOptions): Promise<Job<T> | null> {
    const client = this.#client;
    const subject = {
      call: "Queue",
      key: this.#name,
      what: "an item of the queue",
      requeues: waits,
    };
    return withOwnSession(
      client,
      subject,
      { ...this.#options, ...checkLimitOptions(options, TTL_OPTIONS) },
      async (session, signal) => {
        for (;;) {
          const { ids, revision } = await retry(client.platform, signal, (attempt) =>
            this.#free(session, attempt),
          );
          for (const id of ids) {
            const job = await this.#claim(id, session, signal);
            if (job !== null) return job;
          }
          if (ids.length > 0) continue;
          if (!waits) return null;
          const read = readPoint(client, revision);
          for await (const _ of changes(client, `${this.#name}/`, read, signal)) break;
        }
      },
    );
  }

  /**
   * The oldest items without a claim. If there is none, any later change may free one. A claim of
   * `session` that has arrived after its attempt was given up comes first.
   */
  async #free(session: Session, signal: AbortSignal): Promise<{ ids: string[]; revision: number }> {
    const { kv } = this.#client;
    const { header, kvs } = await kv.range(this.#claims, { prefix: true, signal });
    const idOf = (claim: KeyValue): string => claim.keyText().slice(this.#claims.length);
    const own = kvs.find(({ lease }) => lease === session.id);
    if (own !== undefined) return { ids: [idOf(own)], revision: header.revision };
    const claimed = new Set(kvs.map(idOf));
    const items = await kv.keys(this.#items, { limit: claimed.size + CANDIDATES, signal });
    const ids = items.map((key) => key.slice(this.#items.length));
    return { ids: ids.filter((id) => !claimed.has(id)), revision: header.revision };
  }

  async #claim(id: string, session: Session, signal: AbortSignal): Promise<Job<T> | null> {
    const { kv, platform } = this.#client;
    const keys = { id, item: this.#items + id, claim: this.#claims + id };
    // Invariant: a session has at most one claim, however late an earlier attempt arrives.
    const hasNoClaim = compare.withRange(
      compare.lease(this.#claims, "!=", session),
      prefixEnd(this.#claims),
    );
    const ifFree = ops.txn({
      compare: [compare.version(keys.claim, "=", 0), hasNoClaim],
      success: [ops.put(keys.claim, "", { lease: session })],
    });
    const dropOwn = ops.txn({
      compare: [compare.lease(keys.claim, "=", session)],
      success: [ops.delete(keys.claim)],
    });
    const claiming = ops.txn({
      compare: [compare.version(keys.item, ">", 0)],
      success: [ifFree],
      failure: [dropOwn],
    });
    // The claim is read back, because an attempt whose response was lost may have written it.
    const parts = { success: [claiming, ops.get(keys.claim), ops.get(keys.item)] };
    const { responses } = await retry(platform, signal, (attempt) =>
      kv.runTxn(parts, { signal: attempt }),
    );
    const [claim, item] = responses.slice(1).map((each) => keysOf(each)[0]);
    if (claim?.lease !== session.id || item === undefined) return null;
    const held = { key: keys.claim, revision: claim.createRevision };
    return new Job(new Ownership(this.#client, session, held).ifAlive().adoptSession(), keys, item);
  }
}

function digitsOf(position: number): string {
  return String(position).padStart(REVISION_DIGITS, "0");
}

/** An item that this consumer has taken. Acknowledge it when it is done, or release it. */
export class Job<T> implements AsyncDisposable {
  readonly #claim: Ownership;
  readonly #session: Session;
  readonly #keys: ItemKeys;
  readonly #item: KeyValue;
  #acknowledged: Promise<void> | null = null;

  constructor(claim: Ownership, keys: ItemKeys, item: KeyValue) {
    this.#claim = claim.watch();
    this.#session = claim.session;
    this.#keys = keys;
    this.#item = item;
  }

  /** The id that `push` returned. It is the same on every delivery. */
  get id(): string {
    return this.#keys.id;
  }

  /** The pushed value. @throws SyntaxError if another program wrote an item that is not JSON. */
  get value(): T {
    return this.#item.json<T>();
  }

  /** Aborts when the job's claim or lease is gone. Another consumer may then take the item. */
  get signal(): AbortSignal {
    return this.#claim.signal;
  }

  /** A condition for `txn().if(…)` that holds while this consumer has the item. */
  isOwner(): Condition {
    return compare.lease(this.#keys.claim, "=", this.#session);
  }

  /**
   * Removes the item, and applies `operations` in the same transaction, so that they happen exactly
   * once. Idempotent. Rejects with NotOwnerError if the item was lost, and with EtcdError if the
   * lease ended before the outcome was known.
   */
  ack(...operations: readonly Op[]): Promise<void> {
    this.#acknowledged ??= this.#ackAndRelease(operations);
    return this.#acknowledged;
  }

  async #ackAndRelease(operations: readonly Op[]): Promise<void> {
    try {
      await this.#ack(operations);
    } finally {
      // If this fails, the lease expires.
      await this.release().catch(() => {});
    }
  }

  async #ack(operations: readonly Op[]): Promise<void> {
    const { client, signal } = this.#session;
    const lost = new NotOwnerError(`${this.#keys.item} is no longer held by this consumer`);
    if (signal.aborted) throw lost;
    // The claim stays until the lease is revoked. By its value, a repeated attempt knows whether
    // the missing item is its own work, or was deleted by someone else.
    const { item, claim } = this.#keys;
    const once = ops.txn({
      compare: [compare.version(item, ">", 0)],
      success: [ops.delete(item), ops.put(claim, DONE, { lease: this.#session }), ...operations],
    });
    const parts = { compare: [this.isOwner()], success: [once, ops.get(claim)] };
    let doubt: EtcdError | undefined;
    const { succeeded, responses } = await retry(client.platform, signal, (attempt) =>
      client.kv.runTxn(parts, { signal: attempt }).catch((error: unknown) => {
        if (error instanceof EtcdError && error.mayHaveApplied) doubt = error;
        throw error;
      }),
    );
    if (keysOf(responses[1])[0]?.text() === DONE) return;
    // Without the claim, nothing shows whether an earlier attempt was applied.
    throw succeeded ? lost : (doubt ?? lost);
  }

  /** Returns the item to the queue, unless it was acknowledged. Idempotent. */
  release(): Promise<void> {
    return closeOwnSession(this.#session);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
