import { copyBytes, varintSize } from "../../base/byte-writer.ts";
import { writePair, writeVarint } from "../../base/varint.ts";
import { requestIdHigh, requestIdLow } from "./request-id.ts";
import { encodeRequestHeaderToBytes } from "../../proto/gen/etcdserverpb.ts";
import { ANONYMOUS, type AuthInfo } from "../../state/auth/auth-store.ts";

/** One allocation serves many entries. From 128 KiB on, malloc would map new pages for each. */
const SLAB_BYTES = 120 * 1024;
/** Larger entries get memory of their own, so that a slab is never mostly waste. */
const SLAB_ENTRY_BYTES_MAX = 32 * 1024;
/** Tag, length, inner tag and the longest id of InternalRaftRequest.header. */
const HEADER_BYTES_MAX = 2 + 5 + 1 + 10;
const REQUEST_TAG_BYTES_MAX = 2;
const LENGTH_BYTES_MAX = 5;
/** Field 100, length delimited: 100 << 3 | 2 as a varint. */
const HEADER_TAG_0 = 0xa2;
const HEADER_TAG_1 = 0x06;

/**
 * Encodes log entries: InternalRaftRequest with one request field and the header with its id. The
 * request's bytes go in as the client sent them.
 */
export class EntryEncoder {
  readonly #memberId: bigint;
  #slab = new Uint8Array(SLAB_BYTES);
  #at = 0;
  /** The user of the last entry, and its encoded header fields. */
  #user = ANONYMOUS;
  #userFields: Uint8Array = new Uint8Array(0);

  constructor(memberId: bigint) {
    this.#memberId = memberId;
  }

  /** Bytes that the entry takes, header with the longest id included. */
  static sizeMax(requestBytes: number): number {
    return requestBytes + REQUEST_TAG_BYTES_MAX + LENGTH_BYTES_MAX + HEADER_BYTES_MAX;
  }

  /** `field` is the request's field number in InternalRaftRequest. The result is not reused. */
  encode(
    field: number,
    request: Uint8Array,
    range: { readonly start: number; readonly end: number },
    requestId: number,
    user: AuthInfo = ANONYMOUS,
  ): Uint8Array {
    if (user !== this.#user) this.#setUser(user);
    const { start, end } = range;
    const sizeMax = EntryEncoder.sizeMax(end - start) + this.#userFields.length;
    const own = sizeMax > SLAB_ENTRY_BYTES_MAX;
    if (!own && this.#at + sizeMax > SLAB_BYTES) {
      this.#slab = new Uint8Array(SLAB_BYTES);
      this.#at = 0;
    }
    const target = own ? new Uint8Array(sizeMax) : this.#slab;
    const from = own ? 0 : this.#at;
    const to = this.#write(target, from, { field, request, start, end, requestId });
    if (!own) this.#at = to;
    return target.subarray(from, to);
  }

  #write(
    target: Uint8Array,
    from: number,
    entry: { field: number; request: Uint8Array; start: number; end: number; requestId: number },
  ): number {
    const { field, request, start, end, requestId } = entry;
    let at = writeVarint(field * 8 + 2, target, from);
    at = writeVarint(end - start, target, at);
    copyBytes(request, start, end, target, at);
    at += end - start;
    target[at] = HEADER_TAG_0;
    target[at + 1] = HEADER_TAG_1;
    target[at + 3] = 0x08;
    const idEnd = writePair(
      requestIdLow(requestId),
      requestIdHigh(this.#memberId, requestId),
      target,
      at + 4,
    );
    if (this.#userFields.length > 0) return this.#appendUser(target, at + 2, idEnd);
    target[at + 2] = idEnd - at - 3;
    return idEnd;
  }

  #setUser(user: AuthInfo): void {
    const { username, authRevision } = user;
    if (username !== this.#user.username || authRevision !== this.#user.authRevision) {
      this.#userFields = encodeRequestHeaderToBytes({ id: 0n, username, authRevision });
    }
    this.#user = user;
  }

  /** Completes the header. With a long name its length needs more than one byte: the id moves. */
  #appendUser(target: Uint8Array, lengthAt: number, idEnd: number): number {
    const fields = this.#userFields;
    const length = idEnd - lengthAt - 1 + fields.length;
    const shift = varintSize(length) - 1;
    if (shift > 0) target.copyWithin(lengthAt + 1 + shift, lengthAt + 1, idEnd);
    copyBytes(fields, 0, fields.length, target, idEnd + shift);
    return writeVarint(length, target, lengthAt) + length;
  }
}
