import {
  decodeLeaseGrantResponse,
  decodeTxnResponse,
  encodeLeaseGrantRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { WireError } from "../../rpc/errors.ts";
import type { InProcessCall, InProcessFrontEnd } from "../../rpc/in-process.ts";
import type { Caller, CallId } from "../../rpc/rpc.ts";
import { LOCK_ERRORS } from "./errors.ts";
import { type ReleasedKey, releaseTxn } from "./transactions.ts";

/** The TTL of the lease that etcd grants when a caller names none. */
const LEASE_TTL_S = 60;

/** Receives whether the comparison of a transaction succeeded, and the revision after it. */
export type TxnDone = (succeeded: boolean, revision: number) => void;

/**
 * The caller and the client's call on whose behalf an in-process call is made. The clean-up after a
 * cancelled call has no `callId`.
 */
export interface Origin {
  readonly caller: Caller;
  readonly callId?: CallId;
}

/**
 * The KV and Lease calls that locks and elections make, with the identity of their caller. Either
 * `done` or `failed` is called, once, possibly during apply.
 */
export class InProcessClient {
  readonly #frontEnd: InProcessFrontEnd;

  constructor(frontEnd: InProcessFrontEnd) {
    this.#frontEnd = frontEnd;
  }

  /**
   * `done` receives the outcome. `late` receives it instead if the transaction is applied after
   * `failed` has reported a timeout. A sharded cluster never calls `late`.
   */
  txn(
    { caller, callId: parentId }: Origin,
    request: Uint8Array,
    done: TxnDone,
    failed: (error: WireError) => void,
    late?: TxnDone,
  ): void {
    const tell = (to: TxnDone): InProcessCall["answered"] => {
      return (bytes, start, end) => {
        const { succeeded, header } = decodeTxnResponse(bytes, start, end);
        to(succeeded, header!.revision);
      };
    };
    const call: InProcessCall = { answered: tell(done), refused: failed, parentId };
    const lateHandler = late && { answered: tell(late), refused: (): void => {} };
    const result = lateHandler === undefined ? call : { ...call, late: lateHandler };
    this.#frontEnd.call("etcdserverpb.KV/Txn", caller, request, result);
  }

  /** Unlock and Resign. A key that is gone counts as released, and an ordinary key is refused. */
  release(
    { caller, callId: parentId }: Origin,
    released: ReleasedKey,
    done: () => void,
    failed: (error: WireError) => void,
  ): void {
    const { createRevision } = released;
    const answered: InProcessCall["answered"] = (bytes, start, end) => {
      const response = decodeTxnResponse(bytes, start, end).responses[0]?.response;
      const kept = response?.case === "responseRange" ? response.value.kvs[0] : undefined;
      if (kept === undefined) return done();
      // The key that the caller had is gone, and this is a later one of the same name.
      if (createRevision !== null && kept.createRevision !== createRevision) return done();
      failed(LOCK_ERRORS.ordinaryKey);
    };
    const call = { parentId, answered, refused: failed };
    this.#frontEnd.call("etcdserverpb.KV/Txn", caller, releaseTxn(released), call);
  }

  /** Passes `lease` to `done`. If `lease` is 0, grants a new lease first. */
  session(
    { caller, callId: parentId }: Origin,
    lease: bigint,
    done: (lease: bigint) => void,
    failed: (error: WireError) => void,
  ): void {
    if (lease !== 0n) {
      done(lease);
      return;
    }
    const request = encodeLeaseGrantRequestToBytes({ ttl: LEASE_TTL_S, id: 0n });
    const answered: InProcessCall["answered"] = (bytes, start, end) => {
      done(decodeLeaseGrantResponse(bytes, start, end).id);
    };
    this.#frontEnd.call("etcdserverpb.Lease/LeaseGrant", caller, request, {
      parentId,
      answered,
      refused: failed,
    });
  }
}
