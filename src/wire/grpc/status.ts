/** Names of the status codes 0 to 16, as in grpc-go and in the metrics of its middleware. */
const NAMES = [
  "OK",
  "Canceled",
  "Unknown",
  "InvalidArgument",
  "DeadlineExceeded",
  "NotFound",
  "AlreadyExists",
  "PermissionDenied",
  "ResourceExhausted",
  "FailedPrecondition",
  "Aborted",
  "OutOfRange",
  "Unimplemented",
  "Internal",
  "Unavailable",
  "DataLoss",
  "Unauthenticated",
] as const;

/** The name of a status code. */
export type CodeName = (typeof NAMES)[number];

/** The names of the gRPC status codes, indexed by code: `CODE_NAMES[14]` is "Unavailable". */
export const CODE_NAMES: readonly string[] = NAMES;

/** The number of status codes. */
export const CODE_COUNT = 17;

/**
 * Longest `grpc-message` that is sent, in UTF-16 units before encoding: it fits into the header
 * list of any client.
 */
export const MESSAGE_MAX_UNITS = 2048;

const UNSAFE_RUN = /[^ -$&-~]+/gu;
const ESCAPED_RUN = /(?:%[0-9a-fA-F]{2})+/g;

/**
 * Value of `grpc-message`: UTF-8 with every byte outside space to tilde, and the percent sign,
 * percent-encoded in upper case (gRPC over HTTP/2, "Status-Message"). Longer texts are cut.
 */
export function encodeGrpcMessage(message: string): string {
  const text = message.length > MESSAGE_MAX_UNITS ? message.slice(0, MESSAGE_MAX_UNITS) : message;
  // A run holds only characters that encodeURIComponent escapes: control characters, the percent
  // sign, and characters beyond ASCII.
  return text.toWellFormed().replace(UNSAFE_RUN, encodeURIComponent);
}

/**
 * Reverses `encodeGrpcMessage`. Escapes that are not UTF-8 stay as they are, as the protocol
 * demands.
 */
export function decodeGrpcMessage(value: string): string {
  return value.replace(ESCAPED_RUN, (run) => {
    try {
      return decodeURIComponent(run);
    } catch {
      return run;
    }
  });
}
