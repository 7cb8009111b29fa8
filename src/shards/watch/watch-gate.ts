// Delays the creation of watches until the member knows the newest users and roles.

import { copyOf } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { decodeWatchRequest } from "../../proto/gen/etcdserverpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";

/** Memory of a waiting request, besides its bytes. */
const REQUEST_BYTES = 200;

interface Suspended {
  readonly stream: object;
  readonly requests: readonly Uint8Array[];
}

/**
 * A member that is behind would grant a watch by permissions that are already revoked, so a
 * creation first waits for a read index. Later requests of the stream wait behind it.
 */
export class WatchGate implements Handler {
  readonly #host: KeySpaceHost;
  readonly #watch: Handler;
  readonly #memory: MemoryAccount;
  readonly #waiting = new Map<CallId, Uint8Array[]>();

  constructor(host: KeySpaceHost, watch: Handler) {
    this.#host = host;
    this.#watch = watch;
    this.#memory = host.platform.memory.account("watchers");
  }

  open(callId: CallId): void {
    this.#watch.open!(callId);
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { clusterConsensus } = this.#host.service;
    const { dispatcher } = this.#host;
    const isCreation = decodeWatchRequest(bytes, start, end).requestUnion?.case === "createRequest";
    const waiting = this.#waiting.get(callId);
    if (waiting === undefined && (!isCreation || clusterConsensus.readNow())) {
      this.#watch.message!(callId, bytes, start, end);
    } else if (!this.#memory.tryTakeFor(callId, REQUEST_BYTES + end - start)) {
      dispatcher.calls.abort(callId, WIRE_ERRORS.tooManyRequests);
    } else if (waiting === undefined) this.#wait(callId, [copyOf(bytes, start, end)]);
    else waiting.push(copyOf(bytes, start, end));
  }

  writable(callId: CallId): void {
    this.#watch.writable!(callId);
  }

  cancel(callId: CallId): void {
    this.#forget(callId);
    this.#watch.cancel!(callId);
  }

  suspend(callId: CallId, reserve: (bytes: number) => boolean): Suspended | null {
    const requests = this.#forget(callId);
    const stream = this.#watch.suspend!(callId, reserve);
    return stream !== null && reserve(bytesOf(requests)) ? { stream, requests } : null;
  }

  resume(callId: CallId, { stream, requests }: Suspended): void {
    this.#watch.resume!(callId, stream);
    this.#memory.takeFor(callId, bytesOf(requests));
    if (requests.length > 0) this.#wait(callId, [...requests]);
  }

  /** A read index covers only the requests that came before it was requested. */
  #wait(callId: CallId, requests: Uint8Array[]): void {
    const covered = requests.length;
    const release = (): void => {
      const ready = requests.splice(0, covered);
      this.#memory.releaseFor(callId, bytesOf(ready));
      if (requests.length > 0) this.#wait(callId, requests);
      else this.#waiting.delete(callId);
      for (const request of ready) this.#watch.message!(callId, request, 0, request.length);
    };
    // Without a quorum it waits on, as the stream would wait for events.
    const again = (): void => {
      if (this.#host.dispatcher.calls.find(callId) === null) this.#forget(callId);
      else this.#wait(callId, requests);
    };
    this.#waiting.set(callId, requests);
    this.#host.service.clusterReads.add(release, again, callId);
  }

  #forget(callId: CallId): readonly Uint8Array[] {
    const requests = this.#waiting.get(callId) ?? [];
    this.#waiting.delete(callId);
    this.#host.service.clusterReads.cancel(callId);
    this.#memory.releaseFor(callId, bytesOf(requests));
    return requests;
  }
}

function bytesOf(requests: readonly Uint8Array[]): number {
  return requests.reduce((sum, { length }) => sum + REQUEST_BYTES + length, 0);
}
