/** How `Config` stores its fields, and how it turns stored fields into a valid configuration. */
import { describe, jsonText, toBytes, wrongType } from "../arguments.ts";
import { jsonBytes } from "../json.ts";
import { parseJson } from "../key-value.ts";
import { exactJson, frozenCopy } from "./values.ts";
import { refusalOf } from "./verdict.ts";

/** Text that begins like this is taken for JSON with a mistake. `[::1]:80` is an address. */
const JSON_START = /^[\t-\r ]*(["{\ufeff]|\[(?![\da-f]*:))/i;

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Verdict<T> =
  | { readonly value: T; readonly issues?: undefined }
  | { readonly issues: readonly Issue[] };

/** A schema of zod, valibot, arktype or any other library that follows standardschema.dev. */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Verdict<Output> | Promise<Verdict<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** The options of `Config.open` that say what a valid configuration is. */
export interface FieldRules {
  readonly defaults?: object;
  readonly schema?: StandardSchema;
  readonly validate?: (config: never) => unknown;
}

/** What `Config.set` knows in addition to the stored values. */
interface Writing {
  /** The schema must accept these fields as they were given, and not merely as text. */
  readonly changed: readonly string[];
  /** An unreadable field counts with its value here, so that each can be repaired alone. */
  readonly lastGood: object;
}

/** The codec and the validation that readers and writers of one configuration share. */
export class ConfigFields {
  readonly defaults: ReadonlyMap<string, unknown>;
  readonly schema: StandardSchema | undefined;
  readonly validate: FieldRules["validate"];
  readonly #prefix: string;

  constructor(prefix: string, rules: FieldRules) {
    const { schema, defaults = schema && {} } = rules;
    if (schema !== undefined && typeof schema?.["~standard"]?.validate !== "function") {
      throw wrongType("schema", "a Standard Schema, such as one of zod", schema);
    }
    if (kindOf(defaults) !== "an object") throw wrongType("defaults", "an object", defaults);
    jsonText(defaults, "defaults");
    this.defaults = new Map(Object.entries(frozenCopy({ ...defaults })));
    this.schema = schema;
    this.validate = rules.validate;
    this.#prefix = prefix;
  }

  /** The bytes to store; null to delete the key. @throws TypeError if they would not read back. */
  encode(field: string, value: unknown): Uint8Array | null {
    const hasDefault = this.defaults.has(field);
    if (!hasDefault && this.schema === undefined) {
      throw new TypeError(`${describe(field)} is not a field; add it to the defaults`);
    }
    if (value === undefined) return null;
    const name = `the value of "${this.#prefix}${field}"`;
    const fallback = this.defaults.get(field);
    checkKind(name, value, fallback);
    const isText = hasDefault ? typeof fallback === "string" : readsAsText(value);
    return toBytes(isText ? (value as string) : exactJson(value, name), name);
  }

  /** The frozen configuration with these stored values. @throws if it is invalid. */
  parse(stored: ReadonlyMap<string, Uint8Array>, writing?: Writing): object {
    const input = new Map(this.defaults);
    const texts = new Map<string, unknown>();
    for (const [field, bytes] of stored) {
      if (this.schema === undefined && !this.defaults.has(field)) continue;
      try {
        input.set(field, this.#decode(field, bytes));
      } catch (error) {
        if (writing === undefined) throw error;
        input.set(field, Reflect.get(writing.lastGood, field));
      }
      const mayBeText = typeof input.get(field) !== "string" && !writing?.changed.includes(field);
      if (mayBeText) texts.set(field, textOf(bytes));
    }
    const config = frozenCopy(this.#applySchema(input, texts));
    const refusal = refusalOf(synchronous("validate", this.validate?.(config as never)), config);
    if (refusal === null) return config;
    throw new RangeError(`validate refused the configuration${refusal && `: ${refusal}`}`);
  }

  #decode(field: string, bytes: Uint8Array): unknown {
    const key = this.#prefix + field;
    const name = `the value of "${key}"`;
    const fallback = this.defaults.get(field);
    const text = textOf(bytes);
    if (typeof text !== "string") {
      // Only the schema knows whether this key is a field at all.
      if (!this.defaults.has(field)) return text;
      throw new TypeError(`${name} is not valid UTF-8`);
    }
    if (typeof fallback === "string") return text;
    const mayBeText = this.schema !== undefined || !JSON_START.test(text);
    if (isUntyped(fallback) && mayBeText && readsAsText(text)) return text;
    const value = parseJson(bytes, toBytes(key));
    checkKind(name, value, fallback);
    return value;
  }

  /**
   * A Standard Schema does not tell its types, and a stored `1234` may be a port or a PIN. So a
   * field that the schema refuses as JSON gets a second chance with its entry in `texts`.
   */
  #applySchema(input: Map<string, unknown>, texts: Map<string, unknown>): object {
    if (this.schema === undefined) return Object.fromEntries(input);
    const asJson = new Map<string, string>();
    for (;;) {
      const given = Object.fromEntries([...input].filter(([, value]) => value !== undefined));
      const verdict = synchronous("schema", this.schema["~standard"].validate(given));
      if (verdict.issues === undefined) {
        if (kindOf(verdict.value) === "an object") return verdict.value as object;
        throw wrongType("the output of the schema", "an object", verdict.value);
      }
      const issues = Array.from(verdict.issues, ({ message, path = [] }) => {
        const names = Array.from(path, (step) =>
          String(typeof step === "object" ? step.key : step),
        );
        return { field: names[0] ?? "", place: `"${this.#prefix}${names.join(".")}"`, message };
      });
      const retried = issues.find(({ field }) => texts.has(field));
      if (retried === undefined) {
        const reasons = issues.map(({ field, place, message }) =>
          asJson.has(field) ? `${asJson.get(field)} (as text: ${message})` : `${place}: ${message}`,
        );
        throw new RangeError(`the schema refused the configuration: ${reasons.join("; ")}`);
      }
      asJson.set(retried.field, `${retried.place}: ${retried.message}`);
      input.set(retried.field, texts.get(retried.field));
      texts.delete(retried.field);
    }
  }
}

/** The text of `bytes`, or the bytes themselves if they are not UTF-8. */
function textOf(bytes: Uint8Array): string | Uint8Array {
  const text = jsonBytes(bytes);
  return typeof text === "string" ? text : bytes;
}

/** True for a string that needs no quotes, because it cannot be mistaken for JSON. */
function readsAsText(value: unknown): boolean {
  if (typeof value !== "string" || !value.isWellFormed()) return false;
  try {
    JSON.parse(value);
    return false;
  } catch {
    return true;
  }
}

function synchronous<T>(name: string, result: T | Promise<T>): T {
  if (typeof (result as Promise<T> | null)?.then !== "function") return result as T;
  // Its verdict would come too late, and a rejection would end the process.
  Promise.resolve(result).catch(() => {});
  throw new TypeError(`${name} must be synchronous, but returned a promise`);
}

/** A default of null or undefined says nothing about the type, and allows any JSON value. */
function isUntyped(fallback: unknown): boolean {
  return fallback === null || fallback === undefined;
}

function checkKind(name: string, value: unknown, fallback: unknown): void {
  if (isUntyped(fallback) || kindOf(value) === kindOf(fallback)) return;
  // A default of Infinity is a number too.
  if (typeof fallback === "number" && Number.isFinite(value)) return;
  throw wrongType(name, typeof fallback === "number" ? "a number" : kindOf(fallback), value);
}

function kindOf(value: unknown): string {
  // JSON would turn NaN and Infinity into null.
  if (value === null || (typeof value === "number" && !Number.isFinite(value))) return "null";
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}
