import { type EtcdErrorName, etcdErrorName, isErrorNamed } from "../wire/grpc/error-names.ts";
import { CODE_NAMES, type CodeName } from "../wire/grpc/status.ts";

export { isRedirect, withoutRedirect } from "../wire/grpc/redirect.ts";

/** The gRPC status numbers that the client uses itself. */
export const GrpcCode = {
  ok: 0,
  canceled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
} as const;

/** Every value of `EtcdError.code`. */
export type ErrorCode =
  | EtcdErrorName
  | Exclude<CodeName, "OK">
  | "ClusterHistory"
  | "PrefixQuotaExceeded";

/** Errors after which a new token may help. */
const TOKEN_ERRORS: readonly EtcdErrorName[] = ["InvalidAuthToken", "AuthOldRevision", "UserEmpty"];

/**
 * Why a call failed. Its `stack` is that of the code that made the call.
 * @example
 * ```ts
 * try {
 *   await client.kv.put("jobs/1", "done", { timeoutMs: 1000 });
 * } catch (error) {
 *   if (!(error instanceof EtcdError)) throw error;
 *   console.log(error.code, error.call, error.key, error.mayHaveApplied);
 * }
 * ```
 */
export class EtcdError extends Error {
  override readonly name = "EtcdError";
  /**
   * A stable error name: etcd's (`Compacted`, `LeaseNotFound`, …) if etcd defines the message,
   * otherwise that of the gRPC status (`Unavailable`, `DeadlineExceeded`, …).
   * A put that a member's `--quota-prefix-percent` has refused has `PrefixQuotaExceeded`.
   */
  readonly code: ErrorCode;
  /** The gRPC status number on the wire. */
  readonly grpcCode: number;
  /** True if `grpcMessage` is one of the error texts that etcd defines. */
  readonly isEtcd: boolean;
  /** The text of the gRPC status: `message` without the details that the client adds. */
  readonly grpcMessage: string;
  /** The gRPC method, such as `KV.Put`, or the recipe, such as `Mutex`. */
  readonly call: string | undefined;
  /** The key or prefix of the call as text, or the name of the lock, if it has one. */
  readonly key: string | undefined;
  /** The endpoint of the last attempt; undefined if the call was never sent. */
  readonly endpoint: string | undefined;
  /**
   * True if the call is a write that may have taken effect, or may still do so. If it is false,
   * the call has changed nothing, and is safe to repeat.
   */
  readonly mayHaveApplied: boolean = false;

  constructor(grpcCode: number, message: string, details = "") {
    super(details === "" ? message : `${message}: ${details}`);
    this.grpcMessage = message;
    this.isEtcd = etcdErrorName(message) !== undefined;
    this.code = codeOf(grpcCode, message);
    this.grpcCode = grpcCode;
  }
}

function codeOf(grpcCode: number, message: string): ErrorCode {
  if (isErrorNamed({ message }, "PrefixQuotaExceeded")) return "PrefixQuotaExceeded";
  return etcdErrorName(message) ?? (CODE_NAMES[grpcCode] as ErrorCode | undefined) ?? "Unknown";
}

/**
 * The cluster lacks history that this client has already seen, and no other cluster can take over.
 * Only a client with the option `clusters` reports this error. The client has not sent the call to
 * the member that it refused.
 *
 * A member or standby that only lags is not refused. The check uses the client's own credentials,
 * which need no permissions; the `token` of a single call is not enough. A new client trusts the
 * first federation that it learns of. If its first cluster is in none, it waits up to two seconds
 * for the others, and then uses that cluster until another one reports a federation.
 */
export class ClusterHistoryError extends EtcdError {
  override readonly code = "ClusterHistory";
  /** The member that was refused. */
  override readonly endpoint: string;
  /**
   * Why the client refused the cluster:
   * - `lineage`: the cluster has the data of another federation, or of no federation.
   * - `epoch`, `revision`: the cluster's epoch or revision is lower than the client has seen.
   * - `fenced`: the cluster has fenced itself.
   */
  readonly reason: "lineage" | "epoch" | "revision" | "fenced";

  constructor(endpoint: string, reason: ClusterHistoryError["reason"], finding: string) {
    super(
      GrpcCode.failedPrecondition,
      `the cluster at ${endpoint} ${finding}`,
      "it may have been wiped, restored, rolled back or replaced. " +
        'Run "skeinctl federation status" at each cluster, ' +
        "and start or promote the one that has the data. To accept this " +
        "cluster's data instead, create a new client that lists only this cluster",
    );
    this.endpoint = endpoint;
    this.reason = reason;
  }
}

/** A lock or leadership was lost: its session ended, or its key was deleted. */
export class NotOwnerError extends Error {
  override readonly name = "NotOwnerError";
}

/** What is known about the call that an error has ended. */
export interface ErrorContext {
  readonly call?: string | undefined;
  readonly key?: string | Uint8Array | undefined;
  readonly endpoint?: string | undefined;
  readonly mayHaveApplied?: boolean;
  /** An error that was created when the call began, for its stack. */
  readonly origin?: Error | undefined;
}

/**
 * A copy of `error` that describes one call. The original is not changed, because one error can end
 * many calls, as a failed login does.
 */
export function withContext(error: EtcdError, context: ErrorContext): EtcdError {
  const { call = error.call, key = error.key, origin = error } = context;
  const blank = Object.setPrototypeOf(new Error(error.message), Object.getPrototypeOf(error));
  const copy: EtcdError = Object.assign(blank, error, {
    call,
    key: typeof key === "object" ? new TextDecoder().decode(key) : key,
    endpoint: error.endpoint ?? context.endpoint,
    mayHaveApplied: error.mayHaveApplied || context.mayHaveApplied === true,
  });
  const subject = [call, JSON.stringify(copy.key)].filter(Boolean).join(" ");
  const frames = /\n +at .*/s.exec(String(origin.stack))?.[0] ?? "";
  copy.stack = `${error.name}: ${error.message}${subject && ` (${subject})`}${frames}`;
  return copy;
}

/**
 * True if the server has answered a write with an error that proves that nothing was changed.
 * `NoSpace` is no such proof: etcd applies the write that exceeds the quota.
 */
export function isRefusal(error: EtcdError): boolean {
  const { grpcCode, isEtcd } = error;
  switch (grpcCode) {
    case GrpcCode.invalidArgument:
    case GrpcCode.permissionDenied:
    case GrpcCode.unauthenticated:
    case GrpcCode.unimplemented:
      return true;
    case GrpcCode.notFound:
    case GrpcCode.failedPrecondition:
    case GrpcCode.outOfRange:
      return isEtcd;
    case GrpcCode.resourceExhausted:
      return isErrorNamed(error, "PrefixQuotaExceeded", "RateLimited", "RequestTooManyRequests");
    default:
      return isErrorNamed(
        error,
        "RequestTooManyRequests",
        "NotSupportedForLearner",
        "ProposalDropped",
      );
  }
}

/** True for the status Unavailable. etcd's proxy passes a member's texts on as Unknown instead. */
export function isUnavailable(error: EtcdError): boolean {
  if (error.grpcCode !== GrpcCode.unknown) return error.grpcCode === GrpcCode.unavailable;
  return error.isEtcd && /^(NoLeader|LeaderChanged|Stopped|Timeout.*)$/u.test(error.code);
}

/** True if the server rejected the auth token. The call had no effect and can be retried. */
export function isTokenError(error: unknown): boolean {
  return error instanceof EtcdError && isErrorNamed(error, ...TOKEN_ERRORS);
}

/** For `catch` after a revocation: a lease that is already gone is no failure. */
export function ignoreLeaseNotFound(error: unknown): void {
  if (!(error instanceof EtcdError && error.code === "LeaseNotFound")) throw error;
}
