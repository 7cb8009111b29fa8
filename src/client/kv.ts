import {
  decodeCompactionResponse,
  decodeDeleteRangeResponse,
  decodePutResponse,
  decodeRangeResponse,
  decodeRangeStreamResponse,
  decodeTxnResponse,
  encodeCompactionRequestToBytes,
  encodeDeleteRangeRequestToBytes,
  encodePutRequestToBytes,
  encodeRangeRequestToBytes,
  encodeTxnRequestToBytes,
} from "../proto/gen/etcdserverpb.ts";
import type { CallOptions } from "./transport/channel.ts";
import { type Method, METHODS } from "./transport/method.ts";
import {
  checkNamespace,
  deleteRequest,
  deleteResult,
  headerOf,
  isNested,
  isReadOnly,
  putRequest,
  putResult,
  rangeRequest,
  rangeResult,
  txnRequest,
  txnResult,
} from "./ops.ts";
import { checkLimits, integer, jsonText, positive, toBytes, valueBytes } from "./arguments.ts";
import type { LocalMutexes } from "./concurrency/local-mutex.ts";
import { EtcdError } from "./errors.ts";
import type { Condition, Op, TxnParts } from "./ops.ts";
import type { KeySpace } from "./key-space.ts";
import type { Lease } from "./lease/lease.ts";
import { KeyScan, type ScanOptions } from "./recipes/scan.ts";
import type { Rpc } from "./transport/rpc.ts";
import type {
  Bytes,
  CompactResult,
  DeleteOptions,
  DeleteResult,
  KeyValue,
  PutOptions,
  PutResult,
  RangeOptions,
  RangeResult,
  TxnResult,
  Value,
} from "./types.ts";
import {
  checkCallOptions,
  RANGE_OPTIONS,
  callOptionsOf,
  PUT_OPTIONS,
} from "./transport/options.ts";

const MS_PER_S = 1000;

/** How to read the keys under a prefix. */
export type PrefixOptions = Omit<RangeOptions, "prefix" | "fromKey" | "rangeEnd"> & CallOptions;

/** A piece of a streamed read. `header`, `more` and `count` come with the last one only. */
export interface RangeChunk {
  readonly header: RangeResult["header"] | undefined;
  readonly kvs: readonly KeyValue[];
  readonly more: boolean;
  readonly count: number;
}

/** Adds the options that a method sets itself. @throws TypeError if the caller contradicts one. */
function readOptions(options: RangeOptions & CallOptions, fixed: RangeOptions): typeof options {
  checkCallOptions(options, RANGE_OPTIONS);
  for (const name of Object.keys(fixed) as (keyof RangeOptions)[]) {
    if ((options[name] ?? fixed[name]) === fixed[name]) continue;
    throw new TypeError(`this method sets the option "${name}" itself; use kv.range`);
  }
  return { ...options, ...fixed };
}

/** A transaction under construction: `kv.txn().if(…).then(…).else(…).commit()`. */
export class TxnBuilder {
  #kv: Kv;
  #compare: Condition[] = [];
  #success: Op[] = [];
  #failure: Op[] = [];

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  /** Adds conditions, all of which must hold. Without conditions the transaction succeeds. */
  if(...conditions: readonly Condition[]): this {
    this.#compare.push(...conditions);
    return this;
  }

  /** @throws TypeError when an unfinished transaction is awaited: `commit` is missing. */
  // oxlint-disable-next-line unicorn/no-thenable -- the name of the branch in etcd's own client
  then(...operations: readonly Op[]): this {
    if (typeof operations[0] === "function") {
      throw new TypeError("commit() the transaction instead of awaiting it");
    }
    this.#success.push(...operations);
    return this;
  }

  else(...operations: readonly Op[]): this {
    this.#failure.push(...operations);
    return this;
  }

  /**
   * Runs the transaction. Rejects with an EtcdError, whose `mayHaveApplied` tells whether the
   * transaction may have taken effect.
   */
  commit(options: CallOptions = {}): Promise<TxnResult> {
    const { success, failure } = this.parts();
    return this.#kv.runTxn({ compare: this.#compare, success, failure }, options);
  }

  /** The transaction as data, to nest it in another with `ops.txn`. */
  parts(): Required<TxnParts> {
    return { compare: this.#compare, success: this.#success, failure: this.#failure };
  }
}

/**
 * The KV API. Every method rejects with `EtcdError`. Failed reads are retried on other members;
 * writes are retried only if the server certainly did not process them.
 */
export class Kv {
  #rpc: Rpc;
  #lease: Lease;
  #space: KeySpace;
  #turns: LocalMutexes;

  constructor(rpc: Rpc, lease: Lease, space: KeySpace, turns: LocalMutexes) {
    this.#rpc = rpc;
    this.#lease = lease;
    this.#space = space;
    this.#turns = turns;
  }

  /** The turns of `transact`, which a client shares with its namespaces. */
  static turnsOf(kv: Kv): LocalMutexes {
    return kv.#turns;
  }

  /**
   * Stores a value; `revision` of the header is that of the change.
   * @throws RangeError (by rejection) when both a lease and a ttl are given, or the ttl is below 1.
   * @example
   * ```ts
   * await client.kv.put("greeting", "hello");
   * await client.kv.put("otp/ann", "4711", { ttl: 30 }); // deleted after 30 s
   * ```
   */
  async put(key: Bytes, value: Value, options: PutOptions & CallOptions = {}): Promise<PutResult> {
    checkLimits(options);
    const { ttl, ...others } = options;
    if (ttl === undefined) return this.#put(key, value, options);
    if (others.lease !== undefined)
      throw new RangeError("put: set either a lease or a ttl, not both");
    // Check the arguments before a lease exists.
    const keyBytes = toBytes(key);
    const bytes = valueBytes(value);
    const call = callOptionsOf(options, PUT_OPTIONS);
    // Other stores read 0 as "never expires", but the server would grant its shortest lease.
    const { id } = await this.#lease.grant(positive(ttl, "ttl (in seconds)"), call);
    try {
      return await this.#put(keyBytes, bytes, { ...others, lease: id });
    } catch (error) {
      // If the put was applied, a revocation would delete the key before its time.
      if (error instanceof EtcdError && error.mayHaveApplied) throw error;
      // If the put never reached a member, the lease is revoked in the background.
      const isRefused = error instanceof EtcdError && error.isEtcd;
      const limits = isRefused ? call : { timeoutMs: ttl * MS_PER_S };
      // If the revocation fails too, the lease expires.
      const revoked = this.#lease.revoke(id, limits).catch(() => {});
      if (isRefused) await revoked;
      throw error;
    }
  }

  /**
   * Stores `value` as JSON.
   * @example
   * ```ts
   * await client.kv.putJson("config/web", { port: 8080 });
   * ```
   */
  async putJson(
    key: Bytes,
    value: unknown,
    options: PutOptions & CallOptions = {},
  ): Promise<PutResult> {
    return this.put(key, jsonText(value), options);
  }

  async #put(key: Bytes, value: Value, options: PutOptions & CallOptions): Promise<PutResult> {
    const request = encodePutRequestToBytes(this.#space.one(putRequest(key, value, options)));
    const reply = await this.#rpc.unary(METHODS.put, request, options, key);
    const result = putResult(decodePutResponse(reply, 0, reply.length));
    this.#space.stripOne(result.prevKv);
    return result;
  }

  /**
   * The newest state of the key, or null.
   * @example
   * ```ts
   * const kv = await client.kv.get("greeting");
   * if (kv !== null) console.log(kv.text(), kv.modRevision);
   * ```
   */
  async get(key: Bytes, options: RangeOptions & CallOptions = {}): Promise<KeyValue | null> {
    return (await this.range(key, options)).kvs[0] ?? null;
  }

  /**
   * The value as text, or null if the key does not exist.
   * @example
   * ```ts
   * const greeting = (await client.kv.getText("greeting")) ?? "hello";
   * ```
   */
  async getText(key: Bytes, options: RangeOptions & CallOptions = {}): Promise<string | null> {
    return (await this.get(key, options))?.text() ?? null;
  }

  /**
   * The value as JSON, or null. `T` is not checked. Rejects with SyntaxError if it is not JSON.
   * @example
   * ```ts
   * const web = await client.kv.getJson<{ port: number }>("config/web");
   * ```
   */
  async getJson<T = unknown>(
    key: Bytes,
    options: RangeOptions & CallOptions = {},
  ): Promise<T | null> {
    return (await this.get(key, options))?.json<T>() ?? null;
  }

  /** The value as a number, or null. Rejects with SyntaxError if it is not a decimal number. */
  async getNumber(key: Bytes, options: RangeOptions & CallOptions = {}): Promise<number | null> {
    return (await this.get(key, options))?.number() ?? null;
  }

  /** Whether the key exists. The value is not transferred. */
  async exists(key: Bytes, options: RangeOptions & CallOptions = {}): Promise<boolean> {
    return (await this.range(key, readOptions(options, { countOnly: true }))).count > 0;
  }

  /**
   * All keys that `key` and the options select, in one response.
   * @example
   * ```ts
   * const { kvs, more } = await client.kv.range("users/", { prefix: true, limit: 100 });
   * ```
   */
  async range(key: Bytes, options: RangeOptions & CallOptions = {}): Promise<RangeResult> {
    const request = encodeRangeRequestToBytes(this.#space.select(rangeRequest(key, options)));
    const method = options.serializable === true ? METHODS.serializableRange : METHODS.range;
    const reply = await this.#rpc.unary(method, request, options, key);
    const result = rangeResult(decodeRangeResponse(reply, 0, reply.length));
    this.#space.strip(result.kvs);
    return result;
  }

  /**
   * All keys that begin with `prefix` (the empty one: all keys), without the header.
   * @example
   * ```ts
   * for (const kv of await client.kv.getAll("users/")) console.log(kv.keyText(), kv.text());
   * ```
   */
  async getAll(prefix: Bytes, options: PrefixOptions = {}): Promise<readonly KeyValue[]> {
    return (await this.range(toBytes(prefix, "prefix"), readOptions(options, { prefix: true })))
      .kvs;
  }

  /** The values under `prefix` as text, by their full keys. */
  async getAllText(prefix: Bytes, options: PrefixOptions = {}): Promise<Record<string, string>> {
    const kvs = await this.getAll(prefix, options);
    return Object.fromEntries(kvs.map((kv) => [kv.keyText(), kv.text()]));
  }

  /** The values under `prefix` as JSON, by their full keys. Rejects like `getJson`. */
  async getAllJson<T = unknown>(
    prefix: Bytes,
    options: PrefixOptions = {},
  ): Promise<Record<string, T>> {
    const kvs = await this.getAll(prefix, options);
    return Object.fromEntries(kvs.map((kv) => [kv.keyText(), kv.json<T>()]));
  }

  /** The keys that begin with `prefix`, as text. The values are not transferred. */
  async keys(prefix: Bytes, options: PrefixOptions = {}): Promise<string[]> {
    return (await this.getAll(prefix, readOptions(options, { keysOnly: true }))).map((kv) =>
      kv.keyText(),
    );
  }

  /** The number of keys that begin with `prefix`. */
  async count(prefix: Bytes, options: PrefixOptions = {}): Promise<number> {
    const counting = readOptions(options, { prefix: true, countOnly: true });
    return (await this.range(toBytes(prefix, "prefix"), counting)).count;
  }

  /**
   * Reads any number of keys at one revision, and holds one page of them at a time. The loop throws
   * `Compacted` if a compaction removes that revision meanwhile.
   * @example
   * ```ts
   * for await (const kv of client.kv.scan("users/", { prefix: true })) console.log(kv.keyText());
   * ```
   */
  scan(key: Bytes, options: ScanOptions = {}): KeyScan {
    return new KeyScan(this.range.bind(this), key, options);
  }

  /**
   * Streams a range in chunks from one revision, with backpressure. The server refuses revision
   * filters and any order but ascending by key. Servers before 3.7 return `Unimplemented`.
   */
  async *rangeStream(
    key: Bytes,
    options: RangeOptions & CallOptions = {},
  ): AsyncGenerator<RangeChunk, void, undefined> {
    const request = encodeRangeRequestToBytes(this.#space.select(rangeRequest(key, options)));
    const method =
      options.serializable === true ? METHODS.serializableRangeStream : METHODS.rangeStream;
    for await (const message of this.#rpc.stream(method, request, options, key)) {
      const chunk = decodeRangeStreamResponse(message, 0, message.length).rangeResponse;
      if (chunk === undefined) continue;
      const result = rangeResult(chunk);
      this.#space.strip(result.kvs);
      yield chunk.header === undefined ? { ...result, header: undefined } : result;
    }
  }

  /**
   * Removes what `key` and the options select.
   * @example
   * ```ts
   * const { deleted } = await client.kv.delete("cache/", { prefix: true });
   * ```
   */
  async delete(key: Bytes, options: DeleteOptions & CallOptions = {}): Promise<DeleteResult> {
    const selected = this.#space.select(deleteRequest(key, options));
    const request = encodeDeleteRangeRequestToBytes(selected);
    const reply = await this.#rpc.unary(METHODS.deleteRange, request, options, key);
    const result = deleteResult(decodeDeleteRangeResponse(reply, 0, reply.length));
    this.#space.strip(result.prevKvs);
    return result;
  }

  /**
   * Begins a transaction.
   * @example
   * ```ts
   * const { succeeded } = await client.kv
   *   .txn()
   *   .if(compare.version("owner", "=", 0)) // the key does not exist
   *   .then(ops.put("owner", "ann"))
   *   .commit();
   * ```
   */
  txn(): TxnBuilder {
    return new TxnBuilder(this);
  }

  /** Runs a transaction given as data. */
  async runTxn(parts: TxnParts, options: CallOptions = {}): Promise<TxnResult> {
    const request = txnRequest(parts);
    checkNamespace(request, this.#space.prefix);
    const txn = this.#space.txn(request);
    let method: Method = METHODS.txn;
    if (isReadOnly(txn)) method = isNested(txn) ? METHODS.nestedReadOnlyTxn : METHODS.readOnlyTxn;
    const reply = await this.#rpc.unary(method, encodeTxnRequestToBytes(txn), options);
    const result = txnResult(decodeTxnResponse(reply, 0, reply.length));
    this.#space.stripAll(result.responses);
    return result;
  }

  /**
   * Discards the history before `revision`. With `physical`, waits until it is removed from the
   * database.
   */
  async compact(
    revision: number,
    options: { readonly physical?: boolean } & CallOptions = {},
  ): Promise<CompactResult> {
    const physical = options.physical ?? false;
    const request = encodeCompactionRequestToBytes({
      revision: integer(revision, "revision"),
      physical,
    });
    const reply = await this.#rpc.unary(METHODS.compact, request, options);
    return { header: headerOf(decodeCompactionResponse(reply, 0, reply.length)) };
  }
}
