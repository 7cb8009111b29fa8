// Recognizes the values that a Kubernetes API server stores. It needs no schemas.

import { byteText, rawBytes } from "../base/text.ts";
import type { ByteString } from "../remote-store/store.ts";
import { FRAME_MAGIC, unframe } from "./compression.ts";

/** A protobuf object begins with these bytes. A `runtime.Unknown` message follows. */
const MAGIC = "k8s\0";
/** The tag "self-described CBOR", with which a custom resource begins if it is not JSON. */
const CBOR_MAGIC = "\xd9\xd9\xf7";
/** The type of a Secret in protobuf. It shows a Secret whose first bytes are damaged. */
const PROTOBUF_SECRET_TYPE = "\n\x02v1\x12\x06Secret";
/** In protobuf, the type follows the magic, a tag and a length. */
const PROTOBUF_TYPE_AT = 6;
/** How an API server begins a Secret in JSON. */
const JSON_SECRET_START = '{"kind":"Secret",';
/** The key of a Secret ends with its resource, its namespace and its name, below any prefix. */
const SECRET_KEY = /\/secrets\/[^/]+\/[^/]+$/;
/** The kind of a Secret in CBOR. The letters are the headers of text strings and byte strings. */
const CBOR_SECRET_KIND = /[Dd]kind[Ff]Secret/;
/** The beginning of a frame, with one damaged byte in its magic. */
const DAMAGED_FRAME = /^(.k8s|\0.8s|\0k.s|\0k8.)[\0\x01]/s;
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
/** The bytes of the two wire types that have a fixed size. */
const FIXED_BYTES: Readonly<Record<number, number>> = { 1: 8, 5: 4 };

/** A value that is a Kubernetes object. */
export interface KubernetesObject {
  readonly apiVersion: string;
  readonly kind: string;
  /** `namespace/name`, or `name` for an object without a namespace. */
  readonly name: string;
  readonly encoding: "protobuf" | "json";
  /** The encoded object, without an envelope. */
  readonly body: ByteString;
}

/** The content of a protobuf field: a varint as a signed 64-bit number, or bytes. */
export type WireValue = bigint | ByteString;

/** Decodes UTF-8. Invalid bytes become U+FFFD. */
export function textOf(bytes: ByteString): string {
  if (!/[\x80-\xff]/.test(bytes)) return bytes;
  return DECODER.decode(rawBytes(bytes));
}

/** Yields the number and the content of each field. @throws SyntaxError if one is malformed. */
export function* wireFields(message: ByteString): Generator<[number, WireValue]> {
  let at = 0;
  const varint = (): bigint => {
    for (let value = 0n, shift = 0n; at < message.length && shift < 64n; shift += 7n) {
      const byte = message.charCodeAt(at++);
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return value;
    }
    throw new SyntaxError("a protobuf varint has no end");
  };
  while (at < message.length) {
    const tag = Number(varint());
    const number = Math.floor(tag / 8);
    const wireType = tag % 8;
    if (wireType === 0) {
      yield [number, BigInt.asIntN(64, varint())];
      continue;
    }
    const size = wireType === 2 ? Number(varint()) : (FIXED_BYTES[wireType] ?? Infinity);
    if (at + size > message.length) throw new SyntaxError("a protobuf field is malformed");
    yield [number, message.slice(at, (at += size))];
  }
}

/** A length-delimited field; empty if it is absent or malformed. */
function field(message: ByteString, wanted: number): ByteString {
  try {
    for (const [number, value] of wireFields(message)) {
      if (number === wanted && typeof value === "string") return value;
    }
  } catch {
    // A damaged Secret must still be recognized, so that it stays hidden.
  }
  return "";
}

function nameOf(...parts: unknown[]): string {
  return parts.filter((each) => typeof each === "string" && each !== "").join("/");
}

function fromProtobuf(envelope: ByteString): KubernetesObject | null {
  const text = (message: ByteString, number: number): string => textOf(field(message, number));
  const type = field(envelope, 1);
  const body = field(envelope, 2);
  const apiVersion = text(type, 1);
  const kind = text(type, 2);
  const metadata = field(body, 1);
  const name = nameOf(text(metadata, 3), text(metadata, 1));
  return kind === "" ? null : { apiVersion, kind, name, encoding: "protobuf", body };
}

function fromJson(body: ByteString): KubernetesObject | null {
  type Parsed = { apiVersion?: unknown; kind?: unknown; metadata?: Record<string, unknown> };
  try {
    const { apiVersion, kind, metadata } = JSON.parse(textOf(body)) as Parsed;
    if (typeof apiVersion !== "string" || typeof kind !== "string" || kind === "") return null;
    const name = nameOf(metadata?.["namespace"], metadata?.["name"]);
    return { apiVersion, kind, name, encoding: "json", body };
  } catch {
    return null;
  }
}

/** The content of a compressed value, or null if it is unreadable. Other values are unchanged. */
function uncompressed(stored: ByteString, bytesMax = Infinity): ByteString | null {
  if (!stored.startsWith(FRAME_MAGIC)) return stored;
  const content = unframe(rawBytes(stored), bytesMax);
  return typeof content === "string" ? null : byteText(content);
}

/**
 * Identifies a built-in object (protobuf) or a custom resource (JSON), also if it is compressed.
 * Null for other values, and for one that would be inflated to more than `bytesMax`.
 */
export function kubernetesObject(stored: ByteString, bytesMax = Infinity): KubernetesObject | null {
  const value = uncompressed(stored, bytesMax) ?? "";
  if (value.startsWith(MAGIC)) return fromProtobuf(value.slice(MAGIC.length));
  return value.includes('"apiVersion"') ? fromJson(value) : null;
}

/** True if the API server has encrypted the value. */
export function isEncrypted(value: ByteString): boolean {
  return value.startsWith("k8s:enc:");
}

/**
 * True if the API server has encrypted the value, or has stored it in CBOR, which is not decoded.
 */
export function isOpaque(value: ByteString): boolean {
  return isEncrypted(value) || uncompressed(value)?.startsWith(CBOR_MAGIC) === true;
}

/** True if the value begins with bytes that only an API server writes. */
export function hasKubernetesMagic(value: ByteString): boolean {
  return value.startsWith(MAGIC) || value.startsWith(FRAME_MAGIC) || isEncrypted(value);
}

/** True if an API server has written the value. A manifest that a user has stored has no UID. */
export function isStoredObject(value: ByteString): boolean {
  if (hasKubernetesMagic(value) || isOpaque(value)) return true;
  return value.includes('"uid":') && kubernetesObject(value) !== null;
}

/** True if `text` has the manifest of a Secret, in JSON or YAML, and also if that is quoted. */
export function hasSecretManifest(text: string): boolean {
  return (
    /kind[\\"'\t-\r ]*:[\\"'\t-\r ]*Secret\b/.test(text) &&
    /(?<!meta)[dD]ata[\\"'\t-\r ]*:/.test(text)
  );
}

/** True if `value` has `wanted` at the offset `start`, except for at most one byte. */
function nearlyHas(value: ByteString, wanted: ByteString, start: number): boolean {
  let differences = 0;
  for (let at = 0; at < wanted.length; at++) if (value[start + at] !== wanted[at]) differences++;
  return differences <= 1;
}

/** True if the key is that of a Secret, or the type is, of which one byte may be damaged. */
function isSecret(value: ByteString, key: ByteString): boolean {
  if (SECRET_KEY.test(key) && value !== "" && !isEncrypted(value)) return true;
  return (
    nearlyHas(value, PROTOBUF_SECRET_TYPE, PROTOBUF_TYPE_AT) ||
    nearlyHas(value, JSON_SECRET_START, 0)
  );
}

/**
 * Like `kubernetesObject`, but null for a Secret whose kind or name is damaged. The damaged field
 * may have swallowed the data, and the data would be shown as the fields of another kind.
 */
export function undisguisedObject(stored: ByteString, key: ByteString): KubernetesObject | null {
  const object = kubernetesObject(stored);
  if (object === null || !isSecret(uncompressed(stored)!, key)) return object;
  const isWellFormed = /^[\w./-]*$/.test(object.apiVersion + object.name);
  return object.kind === "Secret" && isWellFormed ? object : null;
}

/**
 * True if the value must be shown only on request: it is a Secret, or contains the manifest of one.
 * Either the key or the value can show that, because one of them may be damaged. A compressed value
 * that cannot be read may be a Secret, and counts as one.
 */
export function holdsSecret(stored: ByteString, key: ByteString): boolean {
  const value = uncompressed(stored);
  // No API server puts a frame into a frame.
  if (value === null || value.startsWith(FRAME_MAGIC) || DAMAGED_FRAME.test(value)) return true;
  if (isSecret(value, key)) return true;
  if (!value.includes("Secret")) return false;
  if (value.includes(PROTOBUF_SECRET_TYPE) || CBOR_SECRET_KIND.test(value)) return true;
  return hasSecretManifest(value) || kubernetesObject(value)?.kind === "Secret";
}
