import {
  decodeLeaseGrantResponse,
  decodeTxnResponse,
  encodeDeleteRangeRequestToBytes,
  createDeleteRangeRequest,
  encodeLeaseGrantRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { WireError } from "../../rpc/errors.ts";
import type { KvService } from "../kv/kv-service.ts";
import type { LeaseService } from "../lease/lease-service.ts";
import type { InProcessCall, InProcessCalls } from "../in-process-calls.ts";

/** The TTL of the lease that etcd grants when a caller names none. */
const LEASE_TTL_S = 60;

export interface OwnClientOptions {
  readonly calls: InProcessCalls;
  readonly kv: KvService;
  readonly leases: LeaseService;
}

/**
 * The store's API for the member itself. One of `done` and `failed` is called, once, when the store
 * is in the state that the call left, maybe while an entry is applied.
 */
export class InProcessClient {
  readonly #options: OwnClientOptions;

  constructor(options: OwnClientOptions) {
    this.#options = options;
  }

  /**
   * `done` gets whether the comparison held. `late` gets the same when the result comes after a
   * time-out that was reported to `failed`.
   */
  txn(
    request: Uint8Array,
    done: (succeeded: boolean) => void,
    failed: (error: WireError) => void,
    late?: (succeeded: boolean) => void,
  ): void {
    const { calls, kv } = this.#options;
    const tell = (to: (succeeded: boolean) => void): InProcessCall["answered"] => {
      return (bytes, start, end) => to(decodeTxnResponse(bytes, start, end).succeeded);
    };
    const call: InProcessCall = { answered: tell(done), refused: failed };
    const lateHandler = late && { answered: tell(late), refused: (): void => {} };
    const callId = calls.begin(lateHandler === undefined ? call : { ...call, late: lateHandler });
    kv.txn(callId, request, 0, request.length);
  }

  delete(key: Uint8Array, done: () => void, failed: (error: WireError) => void): void {
    const { calls, kv } = this.#options;
    const request = encodeDeleteRangeRequestToBytes({ ...createDeleteRangeRequest(), key });
    const callId = calls.begin({ answered: done, refused: failed });
    kv.deleteRange(callId, request, 0, request.length);
  }

  /** `done` gets `lease`, or a new one when that is 0. */
  session(lease: bigint, done: (lease: bigint) => void, failed: (error: WireError) => void): void {
    if (lease !== 0n) {
      done(lease);
      return;
    }
    const { calls, leases } = this.#options;
    const request = encodeLeaseGrantRequestToBytes({ ttl: LEASE_TTL_S, id: 0n });
    const answered: InProcessCall["answered"] = (bytes, start, end) => {
      done(decodeLeaseGrantResponse(bytes, start, end).id);
    };
    leases.grant(calls.begin({ answered, refused: failed }), request, 0, request.length);
  }
}
