// How a reply ends that cannot be completed, once a part of a message has been sent
// (docs/design/threads.md#interrupted-replies).
//
// grpc-go ignores a status that arrives inside a message, and reports `Internal: unexpected EOF`.
// So the stream is reset, and clients derive their status from the code of the reset:
//
//   REFUSED_STREAM   Unavailable. Clients repeat the call, some without telling the application.
//   CANCEL           Canceled, or DeadlineExceeded if the client's deadline has passed.
//   INTERNAL_ERROR   Internal. The outcome is unknown, and clients do not repeat a write.

import type { RpcMethod } from "../../rpc/methods.ts";
import { isRepeatable } from "../../rpc/reads.ts";
import { Code } from "../../rpc/rpc.ts";
import { ErrorCode } from "../../wire/h2/types.ts";

/** The reset of a stream whose call has ended before its last message failed. */
export const ENDED_STREAM_RESET: ErrorCode = ErrorCode.refusedStream;

/**
 * The reset that stands for the status `code`. If the cause lasts, as a compacted revision does,
 * the repeated call gets that error as its status.
 *
 * Invariant: a call that may have changed something is never reset with REFUSED_STREAM, because its
 * client would take it for unprocessed and apply it twice.
 */
export function resetCodeOf(method: RpcMethod, code: Code): ErrorCode {
  if (code === Code.deadlineExceeded || code === Code.canceled) return ErrorCode.cancel;
  if (code === Code.internal || !isRepeatable(method)) return ErrorCode.internalError;
  return ErrorCode.refusedStream;
}
