// RangeStream of a sharded cluster: as in etcd, one range for each chunk, all at one revision.

import { joinBytes } from "../../base/span.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import { checkRange } from "../../service/kv/check.ts";
import { checkStream } from "../../service/kv/kv-service.ts";
import { FIRST_CHUNK_KEYS } from "../../service/range/range-stream.ts";
import { SortTarget } from "../../state/kv/range/range-plan.ts";
import { Failure, failOn, type Flow, type Flows } from "./flows.ts";
import { decodeOwn, type KvCalls } from "./kv-calls.ts";

/** Sends the next chunk when the client has taken the last. */
export class RangeStreams implements Handler {
  readonly #host: KeySpaceHost;
  readonly #flows: Flows;
  readonly #kv: KvCalls;
  /** The open calls, each with the function that ends its wait for the client. */
  readonly #calls = new Map<CallId, () => void>();

  constructor(host: KeySpaceHost, flows: Flows, kv: KvCalls) {
    this.#host = host;
    this.#flows = flows;
    this.#kv = kv;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeOwn(pb.decodeRangeRequest, [callId, bytes, start, end]);
    this.#calls.set(callId, () => {});
    this.#flows.run(this.#stream(callId, request, end - start), (outcome) => {
      this.#calls.delete(callId);
      if (outcome instanceof Failure) this.#kv.refuse(callId, outcome);
      else this.#host.service.sink.finish(callId, Code.ok, "");
    });
  }

  writable(callId: CallId): void {
    this.#calls.get(callId)?.();
  }

  cancel(callId: CallId): void {
    this.#kv.cancel(callId);
    this.writable(callId);
    this.#calls.delete(callId);
  }

  *#stream(callId: CallId, request: pb.RangeRequest, bytes: number): Flow<void> {
    failOn(checkRange(request) ?? checkStream(request));
    const { maxRequestBytes } = this.#host.config;
    let left = request.limit > 0 ? request.limit : Number.POSITIVE_INFINITY;
    let next = { ...request, sortTarget: SortTarget.key as number };
    let first: pb.RangeResponse | null = null;
    for (let keysMax = FIRST_CHUNK_KEYS; this.#calls.has(callId);) {
      const chunk = yield* this.#kv.read(
        callId,
        { ...next, limit: Math.min(keysMax, left) },
        bytes,
      );
      const { kvs, more } = chunk;
      const isWhole = first === null && (!more || kvs.length === left);
      first ??= { ...chunk, kvs: [] };
      const revision = request.revision > 0 ? request.revision : first.header!.revision;
      // As in an unsharded member, only a stream of one chunk is sorted.
      if (isWhole && request.sortTarget !== SortTarget.key) {
        kvs.length = 0;
        const sorted = yield* this.#kv.read(
          callId,
          { ...request, revision, serializable: true },
          bytes,
        );
        return yield* this.#send(callId, { ...sorted, header: first.header });
      }
      left -= kvs.length;
      if (!more || left === 0) return yield* this.#send(callId, { ...first, kvs, more });
      const response = { ...pb.createRangeResponse(), kvs };
      const chunkBytes = pb.sizeRangeResponse(response);
      if (chunkBytes < maxRequestBytes / 2) keysMax *= 2;
      else if (chunkBytes > maxRequestBytes * 2) keysMax = Math.max(1, Math.floor(keysMax / 2));
      const key = joinBytes([kvs.at(-1)!.key, Uint8Array.of(0)]);
      next = { ...next, key, revision, serializable: true };
      yield* this.#send(callId, response);
    }
  }

  /** Empties `kvs`, so that a stream holds no keys while it waits for its client. */
  #send(callId: CallId, rangeResponse: pb.RangeResponse): Flow<void> {
    const message = pb.encodeRangeStreamResponseToBytes({ rangeResponse });
    rangeResponse.kvs.length = 0;
    return this.#untilWritable(
      callId,
      this.#host.service.sink.send(callId, message, 0, message.length),
    );
  }

  *#untilWritable(callId: CallId, isWritable: boolean): Flow<void> {
    if (isWritable || !this.#calls.has(callId)) return;
    yield* this.#flows.wait(Infinity, (done) => this.#calls.set(callId, () => done(null)));
  }
}
