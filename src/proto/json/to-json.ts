/** Converts the protobuf wire format directly to JSON, piece by piece. */
import { assert } from "../../base/assert.ts";
import { copyOf } from "../../base/span.ts";
import { messageDescriptors } from "../gen/descriptors.ts";
import type { FieldDescriptor, MessageDescriptor } from "./descriptor.ts";

const WIRE_VARINT = 0;
const WIRE_LENGTH_DELIMITED = 2;
const NO_BYTES = Buffer.alloc(0);

/** A message whose closing brace is not written yet. */
interface OpenMessage {
  readonly fields: MessageDescriptor;
  /** The offset of its end within the outermost message. */
  readonly end: number;
  lastField: FieldDescriptor | null;
}

/** Converts a complete message; see `JsonEncoder`. */
export function toJson(
  descriptor: MessageDescriptor,
  bytes: Uint8Array,
  start: number,
  end: number,
): string {
  return new JsonEncoder(descriptor, end - start).push(bytes, start, end);
}

/**
 * Converts one message to compact JSON like etcd's gateway: .proto field names, 64-bit integers as
 * strings, bytes as padded base64, enums by name. Zero values are omitted, except in lists and
 * oneofs. Memory does not depend on the size of the message.
 *
 * The input must come from this server: the elements of a repeated field are adjacent, and
 * other fields occur at most once.
 */
export class JsonEncoder {
  readonly #open: OpenMessage[];
  #json = "{";
  #input: Buffer = NO_BYTES;
  #at = 0;
  /** The offset of `#input` within the outermost message. */
  #offset = 0;
  /** Input that the last piece left incomplete. */
  #carry: Uint8Array = NO_BYTES;
  /** Bytes of the current `bytes` field that are not converted yet. */
  #base64Bytes = 0;
  /** The last packed list of integers, and the offset of its end. */
  #packed: { readonly field: FieldDescriptor; readonly end: number } | null = null;

  constructor(descriptor: MessageDescriptor, totalBytes: number) {
    this.#open = [{ fields: descriptor, end: totalBytes, lastField: null }];
  }

  /** Takes the next piece of the message, of any size, and returns the next piece of JSON. */
  push(bytes: Uint8Array, start: number, end: number): string {
    const piece = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start);
    this.#input = this.#carry.length === 0 ? piece : Buffer.concat([this.#carry, piece]);
    this.#at = 0;
    let consumed = 0;
    while (this.#open.length > 0 && this.#advance()) consumed = this.#at;
    this.#carry = consumed === this.#input.length ? NO_BYTES : copyOf(this.#input, consumed);
    this.#offset += consumed;
    this.#input = NO_BYTES;
    const json = this.#json;
    this.#json = "";
    return json;
  }

  /** Converts one item. Returns false, and writes nothing, if the item is incomplete. */
  #advance(): boolean {
    if (this.#base64Bytes > 0) return this.#base64();
    const message = this.#open[this.#open.length - 1]!;
    if (this.#packed !== null && this.#offset + this.#at < this.#packed.end) {
      return this.#element(message, this.#packed.field);
    }
    if (this.#offset + this.#at >= message.end) {
      this.#json += message.lastField?.repeated === true ? "]}" : "}";
      this.#open.pop();
      return true;
    }
    const tag = this.#varint();
    const valueStart = this.#at;
    const value = this.#varint();
    if (value < 0) return false;
    const isVarint = (tag & 7) === WIRE_VARINT;
    assert(isVarint || (tag & 7) === WIRE_LENGTH_DELIMITED, "JSON: unexpected wire type");
    const field = message.fields.find(({ number }) => number === tag >>> 3);
    if (field === undefined) return isVarint || this.#take(value);
    const { kind } = field;
    if (!isVarint && kind !== "message" && kind !== "string" && kind !== "bytes") {
      this.#packed = { field, end: this.#offset + this.#at + value };
      return true;
    }
    if (kind === "string" && !this.#take(value)) return false;
    if (value === 0 && kind !== "message" && !field.repeated && field.oneof === undefined) {
      return true;
    }
    this.#name(message, field);
    if (isVarint) this.#integer(field, value, valueStart);
    else if (kind === "message") {
      const fields = messageDescriptors[field.message!]!;
      this.#open.push({ fields, end: this.#offset + this.#at + value, lastField: null });
      this.#json += "{";
    } else if (kind === "string") {
      this.#json += JSON.stringify(this.#input.toString("utf8", this.#at - value, this.#at));
    } else {
      this.#json += value === 0 ? '""' : '"';
      this.#base64Bytes = value;
    }
    return true;
  }

  /** Converts one element of a packed list. */
  #element(message: OpenMessage, field: FieldDescriptor): boolean {
    const start = this.#at;
    const value = this.#varint();
    if (value < 0) return false;
    this.#name(message, field);
    this.#integer(field, value, start);
    return true;
  }

  /** Writes the varint that was just read from `start`. */
  #integer(field: FieldDescriptor, value: number, start: number): void {
    const exact = Number.isSafeInteger(value) ? value : this.#bigVarint(start, field);
    this.#json += integerJson(field, exact);
  }

  /** Writes what precedes a value of `field`. */
  #name(message: OpenMessage, field: FieldDescriptor): void {
    const { lastField } = message;
    message.lastField = field;
    if (lastField === field && field.repeated) {
      this.#json += ",";
      return;
    }
    if (lastField !== null) this.#json += lastField.repeated ? "]," : ",";
    this.#json += field.repeated ? `"${field.name}":[` : `"${field.name}":`;
  }

  #base64(): boolean {
    const available = this.#input.length - this.#at;
    const isLast = available >= this.#base64Bytes;
    // Only a multiple of three bytes encodes without padding.
    const count = isLast ? this.#base64Bytes : available - (available % 3);
    this.#json += this.#input.toString("base64", this.#at, this.#at + count);
    if (isLast) this.#json += '"';
    this.#at += count;
    this.#base64Bytes -= count;
    return count > 0;
  }

  #take(count: number): boolean {
    this.#at += count;
    return this.#at <= this.#input.length;
  }

  /** Reads a varint, rounded above 2^53. Returns -1 at the end of the input. */
  #varint(): number {
    const input = this.#input;
    for (let value = 0, scale = 1; this.#at < input.length; scale *= 0x80) {
      const byte = input[this.#at++]!;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    return -1;
  }

  /** The exact value of the varint that was just read from `start`. */
  #bigVarint(start: number, { kind }: FieldDescriptor): bigint {
    let value = 0n;
    for (let at = this.#at - 1; at >= start; at--) {
      value = BigInt.asUintN(64, (value << 7n) | BigInt(this.#input[at]! & 0x7f));
    }
    return kind === "uint64" ? value : BigInt.asIntN(64, value);
  }
}

function integerJson({ kind, values }: FieldDescriptor, value: number | bigint): string {
  if (kind === "int64" || kind === "uint64") return `"${value}"`;
  if (kind === "bool") return value === 0 ? "false" : "true";
  for (const name in values) if (values[name] === value) return `"${name}"`;
  return `${value}`;
}
