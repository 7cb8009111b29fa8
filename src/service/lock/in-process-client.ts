import {
  decodeLeaseGrantResponse,
  decodeTxnResponse,
  encodeDeleteRangeRequestToBytes,
  createDeleteRangeRequest,
  encodeLeaseGrantRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { WireError } from "../../rpc/errors.ts";
import type { InProcessCall, InProcessFrontEnd } from "../../rpc/in-process.ts";
import type { Caller, CallId } from "../../rpc/rpc.ts";

/** The TTL of the lease that etcd grants when a caller names none. */
const LEASE_TTL_S = 60;

/** Receives whether the comparison of a transaction succeeded, and the revision after it. */
export type TxnDone = (succeeded: boolean, revision: number) => void;

/**
 * The caller and the client's call on whose behalf an in-process call is made. The clean-up after a
 * cancelled call has no `callId`.
 */
interface Origin {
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

  delete(
    { caller, callId: parentId }: Origin,
    key: Uint8Array,
    done: () => void,
    failed: (error: WireError) => void,
  ): void {
    const request = encodeDeleteRangeRequestToBytes({ ...createDeleteRangeRequest(), key });
    this.#frontEnd.call("etcdserverpb.KV/DeleteRange", caller, request, {
      parentId,
      answered: done,
      refused: failed,
    });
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
