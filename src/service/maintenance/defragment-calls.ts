import {
  createDefragmentResponse,
  decodeDefragmentRequest,
  encodeDefragmentResponseToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";

export interface DefragmentCallsOptions {
  /** Defragments the database file; calls `done` at the end. */
  readonly defragment: (done: () => void) => void;
  readonly sink: ReplySink;
}

/**
 * Maintenance.Defragment: answered when the work is done, without a header, as by etcd. The member
 * serves meanwhile.
 */
export class DefragmentCalls {
  readonly #options: DefragmentCallsOptions;

  constructor(options: DefragmentCallsOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeDefragmentRequest(bytes, start, end);
    const { defragment, sink } = this.#options;
    defragment(() => {
      const reply = encodeDefragmentResponseToBytes(createDefragmentResponse());
      // If the caller has gone meanwhile, the sink sends nothing.
      sink.reply(callId, reply, 0, reply.length);
    });
  }
}
