import { exactText } from "../../base/text.ts";
import { isGrpcContentType, replyContentType } from "../../wire/grpc/content-type.ts";
import { decodeBinaryValue, isBinaryKey, isReservedName } from "../../wire/grpc/metadata.ts";
import { headerBlock, PLAIN_HEADER_BLOCK } from "../../wire/grpc/reply-blocks.ts";
import { parseGrpcTimeout } from "../../wire/grpc/timeout.ts";
import type { HeaderField, HeaderList } from "../../wire/h2/types.ts";
import type { GrpcCounters } from "./counters.ts";
import type { MethodPaths } from "./method-paths.ts";

/**
 * What a header field means for gRPC. It is determined once for each field object and kept in its
 * `tag` as kind + extra · 32. HPACK returns the same object for fields that repeat.
 */
const Kind = {
  ignored: 1,
  post: 2,
  otherMethod: 3,
  path: 4,
  contentType: 5,
  contentTypeOther: 6,
  contentTypeBad: 7,
  timeout: 8,
  encoding: 9,
  authority: 10,
  host: 11,
  apiVersion: 12,
  apiVersionBad: 13,
  metadata: 14,
  metadataBad: 15,
} as const;

const KIND_BITS = 5;
const KIND_MASK = 31;

/** Values of `extra` for the kind `encoding`. */
const ENCODING_GZIP = 1;
const ENCODING_UNKNOWN = 2;

/** The header fields of one request that matter; the object is used again for the next request. */
export class RequestHead {
  methodId = -1;
  path = "";
  method = "";
  isPost = false;
  isGrpc = false;
  contentType = "";
  headerBlock: Uint8Array = PLAIN_HEADER_BLOCK;
  /** From `grpc-timeout`, ms; -1 when there is none. */
  timeoutMs = -1;
  gzip = false;
  /** The value of `grpc-encoding` when we cannot decompress it. */
  unknownEncoding: string | null = null;
  authorityCount = 0;
  hostCount = 0;
  versionId = 0;
  badVersion = false;
  /** A malformed timeout or binary metadata field; of several the last one, as in grpc-go. */
  badField: HeaderField | null = null;
  readonly fields: HeaderField[] = [];
  fieldCount = 0;
  readonly #table: MethodPaths;
  readonly #counters: GrpcCounters;
  readonly #replyBlocks = new Map<string, Uint8Array>();

  constructor(table: MethodPaths, counters: GrpcCounters) {
    this.#table = table;
    this.#counters = counters;
  }

  /** Reads the fields of a request. */
  read(list: HeaderList): void {
    this.#clear();
    const { fields, count } = list;
    for (let i = 0; i < count; i++) {
      const field = fields[i] as HeaderField;
      const tag = field.tag === 0 ? this.#classify(field) : field.tag;
      const kind = tag & KIND_MASK;
      if (kind !== Kind.ignored) this.#take(field, kind, tag >>> KIND_BITS);
    }
    if (this.gzip || this.contentType !== "") this.headerBlock = this.#replyBlock();
  }

  #clear(): void {
    this.methodId = -1;
    this.path = "";
    this.method = "";
    this.isPost = false;
    this.isGrpc = false;
    this.contentType = "";
    this.headerBlock = PLAIN_HEADER_BLOCK;
    this.timeoutMs = -1;
    this.gzip = false;
    this.unknownEncoding = null;
    this.authorityCount = 0;
    this.hostCount = 0;
    this.versionId = 0;
    this.badVersion = false;
    this.badField = null;
    this.fieldCount = 0;
    if (this.fields.length > KEPT_FIELDS_MAX) this.fields.length = 0;
  }

  #take(field: HeaderField, kind: number, extra: number): void {
    switch (kind) {
      case Kind.post:
        this.isPost = true;
        break;
      case Kind.otherMethod:
        this.method = field.value;
        break;
      case Kind.path:
        this.path = field.value;
        this.methodId = extra - 1;
        break;
      case Kind.contentType:
        this.isGrpc = true;
        break;
      case Kind.contentTypeOther:
        this.isGrpc = true;
        this.contentType = field.value;
        break;
      case Kind.contentTypeBad:
        this.contentType = field.value;
        break;
      case Kind.timeout:
        this.#takeTimeout(field);
        break;
      case Kind.authority:
        this.authorityCount++;
        break;
      case Kind.host:
        this.hostCount++;
        break;
      default:
        this.#takeRare(field, kind, extra);
    }
  }

  #takeRare(field: HeaderField, kind: number, extra: number): void {
    switch (kind) {
      case Kind.encoding:
        this.gzip = extra === ENCODING_GZIP;
        this.unknownEncoding = extra === ENCODING_UNKNOWN ? field.value : null;
        break;
      case Kind.apiVersion:
        this.versionId = extra;
        this.fields[this.fieldCount++] = field;
        break;
      case Kind.apiVersionBad:
        this.badVersion = true;
        break;
      case Kind.metadataBad:
        this.badField = field;
        break;
      default:
        this.fields[this.fieldCount++] = field;
    }
  }

  #takeTimeout(field: HeaderField): void {
    this.timeoutMs = parseGrpcTimeout(field.value);
    if (this.timeoutMs < 0) this.badField = field;
  }

  #classify(field: HeaderField): number {
    const tag = this.#tagOf(field.name, field.value);
    field.tag = tag;
    return tag;
  }

  #tagOf(name: string, value: string): number {
    switch (name) {
      case "grpc-timeout":
        return Kind.timeout;
      case ":path":
        return Kind.path | ((this.#table.find(value) + 1) << KIND_BITS);
      case ":method":
        return value === "POST" ? Kind.post : Kind.otherMethod;
      case "content-type":
        if (value === "application/grpc") return Kind.contentType;
        return isGrpcContentType(value) ? Kind.contentTypeOther : Kind.contentTypeBad;
      case ":authority":
        return Kind.authority;
      case "host":
        return Kind.host;
      case "grpc-encoding":
        return Kind.encoding | (encodingNumber(value) << KIND_BITS);
      case "client-api-version":
        return this.#versionTag(value);
      case "grpc-accept-encoding":
        return Kind.ignored;
      default:
        if (isReservedName(name)) return Kind.ignored;
        if (isBinaryKey(name) && decodeBinaryValue(value) === undefined) return Kind.metadataBad;
        return Kind.metadata;
    }
  }

  #versionTag(value: string): number {
    if (exactText(value) === null) return Kind.apiVersionBad;
    return Kind.apiVersion | (this.#counters.versionId(value) << KIND_BITS);
  }

  #replyBlock(): Uint8Array {
    if (!this.isGrpc) return PLAIN_HEADER_BLOCK;
    const asked = this.contentType.length > CONTENT_TYPE_MAX ? "" : this.contentType;
    const key = `${this.gzip ? "gzip" : ""} ${asked}`;
    const known = this.#replyBlocks.get(key);
    if (known !== undefined) return known;
    const type = asked === "" ? "application/grpc" : replyContentType(asked);
    const block = headerBlock(type, this.gzip ? "gzip" : null);
    if (this.#replyBlocks.size < REPLY_BLOCKS_MAX) this.#replyBlocks.set(key, block);
    return block;
  }
}

/** An array of more fields than this is dropped after the request. */
const KEPT_FIELDS_MAX = 128;

/**
 * Header blocks of replies that are cached, one for each content type and encoding. In practice
 * there is one.
 */
const REPLY_BLOCKS_MAX = 64;

/** The longest content type that is echoed in the reply, in characters. */
const CONTENT_TYPE_MAX = 256;

function encodingNumber(value: string): number {
  if (value === "gzip") return ENCODING_GZIP;
  return value === "" || value === "identity" ? 0 : ENCODING_UNKNOWN;
}
