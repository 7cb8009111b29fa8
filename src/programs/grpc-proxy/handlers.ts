// The handlers of methods that have one request, and of LeaseKeepAlive.

import { Queue } from "../../base/queue.ts";
import { copyOf } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { Handler } from "../../rpc/call.ts";
import type { WireError } from "../../rpc/errors.ts";
import type { MethodPath } from "../../rpc/methods.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import { ResponseQueue, type ResponseQueues } from "./response-queue.ts";
import {
  type Metadata,
  metadataOf,
  PROXY,
  type Reply,
  type Responder,
  type Upstream,
} from "./upstream.ts";
import { clientOf } from "../../platform/sched/fair-share.ts";
import type { CallTable } from "../../rpc/call-table.ts";
import { redirectStatus, repeatingClientOf } from "../../rpc/redirect-status.ts";
import { isRedirect } from "../../wire/grpc/redirect.ts";
import type { ResponseMemory } from "./response-memory.ts";

/** Renewals of one stream that are in flight at once. */
const RENEWALS_IN_FLIGHT_MAX = 256;
/** While a client has this many in flight, some 2 MB, each of its streams renews one at a time. */
export const CLIENT_RENEWALS_MAX = 1024;
/** The memory of a renewal that waits behind those. */
const WAITING_RENEWAL_BYTES = 48;

/** Ends a stream whose requests pile up beyond the proxy's memory. */
export const TOO_MANY_REQUESTS: WireError = {
  code: Code.resourceExhausted,
  message: "skein: too many requests wait in the proxy; read the responses before sending more",
};

/** Serves a unary method with `respond`. */
export function unaryHandler(
  calls: CallTable,
  responses: ResponseMemory,
  respond: Responder,
): Handler {
  const cancels = new Map<CallId, () => void>();
  return {
    request(callId, bytes, start, end) {
      const cancel = respond(copyOf(bytes, start, end), metadataOf(calls, callId), (reply) => {
        cancels.delete(callId);
        if (reply instanceof Uint8Array) responses.reply(calls, callId, reply);
        else passOn(calls, callId, reply);
      });
      cancels.set(callId, cancel);
    },
    cancel(callId) {
      cancels.get(callId)?.();
      cancels.delete(callId);
    },
  };
}

/** Ends a unary call with a member's error, and keeps a proof that the call had no effect. */
function passOn(calls: CallTable, callId: CallId, error: WireError): void {
  const client = isRedirect(error.message) ? repeatingClientOf(calls, callId) : null;
  const redirect = client && redirectStatus(client, calls.find(callId)!.method, error.message);
  if (redirect !== null) calls.sendBack(callId, redirect);
  // The proxy sends no deadline. So only a member that has not sent a write on answers this.
  else if (error.code === Code.deadlineExceeded) calls.sendBack(callId, error);
  else calls.finish(callId, error.code, error.message);
}

/** The state of one streaming call. */
export interface Stream {
  /** @throws ProtoError */
  message?(bytes: Uint8Array): void;
  halfClose?(): void;
  writable(): void;
  /** The call has ended, for whatever reason. */
  close(): void;
}

/** Serves a streaming method. `request` is empty if the client streams. */
export function streamHandler(open: (callId: CallId, request: Uint8Array) => Stream): Handler {
  const streams = new Map<CallId, Stream>();
  return {
    request: (id, bytes, start, end) => void streams.set(id, open(id, copyOf(bytes, start, end))),
    open: (id) => void streams.set(id, open(id, new Uint8Array(0))),
    message: (id, bytes, start, end) => streams.get(id)?.message?.(copyOf(bytes, start, end)),
    halfClose: (id) => streams.get(id)?.halfClose?.(),
    writable: (id) => streams.get(id)?.writable(),
    cancel(id) {
      const stream = streams.get(id);
      streams.delete(id);
      stream?.close();
    },
  };
}

/** Forwards a server-streaming method. A slow client slows the member down. */
export function forwardStream(
  responseQueues: ResponseQueues,
  upstream: Upstream,
  path: MethodPath,
): Handler {
  return streamHandler((callId, request) => {
    const responses = new ResponseQueue(responseQueues, callId);
    const call = upstream.start(path, request, metadataOf(responseQueues.calls, callId), {
      onMessage: (message) => responses.push([message]),
      wantsMore: () => !responses.isBlocked,
      onEnd: (status) => responses.finish(status),
    });
    return {
      writable() {
        if (responses.writable()) call.release();
      },
      close() {
        call.cancel();
        responses.close();
      },
    };
  });
}

interface Renewal {
  readonly id: bigint;
  reply: Reply | null;
  cancel: () => void;
}

/** What all LeaseKeepAlive calls share. */
export interface KeepAliveContext {
  readonly responseQueues: ResponseQueues;
  readonly renew: Responder;
  readonly memory: MemoryAccount;
  /** The number of renewals in flight, by client. */
  readonly counts: Map<string, number>;
}

/** One LeaseKeepAlive call. As on a member, responses are in order, and an error ends the call. */
export class KeepAliveStream implements Stream {
  readonly #responseQueues: ResponseQueues;
  readonly #callId: CallId;
  readonly #renew: Responder;
  readonly #memory: MemoryAccount;
  readonly #metadata: Metadata;
  readonly #counts: Map<string, number>;
  readonly #client: string;
  readonly #responses: ResponseQueue;
  readonly #waiting = new Queue<bigint>();
  readonly #inFlight = new Queue<Renewal>();
  #isHalfClosed = false;
  #isHeld = false;

  constructor({ responseQueues, renew, memory, counts }: KeepAliveContext, callId: CallId) {
    this.#responseQueues = responseQueues;
    this.#callId = callId;
    this.#renew = renew;
    this.#memory = memory;
    this.#metadata = { ...metadataOf(responseQueues.calls, callId), continuesStream: true };
    this.#counts = counts;
    this.#client = clientOf(this.#metadata.caller ?? PROXY);
    this.#responses = new ResponseQueue(responseQueues, callId);
  }

  message(bytes: Uint8Array): void {
    const { id } = pb.decodeLeaseKeepAliveRequest(bytes, 0, bytes.length);
    if (!this.#memory.tryTakeFor(this.#callId, WAITING_RENEWAL_BYTES)) {
      return this.#responses.abort(TOO_MANY_REQUESTS);
    }
    this.#waiting.push(id);
    this.#advance();
  }

  halfClose(): void {
    this.#isHalfClosed = true;
    this.#advance();
  }

  writable(): void {
    if (this.#responses.writable()) this.#advance();
  }

  close(): void {
    this.#responses.close();
    this.#memory.releaseFor(this.#callId, this.#waiting.size * WAITING_RENEWAL_BYTES);
    this.#waiting.clear();
    this.#count(-this.#inFlight.size);
    while (this.#inFlight.size > 0) this.#inFlight.shift()!.cancel();
  }

  #count(change: number): void {
    const count = (this.#counts.get(this.#client) ?? 0) + change;
    if (count === 0) this.#counts.delete(this.#client);
    else this.#counts.set(this.#client, count);
  }

  /**
   * Gives the reply of a renewal to the earlier renewals of its lease that still wait. A healthy
   * member of etcd may have forwarded those to a frozen leader, and they would hold up the stream.
   */
  #answerEarlier(later: Renewal): void {
    for (let at = 0; at < this.#inFlight.size; at++) {
      const renewal = this.#inFlight.at(at)!;
      if (renewal === later) return;
      if (renewal.id !== later.id || renewal.reply !== null) continue;
      renewal.cancel();
      renewal.reply = later.reply;
    }
  }

  #advance(): void {
    const inFlight = this.#inFlight;
    const waiting = this.#waiting;
    const responses = this.#responses;
    while (inFlight.peek()?.reply) {
      const reply = inFlight.shift()!.reply!;
      this.#count(-1);
      if (reply instanceof Uint8Array) responses.push([reply]);
      else return responses.finish(reply);
    }
    while (waiting.size > 0 && inFlight.size < RENEWALS_IN_FLIGHT_MAX && !responses.isBlocked) {
      if (inFlight.size > 0 && this.#counts.get(this.#client)! >= CLIENT_RENEWALS_MAX) break;
      this.#memory.releaseFor(this.#callId, WAITING_RENEWAL_BYTES);
      const id = waiting.shift()!;
      const request = pb.encodeLeaseKeepAliveRequestToBytes({ id });
      const renewal: Renewal = {
        id,
        reply: null,
        cancel: this.#renew(request, this.#metadata, (reply) => {
          // A second answer is the fault that the first one has caused.
          if (renewal.reply !== null) return responses.finish(reply as WireError);
          renewal.reply = reply;
          if (reply instanceof Uint8Array) this.#answerEarlier(renewal);
          this.#advance();
        }),
      };
      inFlight.push(renewal);
      this.#count(1);
    }
    if (this.#isHeld !== waiting.size > 0) {
      this.#isHeld = !this.#isHeld;
      this.#responseQueues.calls.holdInput(this.#callId, this.#isHeld);
    }
    const isDone = this.#isHalfClosed && waiting.size + inFlight.size === 0;
    if (isDone) responses.finish({ code: Code.ok, message: "" });
  }
}
