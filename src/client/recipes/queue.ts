import { nonEmpty, positive } from "../arguments.ts";
import { EtcdError, NotOwnerError } from "../errors.ts";
import { Ownership } from "../concurrency/ownership.ts";
import { ATTEMPT_MS, isOutage, retry } from "../concurrency/retry.ts";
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
import { pause } from "../transport/pause.ts";
import { within } from "../transport/within.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { keysOf } from "./create.ts";
import { attemptsOf, BACKOFF_FROM_ATTEMPTS, Delivery, type ItemKeys } from "./delivery.ts";
import { changes } from "./follow.ts";
import { type BackgroundOptions, reporter } from "./live.ts";
import { exactJson, frozenCopy, type Immutable, type Json } from "./values.ts";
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
/** The pause before a loop tries again during an outage, in ms. */
const OUTAGE_PAUSE_MS = 500;

/** `onError` learns of each dead letter, and of the outages that a loop outlasts. */
export interface QueueOptions extends TtlOptions, BackgroundOptions {
  /** Deliveries without `ack` after which an item moves to `NAME/dead/`. Default: no limit. */
  readonly maxAttempts?: number;
}

/**
 * A FIFO work queue of JSON values, with at-least-once delivery. An item stays in `NAME/items/`
 * until it is acknowledged. A consumer hides it from others with a leased key in `NAME/claims/`,
 * so the item returns if the consumer dies. From its second failure on, an item waits for a backoff
 * and for the items pushed meanwhile. An item that is not JSON moves to `NAME/dead/`.
 *
 * The backoff starts at 2 s and doubles up to 60 s. To retry a dead letter, push it again. Each
 * change wakes all idle consumers, and each `take` reads the claims of all failing items.
 * @example
 * ```ts
 * const queue = new Queue<string>(client, "mail");
 * await queue.push("ann@example.com");
 * const job = await queue.take();
 * await job.ack();
 * ```
 */
export class Queue<T = unknown> implements AsyncIterable<Job<T>> {
  readonly #client: ClientView;
  readonly #name: string;
  readonly #items: string;
  readonly #claims: string;
  readonly #attempts: string;
  readonly #options: TtlOptions;
  readonly #maxAttempts: number;
  readonly #report: (error: unknown) => void;

  /** All keys under `NAME/` belong to the queue. */
  constructor(client: ClientView, name: string, options: QueueOptions = {}) {
    checkOptions(options, { ttl: "other", maxAttempts: "other", onError: "function" });
    const { ttl, maxAttempts = Infinity } = options;
    this.#client = client;
    this.#name = nonEmpty(name, "name");
    this.#items = `${name}/items/`;
    this.#claims = `${name}/claims/`;
    this.#attempts = `${name}/attempts/`;
    this.#options = ttl === undefined ? {} : { ttl };
    this.#maxAttempts = maxAttempts === Infinity ? Infinity : positive(maxAttempts, "maxAttempts");
    this.#report = reporter(client, { recipe: "Queue", key: name }, options);
  }

  /**
   * Appends a value and returns its id. It comes after all values whose push has resolved. Rejects
   * with TypeError if the value would not read back from JSON, like a Date or NaN.
   */
  async push(value: Immutable<T> & Json<T>, options: CallOptions = {}): Promise<string> {
    checkCallOptions(options);
    const text = exactJson(value);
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

  /** The number of items that wait or are being worked on. Dead letters do not count. */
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

  /**
   * Takes one job after another, outlasts outages, and ends when the client closes. A job that is
   * not acknowledged by the end of its iteration is released.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<Job<T>, void, undefined> {
    const { platform, closed } = this.#client;
    while (!closed.aborted) {
      let job: Job<T>;
      try {
        job = await this.take();
      } catch (error) {
        if (closed.aborted) return;
        if (!isOutage(error)) throw error;
        this.#report(error);
        await pause(platform, OUTAGE_PAUSE_MS, closed);
        continue;
      }
      try {
        yield job;
      } finally {
        // If this fails, the lease expires.
        await job.release().catch(() => {});
      }
    }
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
          const { free, revision } = await retry(client.platform, signal, (attempt) =>
            this.#free(session, attempt),
          );
          for (const keys of free) {
            const job = await this.#claim(keys, session, signal);
            if (job !== null) return job;
          }
          if (free.length > 0) continue;
          if (!waits) return null;
          const read = readPoint(client, revision);
          for await (const _ of changes(client, `${this.#name}/`, read, signal)) break;
        }
      },
    );
  }

  /**
   * The next items without a claim. If there is none, any later change may free one. A claim of
   * `session` that has arrived after its attempt was given up comes first.
   */
  async #free(
    session: Session,
    signal: AbortSignal,
  ): Promise<{ free: ItemKeys[]; revision: number }> {
    const { kv } = this.#client;
    const [{ header, kvs: claims }, attempts] = await Promise.all([
      kv.range(this.#claims, { prefix: true, signal }),
      kv.range(this.#attempts, { prefix: true, signal }),
    ]);
    const { revision } = header;
    const own = claims.find(({ lease }) => lease === session.id);
    if (own !== undefined) return { free: [this.#keysOf(idOf(own, this.#claims))], revision };
    const claimed = new Set(claims.map((claim) => idOf(claim, this.#claims)));
    const failedAt = new Map(
      attempts.kvs
        .filter((record) => attemptsOf(record) >= BACKOFF_FROM_ATTEMPTS)
        .map((record) => [idOf(record, this.#attempts), record.modRevision]),
    );
    const limit = claimed.size + failedAt.size + CANDIDATES;
    const { kvs } = await kv.range(this.#items, { prefix: true, keysOnly: true, limit, signal });
    const items = kvs
      .map((item) => ({ item, id: idOf(item, this.#items) }))
      .filter(({ id }) => !claimed.has(id));
    // A failing item goes behind those pushed before its last failure. With a backoff alone, two
    // slow failing items could take turns for ever.
    const head = items.find(({ id }) => !failedAt.has(id))?.item.createRevision ?? 0;
    items.sort((a, b) => (failedAt.get(a.id) ?? head) - (failedAt.get(b.id) ?? head));
    return { free: items.map(({ id, item }) => this.#keysOf(id, item.key)), revision };
  }

  /** `item` is given as bytes where another program may have written a key that is not UTF-8. */
  #keysOf(id: string, item: ItemKeys["item"] = this.#items + id): ItemKeys {
    const dead = `${this.#name}/dead/${id}`;
    return { id, item, claim: this.#claims + id, attempts: this.#attempts + id, dead };
  }

  async #claim(keys: ItemKeys, session: Session, signal: AbortSignal): Promise<Job<T> | null> {
    const { kv, platform } = this.#client;
    // Invariant: a session has at most one claim, however late an earlier attempt arrives.
    const hasNoClaim = compare.withRange(
      compare.lease(this.#claims, "!=", session),
      prefixEnd(this.#claims),
    );
    const countFirst = ops.txn({
      compare: [compare.version(keys.attempts, "=", 0)],
      success: [ops.put(keys.attempts, 1)],
    });
    const ifFree = ops.txn({
      compare: [compare.version(keys.claim, "=", 0), hasNoClaim],
      success: [ops.put(keys.claim, "", { lease: session }), countFirst],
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
    const reads = [keys.claim, keys.item, keys.attempts].map((key) => ops.get(key));
    const parts = { success: [claiming, ...reads] };
    const { responses } = await retry(platform, signal, (attempt) =>
      kv.runTxn(parts, { signal: attempt }),
    );
    const [claim, item, attempts] = responses.slice(1).map((each) => keysOf(each)[0]);
    if (claim?.lease !== session.id || item === undefined) return null;
    const policy = { maxAttempts: this.#maxAttempts, report: this.#report };
    const delivery = new Delivery(session, keys, { claim, item, attempts }, policy);
    if (!(await delivery.begin(signal))) return null;
    const held = { key: keys.claim, revision: claim.createRevision };
    return new Job(new Ownership(this.#client, session, held).ifAlive().adoptSession(), delivery);
  }
}

function idOf(kv: KeyValue, prefix: string): string {
  return kv.keyText().slice(prefix.length);
}

function digitsOf(position: number): string {
  return String(position).padStart(REVISION_DIGITS, "0");
}

/** An item that this consumer has taken. Acknowledge it when it is done, or release it. */
export class Job<T> implements AsyncDisposable {
  readonly #claim: Ownership;
  readonly #session: Session;
  readonly #keys: ItemKeys;
  readonly #delivery: Delivery;
  #acknowledged: Promise<void> | null = null;
  /** Separate from `#acknowledged`, so that `release` does not handle the caller's rejection. */
  #removal: Promise<void> | null = null;
  #setAside: Promise<void> | null = null;

  constructor(claim: Ownership, delivery: Delivery) {
    this.#claim = claim.watch();
    this.#session = claim.session;
    this.#keys = delivery.keys;
    this.#delivery = delivery;
  }

  /** The id that `push` returned. It is the same on every delivery. */
  get id(): string {
    return this.#keys.id;
  }

  /** The pushed value, deeply frozen. */
  get value(): Immutable<T> {
    return frozenCopy(this.#delivery.item.json<Immutable<T>>());
  }

  /** How often any consumer has taken the item, including this time. */
  get attempts(): number {
    return this.#delivery.attempts;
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
      this.#removal = this.#ack(operations);
      await this.#removal;
    } finally {
      // If this fails, the lease expires.
      await closeOwnSession(this.#session).catch(() => {});
    }
  }

  async #ack(operations: readonly Op[]): Promise<void> {
    const { client, signal } = this.#session;
    const lost = new NotOwnerError(
      `${this.#delivery.item.keyText()} is no longer held by this consumer`,
    );
    if (signal.aborted) throw lost;
    // The claim stays until the lease is revoked. By its value, a repeated attempt knows whether
    // the missing item is its own work, or was deleted by someone else.
    const { item, claim, attempts } = this.#keys;
    const once = ops.txn({
      compare: [compare.version(item, ">", 0)],
      success: [ops.delete(item), ops.put(claim, DONE, { lease: this.#session }), ...operations],
    });
    const parts = {
      compare: [this.isOwner()],
      success: [once, ops.get(claim), ops.delete(attempts)],
    };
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

  /**
   * Ends the attempt as a failure, unless the item was acknowledged. The item returns to the queue:
   * at once the first time, and then after a backoff. After `maxAttempts` it becomes a dead letter.
   * It waits for a pending `ack`. Idempotent.
   */
  async release(): Promise<void> {
    await this.#removal?.catch(() => {});
    if (this.#acknowledged === null && this.#delivery.isSetAsideOnFailure) {
      const { client, signal } = this.#session;
      const limits = { platform: client.platform, parent: signal, timeoutMs: ATTEMPT_MS };
      // If this fails, the next consumer sets the item aside.
      this.#setAside ??= within(limits, (own) => this.#delivery.setAside(own)).catch(() => {});
      await this.#setAside;
    }
    await closeOwnSession(this.#session);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
