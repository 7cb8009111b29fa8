import type { LocalMutexes } from "./concurrency/local-mutex.ts";
import type { KeySpace } from "./key-space.ts";
import { Kv } from "./kv.ts";
import type { KeepAlives } from "./lease/keep-alives.ts";
import { Lease } from "./lease/lease.ts";
import type { ClientPlatform } from "./platform.ts";
import type { Rpc } from "./transport/rpc.ts";
import type { Bytes } from "./types.ts";
import type { WatchBatch, Watches, WatchOptions } from "./watch.ts";

/** A client, or its view of the keys below a prefix. Sessions, locks and elections take either. */
export interface ClientView {
  readonly kv: Kv;
  readonly lease: Lease;
  /** The prefix that this view adds to all keys; empty for the client itself. */
  readonly prefix: Uint8Array;
  /** The sockets and timers that the client uses. */
  readonly platform: ClientPlatform;
  /** Aborts when the client is closed. */
  readonly closed: AbortSignal;
  /** How often a connection, or the stream of renewals, came back. The store may be another now. */
  readonly reconnections: number;
  /** The last connection error of each unreachable endpoint; empty if there is none. */
  connectionErrors(): string;
  watch(key: Bytes, options?: WatchOptions): AsyncGenerator<WatchBatch, void, undefined>;
  /**
   * A view that adds `prefix` to the keys of requests and strips it from responses, in reads,
   * writes, transactions, watches and lease keys. Lease ids remain cluster-wide.
   */
  namespace(prefix: Bytes): ClientView;
}

/** What the client and all its namespaces share. */
export interface ViewParts {
  readonly rpc: Rpc;
  readonly watches: Watches;
  readonly platform: ClientPlatform;
  readonly keepAlives: KeepAlives;
  readonly turns: LocalMutexes;
  readonly closed: AbortSignal;
  reconnections(): number;
  connectionErrors(): string;
}

/** The keys below a prefix. */
export class Namespace implements ClientView {
  readonly kv: Kv;
  readonly lease: Lease;
  readonly platform: ClientPlatform;
  readonly #parts: ViewParts;
  readonly #space: KeySpace;

  constructor(parts: ViewParts, space: KeySpace) {
    const { rpc, platform } = parts;
    this.#parts = parts;
    this.#space = space;
    this.platform = platform;
    this.lease = new Lease(parts, space);
    this.kv = new Kv(rpc, this.lease, space, parts.turns);
  }

  get prefix(): Uint8Array {
    return this.#space.prefix;
  }

  get closed(): AbortSignal {
    return this.#parts.closed;
  }

  get reconnections(): number {
    return this.#parts.reconnections();
  }

  connectionErrors(): string {
    return this.#parts.connectionErrors();
  }

  watch(key: Bytes, options: WatchOptions = {}): AsyncGenerator<WatchBatch, void, undefined> {
    return this.#parts.watches.watch(key, options, this.#space);
  }

  namespace(prefix: Bytes): ClientView {
    return new Namespace(this.#parts, this.#space.below(prefix));
  }
}
