import assert from "node:assert/strict";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import type { MemoryBudget } from "../../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../../src/platform/sched/scheduler.ts";
import {
  createCompactionRequest,
  createDeleteRangeRequest,
  createPutRequest,
  createTxnRequest,
  createWatchCreateRequest,
  decodeWatchResponse,
  encodeCompactionRequestToBytes,
  encodeDeleteRangeRequestToBytes,
  encodePutRequestToBytes,
  encodeTxnRequestToBytes,
  encodeWatchRequestToBytes,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
} from "../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { methodIdOf } from "../../../src/rpc/methods.ts";
import { type CallId, anonymousCaller } from "../../../src/rpc/rpc.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { SimMember } from "../sim-member.ts";
import { type Fields, StreamReader, StreamSink } from "./stream-sink.ts";

const LIMIT_MS = 60_000;

export interface WorldOptions {
  readonly seed: number;
  /** Time in ms that passes with each look at the clock. With it, long work is done in slices. */
  readonly msPerRead?: number;
  readonly memory?: MemoryBudget;
  readonly config?: Partial<MemberConfig>;
}

/** A member in virtual time, with watch streams and the clients that read them. */
export class WatchWorld {
  readonly clock = new VirtualClock();
  readonly sink = new StreamSink();
  readonly disk: VirtualDisk;
  readonly member: SimMember;
  /** The metadata of all calls other than Watch. */
  fields: Fields = {};

  constructor({ seed, msPerRead = 0, config = {}, memory }: WorldOptions) {
    const { clock, sink } = this;
    const disk = new VirtualDisk({ clock, seed });
    this.disk = disk;
    const shared = memory && { resources: { memory, scheduler: new Scheduler(clock) } };
    this.member = new SimMember({ clock, disk, seed, msPerRead, config, ...shared });
    const { dispatcher } = this.member;
    sink.writable = (callId) => dispatcher.writable(callId);
    sink.cancel = (callId) => dispatcher.cancel(callId);
    assert.ok(clock.runUntil(() => this.member.replica.isReady, LIMIT_MS));
  }

  get revision(): number {
    return this.member.replica.store.currentRevision;
  }

  /** Opens a Watch call. */
  open(fields: Fields = {}): CallId {
    const callId = this.#begin("Watch/Watch", fields);
    this.member.dispatcher.open(callId);
    return callId;
  }

  /** Sends a request on a Watch call. */
  say(callId: CallId, requestUnion: WatchRequest["requestUnion"]): void {
    const bytes = encodeWatchRequestToBytes({ requestUnion });
    const buffer = new Uint8Array(bytes.length + 2).fill(0xee);
    buffer.set(bytes, 1);
    this.member.dispatcher.message(callId, buffer, 1, bytes.length + 1);
    buffer.fill(0xdd);
  }

  watch(callId: CallId, key: string, changes: Partial<WatchCreateRequest> = {}): void {
    const value = { ...createWatchCreateRequest(), key: utf8(key), ...changes };
    this.say(callId, { case: "createRequest", value });
  }

  reader(callId: CallId): StreamReader {
    return this.sink.readers.get(callId)!;
  }

  /** The responses that a client has received, decoded. */
  responses(callId: CallId): WatchResponse[] {
    return this.reader(callId).messages.map((bytes) => decodeWatchResponse(bytes, 0, bytes.length));
  }

  put(key: string, value: string | Uint8Array): void {
    const bytes = typeof value === "string" ? utf8(value) : value;
    const request = { ...createPutRequest(), key: utf8(key), value: bytes };
    this.call("KV/Put", encodePutRequestToBytes(request));
  }

  /** Puts several keys in one revision. */
  putAll(keys: readonly string[], value: string): void {
    const success = keys.map((key) => ({
      request: {
        case: "requestPut" as const,
        value: { ...createPutRequest(), key: utf8(key), value: utf8(value) },
      },
    }));
    this.call("KV/Txn", encodeTxnRequestToBytes({ ...createTxnRequest(), success }));
  }

  delete(key: string, rangeEnd = ""): void {
    const range = { key: utf8(key), rangeEnd: utf8(rangeEnd) };
    const request = { ...createDeleteRangeRequest(), ...range };
    this.call("KV/DeleteRange", encodeDeleteRangeRequestToBytes(request));
  }

  compact(revision: number): void {
    const request = { ...createCompactionRequest(), revision };
    this.call("KV/Compact", encodeCompactionRequestToBytes(request));
  }

  /** Lets clients read until nothing more comes. */
  drain(...callIds: CallId[]): void {
    for (let quiet = 0; quiet < 3;) {
      this.clock.runFor(200);
      let taken = 0;
      for (const callId of callIds) taken += this.sink.take(callId, 1e9);
      quiet = taken === 0 ? quiet + 1 : 0;
    }
  }

  #begin(method: string, fields: Fields): CallId {
    const callId = this.member.dispatcher.begin(
      this.sink,
      methodIdOf(`etcdserverpb.${method}`),
      anonymousCaller("sim"),
    );
    this.sink.readers.set(callId, new StreamReader());
    this.reader(callId).fields = fields;
    return callId;
  }

  /** Makes a unary call that has to succeed, and returns its response. */
  call(method: string, request: Uint8Array): Uint8Array {
    const callId = this.#begin(method, this.fields);
    this.member.dispatcher.request(callId, request, 0, request.length);
    const reader = this.reader(callId);
    assert.ok(this.clock.runUntil(() => reader.end !== null, LIMIT_MS));
    assert.equal(reader.end, "ok");
    this.sink.readers.delete(callId);
    return reader.messages[0]!;
  }
}
