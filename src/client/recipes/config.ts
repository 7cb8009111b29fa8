import { describe } from "../arguments.ts";
import { prefixEnd } from "../keys.ts";
import { compare, ops } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import { waitingFor, within } from "../transport/within.ts";
import type { PutOptions } from "../types.ts";
import type { ClientView } from "../view.ts";
import { ConfigFields, type FieldRules, type StandardSchema } from "./config-fields.ts";
import { type Keys, keysUnder, timedRead } from "./follow.ts";
import { type BackgroundOptions, Live, type LiveStart, reporter, withSeparator } from "./live.ts";
import type { Immutable, Json } from "./values.ts";
import { limitOptionsOf, callOptionsOf } from "../transport/options.ts";

/** A wrong prefix can have any number of keys, so a message names only the first ones. */
const KEYS_NAMED_MAX = 10;

export interface ConfigOptions<T> extends BackgroundOptions, CallOptions {
  /**
   * The fields, with the values that apply while their keys do not exist. A field with a string
   * default is stored as plain text. Any other is stored as JSON, and must have its default's type.
   * A field whose default is null or undefined is optional, and takes any JSON or plain text, so
   * its type must include `string`. For an optional number or boolean, use a schema.
   * In an optional field, quote text that is empty or resembles JSON, a number or a boolean.
   */
  readonly defaults: T;
  /**
   * Accepts a configuration by returning true or nothing. Refuses it by returning false or a
   * message, or by throwing. Any other result is a TypeError: pass a library's validator as
   * `schema` instead. It is synchronous.
   */
  readonly validate?: (config: T) => boolean | string | undefined | void;
}

type OptionalNonText<T> = {
  [K in keyof T]-?: string extends T[K] ? never : T[K] extends NonNullable<T[K]> ? never : K;
}[keyof T];

/** An optional field has no default to check a stored value against, so it may get any text. */
type CheckedOptionals<T> = [OptionalNonText<T>] extends [never]
  ? unknown
  : { readonly "use a schema, or add string to the type of": OptionalNonText<T> };

export interface ConfigSchemaOptions<Input, Output> extends Omit<
  ConfigOptions<Output>,
  "defaults"
> {
  /**
   * A synchronous schema of an object. `set` takes its input, and `value` is its output. It must
   * keep the names of its fields. A stored value is read as JSON, or as plain text if the schema
   * refuses that; text comes first for a number that JSON would change, such as `1.10`. A schema
   * that never refuses, such as zod's `catch`, sees only the first reading. Misspelt keys are not
   * reported if the schema keeps undeclared ones, as arktype does without `"+": "delete"`.
   */
  readonly schema: StandardSchema<Input, Output>;
  readonly defaults?: NoInfer<Partial<Input>> & object;
}

/**
 * Typed configuration that follows the cluster. Each field is the key `PREFIX/FIELD`. An invalid
 * update is reported and ignored as a whole, until it is corrected. A key that is no field is only
 * reported: it may be misspelt, but it may also be meant for a newer version of the program.
 */
export class Config<T extends object, Input = T> extends Live<Immutable<T>> {
  readonly #client: ClientView;
  readonly #prefix: string;
  readonly #fields: ConfigFields;

  private constructor(
    client: ClientView,
    start: LiveStart<Immutable<T>>,
    fields: ConfigFields,
    options: BackgroundOptions,
  ) {
    super(client, "Config", start, options);
    this.#client = client;
    this.#prefix = start.source.prefix;
    this.#fields = fields;
  }

  /** Like `open` with `defaults`, but a Standard Schema defines the fields and their types. */
  static open<Input, Output extends object>(
    client: ClientView,
    prefix: string,
    options: ConfigSchemaOptions<Input, Output>,
  ): Promise<Config<Output, Input>>;
  /**
   * Reads the configuration and follows it. Rejects if what is stored now is invalid. A slash is
   * added to `prefix`, unless it is empty or ends in one of the separators `/ . : _ -`.
   * @example
   * ```ts
   * const config = await Config.open(client, "config/web", { defaults: { port: 8080 } });
   * console.log(config.value.port); // follows the key "config/web/port"
   * ```
   */
  static open<T extends object>(
    client: ClientView,
    prefix: string,
    options: ConfigOptions<T> & NoInfer<CheckedOptionals<T>>,
  ): Promise<Config<T>>;
  static async open(
    client: ClientView,
    prefix: string,
    options: FieldRules & BackgroundOptions & CallOptions = {},
  ): Promise<unknown> {
    const call = limitOptionsOf(options, {
      defaults: "other",
      schema: "other",
      validate: "function",
      onError: "function",
    });
    const source = keysUnder(client, withSeparator(prefix));
    const fields = new ConfigFields(source.prefix, options);
    const report = reporter(client, { recipe: "Config", key: source.prefix }, options);
    let reported = new Set<string>();
    const reportUnknown = (keys: Keys, names: string[]): void => {
      const unknown = [...keys.keys()].filter((key) => !names.includes(key) && !reported.has(key));
      reported = new Set(keys.keys());
      if (unknown.length > 0) report(unknownKeysError(unknown, source.prefix, names));
    };
    const view = (keys: Keys): object => {
      // A misspelt key may be why the configuration is invalid, but only its output shows the
      // fields of a schema.
      if (fields.schema === undefined) reportUnknown(keys, [...fields.defaults.keys()]);
      const config = fields.parse(valuesOf(keys));
      reportUnknown(keys, Object.keys(config));
      return config;
    };
    const start = { source, view, first: await timedRead(client, source, call) };
    return new Config<object>(client, start, fields, options);
  }

  /**
   * Changes fields in one transaction; `undefined` restores a field's default. With `lease`, the
   * defaults return when the lease ends. `value` follows shortly after this resolves. Rejects
   * without writing if a value would not read back, or the configuration would be invalid.
   * It validates at most 128 fields.
   */
  async set(
    changes: { readonly [K in keyof Input]?: (Immutable<Input[K]> & Json<Input[K]>) | undefined },
    options: Pick<PutOptions, "lease"> & CallOptions = {},
  ): Promise<void> {
    const call = callOptionsOf(options, { lease: "other" });
    const { lease = 0n } = options;
    const client = this.#client;
    const key = this.#prefix;
    const fields = this.#fields;
    const writes = new Map<string, Uint8Array | null>();
    for (const [field, value] of Object.entries(changes as object)) {
      writes.set(field, fields.encode(field, value));
    }
    const success = [...writes].map(([field, bytes]) =>
      bytes === null ? ops.delete(key + field) : ops.put(key + field, bytes, { lease }),
    );
    if (fields.validate === undefined && fields.schema === undefined) {
      await client.kv.runTxn({ success }, call);
      return;
    }
    const explain = waitingFor(`the configuration "${key}"`, client);
    const limits = { ...call, platform: client.platform, explain, call: "Config.set", key };
    await within(limits, async (signal) => {
      // `value` lags behind the store, even behind this object's own last change.
      for (;;) {
        const { state, revision } = await keysUnder(client, key).read({ signal });
        const unchanged = Object.keys(this.#preview(state, writes, lease !== 0n))
          .filter((field) => !writes.has(field))
          .map((field) =>
            compare.modRevision(key + field, "=", state.get(field)?.modRevision ?? 0),
          );
        if (fields.schema !== undefined) {
          // The output does not show an optional field that is absent.
          const isOld = compare.createRevision(key || "\0", "<", revision + 1);
          unchanged.push(compare.withRange(isOld, prefixEnd(key)));
        }
        if ((await client.kv.runTxn({ compare: unchanged, success }, { signal })).succeeded) return;
      }
    });
  }

  /** What readers will see after `writes`. @throws if it is invalid, now or when a lease ends. */
  #preview(keys: Keys, writes: Map<string, Uint8Array | null>, isLeased: boolean): object {
    const kept = new Map([...valuesOf(keys)].filter(([field]) => !writes.has(field)));
    const puts = [...writes].filter((write): write is [string, Uint8Array] => write[1] !== null);
    const writing = { changed: puts.map(([field]) => field), lastGood: this.value as object };
    const config = this.#fields.parse(new Map([...kept, ...puts]), writing);
    const dropped = writing.changed.find((field) => !Object.hasOwn(config, field));
    if (dropped !== undefined) {
      throw new TypeError(`${describe(dropped)} is not a field; add it to the schema`);
    }
    try {
      if (isLeased) this.#fields.parse(kept, writing);
    } catch (cause) {
      throw new RangeError(`after the end of the lease: ${(cause as Error).message}`, { cause });
    }
    return config;
  }
}

function valuesOf(keys: Keys): Map<string, Uint8Array> {
  return new Map([...keys].map(([field, { value }]) => [field, value]));
}

function unknownKeysError(names: string[], prefix: string, fields: string[]): RangeError {
  const keys = names.slice(0, KEYS_NAMED_MAX).map((name) => JSON.stringify(prefix + name));
  if (names.length > keys.length) keys.push(`and ${names.length - keys.length} more`);
  return new RangeError(`Config ignores ${keys.join(", ")}; its fields are ${fields.join(", ")}`);
}
