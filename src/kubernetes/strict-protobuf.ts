// Reads protobuf exactly as strictly as the Go code that Kubernetes generates. A stricter reader
// would call a value damaged that the API server serves.

import { MESSAGES } from "./gen/schemas.ts";

const VARINT = 0;
const FIXED_64 = 1;
const DELIMITED = 2;
const GROUP_START = 3;
const GROUP_END = 4;
const FIXED_32 = 5;
/** Go reads no more than 64 bits of a varint. */
const VARINT_BYTES_MAX = 10;
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
/** What Go's `ParseQuantity` accepts, apart from the empty string. */
const QUANTITY = /^[+-]?\d*(\.\d*)?([numkMGTPE]|[KMGTPE]i|[eE][+-]?\d+)?$/;

/** The messages that the generated table lacks, in its notation. */
const BASIC_MESSAGES: Readonly<Record<string, string>> = {
  Envelope: "1::TypeMeta 2::bytes 3::string 4::string",
  TypeMeta: "1::string 2::string",
  Time: "1::int 2::int",
  MicroTime: "1::int 2::int",
  Quantity: "1::quantityText",
  IntOrString: "1::int 2::int 3::string",
  FieldsV1: "1::jsonText",
  RawExtension: "1::bytes",
  strings: "1::[]string",
};

interface FieldType {
  /** `[]` for a list, `{}` for a map, and empty for a single value. */
  readonly shape: string;
  readonly type: string;
}

function parseSchema(schema: string): ReadonlyMap<number, FieldType> {
  const fields = new Map<number, FieldType>();
  for (const [, number, shape, type] of schema.matchAll(/(\d+):[^:]*:(\[\]|\{\}|)([^ \n]+)/g)) {
    fields.set(Number(number), { shape: shape!, type: type! });
  }
  return fields;
}

const SCHEMAS: ReadonlyMap<string, ReadonlyMap<number, FieldType>> = new Map(
  Object.entries({ ...MESSAGES, ...BASIC_MESSAGES }).map(([name, each]) => [
    name,
    parseSchema(each),
  ]),
);

function expect(condition: boolean): asserts condition {
  if (!condition) throw new SyntaxError("the protobuf message is malformed");
}

class StrictReader {
  readonly bytes: Uint8Array;
  at = 0;
  /** The field number and the wire type of the last tag. */
  number = 0;
  wireType = 0;
  /** The bits 32 to 63 of the last varint. */
  #high = 0;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Reads a varint, and returns its bits 0 to 31. */
  #lowBits(): number {
    let low = 0;
    this.#high = 0;
    for (let shift = 0; ; shift += 7) {
      expect(shift < VARINT_BYTES_MAX * 7 && this.at < this.bytes.length);
      const byte = this.bytes[this.at++]!;
      const bits = byte & 127;
      if (shift < 32) low |= bits << shift;
      if (shift === 28) this.#high = bits >> 4;
      if (shift > 28) this.#high |= bits << (shift - 32);
      if (byte < 128) return low >>> 0;
    }
  }

  /** Reads a signed 64-bit number. Beyond 53 bits, it is rounded. */
  varint(): number {
    return this.#lowBits() + this.#high * 2 ** 32;
  }

  readTag(): void {
    const low = this.#lowBits();
    this.number = (low >>> 3) | (this.#high << 29);
    this.wireType = low & 7;
  }

  take(length: number): Uint8Array {
    expect(length >= 0 && this.at + length <= this.bytes.length);
    return this.bytes.subarray(this.at, (this.at += length));
  }

  delimited(): Uint8Array {
    return this.take(this.varint());
  }

  /** Skips the field whose tag was read last. */
  skip(): void {
    for (let depth = 0; ; this.readTag()) {
      if (this.wireType === VARINT) this.varint();
      else if (this.wireType === FIXED_64) this.take(8);
      else if (this.wireType === DELIMITED) this.delimited();
      else if (this.wireType === FIXED_32) this.take(4);
      else if (this.wireType === GROUP_START) depth++;
      else expect(this.wireType === GROUP_END && depth-- > 0);
      if (depth === 0) return;
    }
  }
}

/** Decodes UTF-8, and keeps a byte order mark. Invalid bytes become U+FFFD, as in Go's JSON. */
export function utf8Text(bytes: Uint8Array): string {
  return DECODER.decode(bytes);
}

function checkContent(type: string, content: Uint8Array): void {
  switch (type) {
    case "string":
    case "bytes":
      return;
    case "quantityText":
      return expect(content.length > 0 && QUANTITY.test(utf8Text(content)));
    case "jsonText":
      // The API server copies these bytes into its answer, so every list in JSON would fail.
      if (content.length > 0) JSON.parse(utf8Text(content));
      return;
    default:
      return checkMessage(type, content);
  }
}

/** Inside an entry, Go checks no tag, and lets the key or the value reach beyond the entry. */
function checkMapEntry(reader: StrictReader, type: string): void {
  const length = reader.varint();
  const end = reader.at + length;
  expect(length >= 0 && end <= reader.bytes.length);
  while (reader.at < end) {
    reader.readTag();
    if (reader.number === 1) reader.delimited();
    else if (reader.number === 2) checkContent(type, reader.delimited());
    else {
      reader.skip();
      expect(reader.at <= end);
    }
  }
  reader.at = end;
}

function checkPackedList(reader: StrictReader): void {
  const length = reader.varint();
  const end = reader.at + length;
  expect(length >= 0 && end <= reader.bytes.length);
  while (reader.at < end) reader.varint();
}

function checkField(reader: StrictReader, { shape, type }: FieldType): void {
  const isNumber = shape !== "{}" && (type === "int" || type === "bool");
  if (isNumber && reader.wireType === VARINT) return void reader.varint();
  expect(reader.wireType === DELIMITED && (!isNumber || shape === "[]"));
  if (isNumber) checkPackedList(reader);
  else if (shape === "{}") checkMapEntry(reader, type);
  else checkContent(type, reader.delimited());
}

/**
 * Walks all of `message`. `type` is a name in `MESSAGES`, or `Envelope` for `runtime.Unknown`.
 * @throws SyntaxError if the API server cannot read the message.
 */
export function checkMessage(type: string, message: Uint8Array): void {
  const schema = SCHEMAS.get(type)!;
  const reader = new StrictReader(message);
  while (reader.at < message.length) {
    reader.readTag();
    expect(reader.number > 0);
    const field = schema.get(reader.number);
    if (field === undefined) reader.skip();
    else checkField(reader, field);
  }
}

/** The fields of a message that `checkMessage` has accepted, and that has no map to be read. */
export class MessageFields {
  readonly #numbers = new Map<number, number>();
  readonly #contents = new Map<number, Uint8Array[]>();

  /** Several parts are merged, as the repetitions of a field with a single message are. */
  constructor(parts: readonly Uint8Array[]) {
    for (const part of parts) {
      const reader = new StrictReader(part);
      while (reader.at < part.length) this.#readField(reader);
    }
  }

  #readField(reader: StrictReader): void {
    reader.readTag();
    const { number, wireType } = reader;
    if (wireType === VARINT) this.#numbers.set(number, reader.varint());
    else if (wireType !== DELIMITED) reader.skip();
    else if (this.#contents.has(number)) this.#contents.get(number)!.push(reader.delimited());
    else this.#contents.set(number, [reader.delimited()]);
  }

  integer(number: number): number | undefined {
    return this.#numbers.get(number);
  }

  bytes(number: number): Uint8Array {
    return this.#contents.get(number)?.at(-1) ?? new Uint8Array(0);
  }

  text(number: number): string {
    return utf8Text(this.bytes(number));
  }

  message(number: number): MessageFields {
    return new MessageFields(this.#contents.get(number) ?? []);
  }

  messages(number: number): MessageFields[] {
    return (this.#contents.get(number) ?? []).map((each) => new MessageFields([each]));
  }
}
