/** How `Config` stores its fields, and how it turns stored fields into a valid configuration. */
import { REDACTED, redactUrls } from "../../base/secrets.ts";
import { trimAscii } from "../../base/text.ts";
import { describe, jsonText, toBytes, wrongType } from "../arguments.ts";
import { jsonBytes } from "../json.ts";
import { exactJson, frozenCopy, parseExactJson } from "./values.ts";

/** Text that begins like this is taken for JSON with a mistake. `[::1]:80` is an address. */
const JSON_START = /^[\t-\r ]*(["{\ufeff]|\[(?![\da-f]*:))/i;
const NUMBER = String.raw`(\d[\d,_]*(\.\d*)?|\.\d+)`;
const AMOUNT = `[+-]?(${NUMBER}|(${NUMBER} ?([num]s|[shd%]|[kmgt]i?b?))+)`;
/** Text that was probably meant as a number, a boolean or null, such as `30s` or `False`. */
const MISTYPED = new RegExp(`^(${AMOUNT}|true|false|yes|no|on|off|none|null|nil|)$`, "i");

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
    checkSchema(schema);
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
    const text = isText ? (value as string) : exactJson(value, name);
    const isAmbiguous = this.schema !== undefined && isUntyped(fallback) && isLossy(value, text);
    return toBytes(isAmbiguous ? numberText(value as number) : text, name);
  }

  /** The frozen configuration with these stored values. @throws if it is invalid. */
  parse(stored: ReadonlyMap<string, Uint8Array>, writing?: Writing): object {
    const input = new Map(this.defaults);
    const retries = new Map<string, unknown>();
    const refused = new Map<string, string>();
    for (const [field, bytes] of stored) {
      if (this.schema === undefined && !this.defaults.has(field)) continue;
      const isOpen = this.schema !== undefined && isUntyped(this.defaults.get(field));
      try {
        input.set(field, this.#decode(field, bytes));
      } catch (error) {
        // JSON would round a number in it, but the schema may accept it as text.
        if (isOpen && error instanceof RangeError) {
          refused.set(field, error.message);
          input.set(field, textOf(bytes));
          continue;
        }
        if (writing === undefined) throw error;
        input.set(field, Reflect.get(writing.lastGood, field));
      }
      const mayBeText = typeof input.get(field) !== "string" && !writing?.changed.includes(field);
      if (!mayBeText) continue;
      const value = input.get(field);
      const text = textOf(bytes);
      const isTextFirst = isOpen && isLossy(value, text);
      if (isTextFirst) input.set(field, text);
      retries.set(field, isTextFirst ? value : text);
    }
    const config = frozenCopy(this.#applySchema(input, retries, refused));
    checkVerdict(synchronous("validate", this.validate?.(config as never)), config);
    return config;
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
    if (isUntyped(fallback) && mayBeText && readsAsText(text)) {
      if (this.schema !== undefined || !MISTYPED.test(trimAscii(text))) return text;
      throw new SyntaxError(`${name} is not JSON; if it is meant as text, put it in double quotes`);
    }
    const value = parseExactJson(text, key);
    checkKind(name, value, fallback, kindOf);
    return value;
  }

  /**
   * A Standard Schema does not tell its types, and a stored `1234` may be a port or a PIN. So a
   * field that the schema refuses gets a second chance with its other reading, in `retries`.
   * `refused` has the reason why the first reading of a field has failed.
   */
  #applySchema(
    input: Map<string, unknown>,
    retries: Map<string, unknown>,
    refused: Map<string, string>,
  ): object {
    if (this.schema === undefined) return Object.fromEntries(input);
    for (;;) {
      const given = Object.fromEntries([...input].filter(([, value]) => value !== undefined));
      const verdict = synchronous("schema", this.schema["~standard"].validate(given));
      if (verdict.issues === undefined) {
        if (kindOf(verdict.value) === "an object") return verdict.value as object;
        throw wrongType("the output of the schema", "an object", verdict.value);
      }
      const issues = Array.from(verdict.issues, ({ message, path }) => {
        const names = namesOf(path);
        const field = names[0] ?? "";
        const place = `"${this.#prefix}${names.join(".")}"`;
        return { field, place, message: withoutValues(message, given[field] ?? given) };
      });
      const retried = issues.find(({ field }) => retries.has(field));
      if (retried === undefined) {
        const reasons = issues.map(({ field, place, message }) =>
          refused.has(field) ? `${refused.get(field)} (or: ${message})` : `${place}: ${message}`,
        );
        throw new RangeError(`the schema refused the configuration: ${reasons.join("; ")}`);
      }
      refused.set(retried.field, `${retried.place}: ${retried.message}`);
      input.set(retried.field, retries.get(retried.field));
      retries.delete(retried.field);
    }
  }
}

/** @throws TypeError unless `schema` is a Standard Schema or undefined. */
export function checkSchema(schema: StandardSchema | undefined): void {
  if (schema === undefined || typeof schema?.["~standard"]?.validate === "function") return;
  throw wrongType("schema", "a Standard Schema, such as one of zod", schema);
}

/** The output of `schema` for the value of `key`. @throws RangeError if it refuses the value. */
export function applySchema(schema: StandardSchema, value: unknown, key: string): unknown {
  const verdict = synchronous("schema", schema["~standard"].validate(value));
  if (verdict.issues === undefined) return verdict.value;
  const reasons = Array.from(verdict.issues, ({ message, path }) => {
    const place = namesOf(path).join(".");
    return `${place && `${place}: `}${withoutValues(message, value)}`;
  });
  throw new RangeError(`the schema refused the value of "${key}": ${reasons.join("; ")}`);
}

function namesOf(path: Issue["path"] = []): string[] {
  return Array.from(path, (step) => String(typeof step === "object" ? step.key : step));
}

/** @throws unless `verdict`, the result of `validate`, accepts the configuration. */
function checkVerdict(verdict: unknown, config: object): void {
  if (verdict === true || verdict === undefined) return;
  if (verdict === false || (typeof verdict === "string" && verdict !== "")) {
    const reason = verdict === false ? "" : `: ${withoutValues(verdict, config)}`;
    throw new RangeError(`validate refused the configuration${reason} (to accept, return nothing)`);
  }
  throw new TypeError(
    `validate returned ${verdict === "" ? "an empty string" : kindOf(verdict)}; return true or ` +
      "nothing to accept, and false or a message to refuse, or use the option schema",
  );
}

/** Schema libraries quote what they refuse, and a configuration holds secrets. */
function withoutValues(message: string, value: unknown): string {
  const hide = (text: string, part: unknown): string => {
    if (typeof part === "object") return Object.values(part ?? {}).reduce<string>(hide, text);
    if (typeof part !== "string") return text;
    return text.replaceAll(JSON.stringify(part), REDACTED).replaceAll(`"${part}"`, REDACTED);
  };
  // Valibot and arktype end with the value, which the schema may have transformed by then.
  const cut = message.replace(/(received |\(was )["\d{[-].*?(\)?)$/is, `$1${REDACTED}$2`);
  return redactUrls(hide(cut, value));
}

/** Beyond 2^53 it has an exponent, because plain digits there may be a 64-bit id. */
function numberText(value: number): string {
  if (Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  return exactJson(value);
}

/** True if `value` is a number that does not give `text` back, like that of `1.10`. */
function isLossy(value: unknown, text: string | Uint8Array): boolean {
  if (typeof value !== "number" || typeof text !== "string") return false;
  return numberText(value) !== trimAscii(text);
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

function checkKind(name: string, value: unknown, fallback: unknown, show = describe): void {
  if (isUntyped(fallback) || kindOf(value) === kindOf(fallback)) return;
  // A default of Infinity is a number too.
  if (typeof fallback === "number" && Number.isFinite(value)) return;
  const expected = typeof fallback === "number" ? "a number" : kindOf(fallback);
  throw new TypeError(`${name} must be ${expected}, but is ${show(value)}`);
}

function kindOf(value: unknown): string {
  // JSON would turn NaN and Infinity into null.
  if (value === null || (typeof value === "number" && !Number.isFinite(value))) return "null";
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}
