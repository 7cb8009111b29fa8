import { describe, jsonText, string, wrongType } from "../arguments.ts";
import { compare, type Op, ops } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import { waitingFor, within } from "../transport/within.ts";
import type { KeyValue, PutOptions } from "../types.ts";
import type { ClientView } from "../view.ts";
import { type Keys, keysUnder } from "./follow.ts";
import { type BackgroundOptions, Live, type LiveStart, reporter } from "./live.ts";
import { limitOptionsOf, callOptionsOf } from "../transport/options.ts";

/** A wrong prefix can have any number of keys, so a message names only the first ones. */
const KEYS_NAMED_MAX = 10;

export interface ConfigOptions<T> extends BackgroundOptions, CallOptions {
  /**
   * The fields, with the values that apply while their keys do not exist. A field with a string
   * default is stored as plain text. Any other is stored as JSON, and must have its default's type.
   */
  readonly defaults: T;
  /** Throws or returns false to refuse a configuration. It must be synchronous. */
  readonly validate?: (config: T) => unknown;
}

/**
 * Typed configuration that follows the cluster. Each field is the key `PREFIX/FIELD`. An invalid
 * update is reported and ignored as a whole, until it is corrected. A key that is no field is only
 * reported: it may be misspelt, but it may also be meant for a newer version of the program.
 */
export class Config<T extends object> extends Live<Readonly<T>> {
  readonly #client: ClientView;
  readonly #prefix: string;
  readonly #options: ConfigOptions<T>;

  private constructor(client: ClientView, start: LiveStart<T>, options: ConfigOptions<T>) {
    super(client, "Config", start, options);
    this.#client = client;
    this.#prefix = start.source.prefix;
    this.#options = options;
  }

  /**
   * Reads the configuration and follows it. Rejects if what is stored now is invalid. A slash is
   * added to `prefix`, unless it is empty or ends in one of the separators `/ . : _ -`.
   * @example
   * ```ts
   * const config = await Config.open(client, "config/web", { defaults: { port: 8080 } });
   * console.log(config.value.port); // follows the key "config/web/port"
   * ```
   */
  static async open<T extends object>(
    client: ClientView,
    prefix: string,
    options: ConfigOptions<T>,
  ): Promise<Config<T>> {
    const defaults: unknown = options?.defaults;
    if (kindOf(defaults) !== "an object") throw wrongType("defaults", "an object", defaults);
    jsonText(defaults, "defaults");
    const call = limitOptionsOf(options, {
      defaults: "other",
      validate: "function",
      onError: "function",
    });
    const hasSeparator = /(^|[/.:_-])$/.test(string(prefix, "prefix"));
    const source = keysUnder(client, hasSeparator ? prefix : `${prefix}/`);
    const report = reporter(client, { recipe: "Config", key: source.prefix }, options);
    const fields = Object.keys(options.defaults);
    let known = new Set(fields);
    const view = (keys: Keys): T => {
      const unknown = [...keys.keys()].filter((name) => !known.has(name));
      known = new Set([...fields, ...keys.keys()]);
      if (unknown.length > 0) report(unknownKeysError(unknown, source.prefix, fields));
      return parse(keys, source.prefix, options);
    };
    return new Config(client, { source, view, first: await source.read(call) }, options);
  }

  /**
   * Changes fields in one transaction; `undefined` restores a field's default. With `lease`, the
   * defaults return when the lease ends. `value` follows shortly after this resolves. Rejects
   * without writing if the stored configuration with these changes would be invalid.
   */
  async set(
    changes: { readonly [K in keyof T]?: T[K] | undefined },
    options: Pick<PutOptions, "lease"> & CallOptions = {},
  ): Promise<void> {
    const call = callOptionsOf(options, { lease: "other" });
    const defaults = this.#options.defaults as Record<string, unknown>;
    const next: Record<string, unknown> = {};
    const success = Object.entries(changes).map(([field, value]: [string, unknown]): Op => {
      const key = this.#prefix + field;
      if (!Object.hasOwn(defaults, field)) {
        throw new TypeError(`${describe(field)} is not a field; add it to the defaults`);
      }
      next[field] = value === undefined ? defaults[field] : checked(key, value, defaults[field]);
      if (value === undefined) return ops.delete(key);
      const text = typeof defaults[field] === "string" ? (value as string) : jsonText(value, key);
      return ops.put(key, text, { lease: options.lease ?? 0n });
    });
    const client = this.#client;
    if (this.#options.validate === undefined) {
      await client.kv.runTxn({ success }, call);
      return;
    }
    const key = this.#prefix;
    const explain = waitingFor(`the configuration "${key}"`, client);
    const limits = { ...call, platform: client.platform, explain, call: "Config.set", key };
    const kept = Object.keys(defaults).filter((field) => !Object.hasOwn(next, field));
    await within(limits, async (signal) => {
      // `value` lags behind the store, even behind this object's own last change.
      for (;;) {
        const { state } = await keysUnder(client, key).read({ signal });
        const stored = kept.map((field) => [field, this.#storedValue(field, state)]);
        validate({ ...Object.fromEntries(stored), ...next } as T, this.#options);
        const unchanged = kept.map((field) =>
          compare.modRevision(key + field, "=", state.get(field)?.modRevision ?? 0),
        );
        if ((await client.kv.runTxn({ compare: unchanged, success }, { signal })).succeeded) return;
      }
    });
  }

  /**
   * A field of the wrong type counts with its last good value, so that each can be repaired alone.
   */
  #storedValue(field: string, keys: Keys): unknown {
    const name = field as keyof T;
    try {
      return valueOf(this.#prefix + field, keys.get(field), this.#options.defaults[name]);
    } catch (error) {
      if (error instanceof TypeError || error instanceof SyntaxError) return this.value[name];
      throw error;
    }
  }
}

function unknownKeysError(names: string[], prefix: string, fields: string[]): RangeError {
  const keys = names.slice(0, KEYS_NAMED_MAX).map((name) => JSON.stringify(prefix + name));
  if (names.length > keys.length) keys.push(`and ${names.length - keys.length} more`);
  return new RangeError(`Config ignores ${keys.join(", ")}; its fields are ${fields.join(", ")}`);
}

function parse<T extends object>(keys: Keys, prefix: string, options: ConfigOptions<T>): T {
  const fields = Object.entries(options.defaults).map(([field, fallback]: [string, unknown]) => [
    field,
    valueOf(prefix + field, keys.get(field), fallback),
  ]);
  const config = Object.freeze(Object.fromEntries(fields)) as T;
  validate(config, options);
  return config;
}

function valueOf(key: string, kv: KeyValue | undefined, fallback: unknown): unknown {
  if (kv === undefined) return fallback;
  return typeof fallback === "string" ? kv.text() : checked(key, kv.json(), fallback);
}

function validate<T>(config: T, options: ConfigOptions<T>): void {
  const result = options.validate?.(config);
  if (result === false) throw new RangeError("validate refused the configuration");
  if (!(result instanceof Promise)) return;
  // Its verdict would come too late, and a rejection would end the process.
  result.catch(() => {});
  throw new TypeError("validate must be synchronous, but returned a promise");
}

/** A default of null or undefined says nothing about the type, and allows any JSON value. */
function checked(key: string, value: unknown, fallback: unknown): unknown {
  if (fallback === null || fallback === undefined || kindOf(value) === kindOf(fallback))
    return value;
  throw wrongType(`the value of "${key}"`, kindOf(fallback), value);
}

function kindOf(value: unknown): string {
  // JSON would turn NaN and Infinity into null.
  if (value === null || (typeof value === "number" && !Number.isFinite(value))) return "null";
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}
