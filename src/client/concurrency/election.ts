import type { Condition } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Bytes, KeyValue, ResponseHeader } from "../types.ts";
import type { ClientView } from "../view.ts";
import { WatchCompactedError } from "../watch.ts";
import { FIRST, Line } from "./wait-queue.ts";
import { Place } from "./ownership.ts";
import type { PlaceKey } from "./ownership.ts";
import type { Session } from "./session.ts";
import { resumingWatch } from "./resuming-watch.ts";
import type { ResumingWatchOptions } from "./resuming-watch.ts";
import { within } from "../transport/within.ts";
import { retry } from "./retry.ts";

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

  /** `name` as with Mutex. */
  constructor(client: ClientView, name: string) {
    this.#client = client;
    this.#name = name;
  }

  /**
   * Waits until the session leads, for ever unless a limit is given. `value` is what others see as
   * the leader's. Rejects as Mutex.lock.
   */
  async campaign(session: Session, value: Bytes, options: CallOptions = {}): Promise<Leadership> {
    const { place } = await new Line(this.#client, session, this.#name).enter(value, options);
    return new Leadership(place);
  }

  /** Takes over a leadership that an earlier session won. `proclaim` fails if it is lost by now. */
  resume(session: Session, leadership: PlaceKey): Leadership {
    return new Leadership(new Place(this.#client, session, leadership));
  }

  /** The leader, or null when there is none. */
  async leader(options: CallOptions = {}): Promise<Leader | null> {
    const { header, kvs } = await this.#client.kv.range(`${this.#name}/`, { ...options, ...FIRST });
    return kvs[0] === undefined ? null : { header, kv: kvs[0] };
  }

  /**
   * Yields the leader, each one that follows, and every value that they proclaim. A leader that was
   * replaced at once may be left out, the newest never is. Ends with the loop; throws EtcdError
   * when `signal` fires.
   */
  async *observe(
    options: { readonly signal?: AbortSignal } = {},
  ): AsyncGenerator<Leader, void, undefined> {
    const { signal = new AbortController().signal } = options;
    const prefix = `${this.#name}/`;
    let told: KeyValue | undefined;
    for (;;) {
      const { kv, platform } = this.#client;
      // The caller's signal has any reason; `within` makes it an EtcdError.
      const { header, kvs } = await within({ platform, signal }, (own) =>
        retry(platform, own, (attempt) => kv.range(prefix, { ...FIRST, signal: attempt })),
      );
      const leader = kvs[0];
      const after = { startRevision: header.revision + 1, signal };
      if (leader === undefined) {
        const puts = this.#changes(prefix, { ...after, prefix: true, without: ["delete"] });
        await puts.next();
        await puts.return();
        continue;
      }
      if (!isSame(leader, told)) yield { header, kv: leader };
      told = leader;
      for await (const change of this.#changes(leader.key, after)) {
        told = change.kv;
        yield change;
      }
    }
  }

  /** The puts, until a key is deleted or the history is compacted. */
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

/** A won election, until it is resigned or its session is over. */
export class Leadership implements AsyncDisposable {
  readonly #place: Place;

  constructor(place: Place) {
    this.#place = place;
  }

  /** The key in the cluster that makes this session the leader. */
  get key(): string {
    return this.#place.key;
  }

  /** The fencing token: larger than that of every leader before. */
  get revision(): number {
    return this.#place.revision;
  }

  /** Fires when the session is over and the leadership with it. */
  get signal(): AbortSignal {
    return this.#place.session.signal;
  }

  /** For `txn().if(…)`: the transaction is made only if we still lead. */
  isLeader(): Condition {
    return this.#place.isHeld();
  }

  /**
   * Changes the value that observers see. Rejects with NotOwnerError when this session leads no
   * more.
   */
  async proclaim(value: Bytes, options: CallOptions = {}): Promise<void> {
    const { client, session } = this.#place;
    const limits = { ...options, platform: client.platform, over: session.signal };
    await within(limits, (signal) => this.#place.put(value, signal));
  }

  /** Lets others lead; resolves when they can. It may be called twice. */
  resign(): Promise<void> {
    return this.#place.leave();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.resign();
  }
}

function isSame(one: KeyValue, other: KeyValue | undefined): boolean {
  return one.createRevision === other?.createRevision && one.modRevision === other.modRevision;
}
