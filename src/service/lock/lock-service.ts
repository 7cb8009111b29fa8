import { ByteWriter } from "../../base/byte-writer.ts";
import { decodeLockRequest, decodeUnlockRequest } from "../../proto/gen/v3lockpb.ts";
import type { WireError } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { Waiters, WaitersOptions } from "./waiters.ts";
import { withoutCode } from "./errors.ts";

const NO_VALUE = new Uint8Array(0);

export interface LockServiceOptions extends Pick<
  WaitersOptions,
  "client" | "header" | "store" | "sink"
> {
  readonly waiters: Waiters;
}

/** The Lock service. */
export class LockService {
  readonly #options: LockServiceOptions;
  readonly #out = new ByteWriter();

  constructor(options: LockServiceOptions) {
    this.#options = options;
  }

  lock(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = decodeLockRequest(bytes, start, end);
    this.#options.waiters.start(callId, { kind: "lock", ...request, value: NO_VALUE });
  }

  /** Deletes the key of a lock, whoever put it. */
  unlock(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { key } = decodeUnlockRequest(bytes, start, end);
    const { client, header, store, sink } = this.#options;
    const done = (): void => {
      const out = this.#out;
      out.reset();
      header.write(out, store.currentRevision);
      sink.reply(callId, out.bytes, 0, out.length);
    };
    const failed = (error: WireError): void => {
      const { code, message } = withoutCode(error);
      sink.finish(callId, code, message);
    };
    const origin = { caller: sink.caller(callId), callId };
    client.release(origin, { key, createRevision: null }, done, failed);
  }
}
