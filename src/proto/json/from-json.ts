/** Converts JSON directly to the protobuf wire format, with the rules and errors of protojson. */
import { byteBuffer, lossyText, trimAscii } from "../../base/text.ts";
import type { Sliced } from "../../base/sliced.ts";
import { VARINT_BYTES_MAX, varintSize, writeVarint, writeVarint64 } from "../../base/varint.ts";
import { messageDescriptors } from "../gen/descriptors.ts";
import { fromBase64 } from "./base64.ts";
import type { FieldDescriptor, MessageDescriptor } from "./descriptor.ts";
import { JsonError } from "./parse.ts";

/** Maximum length of a number literal; far more than any 64-bit integer needs. */
const NUMBER_TEXT_MAX = 400;
/** Characters converted between two pauses: about 0.3 ms if all tokens are tiny. */
const SLICE_CHARACTERS = 4096;
/** An error quotes at most this much of a token, so that error responses stay small. */
const QUOTED_CHARACTERS_MAX = 1024;

const WIRE_LENGTH_DELIMITED = 2;
const STRICT_UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Lowest and highest value of each kind of integer. */
const RANGES = {
  uint64: [0n, (1n << 64n) - 1n],
  int64: [-(1n << 63n), (1n << 63n) - 1n],
  uint32: [0n, (1n << 32n) - 1n],
  int32: [-(1n << 31n), (1n << 31n) - 1n],
  enum: [-(1n << 31n), (1n << 31n) - 1n],
} as const;

/**
 * Encodes one JSON value as a message. Accepts .proto and lowerCamelCase names, integers as numbers
 * or strings, both base64 alphabets, and enums by name or number. Ignores null. Also ignores
 * unknown fields, except in a transaction, and unknown enum names, except in a comparison.
 * @param json A value that `JsonScanner` has accepted, with one character per byte (Latin-1).
 * @throws JsonError for a field or oneof that is set twice, a wrong type, or a number out of range.
 */
export function fromJson(descriptor: MessageDescriptor, json: string): Sliced<Uint8Array> {
  return new Converter(trimAscii(json)).convert(descriptor);
}

/** The tokens of valid JSON, without commas and colons. */
class Tokens {
  /** The current token as it is written. */
  raw = "";
  /** Its value if it is a string, otherwise null. */
  string: string | null = null;
  /** The offset after the current token. */
  end = 0;
  readonly #json: string;

  constructor(json: string) {
    this.#json = json;
  }

  /** Advances to the next token and returns its text. */
  next(): string {
    const json = this.#json;
    let start = this.end;
    while (isSeparator(json[start]!)) start++;
    const first = json[start]!;
    let end = start + 1;
    if (first === '"') end = endOfString(json, end);
    else if (!isBracket(first)) {
      while (end < json.length && !isSeparator(json[end]!) && !isBracket(json[end]!)) end++;
    }
    this.end = end;
    this.raw = json.slice(start, end);
    this.string = first === '"' ? this.#unquote() : null;
    return this.raw;
  }

  /** The current token, for an error message. */
  get quoted(): string {
    return lossyText(this.raw.slice(0, QUOTED_CHARACTERS_MAX));
  }

  /** An error at `offset`, by default at the current token. */
  error(text: string, prefix = "", offset = this.end - this.raw.length): JsonError {
    let line = 1;
    let column = 1;
    for (let at = 0; at < offset; at++) {
      const code = this.#json.charCodeAt(at);
      if (code === 0x0a) line++;
      // UTF-8 continuation bytes do not count as columns.
      column = code === 0x0a ? 1 : column + Number(code >> 6 !== 2);
    }
    return new JsonError(`proto: ${prefix}(line ${line}:${column}): ${text}`);
  }

  /** @throws JsonError unless the current token is `bracket`. */
  expect(bracket: string): void {
    if (this.raw !== bracket) throw this.#syntaxError(`unexpected token ${this.quoted}`);
  }

  #syntaxError(text: string): JsonError {
    return this.error(text, "syntax error ");
  }

  #unquote(): string {
    if (!/[\\\x80-\xff]/.test(this.raw)) return this.raw.slice(1, -1);
    let literal: string;
    try {
      literal = STRICT_UTF8.decode(byteBuffer(this.raw));
    } catch {
      throw this.#syntaxError("invalid UTF-8 in string");
    }
    const value = JSON.parse(literal) as string;
    if (!value.isWellFormed()) throw this.#syntaxError("unpaired surrogate in string");
    return value;
  }
}

function isSeparator(char: string): boolean {
  return char === "," || char === ":" || char.charCodeAt(0) <= 0x20;
}

function isBracket(char: string): boolean {
  return char === "{" || char === "}" || char === "[" || char === "]";
}

/** The offset after the closing quote of a string whose content begins at `start`. */
function endOfString(json: string, start: number): number {
  let at = json.indexOf('"', start);
  if (json[at - 1] !== "\\") return at + 1;
  for (at = start; json[at] !== '"'; at++) if (json[at] === "\\") at++;
  return at + 1;
}

/** Writes fields in the order of the input. Each method starts at the first token of its value. */
class Converter {
  readonly #tokens: Tokens;
  #bytes: Buffer;
  #length = 0;
  #pauseAt = SLICE_CHARACTERS;

  constructor(json: string) {
    this.#tokens = new Tokens(json);
    this.#bytes = Buffer.allocUnsafe(json.length + 2 * VARINT_BYTES_MAX);
  }

  *convert(descriptor: MessageDescriptor): Sliced<Uint8Array> {
    this.#tokens.next();
    yield* this.#message(descriptor);
    // Not a Buffer, whose `slice` would not copy.
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset, this.#length);
  }

  *#message(descriptor: MessageDescriptor): Sliced<void> {
    const tokens = this.#tokens;
    tokens.expect("{");
    const seen: (FieldDescriptor | string)[] = [];
    while (tokens.next() !== "}") {
      if (this.#isPauseDue()) yield;
      const { string: name, raw, end } = tokens;
      const field = descriptor.find((each) => each.name === name || each.jsonName === name);
      if (field === undefined) {
        // With a misspelt "compare", the writes would run unconditionally.
        if (descriptor === messageDescriptors["etcdserverpb.TxnRequest"]) {
          const fields = "a transaction has only compare, success and failure";
          throw tokens.error(`unknown field ${tokens.quoted}; ${fields}`);
        }
        yield* this.#skipNextValue();
        continue;
      }
      if (seen.includes(field)) throw tokens.error(`duplicate field ${raw}`);
      seen.push(field);
      if (tokens.next() === "null") continue;
      if (field.oneof !== undefined) {
        const text = `error parsing ${raw}, oneof ${field.oneof} is already set`;
        if (seen.includes(field.oneof)) throw tokens.error(text, "", end - raw.length);
        seen.push(field.oneof);
      }
      if (field.repeated) yield* this.#list(field);
      else if (field.kind === "message") yield* this.#nested(field);
      else this.#scalar(field);
    }
  }

  *#list(field: FieldDescriptor): Sliced<void> {
    this.#tokens.expect("[");
    while (this.#tokens.next() !== "]") {
      if (this.#isPauseDue()) yield;
      if (field.kind === "message") yield* this.#nested(field);
      else this.#scalar(field);
    }
  }

  /** Leaves one byte for the length, and moves the content if the length needs more. */
  *#nested(field: FieldDescriptor): Sliced<void> {
    this.#varint(field.number * 8 + WIRE_LENGTH_DELIMITED);
    this.#varint(0);
    const start = this.#length;
    yield* this.#message(messageDescriptors[field.message!]!);
    const size = this.#length - start;
    const shift = varintSize(size) - 1;
    this.#reserve(shift);
    if (shift > 0) this.#bytes.copyWithin(start + shift, start, this.#length);
    this.#length = writeVarint(size, this.#bytes, start - 1) + size;
    if (size > SLICE_CHARACTERS) yield;
  }

  *#skipNextValue(): Sliced<void> {
    let depth = 0;
    do {
      const token = this.#tokens.next();
      if (token === "{" || token === "[") depth++;
      else if (token === "}" || token === "]") depth--;
      if (this.#isPauseDue()) yield;
    } while (depth > 0);
  }

  #scalar(field: FieldDescriptor): void {
    const tokens = this.#tokens;
    const value = scalarOf(field, tokens);
    // A misspelt `result` or `target` would make another comparison decide the transaction.
    if (value === null && !messageDescriptors["etcdserverpb.Compare"].includes(field)) return;
    if (value === undefined || value === null) {
      throw tokens.error(
        `invalid value for ${field.kind} field ${field.jsonName}: ${tokens.quoted}`,
      );
    }
    const isZero = typeof value === "bigint" ? value === 0n : value.length === 0;
    if (isZero && !field.repeated && field.oneof === undefined) return;
    if (typeof value === "bigint") {
      this.#varint(field.number * 8);
      this.#reserve(VARINT_BYTES_MAX);
      this.#length = writeVarint64(value, this.#bytes, this.#length);
      return;
    }
    this.#varint(field.number * 8 + WIRE_LENGTH_DELIMITED);
    this.#varint(value.length);
    this.#reserve(value.length);
    this.#bytes.set(value, this.#length);
    this.#length += value.length;
  }

  #varint(value: number): void {
    this.#reserve(VARINT_BYTES_MAX);
    this.#length = writeVarint(value, this.#bytes, this.#length);
  }

  #reserve(count: number): void {
    const needed = this.#length + count;
    if (needed > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * needed);
  }

  #isPauseDue(): boolean {
    if (this.#tokens.end < this.#pauseAt) return false;
    this.#pauseAt = this.#tokens.end + SLICE_CHARACTERS;
    return true;
  }
}

/** The current token as a value of a field: undefined if invalid, null for an unknown enum name. */
function scalarOf(
  { kind, values }: FieldDescriptor,
  { raw, string }: Tokens,
): Uint8Array | bigint | null | undefined {
  if (kind === "bytes") return string === null ? undefined : fromBase64(string);
  if (kind === "string") return string === null ? undefined : Buffer.from(string);
  if (kind === "bool")
    return raw === "true" || raw === "false" ? BigInt(raw === "true") : undefined;
  if (values !== undefined && string !== null) {
    return Object.hasOwn(values, string) ? BigInt(values[string]!) : null;
  }
  const [least, most] = RANGES[kind as keyof typeof RANGES];
  const integer = integerOf(string ?? raw);
  return integer !== undefined && integer >= least && integer <= most ? integer : undefined;
}

/** The integer that a JSON number stands for, also when written as `1.50e1`. */
function integerOf(text: string): bigint | undefined {
  const parts = /^(-?)(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/.exec(text);
  if (parts === null || text.length > NUMBER_TEXT_MAX) return undefined;
  const [, sign, whole, fraction = "", exponent = "0"] = parts;
  const digits = `${whole}${fraction}`.replace(/^0+/, "");
  if (digits === "") return 0n;
  const zeros = Number(exponent) - fraction.length;
  if (zeros > 20) return undefined;
  const kept = zeros < 0 ? digits.slice(0, zeros) : digits;
  if (zeros < 0 && (kept === "" || /[^0]/.test(digits.slice(zeros)))) return undefined;
  const size = BigInt(kept) * 10n ** BigInt(Math.max(0, zeros));
  return sign === "-" ? -size : size;
}
