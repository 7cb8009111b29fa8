import {
  createDefragmentResponse,
  decodeDefragmentRequest,
  encodeDefragmentResponseToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";

export interface DefragmentCallsOptions {
  /** Defragments the database file; `done` gets an error for damage, or for a lasting reader. */
  readonly defragment: (done: (error?: Error) => void) => void;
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
    defragment((error) => {
      const { code, message } = WIRE_ERRORS[isPageDamage(error) ? "damaged" : "pagesHeld"];
      if (error !== undefined) return sink.finish(callId, code, message);
      const reply = encodeDefragmentResponseToBytes(createDefragmentResponse());
      // If the caller has gone meanwhile, the sink sends nothing.
      sink.reply(callId, reply, 0, reply.length);
    });
  }
}
