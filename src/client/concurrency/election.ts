import { string, toBytes } from "../arguments.ts";
import type { KeptLease } from "../lease/kept-lease.ts";
import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Bytes, KeyValue, ResponseHeader } from "../types.ts";
import type { ClientView } from "../view.ts";
import { WatchCompactedError } from "../watch.ts";
import { FIRST, WaitQueue } from "./wait-queue.ts";
import { Ownership } from "./ownership.ts";
import type { OwnerKey } from "./ownership.ts";
import { Session, type TtlOptions, withOwnSession } from "./session.ts";
import { resumingWatch } from "./resuming-watch.ts";
import type { ResumingWatchOptions } from "./resuming-watch.ts";
import { within } from "../transport/within.ts";
import { retry } from "./retry.ts";
import { checkCallOptions, checkOptions } from "../transport/options.ts";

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
    const win = async (session: Session, limits: CallOptions): Promise<Ownership> =>
      (await new WaitQueue(this.#client, session, this.#name, "Election").acquire(value, limits))
        .ownership;
    if (first instanceof Session) return new Leadership(await win(first, options));
    const subject = { call: "Election", key: this.#name, what: "the election" };
    const own = (second ?? {}) as TtlOptions & CallOptions;
    const won = await withOwnSession(this.#client, subject, own, (session, signal) =>
      win(session, { signal }),
    );
    return new Leadership(won.adoptSession());
  }

  /** Takes over a leadership that an earlier session won. `proclaim` fails if it is lost by now. */
  resume(session: Session, leadership: OwnerKey): Leadership {
    return new Leadership(new Ownership(this.#client, session, leadership));
  }

  /** The leader, or null when there is none. */
  async leader(options: CallOptions = {}): Promise<Leader | null> {
    const { header, kvs } = await this.#client.kv.range(`${this.#name}/`, { ...options, ...FIRST });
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
      const after = { startRevision: header.revision + 1, signal };
      if (leader === undefined) {
        const puts = this.#changes(prefix, { ...after, prefix: true, without: ["delete"] });
        await puts.next();
        await puts.return();
        continue;
      }
      if (!isSame(leader, lastYielded)) yield { header, kv: leader };
      lastYielded = leader;
      for await (const change of this.#changes(leader.key, after)) {
        lastYielded = change.kv;
        yield change;
      }
    }
  }

  /** Yields put events until a key is deleted or the history is compacted. */
  async *#changes(
    key: Bytes,
    options: ResumingWatchOptions,
  ): AsyncGenerator<Leader, void, undefined> {
    try {
      for await (const { header, events } of resumingWatch(this.#client, key, options)) {
        for (const { type, kv } of events) {
          if (type === "delete") return;
          yield { header, kv };
        }
      }
    } catch (error) {
      if (!(error instanceof WatchCompactedError)) throw error;
    }
  }
}

/** Leadership of an election. It lasts until `resign` or the end of the session. */
export class Leadership implements AsyncDisposable {
  readonly #ownership: Ownership;

  constructor(ownership: Ownership) {
    this.#ownership = ownership;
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

  /** Aborts when the session ends, which also ends the leadership. */
  get signal(): AbortSignal {
    return this.#ownership.session.signal;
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
      ...checkCallOptions(options),
      call: "Leadership.proclaim",
      key: this.key,
      platform: client.platform,
      parent: session.signal,
    };
    await within(limits, (signal) => this.#ownership.put(toBytes(value, "value"), signal));
  }

  /** Gives up the leadership. Idempotent. */
  resign(): Promise<void> {
    return this.#ownership.release();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resign();
  }
}

function isSame(one: KeyValue, other: KeyValue | undefined): boolean {
  return one.createRevision === other?.createRevision && one.modRevision === other.modRevision;
}
