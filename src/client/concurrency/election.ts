import { compareBytes } from "../../base/text.ts";
import { string, toBytes, wrongType } from "../arguments.ts";
import { EtcdError, GrpcCode, NotOwnerError } from "../errors.ts";
import { sharedAbortController } from "../node-signal.ts";
import { type BackgroundOptions, reporter } from "../recipes/live.ts";
import { pause } from "../transport/pause.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Bytes, KeyValue, ResponseHeader } from "../types.ts";
import type { ClientView } from "../view.ts";
import { WaitQueue } from "./wait-queue.ts";
import { FIRST, Ownership } from "./ownership.ts";
import type { OwnerKey } from "./ownership.ts";
import { Session, type TtlOptions, withOwnSession } from "./session.ts";
import { type ReadPoint, readPoint, watchAfter } from "./watch-after.ts";
import { within } from "../transport/within.ts";
import { isOutage, retry } from "./retry.ts";
import { checkCallOptions, checkLimitOptions, checkOptions } from "../transport/options.ts";

/** The pause before `run` campaigns again, so that a lasting fault does not flood the cluster. */
const CAMPAIGN_PAUSE_MS = 500;
/** A cluster that does not answer a read within this time has an outage, in ms. */
const PROBE_MS = 1000;

/**
 * How `Election.run` campaigns and stops. `onError` receives the reason for each lost leadership,
 * and for each failed campaign that is repeated.
 */
export interface ElectionRunOptions extends TtlOptions, BackgroundOptions {
  /** Stops the campaign or the work. */
  readonly signal?: AbortSignal;
}

/** The leader's key; its value is what the leader proclaimed. */
export interface Leader {
  readonly header: ResponseHeader;
  readonly kv: KeyValue;
}

/**
 * An election. Sessions of all clients take part under the same name, also those of etcd's Go
 * client and `etcdctl elect`. The oldest candidate leads.
 */
export class Election {
  readonly #client: ClientView;
  readonly #name: string;

  /** All keys under `NAME/` belong to the election. */
  constructor(client: ClientView, name: string) {
    this.#client = client;
    this.#name = string(name, "name");
  }

  /**
   * Waits until the session is the leader; there is no default timeout. Observers see `value`.
   * Rejects like `Mutex.lock`.
   */
  campaign(session: Session, value: Bytes, options?: CallOptions): Promise<Leadership>;
  /**
   * Campaigns with a lease of its own, of `options.ttl` seconds. Resigning revokes the lease.
   * @example
   * ```ts
   * const leadership = await new Election(client, "scheduler").campaign("node-1", { ttl: 10 });
   * await leadership.resign();
   * ```
   */
  campaign(value: Bytes, options?: TtlOptions & CallOptions): Promise<Leadership>;
  async campaign(
    first: Session | Bytes,
    second?: Bytes | (TtlOptions & CallOptions),
    options: CallOptions = {},
  ): Promise<Leadership> {
    const value = toBytes((first instanceof Session ? second : first) as Bytes, "value");
    if (first instanceof Session) return new Leadership(await this.#win(first, value, options));
    return new Leadership(
      await this.#winWithOwnSession(value, (second ?? {}) as TtlOptions & CallOptions),
    );
  }

  /**
   * Runs `work` whenever this process leads, and campaigns again after each loss or outage. `work`
   * must end when `leadership.signal` aborts; the next campaign waits for that.
   *
   * Resolves when `work` resigns or returns while it leads, when `options.signal` aborts, or when
   * the client closes. Rejects if the cluster refuses the campaign, or if `work` throws while it
   * leads. That includes a timeout, unless the cluster had an outage: then `work` runs again.
   * @example
   * ```ts
   * await new Election(client, "scheduler").run("node-1", async ({ signal }) => {
   *   await fetch("http://127.0.0.1:8080/schedule", { signal });
   * });
   * ```
   */
  async run(
    value: Bytes,
    work: (leadership: Leadership) => unknown,
    options: ElectionRunOptions = {},
  ): Promise<void> {
    checkOptions(options, { ttl: "other", signal: "other", onError: "function" });
    if (typeof work !== "function") throw wrongType("work", "a function", work);
    const bytes = toBytes(value, "value");
    const client = this.#client;
    const { platform, closed } = client;
    const { ttl, signal = closed } = options;
    const report = reporter(client, { recipe: "Election", key: this.#name }, options);
    if (signal.aborted || closed.aborted) return;
    await within({ platform, parent: closed, signal }, async (stop) => {
      const campaign = { ...(ttl !== undefined && { ttl }), signal: stop };
      while (!stop.aborted) {
        try {
          const setback = await this.#winWithOwnSession(bytes, campaign).then(
            (won) => lead(won, work, stop),
            asSetback,
          );
          if (setback === null || stop.aborted) return;
          report(setback);
        } catch (error) {
          if (!stop.aborted) throw error;
        }
        await pause(platform, CAMPAIGN_PAUSE_MS, stop);
      }
    });
  }

  async #win(session: Session, value: Bytes, options: CallOptions): Promise<Ownership> {
    const queue = new WaitQueue(this.#client, session, this.#name, "Election");
    return (await queue.acquire(value, options)).ownership;
  }

  async #winWithOwnSession(value: Bytes, options: TtlOptions & CallOptions): Promise<Ownership> {
    const subject = { call: "Election", key: this.#name, what: "the election", requeues: true };
    const won = await withOwnSession(this.#client, subject, options, (session, signal) =>
      this.#win(session, value, { signal }),
    );
    return won.adoptSession();
  }

  /** Takes over a leadership that an earlier session won. `proclaim` fails if it is lost by now. */
  resume(session: Session, leadership: OwnerKey): Leadership {
    const held = { key: leadership.key, revision: leadership.revision, queue: `${this.#name}/` };
    return new Leadership(new Ownership(this.#client, session, held));
  }

  /** The leader, or null when there is none. */
  async leader(options: CallOptions = {}): Promise<Leader | null> {
    const { header, kvs } = await this.#client.kv.range(`${this.#name}/`, {
      ...checkCallOptions(options),
      ...FIRST,
    });
    return kvs[0] === undefined ? null : { header, kv: kvs[0] };
  }

  /**
   * Yields the current leader, every later leader, and every proclaimed value. A short-lived leader
   * may be skipped, but never the latest. Ends when the client is closed. Throws EtcdError when
   * `signal` aborts.
   */
  async *observe(
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<Leader, void, undefined> {
    const { signal = new AbortController().signal } = checkOptions(options, { signal: "other" });
    try {
      yield* this.#leaders(signal);
    } catch (error) {
      if (!this.#client.closed.aborted) throw error;
    }
  }

  async *#leaders(signal: AbortSignal): AsyncGenerator<Leader, void, undefined> {
    const prefix = `${this.#name}/`;
    let lastYielded: KeyValue | undefined;
    for (;;) {
      const { kv, platform } = this.#client;
      // `within` turns the caller's arbitrary abort reason into an EtcdError.
      const { header, kvs } = await within(
        { platform, signal, call: "Election.observe", key: this.#name },
        (own) => retry(platform, own, (attempt) => kv.range(prefix, { ...FIRST, signal: attempt })),
      );
      const leader = kvs[0];
      const read = readPoint(this.#client, header.revision);
      if (leader === undefined) {
        const options = { prefix: true, without: ["delete"], signal } as const;
        for await (const { events } of watchAfter(this.#client, prefix, read, options)) {
          if (events.length > 0) break;
        }
        continue;
      }
      if (!isSame(leader, lastYielded)) yield { header, kv: leader };
      lastYielded = leader;
      for await (const change of this.#changes(leader.key, read, signal)) {
        lastYielded = change.kv;
        yield change;
      }
    }
  }

  /** Yields put events until the key is deleted, or must be read again. */
  async *#changes(
    key: Bytes,
    read: ReadPoint,
    signal: AbortSignal,
  ): AsyncGenerator<Leader, void, undefined> {
    for await (const { header, events } of watchAfter(this.#client, key, read, { signal })) {
      for (const { type, kv } of events) {
        if (type === "delete") return;
        yield { header, kv };
      }
    }
  }
}

/** Returns an error after which `run` campaigns again, and throws any other. */
function asSetback(error: unknown): Error {
  if (isOutage(error) || error instanceof NotOwnerError) return error;
  throw error;
}

/**
 * Returns a function that tells whether an outage has caused an error of the work. A timeout alone
 * does not show that. It counts if the cluster is silent now, or has had a failover or a broken
 * connection since this call.
 */
function outageJudge(
  { client, key }: Ownership,
  signal: AbortSignal,
): (error: unknown) => Promise<boolean> {
  const readTerm = () =>
    client.kv.range(key, { countOnly: true, timeoutMs: PROBE_MS, signal }).then(
      ({ header }) => header.raftTerm,
      () => null,
    );
  const { reconnections } = client;
  const termBefore = readTerm();
  return async (error) => {
    if (!isOutage(error)) return false;
    if (error.grpcCode !== GrpcCode.deadlineExceeded) return true;
    const term = await readTerm();
    return term === null || term !== (await termBefore) || client.reconnections !== reconnections;
  };
}

/** True for the ways in which work ends because its leadership's signal has aborted. */
function isCancellation(error: unknown): boolean {
  if (error instanceof EtcdError) return error.grpcCode === GrpcCode.canceled;
  return error instanceof NotOwnerError || (error as Error | null)?.name === "AbortError";
}

/**
 * Runs `work`, and then resigns. Returns why `run` must campaign again, or null if it is done.
 * Rejects with the work's own error.
 */
async function lead(
  ownership: Ownership,
  work: (leadership: Leadership) => unknown,
  stop: AbortSignal,
): Promise<Error | null> {
  const end = sharedAbortController();
  const sources = [stop, ownership.signal];
  const onAbort = (): void => end.abort(sources.find((each) => each.aborted)!.reason);
  for (const source of sources) source.addEventListener("abort", onAbort);
  if (sources.some((each) => each.aborted)) onAbort();
  let hasResigned = false;
  // Work that resigns as it cleans up after a loss has not chosen to stop.
  const onResign = (): void => void (hasResigned ||= !ownership.signal.aborted);
  const isDueToOutage = outageJudge(ownership, stop);
  /** Null if the leadership has lasted. A fenced write can find its loss before the watch does. */
  const findLoss = async (): Promise<Error | null> => {
    try {
      if (!hasResigned) await ownership.confirm(end.signal);
      return null;
    } catch (error) {
      if (!end.signal.aborted) return asSetback(error);
      const cause = end.signal.reason as Error;
      return new NotOwnerError(`the leadership has ended: ${cause.message}`, { cause });
    }
  };
  try {
    try {
      end.signal.throwIfAborted();
      await work(new Leadership(ownership, end.signal, onResign));
    } catch (error) {
      if (hasResigned) {
        const failedToResign = await ownership.release().catch((reason: unknown) => reason);
        if (isCancellation(error) || (isOutage(error) && error === failedToResign)) return null;
      }
      const outage = (await isDueToOutage(error)) ? (error as Error) : null;
      const setback = (await findLoss()) ?? outage;
      if (setback === null) throw error;
      return setback;
    }
    return await findLoss();
  } finally {
    // If this fails, the lease expires.
    await ownership.release().catch(() => {});
    for (const source of sources) source.removeEventListener("abort", onAbort);
  }
}

/** Leadership of an election. It lasts until `resign`, or until its key or session is gone. */
export class Leadership implements AsyncDisposable {
  readonly #ownership: Ownership;
  readonly #signal: AbortSignal | undefined;
  readonly #onResign: (() => void) | undefined;

  /** `signal` must abort at the latest when that of `ownership` does. */
  constructor(ownership: Ownership, signal?: AbortSignal, onResign?: () => void) {
    this.#signal = signal;
    this.#onResign = onResign;
    this.#ownership = ownership.watch();
  }

  /** The key in the cluster that makes this session the leader. */
  get key(): string {
    return this.#ownership.key;
  }

  /** The fencing token: larger than that of every leader before. */
  get revision(): number {
    return this.#ownership.revision;
  }

  /** The lease that holds the leadership. */
  get lease(): KeptLease {
    return this.#ownership.session.lease;
  }

  /**
   * Aborts like `Lock.signal`. In `Election.run`, it also aborts when `options.signal` aborts.
   */
  get signal(): AbortSignal {
    // This read lets a session notice that it has expired while the process was suspended.
    const { signal } = this.#ownership;
    return this.#signal ?? signal;
  }

  /** A condition for `txn().if(…)` that holds while this session is the leader. */
  isLeader(): Condition {
    return this.#ownership.isHeld();
  }

  /**
   * Changes the value that observers see. Rejects with NotOwnerError if the leadership was lost.
   */
  async proclaim(value: Bytes, options: CallOptions = {}): Promise<void> {
    const { client, session } = this.#ownership;
    const limits = {
      ...checkLimitOptions(options),
      call: "Leadership.proclaim",
      key: this.key,
      platform: client.platform,
      parent: session.signal,
    };
    await within(limits, (signal) => this.#ownership.put(toBytes(value, "value"), signal));
  }

  /** Gives up the leadership, and ends `Election.run` once its work has ended. Idempotent. */
  resign(): Promise<void> {
    this.#onResign?.();
    return this.#ownership.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resign();
  }
}

/** After a restore, the same revisions can belong to another leader or value. */
function isSame(one: KeyValue, other: KeyValue | undefined): boolean {
  if (one.createRevision !== other?.createRevision || one.modRevision !== other.modRevision)
    return false;
  return compareBytes(one.key, other.key) === 0 && compareBytes(one.value, other.value) === 0;
}
