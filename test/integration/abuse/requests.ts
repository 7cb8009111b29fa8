// Requests for any method, derived from the descriptor of its request message.
import { messageDescriptors } from "../../../src/proto/gen/descriptors.ts";
import type { FieldDescriptor } from "../../../src/proto/json/descriptor.ts";
import { toJson } from "../../../src/proto/json/to-json.ts";
import type { RpcMethod } from "../../../src/rpc/methods.ts";

/** Just below the default of --max-request-bytes. */
const LARGE_BYTES = 1_400_000;
const UNKNOWN_FIELD = 1000;
/** Values by field name. They make a request read all that the read-only user may read. */
const TEXTS: Readonly<Record<string, string>> = { key: "a/", range_end: "a0", name: "a" };

/** Encodes a length-delimited protobuf field. */
export function field(number: number, ...parts: readonly Uint8Array[]): Buffer {
  const body = Buffer.concat(parts);
  return Buffer.concat([Buffer.from([...varint(8 * number + 2), ...varint(body.length)]), body]);
}

/** Concatenates `count` copies. */
export function repeat(count: number, bytes: Uint8Array): Buffer {
  return Buffer.alloc(count * bytes.length, bytes);
}

/** A small request with a large reply. Of each oneof it has the first field. */
export function costlyRequest(type: string): Buffer {
  const fields = messageDescriptors[type]!;
  const isFirst = (each: FieldDescriptor): boolean =>
    each.oneof === undefined || fields.find(({ oneof }) => oneof === each.oneof) === each;
  const encode = ({ name, number, message }: FieldDescriptor): Buffer[] => {
    if (message !== undefined) return [field(number, costlyRequest(message))];
    return name in TEXTS ? [field(number, Buffer.from(TEXTS[name]!))] : [];
  };
  return Buffer.concat(fields.filter(isFirst).flatMap(encode));
}

/** Requests of the maximum size: for each field, one with a long value or very many values. */
export function largeRequests(type: string): Buffer[] {
  const long = Buffer.alloc(LARGE_BYTES, "a/");
  const tails = messageDescriptors[type]!.flatMap(({ kind, number, repeated, message }) => {
    if (kind !== "message" && kind !== "bytes" && kind !== "string") return [];
    if (repeated) return [repeat(LARGE_BYTES / 2, field(number))];
    return [field(number, message === undefined ? long : largeRequests(message)[0]!)];
  });
  tails.push(field(UNKNOWN_FIELD, long));
  return tails.map((tail) => Buffer.concat([costlyRequest(type), tail]));
}

/** The body with which the JSON gateway gets the same request. */
export function asJson({ request: type }: RpcMethod, request: Uint8Array): string {
  return toJson(messageDescriptors[type]!, request, 0, request.length);
}

function varint(value: number): number[] {
  return value < 128 ? [value] : [(value % 128) + 128, ...varint(Math.floor(value / 128))];
}
