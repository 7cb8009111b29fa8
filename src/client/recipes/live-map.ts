import { byteText } from "../../base/text.ts";
import { integer, oneOf, toBytes, wrongType } from "../arguments.ts";
import { jsonBytes } from "../json.ts";
import type { CallOptions } from "../transport/channel.ts";
import { checkLimitOptions, limitOptionsOf } from "../transport/options.ts";
import { orAborted, waitingFor, within } from "../transport/within.ts";
import type { KeyValue } from "../types.ts";
import type { ClientView } from "../view.ts";
import { applySchema, checkSchema, type StandardSchema } from "./config-fields.ts";
import { type Snapshot, type Source, timedRead } from "./follow.ts";
import { type BackgroundOptions, Follower, withSeparator } from "./live.ts";
import { frozenCopy, type Immutable, parseExactJson } from "./values.ts";

/** How `LiveMap.open` reads values. `timeoutMs` and `signal` limit only the first read. */
export interface LiveMapOptions<T> extends BackgroundOptions, CallOptions {
  /** A synchronous Standard Schema of one value. Without it, the type of values is not checked. */
  readonly schema?: StandardSchema<unknown, T>;
  /** Values are plain text instead of JSON. */
  readonly text?: boolean;
}

/** A change of one key. `undefined` means that the key is not in the map. */
export interface MapChange<T> {
  readonly key: string;
  readonly value: Immutable<T> | undefined;
  readonly previous: Immutable<T> | undefined;
}

type Listener<T> = (changes: readonly MapChange<T>[]) => void;
/** The keys that have arrived and are not shown yet. Null is a deletion. */
type Updates = Map<string, KeyValue | null>;

/**
 * A read-only `Map` of the keys under a prefix, which a watch keeps up to date. Its keys are the
 * text after the prefix, in no particular order, and its values are deeply frozen. A key with an
 * invalid value is left out, reported to `onError`, and listed in `invalid`.
 *
 * Invariant: it equals the store at `revision`, so no transaction is seen in part.
 */
export class LiveMap<T = unknown> extends Follower implements ReadonlyMap<string, Immutable<T>> {
  readonly #client: ClientView;
  readonly #prefix: string;
  readonly #options: LiveMapOptions<T>;
  readonly #values = new Map<string, Immutable<T>>();
  readonly #invalid = new Map<string, Error>();
  /** The text of every key, to find what a reread has changed. Null if it is not UTF-8. */
  readonly #stored = new Map<string, string | null>();
  readonly #listeners = new Set<Listener<T>>();
  /** The revision that each caller of `waitFor` needs, by the function that wakes it. */
  readonly #waiters = new Map<() => void, number>();
  #revision = 0;

  private constructor(client: ClientView, prefix: string, options: LiveMapOptions<T>) {
    super(client, { recipe: "LiveMap", key: prefix }, options);
    this.#client = client;
    this.#prefix = prefix;
    this.#options = options;
  }

  /**
   * Reads the keys under `prefix` and follows them. A slash is added to `prefix`, unless it is
   * empty or ends in one of the separators `/ . : _ -`.
   * @example
   * ```ts
   * const users = await LiveMap.open(client, "users/", { schema: z.object({ name: z.string() }) });
   * console.log(users.get("ann")?.name); // follows the key "users/ann"
   * ```
   */
  static open(
    client: ClientView,
    prefix: string,
    options: LiveMapOptions<never> & { readonly text: true; readonly schema?: undefined },
  ): Promise<LiveMap<string>>;
  /** Like `open` with `text`, but values are JSON, or the output of `schema`. */
  static open<T = unknown>(
    client: ClientView,
    prefix: string,
    options?: LiveMapOptions<T>,
  ): Promise<LiveMap<T>>;
  static async open(
    client: ClientView,
    prefix: string,
    options: LiveMapOptions<unknown> = {},
  ): Promise<unknown> {
    const call = limitOptionsOf(options, { schema: "other", text: "boolean", onError: "function" });
    checkSchema(options.schema);
    const source = updatesUnder(client, withSeparator(prefix));
    const first = await timedRead(client, source, call);
    const map = new LiveMap(client, source.prefix, options);
    map.#show(first);
    map.follow(source, first, {
      onChange: (snapshot) => map.#show(snapshot),
      onProgress: (revision) => map.#advance(revision),
    });
    return map;
  }

  /** The revision of the store that the map shows. */
  get revision(): number {
    return this.#revision;
  }

  /** The keys that are left out because they are invalid, each with the reason. */
  get invalid(): ReadonlyMap<string, Error> {
    return this.#invalid;
  }

  get size(): number {
    return this.#values.size;
  }

  get(key: string): Immutable<T> | undefined {
    return this.#values.get(key);
  }

  has(key: string): boolean {
    return this.#values.has(key);
  }

  keys(): MapIterator<string> {
    return this.#values.keys();
  }

  values(): MapIterator<Immutable<T>> {
    return this.#values.values();
  }

  entries(): MapIterator<[string, Immutable<T>]> {
    return this.#values.entries();
  }

  [Symbol.iterator](): MapIterator<[string, Immutable<T>]> {
    return this.entries();
  }

  forEach(visit: (value: Immutable<T>, key: string, map: this) => void, thisArg?: unknown): void {
    for (const [key, value] of this.#values) visit.call(thisArg, value, key, this);
  }

  /**
   * Calls `listener` right after the map has changed, with one entry for each changed key. A call
   * covers one or more whole transactions, or all differences after an outage or a restore.
   * An exception in a listener becomes an uncaught exception.
   */
  on(event: "change", listener: Listener<T>): this {
    if (typeof listener !== "function") throw wrongType("listener", "a function", listener);
    oneOf({ change: this.#listeners }, event, "event").add(listener);
    return this;
  }

  /** Removes a listener. */
  off(event: "change", listener: Listener<T>): this {
    oneOf({ change: this.#listeners }, event, "event").delete(listener);
    return this;
  }

  /**
   * Resolves once the map shows `revision` or a later one. To read your own write, pass its
   * `header.revision`. A revision that changed no key of the map can take a few seconds. There is
   * no default timeout. Rejects with `Canceled` if the map is closed first.
   */
  async waitFor(revision: number, options: CallOptions = {}): Promise<void> {
    checkLimitOptions(options);
    if (integer(revision, "revision") <= this.#revision) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const limits = {
      ...options,
      platform: this.#client.platform,
      parent: this.closed,
      explain: waitingFor(`revision ${revision}`, this.#client),
      call: "LiveMap.waitFor",
      key: this.#prefix,
    };
    this.#waiters.set(resolve, revision);
    try {
      await within(limits, (signal) => orAborted(promise, signal));
    } finally {
      this.#waiters.delete(resolve);
    }
  }

  #show({ state: updates, revision, askedAtMs }: Snapshot<Updates>): void {
    const isWholeRead = askedAtMs !== undefined;
    if (isWholeRead) {
      for (const key of this.#stored.keys()) if (!updates.has(key)) updates.set(key, null);
    }
    const changes: MapChange<T>[] = [];
    for (const [key, kv] of updates) {
      const previous = this.get(key);
      this.#store(key, kv);
      const value = this.get(key);
      if (!Object.is(value, previous)) changes.push({ key, value, previous });
    }
    updates.clear();
    this.#advance(revision);
    if (changes.length === 0) return;
    for (const listener of [...this.#listeners]) {
      try {
        listener(changes);
      } catch (error) {
        this.#client.platform.defer(() => {
          throw error;
        });
      }
    }
  }

  #store(key: string, kv: KeyValue | null): void {
    if (kv === null) {
      for (const map of [this.#stored, this.#values, this.#invalid]) map.delete(key);
      return;
    }
    const decoded = jsonBytes(kv.value);
    const text = typeof decoded === "string" ? decoded : null;
    if (this.#stored.get(key) === text) return;
    this.#stored.set(key, text);
    try {
      this.#values.set(key, this.#parse(key, kv, text));
      this.#invalid.delete(key);
    } catch (error) {
      this.#values.delete(key);
      this.#invalid.set(key, this.report(error));
    }
  }

  #parse(key: string, kv: KeyValue, text: string | null): Immutable<T> {
    const name = this.#prefix + key;
    if (!key.isWellFormed()) throw new TypeError(`the key "${kv.keyText()}" is not valid UTF-8`);
    if (text === null) throw new TypeError(`the value of "${name}" is not valid UTF-8`);
    const { schema, text: isText = false } = this.#options;
    const input = isText ? text : parseExactJson(text, name);
    const value = schema === undefined ? input : applySchema(schema, input, name);
    return frozenCopy(value) as Immutable<T>;
  }

  #advance(revision: number): void {
    this.#revision = revision;
    for (const [wake, wanted] of this.#waiters) if (wanted <= revision) wake();
  }
}

function updatesUnder(client: ClientView, prefix: string): Source<Updates> {
  const prefixBytes = toBytes(prefix).length;
  const nameOf = (kv: KeyValue): string => {
    const bytes = kv.key.subarray(prefixBytes);
    const name = jsonBytes(bytes);
    // No valid text begins with a lone surrogate, so this name is no other key's.
    return typeof name === "string" ? name : `\udc00${byteText(bytes)}`;
  };
  return {
    prefix,
    async read(options) {
      const { header, kvs } = await client.kv.range(prefix, { ...options, prefix: true });
      return { state: new Map(kvs.map((kv) => [nameOf(kv), kv])), revision: header.revision };
    },
    apply(updates, { type, kv }) {
      updates.set(nameOf(kv), type === "put" ? kv : null);
      return true;
    },
  };
}
