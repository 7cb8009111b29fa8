import { compareBytes } from "../base/text.ts";
import type { RequestOp, TxnRequest } from "../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode } from "./errors.ts";
import { withText } from "./json.ts";
import { prefixEnd, toBytes } from "./keys.ts";
import type { Bytes, KeyValue, OpResult } from "./types.ts";

/** The part of a request that selects keys. */
interface Selection {
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

/**
 * Maps a namespace onto the cluster's keys: adds the prefix to requests and strips it from
 * responses. Requests are copied, because they may be resent; responses are changed in place. An
 * empty key is refused with `EmptyKey`, as the server would. The empty prefix changes nothing.
 */
export class KeySpace {
  readonly prefix: Uint8Array;

  constructor(prefix: Uint8Array) {
    this.prefix = prefix;
  }

  /** A nested key space. */
  below(prefix: Bytes): KeySpace {
    return new KeySpace(this.#join(toBytes(prefix, "prefix")));
  }

  /** Prefixes a single-key request. @throws EtcdError for an empty key. */
  one<T extends { readonly key: Uint8Array }>(request: T): T {
    if (this.prefix.length === 0) return request;
    return { ...request, key: this.#key(request.key) };
  }

  /** Prefixes the range of a request or condition. @throws EtcdError for an empty key. */
  select<T extends Selection>(request: T): T {
    if (this.prefix.length === 0) return request;
    return { ...request, key: this.#key(request.key), rangeEnd: this.#end(request.rangeEnd) };
  }

  /** Prefixes all keys of a transaction. @throws EtcdError for an empty key. */
  txn(request: TxnRequest): TxnRequest {
    if (this.prefix.length === 0) return request;
    return {
      compare: request.compare.map((condition) => this.select(condition)),
      success: request.success.map((op) => this.#op(op)),
      failure: request.failure.map((op) => this.#op(op)),
    };
  }

  /** Keeps the keys that have the prefix, and strips it. */
  within(keys: readonly Uint8Array[]): readonly Uint8Array[] {
    const { length } = this.prefix;
    if (length === 0) return keys;
    const isInside = (key: Uint8Array): boolean =>
      compareBytes(key.subarray(0, length), this.prefix) === 0;
    return keys.filter(isInside).map((key) => key.subarray(length));
  }

  /** Takes the prefix off the keys of a response. */
  strip(kvs: readonly Pick<KeyValue, "key">[]): void {
    if (this.prefix.length === 0) return;
    for (const kv of kvs as readonly { key: Uint8Array }[]) {
      kv.key = withText(kv.key.subarray(this.prefix.length));
    }
  }

  /** Strips the prefix from an optional key. */
  stripOne(kv: Pick<KeyValue, "key"> | undefined): void {
    if (kv !== undefined) this.strip([kv]);
  }

  /** Strips the prefix from all responses of a transaction. */
  stripAll(answers: readonly OpResult[]): void {
    if (this.prefix.length === 0) return;
    for (const answer of answers) {
      if (answer.kind === "range") this.strip(answer.result.kvs);
      else if (answer.kind === "put") this.stripOne(answer.result.prevKv);
      else if (answer.kind === "delete") this.strip(answer.result.prevKvs);
      else if (answer.kind === "txn") this.stripAll(answer.result.responses);
    }
  }

  #op({ request }: RequestOp): RequestOp {
    switch (request?.case) {
      case "requestRange":
        return { request: { case: request.case, value: this.select(request.value) } };
      case "requestPut":
        return { request: { case: request.case, value: this.one(request.value) } };
      case "requestDeleteRange":
        return { request: { case: request.case, value: this.select(request.value) } };
      case "requestTxn":
        return { request: { case: request.case, value: this.txn(request.value) } };
      case undefined:
        return { request };
    }
  }

  #key(key: Uint8Array): Uint8Array {
    if (key.length === 0) {
      throw new EtcdError(GrpcCode.invalidArgument, "etcdserver: key is not provided");
    }
    return this.#join(key);
  }

  #end(rangeEnd: Uint8Array): Uint8Array {
    if (rangeEnd.length === 0) return rangeEnd;
    // `\0` is the end of all keys.
    const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
    return isOpen ? prefixEnd(this.prefix) : this.#join(rangeEnd);
  }

  #join(rest: Uint8Array): Uint8Array {
    const joined = new Uint8Array(this.prefix.length + rest.length);
    joined.set(this.prefix);
    joined.set(rest, this.prefix.length);
    return joined;
  }
}
