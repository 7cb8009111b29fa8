import { nonEmpty, positive, wrongType } from "../arguments.ts";
import { Ownership } from "../concurrency/ownership.ts";
import { isOutage, retry } from "../concurrency/retry.ts";
import {
  type Session,
  type TtlOptions,
  waitForCleanup,
  withOwnSession,
} from "../concurrency/session.ts";
import { readPoint } from "../concurrency/watch-after.ts";
import { prefixEnd } from "../keys.ts";
import { compare, type Op, ops, type TxnParts } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import { pause } from "../transport/pause.ts";
import { orAborted } from "../transport/within.ts";
import type { KeyValue, OpResult } from "../types.ts";
import type { ClientView } from "../view.ts";
import { keysOf } from "./create.ts";
import { attemptsOf, BACKOFF_FROM_ATTEMPTS, Delivery } from "./delivery.ts";
import { freeItems, type Listing } from "./free-items.ts";
import { Job } from "./job.ts";
import { type BackgroundOptions, reporter } from "./live.ts";
import { type ItemKeys, QueueKeys } from "./queue-keys.ts";
import { exactJson, type Immutable, type Json } from "./values.ts";
import {
  callOptionsOf,
  checkLimitOptions,
  checkCallOptions,
  checkOptions,
  TTL_OPTIONS,
} from "../transport/options.ts";

/** Digits of the largest revision, 2^53. */
const REVISION_DIGITS = 16;
/** Free items to read at once, so that a consumer that loses a race can try another. */
const CANDIDATES = 64;
/** After this many lost races, the items that a consumer has read are probably all taken. */
const RACES_MAX = 4;
/** After a lost race, an idle consumer waits for up to this long before it claims an item. */
const HESITATION_MS = 250;
/** Each job that a consumer gets shortens its hesitation by this factor. */
const HESITATION_DECAY = 0.75;
const RADIX = 36;
/** Digits of a producer's count of pushes, in `RADIX`. */
const COUNT_DIGITS = 8;
const MS_PER_S = 1000;
/** The pause before a loop tries again during an outage, in ms. */
const OUTAGE_PAUSE_MS = 500;

/** `onError` learns of each dead letter, and of the outages that a loop outlasts. */
export interface QueueOptions extends TtlOptions, BackgroundOptions {
  /** Deliveries without `ack` after which an item moves to `NAME/dead/`. Default: no limit. */
  readonly maxAttempts?: number;
}

/** How to push a value. */
export interface PushOptions extends CallOptions {
  /** While a job with this id waits or runs, the push changes nothing. */
  readonly id?: string;
  /** The least time until a consumer gets the job. It is a lease, so it has whole seconds. */
  readonly delayMs?: number;
}

/**
 * A FIFO work queue of JSON values, with at-least-once delivery. An item stays in `NAME/items/`
 * until it is acknowledged. A consumer hides it from others with a leased key in `NAME/claims/`,
 * so the item returns if the consumer dies. From its second failure on, an item waits for a backoff
 * and for the items pushed meanwhile. An item that is not JSON moves to `NAME/dead/`.
 *
 * The backoff starts at 2 s and doubles up to 60 s. To retry a dead letter, push it again. Each
 * `take` reads the claims of all failing and delayed items. A consumer that loses the race for the
 * oldest item takes one of the next.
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
  readonly #keys: QueueKeys;
  readonly #options: TtlOptions;
  readonly #maxAttempts: number;
  readonly #report: (error: unknown) => void;
  /** Orders the items that get the same position, as those of one transaction do. */
  #pushes = 0;
  #hesitationMs = 0;

  /** All keys under `NAME/` belong to the queue. */
  constructor(client: ClientView, name: string, options: QueueOptions = {}) {
    checkOptions(options, { ttl: "other", maxAttempts: "other", onError: "function" });
    const { ttl, maxAttempts = Infinity } = options;
    this.#client = client;
    this.#name = nonEmpty(name, "name");
    this.#keys = new QueueKeys(name);
    this.#options = ttl === undefined ? {} : { ttl };
    this.#maxAttempts = maxAttempts === Infinity ? Infinity : positive(maxAttempts, "maxAttempts");
    this.#report = reporter(client, { recipe: "Queue", key: name }, options);
  }

  /**
   * Appends a value and returns its id. It comes after all values whose push has resolved. Rejects
   * with TypeError if the value would not read back from JSON, like a Date or NaN.
   */
  async push(value: Immutable<T> & Json<T>, options: PushOptions = {}): Promise<string> {
    const { id, parts, call, delay } = await this.#prepare(value, options);
    const { responses } = await this.#client.kv.runTxn(parts, call);
    if (delay !== undefined && !hasPut(responses)) {
      // If this fails, the lease of the duplicate expires.
      await this.#client.lease.revoke(delay, call).catch(() => {});
    }
    return id;
  }

  /**
   * Prepares a push as an operation, for `txn.add` in `transact`, `kv.txn().then` or `job.ack`.
   * Use it once and without delay: its place in the queue and `delayMs` count from this call.
   */
  async pushOp(value: Immutable<T> & Json<T>, options: PushOptions = {}): Promise<Op> {
    const { parts, idKey } = await this.#prepare(value, options);
    const { request } = ops.txn(parts);
    return { request, needs: { prefix: this.#client.prefix, conditions: [], idKey } };
  }

  async #prepare(value: unknown, options: PushOptions) {
    const call = callOptionsOf(options, { id: "string", delayMs: "number" });
    const { id, delayMs = 0 } = options;
    if (!(delayMs >= 0 && delayMs < Infinity)) throw wrongType("delayMs", "0 or more", delayMs);
    const suffix = id === undefined ? "" : `/${nonEmpty(id, "id")}`;
    const text = exactJson(value);
    const keys = this.#keys.of((await this.#nextName(call)) + suffix);
    const writes = [ops.put(keys.item, text)];
    const seconds = Math.ceil(delayMs / MS_PER_S);
    const delay = seconds === 0 ? undefined : await this.#client.lease.grant(seconds, call);
    // As for a backoff, a claim whose lease nobody renews hides the item.
    if (delay !== undefined) writes.push(ops.put(keys.claim, "", { lease: delay }));
    const parts = id === undefined ? { success: writes } : await this.#ifNew(keys, writes, call);
    return { id: keys.id, idKey: keys.idKey, parts, call, delay };
  }

  /** A transaction that applies `writes` unless a job with the item's id exists. */
  async #ifNew(
    { id, name }: ItemKeys,
    writes: readonly Op[],
    call: CallOptions,
  ): Promise<TxnParts> {
    const key = this.#keys.ids + id;
    const success = [...writes, ops.put(key, name)];
    const ifUnused = { compare: [compare.version(key, "=", 0)], success };
    const earlier = await this.#client.kv.getText(key, call);
    if (earlier === null) return ifUnused;
    // The key outlives its item if an operator or an older consumer has removed that.
    const isStale = [
      compare.value(key, "=", earlier),
      compare.version(this.#keys.items + earlier, "=", 0),
    ];
    return { compare: isStale, success, failure: [ops.txn(ifUnused)] };
  }

  async #nextName(options: CallOptions): Promise<string> {
    const { kv, platform } = this.#client;
    const count = (this.#pushes++).toString(RADIX).padStart(COUNT_DIGITS, "0");
    // The revision orders the items without a counter that producers would contend for.
    const { header } = await kv.range(this.#keys.items, { ...options, countOnly: true });
    // Items that were copied from another cluster can be ahead of this cluster's revision.
    const ahead = await kv.range(this.#keys.items + digitsOf(header.revision), {
      ...options,
      rangeEnd: `${this.#keys.items}:`,
      keysOnly: true,
      sortOrder: "descend",
      limit: 1,
    });
    const last = ahead.kvs[0]?.keyText().slice(this.#keys.items.length) ?? "";
    const position = /^\d{16}-/u.test(last) ? Number.parseInt(last, 10) + 1 : header.revision;
    const unique = Math.floor(platform.random() * Number.MAX_SAFE_INTEGER).toString(RADIX);
    return `${digitsOf(position)}-${count}${unique}`;
  }

  /** The number of waiting, delayed and running items. Dead letters do not count. */
  async size(options: CallOptions = {}): Promise<number> {
    return this.#client.kv.count(this.#keys.items, checkCallOptions(options));
  }

  /** Waits for the oldest free item; there is no default timeout. Rejects with EtcdError. */
  async take(options: CallOptions = {}): Promise<Job<T>> {
    return (await this.#take(true, options))!;
  }

  /** The oldest free item, or null if there is none. */
  tryTake(options: CallOptions = {}): Promise<Job<T> | null> {
    return this.#take(false, options);
  }

  /** The same as `jobs()`. */
  [Symbol.asyncIterator](): AsyncGenerator<Job<T>, void, undefined> {
    return this.jobs();
  }

  /**
   * Takes one job after another, and outlasts outages. Ends when the client closes, or after the
   * running job when `signal` aborts.
   *
   * A job that is not acknowledged by the end of its iteration is released, as a failure. It is
   * handed back instead if `signal` has aborted. An iterator cannot tell `break` from an exception,
   * so call `handBack` before you leave the loop with a job that you have not begun.
   */
  jobs(options: { readonly signal?: AbortSignal } = {}): AsyncGenerator<Job<T>, void, undefined> {
    const { closed } = this.#client;
    const { signal = closed } = checkLimitOptions(checkOptions(options, { signal: "other" }));
    const left = new AbortController();
    const jobs = this.#jobs(AbortSignal.any([closed, signal, left.signal]), signal);
    // A generator would run `return` only after it has yielded the next job.
    const finish = jobs.return.bind(jobs);
    jobs.return = (value) => {
      left.abort();
      return finish(value);
    };
    return jobs;
  }

  async *#jobs(end: AbortSignal, shutdown: AbortSignal): AsyncGenerator<Job<T>, void, undefined> {
    while (!end.aborted) {
      let job: Job<T>;
      try {
        job = await this.take({ signal: end });
      } catch (error) {
        if (end.aborted) return;
        if (!isOutage(error)) throw error;
        this.#report(error);
        await pause(this.#client.platform, OUTAGE_PAUSE_MS, end);
        continue;
      }
      const isYielded = !end.aborted;
      try {
        if (isYielded) yield job;
      } finally {
        const isExcused = shutdown.aborted || !isYielded;
        // If this fails, the lease expires.
        await (isExcused ? job.handBack() : job.release()).catch(() => {});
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
          const { free, listing } = await retry(client.platform, signal, (attempt) =>
            this.#free(session, attempt),
          );
          if (free.length === 0 && !waits) return null;
          const job = await this.#claimAny(this.#spread(free), session, signal);
          if (job !== null) return job;
          if (!waits || listing === null) continue;
          const waitMs = (): number => client.platform.random() * this.#hesitationMs;
          const freed = freeItems(listing, session, waitMs, signal);
          const later = await this.#claimAny(freed, session, signal);
          if (later !== null) return later;
        }
      },
    );
  }

  /** The oldest item, and then random ones from a growing range, so that the losers part ways. */
  *#spread(free: readonly ItemKeys[]): Generator<ItemKeys, void, undefined> {
    const rest = [...free];
    for (let races = 0; races < RACES_MAX && rest.length > 0; races += 1) {
      const range = Math.min(CANDIDATES ** (races / (RACES_MAX - 1)), rest.length);
      yield rest.splice(Math.floor(this.#client.platform.random() * range), 1)[0]!;
    }
  }

  async #claimAny(
    candidates: Iterable<ItemKeys> | AsyncIterable<ItemKeys>,
    session: Session,
    signal: AbortSignal,
  ): Promise<Job<T> | null> {
    for await (const keys of candidates) {
      signal.throwIfAborted();
      // A claim counts an attempt. So it may finish after an abort, and is then taken back.
      const claiming = this.#claim(keys, session, session.signal);
      const job = await orAborted(claiming, signal).catch(async (error: unknown) => {
        await waitForCleanup(
          this.#client,
          claiming.then((late) => late?.handBack()),
        );
        throw error;
      });
      this.#hesitationMs = job === null ? HESITATION_MS : this.#hesitationMs * HESITATION_DECAY;
      if (job !== null) return job;
    }
    return null;
  }

  /**
   * The next items without a claim, and a listing if the whole queue was read. A claim of `session`
   * that has arrived after its attempt was given up comes first.
   */
  async #free(
    session: Session,
    signal: AbortSignal,
  ): Promise<{ free: ItemKeys[]; listing: Listing | null }> {
    const queue = this.#keys;
    const { kv } = this.#client;
    const [{ header, kvs: claims }, attempts] = await Promise.all([
      kv.range(queue.claims, { prefix: true, signal }),
      kv.range(queue.attempts, { prefix: true, signal }),
    ]);
    const read = readPoint(this.#client, header.revision);
    const own = claims.find(({ lease }) => lease === session.id);
    if (own !== undefined) return { free: [queue.of(nameOf(own, queue.claims))], listing: null };
    const claimed = new Set(claims.map((claim) => nameOf(claim, queue.claims)));
    const failedAt = new Map(
      attempts.kvs
        .filter((record) => attemptsOf(record) >= BACKOFF_FROM_ATTEMPTS)
        .map((record) => [nameOf(record, queue.attempts), record.modRevision]),
    );
    const limit = claimed.size + failedAt.size + CANDIDATES;
    const options = { prefix: true, keysOnly: true, limit, signal };
    const { kvs, more } = await kv.range(queue.items, options);
    const all = kvs.map((item) => ({
      keys: queue.of(nameOf(item, queue.items), item.key),
      createRevision: item.createRevision,
    }));
    const items = all.filter(({ keys }) => !claimed.has(keys.name));
    // A failing item goes behind those pushed before its last failure. With a backoff alone, two
    // slow failing items could take turns for ever.
    const head = items.find(({ keys }) => !failedAt.has(keys.name))?.createRevision ?? 0;
    items.sort((a, b) => (failedAt.get(a.keys.name) ?? head) - (failedAt.get(b.keys.name) ?? head));
    const byName = new Map(all.map(({ keys }) => [keys.name, keys]));
    const listing = more ? null : { queue, read, claimed, items: byName };
    return { free: items.map(({ keys }) => keys), listing };
  }

  async #claim(keys: ItemKeys, session: Session, signal: AbortSignal): Promise<Job<T> | null> {
    const { kv, platform } = this.#client;
    // Invariant: a session has at most one claim, however late an earlier attempt arrives.
    const hasNoClaim = compare.withRange(
      compare.lease(this.#keys.claims, "!=", session),
      prefixEnd(this.#keys.claims),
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

function nameOf(kv: KeyValue, prefix: string): string {
  return kv.keyText().slice(prefix.length);
}

function hasPut(responses: readonly OpResult[]): boolean {
  return responses.some((each) =>
    each.kind === "txn" ? hasPut(each.result.responses) : each.kind === "put",
  );
}

function digitsOf(position: number): string {
  return String(position).padStart(REVISION_DIGITS, "0");
}
